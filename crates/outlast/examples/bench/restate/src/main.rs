//! The benchmark's sequence as a Restate service, with one `ctx.run` for each activity.

use std::error::Error;
use std::net::Ipv4Addr;

// Linking it replaces malloc with the allocator that Outlast's worker uses.
use libmimalloc_sys as _;
use restate_sdk::prelude::*;
use serde_json::value::RawValue;

struct Bench;

#[restate_sdk::service]
impl Bench {
    #[handler]
    async fn sequence(&self, ctx: Context<'_>, first: u64) -> Result<String, HandlerError> {
        let mut greetings = String::new();
        for number in first..first + 5 {
            let step = move || async move { Ok(Json(results::result(&number.to_string())?)) };
            let result: Json<Box<RawValue>> = ctx.run(step).await?;
            greetings.push_str(results::greeting(&result.0));
        }
        Ok(greetings)
    }
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let port: u16 = std::env::args().nth(1).ok_or("usage: restate-handler PORT")?.parse()?;
    let endpoint = Endpoint::builder().bind(Bench).build();
    HttpServer::new(endpoint).listen_and_serve((Ipv4Addr::LOCALHOST, port).into()).await;
    Ok(())
}
