//! Converts audit events and verifies their hash chain.

use api::{AuditCheckpoint, AuditEvent};
use engine::catalog::{AuditEventView, Broken, Link, Outcome};
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use runtime::observe::rfc3339;

use super::convert::time;

/// Checks that `event` directly follows `checkpoint` and is unmodified, and returns the next checkpoint.
/// `outlast audit verify` runs this locally, so it need not trust the server.
pub fn verify_next(checkpoint: &AuditCheckpoint, event: &AuditEvent) -> Result<AuditCheckpoint, Broken> {
    let broken = Broken { number: checkpoint.number + 1 };
    let (seconds, nanos) = rfc3339::parse(&event.at).ok_or(broken)?;
    let outcomes = [Outcome::Done, Outcome::Unchanged, Outcome::Refused, Outcome::Asked];
    let outcome = outcomes.into_iter().find(|outcome| outcome_name(*outcome) == event.outcome);
    let view = AuditEventView {
        number: event.number,
        at: Timestamp::new(seconds, nanos),
        by: event.by.clone(),
        verb: event.verb.clone(),
        on: event.on.clone(),
        detail: event.detail.clone(),
        outcome: outcome.ok_or(broken)?,
        hash: hex::decode(&event.hash).map_err(|_| broken)?.into(),
    };
    let before =
        Link { number: checkpoint.number, hash: hex::decode(&checkpoint.hash).map_err(|_| broken)?.into() };
    before.follow(&view).map(|next| to_checkpoint(&next))
}

/// Converts a link of the hash chain to its API form.
pub fn to_checkpoint(link: &Link) -> AuditCheckpoint {
    AuditCheckpoint { number: link.number, hash: hex::encode(&link.hash) }
}

/// Converts a stored event to its API form.
pub fn to_event(view: &AuditEventView, layout: &Layout) -> AuditEvent {
    AuditEvent {
        number: view.number,
        at: time(view.at),
        by: view.by.clone(),
        verb: view.verb.clone(),
        on: view.on.clone(),
        on_name: view.on_by_name(&layout.hubs, &layout.nodes),
        detail: view.detail.clone(),
        outcome: outcome_name(view.outcome).to_owned(),
        hash: hex::encode(&view.hash),
    }
}

fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Done => "done",
        Outcome::Unchanged => "unchanged",
        Outcome::Refused => "refused",
        Outcome::Asked => "asked",
    }
}
