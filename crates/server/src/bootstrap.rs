//! Runs the unattended bootstrap of an empty node, before its data directory is opened.

use std::sync::Arc;

use http_api::NodeApi;
use ingress::bind::bind;
use node::Platform;
use operations::backup::{Location, founding};
use peers::Refusal;
use peers::identity::discovery::Discovery;
use runtime::config::Config;
use runtime::observe::codes;
use tokio::net::TcpListener;

use crate::Error;

/// Makes an empty node with bootstrap settings a member, and returns its peer listener. `None` for any other node.
pub(crate) async fn run(
    config: &Config,
    platform: &Platform,
    api: &NodeApi,
) -> Result<Option<TcpListener>, Error> {
    let backup = config.bootstrap.backup.as_deref().map(str::parse::<Location>).transpose();
    let backup =
        backup.map_err(|why| Refusal::new(&codes::CONFIG_VALUE, format!("bootstrap.backup: {why}")))?;
    let (clock, entropy) = (Arc::clone(&platform.clock), Arc::clone(&platform.entropy));
    let Some(discovery) = Discovery::new(config, &platform.disk, clock, entropy)? else { return Ok(None) };
    // Otherwise the new cluster would run without its backup.
    if let Some(Err(why)) = backup.map(|it| it.require_encryption(&config.backup)) {
        return Err(Refusal::new(why.code(), format!("bootstrap.backup: {why}")).into());
    }
    let mut failure = None;
    for address in discovery.listen_candidates() {
        match bind(address, "peers.listen").await {
            Ok(listener) => {
                let on_wait = |why: &Refusal| api.set_bootstrap_wait(Some(why.clone()));
                discovery
                    .run(&listener, &|| founding::find_record(config, &*platform.disk), &on_wait)
                    .await?;
                api.set_bootstrap_wait(None);
                return Ok(Some(listener));
            }
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.expect("validated settings list at least one peer").into())
}
