//! The machine's baseline: a no-op call and a durable write.
//!
//! Outlast cannot improve these. They are needed to compare other figures between machines.

use std::io::Write as _;
use std::time::Instant;

use outlast_sdk::Client;

use super::many;
use crate::process::{Server, used};

const CALLS: usize = 50_000;
const IN_FLIGHT: usize = 512;
const WRITES: usize = 500;
const WRITE_BYTES: usize = 4 << 10;

pub(crate) async fn run(server: Server) -> anyhow::Result<String> {
    let client = Client::new(&server.grpc)?;
    calls(&client, CALLS / 10).await?;
    let (server_before, own_before) = (server.used()?.cpu, used("self")?.cpu);
    calls(&client, CALLS).await?;
    let server_cpu = server.used()?.cpu - server_before;
    let all_cpu = server_cpu + used("self")?.cpu - own_before;
    let each = |cpu: std::time::Duration| cpu.as_secs_f64() * 1e6 / CALLS as f64;
    let (all, of_server) = (each(all_cpu), each(server_cpu));
    let sync = tokio::task::spawn_blocking(sync_micros).await??;
    Ok(format!("{all:.1} µs CPU a bare call, {of_server:.1} of them the server's · {sync} µs p50 a sync"))
}

async fn calls(client: &Client, total: usize) -> anyhow::Result<()> {
    many(total, IN_FLIGHT, |_| {
        let client = client.clone();
        async move { Ok(client.hello().await?) }
    })
    .await
}

/// The median time to make a 4 KiB write durable in a preallocated file.
fn sync_micros() -> anyhow::Result<u128> {
    let path = std::env::temp_dir().join(format!("outlast-bench-sync-{}", std::process::id()));
    let mut file = std::fs::File::create(&path)?;
    file.write_all(&vec![0; WRITE_BYTES * WRITES])?;
    file.sync_all()?;
    std::io::Seek::rewind(&mut file)?;
    let mut times = Vec::with_capacity(WRITES);
    for _ in 0..WRITES {
        let began = Instant::now();
        file.write_all(&[1; WRITE_BYTES])?;
        file.sync_data()?;
        times.push(began.elapsed().as_micros());
    }
    std::fs::remove_file(&path)?;
    times.sort_unstable();
    Ok(times[WRITES / 2])
}
