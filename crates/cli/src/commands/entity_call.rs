//! `outlast entity call`: runs an entity operation and prints its result.
//!
//! Every attempt carries the same idempotency key, so repeating one after any failure runs nothing twice.

use std::time::{Duration, Instant};

use api::args::duration;
use clap::Args;
use runtime::observe::codes;

use super::instance::value;
use crate::args::Global;
use crate::client::{Client, IdempotencyKey};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// The longest wait of one request, which proxies let pass.
const WAIT_PIECE: Duration = Duration::from_secs(25);
/// The pause between attempts.
const AGAIN: Duration = Duration::from_millis(250);

/// Arguments of `outlast entity call`.
#[derive(Debug, Args)]
pub(crate) struct Call {
    /// Entity id: @name@key
    id: String,
    /// Operation name
    operation: String,
    /// Operation input: JSON, @FILE, or - for standard input
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    data: Option<String>,
    #[command(flatten)]
    key: IdempotencyKey,
    /// Maximum time to wait
    #[arg(long, value_parser = duration::parse, default_value = "60s", value_name = "DURATION")]
    timeout: Duration,
}

const FIELDS: &[Column<api::EntityCall>] =
    &[column("ID", |it, _| cell::plain(&it.id)), column("RESULT", |it, _| cell::value(&it.result))];

impl Call {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let call = self.wait(global).await?;
        let Some(api::Failure { kind, message, .. }) = &call.failure else {
            return output::show(&call, FIELDS, global);
        };
        output::print_done(&call.json, global)?;
        let failure = cell::plain(&format!("{kind}: {message}"));
        let happened = format!("operation {:?} of {:?} failed: {failure}", self.operation, call.id);
        Err(Failed::new(Exit::Failure, &codes::CALL_FAILED, happened)
            .not_happened("the call is over, and its idempotency key keeps this failure"))
    }

    /// Repeats the request until the operation has run. Only a call that may have been queued outlasts a failure.
    async fn wait(&self, global: &Global) -> Result<Document<api::EntityCall>, Failed> {
        let data = self.data.as_deref().map(value).transpose()?;
        let key = self.key.or_random();
        let (client, begun, mut may_be_queued) = (Client::of(global), Instant::now(), false);
        let again =
            format!("to get its result, repeat the command with --idempotency-key {}", api::shell_word(&key));
        loop {
            let piece = self.timeout.saturating_sub(begun.elapsed()).min(WAIT_PIECE);
            let query = api::WaitQuery { timeout: Some(format!("{}ms", piece.as_millis())) };
            let mut request =
                api::call_entity(&global.hub, &self.id, &self.operation, &query, data.as_deref());
            request.wait = piece;
            let failed = match client.send(request.idempotency_key(&key)).await {
                Ok(call) if call.done => return Ok(call),
                Ok(_) => {
                    let happened =
                        format!("{:?} has not finished the operation after {:?}", self.id, self.timeout);
                    Failed::new(Exit::OutcomeUnknown, &codes::OUTCOME_UNKNOWN, happened).not_happened(
                        "the operation is still queued or running; `outlast entity show` has its backlog",
                    )
                }
                Err(failed) if failed.exit() == Exit::OutcomeUnknown => failed,
                Err(failed) if may_be_queued => failed.after_change("the operation may be queued".to_owned()),
                Err(failed) => return Err(failed),
            };
            if failed.exit() != Exit::OutcomeUnknown || begun.elapsed() >= self.timeout {
                return Err(failed.next(again));
            }
            may_be_queued = true;
            tokio::time::sleep(AGAIN).await;
        }
    }
}
