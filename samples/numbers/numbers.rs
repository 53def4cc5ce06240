//! Two stateful services that must agree on a number, also after one of them is restored.
//!
//! The generator issues a number for each request and sends it to the recorder. Their task hubs are backed up
//! separately, so a restore can leave either one behind. Their data-loss callbacks close that gap.

#![expect(clippy::print_stdout, reason = "a sample shows what it does")]

use std::time::Duration;

use outlast_sdk::state::{Dictionary, Partition, Queue, Role, StatefulService, Store, Transaction};
use outlast_sdk::{Error, TaskHub};

const NUMBERS: Dictionary<String, u64> = Dictionary::new("numbers");
const REQUESTS: Queue<serde_json::Value> = Queue::new("requests");
const OUTBOX: Queue<u64> = Queue::new("outbox");
const INBOX: Queue<u64> = Queue::new("inbox");
const POLL: Duration = Duration::from_millis(200);

async fn last(tx: &Transaction) -> Result<u64, Error> {
    Ok(NUMBERS.get(tx, "last").await?.unwrap_or(0))
}

/// Never lowers the number, so duplicates and repeated callbacks are harmless.
async fn advance(tx: &Transaction, number: u64) -> Result<u64, Error> {
    let highest = last(tx).await?.max(number);
    NUMBERS.put(tx, "last", &highest)?;
    Ok(highest)
}

struct Generator {
    recorder: Partition,
}

/// Takes a request, stores its number and schedules the message, all atomically.
async fn issue(tx: Transaction) -> Result<(), Error> {
    if REQUESTS.dequeue(&tx).await?.is_some() {
        let number = last(&tx).await? + 1;
        NUMBERS.put(&tx, "last", &number)?;
        OUTBOX.enqueue(&tx, &number)?;
    }
    Ok(())
}

/// The recorder's number, once it has processed all that it was sent.
async fn settled(tx: Transaction) -> Result<Option<u64>, Error> {
    if INBOX.peek(&tx).await?.is_some() { Ok(None) } else { last(&tx).await.map(Some) }
}

impl StatefulService for Generator {
    async fn run(&self, _: u32, own: &Partition) -> Result<(), Error> {
        loop {
            own.transact(issue).await?;
            let Some(number) = own.transact(|tx| async move { OUTBOX.peek(&tx).await }).await? else {
                tokio::time::sleep(POLL).await;
                continue;
            };
            // No transaction spans two hubs. Sending before removing delivers at least once.
            self.recorder.transact(|tx| async move { INBOX.enqueue(&tx, &number) }).await?;
            own.transact(|tx| async move { OUTBOX.dequeue(&tx).await }).await?;
            println!("issued {number}");
        }
    }

    /// Without this, a restored generator would issue numbers that the recorder already has.
    async fn on_data_loss(&self, _: u32, own: &Partition) -> Result<(), Error> {
        let recorded = loop {
            if let Some(number) = self.recorder.transact(settled).await? {
                break number;
            }
            tokio::time::sleep(POLL).await;
        };
        catch_up(own, recorded).await
    }

    fn on_role_change(&self, _: u32, role: Role) {
        println!("generator is {role:?}");
    }
}

struct Recorder {
    generator: Partition,
}

async fn record(tx: Transaction) -> Result<Option<u64>, Error> {
    let Some(number) = INBOX.dequeue(&tx).await? else { return Ok(None) };
    advance(&tx, number).await.map(Some)
}

impl StatefulService for Recorder {
    async fn run(&self, _: u32, own: &Partition) -> Result<(), Error> {
        loop {
            match own.transact(record).await? {
                Some(number) => println!("recorded {number}"),
                None => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// The generator does not resend what it has delivered, so a restored recorder must ask.
    async fn on_data_loss(&self, _: u32, own: &Partition) -> Result<(), Error> {
        let issued = self.generator.transact(|tx| async move { last(&tx).await }).await?;
        catch_up(own, issued).await
    }

    fn on_role_change(&self, _: u32, role: Role) {
        println!("recorder is {role:?}");
    }
}

async fn catch_up(own: &Partition, other: u64) -> Result<(), Error> {
    let agreed = own.transact(|tx| async move { advance(&tx, other).await }).await?;
    println!("agreed on {agreed} after data loss");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::var("OUTLAST_SERVER").unwrap_or_else(|_| "http://localhost:4002".to_owned());
    let server = TaskHub::new(&address)?;
    let [generator, recorder] = ["generator", "recorder"].map(|hub| Store::new(server.clone().named(hub)));
    let shutdown = tokio::signal::ctrl_c();
    match std::env::args().nth(1).as_deref() {
        Some("generator") => {
            generator.serve(&Generator { recorder: recorder.partition(0) }, shutdown).await?
        }
        Some("recorder") => recorder.serve(&Recorder { generator: generator.partition(0) }, shutdown).await?,
        _ => return Err("usage: numbers generator|recorder".into()),
    }
    Ok(())
}
