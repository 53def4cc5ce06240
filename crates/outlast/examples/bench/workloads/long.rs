//! With a history of fifty thousand events, a turn's cost must depend only on its new events.
//!
//! Two cases are counted. A sticky worker is sent no history. A new worker is sent all of it as stored, without
//! re-encoding.

use std::time::{Duration, Instant};

use outlast_sdk::{ActivityContext, Client, Context, Failure, activity, orchestration};

use super::{Protocol, TURNS, completed, worker};
use crate::process::Server;

const WIDTH: u32 = 500;
const ROUNDS: u32 = 25;
/// Two halves of `ROUNDS` rounds, with two events per activity.
const EVENTS: usize = 2 * (ROUNDS * WIDTH) as usize * 2;
const SENT: &str = "outlast_work_items_sent_bytes_total";
const COPIED: &str = "outlast_work_items_history_sent_bytes_total";
const ENCODED: &str = "outlast_work_items_new_events_total";
/// Work item bytes other than history: ids, the token and new events.
const REST_BYTES_MAX: u64 = 4 << 10;
/// Average bytes per stored event.
const EVENT_BYTES_MAX: u64 = 64;
/// Timeout for each half.
const HALF_MAX: Duration = Duration::from_secs(120);

#[orchestration]
async fn long(ctx: Context, _: u32) -> Result<u32, Failure> {
    for half in 1..=2 {
        for _ in 0..ROUNDS {
            outlast_sdk::all((0..WIDTH).map(|number| ctx.call(echo, number))).await;
        }
        ctx.set_custom_status(half);
        ctx.wait_event::<u32>("look").await?;
        ctx.wait_event::<u32>("go").await?;
    }
    Ok(2)
}

#[activity]
async fn echo(_: ActivityContext, number: u32) -> Result<u32, Failure> {
    Ok(number)
}

/// The cost of one turn.
#[derive(Debug, Clone, Copy)]
struct Turn {
    sent: u64,
    copied: u64,
    encoded: u64,
    took: Duration,
}

pub(crate) async fn run(server: Server) -> anyhow::Result<String> {
    let client = Client::new(&server.grpc)?;
    let start = || {
        let worker = worker(&server, Protocol::Batched).orchestration(long).activity(echo);
        worker.activities_max(WIDTH).start()
    };
    let first = start()?;
    let id = client.start(long, 0).await?.id().to_owned();
    until_half(&client, &id, 1).await?;
    let kept = measure_once(&server, &client, &id).await?;
    client.raise(&id, "go", 0).await?;
    until_half(&client, &id, 2).await?;
    first.stop().await;
    let second = start()?;
    let fresh = measure_once(&server, &client, &id).await?;
    let (encoded, turns) = (server.counter(ENCODED)?, server.counter(TURNS)?);
    let events = client.history(&id).await?.len();
    client.raise(&id, "go", 0).await?;
    completed(&client, &id).await?;
    second.stop().await;
    anyhow::ensure!(events >= EVENTS, "{events} events, fewer than {EVENTS}");
    anyhow::ensure!(kept.copied == 0, "{} bytes of history for a worker that has the code", kept.copied);
    let whole = fresh.copied / u64::try_from(events)?;
    anyhow::ensure!((1..=EVENT_BYTES_MAX).contains(&whole), "{whole} bytes of history for each event");
    for turn in [kept, fresh] {
        // `OrchestratorStarted` and the event that was raised.
        anyhow::ensure!(turn.encoded == 2, "{} events encoded for one that was new", turn.encoded);
        let rest = turn.sent - turn.copied;
        anyhow::ensure!(
            rest <= REST_BYTES_MAX,
            "{rest} bytes beside the history, more than {REST_BYTES_MAX}"
        );
    }
    // Each result once, each raised event once, and each turn's `OrchestratorStarted`.
    let once = u64::from(2 * ROUNDS * WIDTH) + 4 + turns;
    anyhow::ensure!(encoded <= once, "{encoded} events encoded, where {once} were new");
    Ok(format!(
        "{events} events · a turn sends {} bytes and takes {:.1?}, with a new worker {:.2} MB and {:.0?} · {turns} turns in all",
        kept.sent,
        kept.took,
        fresh.sent as f64 / 1e6,
        fresh.took
    ))
}

/// Waits until the orchestration has finished this half and is waiting.
async fn until_half(client: &Client, id: &str, half: u32) -> anyhow::Result<()> {
    let until = Instant::now() + HALF_MAX;
    while client.get(id).await?.is_none_or(|found| found.custom_status::<u32>().ok() != Some(half)) {
        anyhow::ensure!(Instant::now() < until, "half {half} was not done within {HALF_MAX:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Triggers and measures a turn that does nothing.
async fn measure_once(server: &Server, client: &Client, id: &str) -> anyhow::Result<Turn> {
    let until = Instant::now() + HALF_MAX;
    let read = || -> anyhow::Result<[u64; 3]> {
        Ok([server.counter(SENT)?, server.counter(COPIED)?, server.counter(ENCODED)?])
    };
    let (turns, before, began) = (server.counter(TURNS)?, read()?, Instant::now());
    client.raise(id, "look", 0).await?;
    while server.counter(TURNS)? == turns {
        anyhow::ensure!(Instant::now() < until, "the turn was not answered within {HALF_MAX:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (took, after) = (began.elapsed(), read()?);
    Ok(Turn { sent: after[0] - before[0], copied: after[1] - before[1], encoded: after[2] - before[2], took })
}
