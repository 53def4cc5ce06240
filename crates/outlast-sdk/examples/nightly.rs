//! Leader election with a singleton: one process writes the report, and another takes over if it dies.
//!
//! Run `cargo run -p outlast-sdk --example nightly -- http://localhost:4002` twice. The second process waits
//! for the first to exit. Each write carries the fencing token, which distinguishes the current holder from a
//! paused former one.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use outlast_sdk::{SingletonGuard, TaskHub};

const SPAN: Duration = Duration::from_secs(15);

/// Writes one line per second, with the fencing token.
async fn report(held: &SingletonGuard) {
    for line in 1..=20 {
        println!("line {line}, written by number {}", held.number());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "http://localhost:4002".to_owned());
    let hub = TaskHub::new(&address)?;
    let held = loop {
        match hub.hold("nightly-report", SPAN).await? {
            Some(held) => break held,
            None => println!("another copy is at it"),
        }
        tokio::time::sleep(SPAN / 3).await;
    };
    tokio::select! {
        biased;
        () = report(&held) => held.release().await?,
        () = held.lost() => println!("another copy may be at it now"),
    }
    Ok(())
}
