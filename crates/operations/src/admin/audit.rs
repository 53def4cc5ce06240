//! Converts audit events and verifies their hash chain.

use api::{AuditCheckpoint, AuditEvent};
use engine::catalog::{AuditEventView, Broken, Link, Outcome};
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use runtime::observe::rfc3339;

use super::convert::time;

/// Recomputes the hash chain of a log, and those of the earlier clusters whose events it has imported. `outlast audit
/// verify` runs this locally, so it need not trust the server.
#[derive(Debug, Default)]
pub struct Verifier {
    own: Link,
    /// The nearest cluster first.
    earlier: Vec<Link>,
}

impl Verifier {
    /// Checks that `event` is next and unmodified.
    pub fn follow(&mut self, event: &AuditEvent) -> Result<(), Broken> {
        let view = to_view(event).ok_or(Broken { number: self.own.number + 1 })?;
        self.own = self.own.follow(&view)?;
        for (depth, original) in std::iter::successors(view.original(), AuditEventView::original).enumerate()
        {
            self.earlier.resize(self.earlier.len().max(depth + 1), Link::default());
            if let Some(link) = self.earlier.get_mut(depth).filter(|it| it.number + 1 == original.number) {
                *link = link.after(&original);
            }
        }
        Ok(())
    }

    /// The end of the log so far.
    pub fn reached(&self) -> AuditCheckpoint {
        to_checkpoint(&self.own)
    }

    /// Whether the log, or an imported one, ends at `checkpoint` so far.
    pub fn is_at(&self, checkpoint: &AuditCheckpoint) -> bool {
        self.earlier.iter().chain([&self.own]).any(|it| to_checkpoint(it) == *checkpoint)
    }
}

fn to_view(event: &AuditEvent) -> Option<AuditEventView> {
    let (seconds, nanos) = rfc3339::parse(&event.at)?;
    let outcomes = [Outcome::Done, Outcome::Unchanged, Outcome::Refused, Outcome::Asked];
    Some(AuditEventView {
        number: event.number,
        at: Timestamp::new(seconds, nanos),
        by: event.by.clone(),
        verb: event.verb.clone(),
        on: event.on.clone(),
        detail: event.detail.clone(),
        outcome: outcomes.into_iter().find(|outcome| outcome_name(*outcome) == event.outcome)?,
        hash: hex::decode(&event.hash).ok()?.into(),
    })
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
