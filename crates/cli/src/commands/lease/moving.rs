//! Requests a handover and prints its result.
//!
//! The server responds when the handover ends, or after `WAIT_MAX` if it is still in progress.

use std::time::Duration;

use clap::Args;

use super::tables::{LEASE, PLAN, RECEIPT};
use crate::args::{Global, duration};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, cell, id_column};

/// How long the server may hold a handover request.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(60);

/// Options of all handovers.
#[derive(Debug, Args)]
pub(crate) struct Moving {
    /// Check for blockers without changing anything. Exits with 8 if there are any
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Proceed despite blockers
    #[arg(long, conflicts_with = "dry_run")]
    force: bool,
    /// Abort the handover if it takes longer than this, from 1s to 1h [default: 30s]
    #[arg(long, alias = "within", value_name = "DURATION", value_parser = seconds)]
    timeout: Option<u32>,
}

fn seconds(text: &str) -> Result<u32, String> {
    let timeout = duration::parse_within(text, duration::SECOND..=duration::HOUR)?;
    u32::try_from(timeout.as_millis().div_ceil(1_000)).map_err(|error| error.to_string())
}

impl Moving {
    /// A handover to the site of the contacted node.
    pub(super) fn body(&self) -> api::NewLeaseMove {
        let mode = match (self.dry_run, self.force) {
            (true, _) => api::MoveMode::DryRun,
            (false, true) => api::MoveMode::Forced,
            (false, false) => api::MoveMode::Checked,
        };
        let by = std::env::var("USER").unwrap_or_default();
        api::NewLeaseMove { by, mode, seconds_max: self.timeout, ..Default::default() }
    }
}

/// Prints the receipt of a handover, or the preflight result of a dry run.
pub(super) async fn run(hub: &str, body: &api::NewLeaseMove, global: &Global) -> Result<Exit, Failed> {
    let dry_run = body.mode == api::MoveMode::DryRun;
    let moved = Client::of(global).dry_if(dry_run).waiting(WAIT_MAX).send(api::move_lease(hub, body)).await?;
    hints(&moved).iter().for_each(|line| global.hint(line));
    // `-o ids` prints the destination, or `-` if the hub has not arrived there.
    match &moved.receipt {
        Some(receipt) => {
            let destination = id_column::<api::LeaseReceipt>(|it, _| cell::plain(&it.to));
            output::show(&moved.field("receipt", receipt), &[RECEIPT, &[destination]].concat(), global)?
        }
        None if dry_run => output::show(&moved, PLAN, global)?,
        None => {
            let columns = [LEASE, &[id_column(|_, _| "-".to_owned())]].concat();
            output::show(&moved.field("lease", &moved.lease), &columns, global)?
        }
    };
    Ok(match dry_run {
        true if !moved.allowed => Exit::NotPassed,
        false if is_in_progress(&moved) => Exit::OutcomeUnknown,
        true | false => Exit::Done,
    })
}

/// Whether the server responded before the handover completed or was aborted.
pub(super) fn is_in_progress(moved: &api::LeaseMoved) -> bool {
    moved.receipt.is_none() && moved.lease.moving.is_some()
}

fn hints(moved: &api::LeaseMoved) -> Vec<String> {
    let blockers = moved.blockers.iter().map(|why| format!("blocker: {}", cell::plain(why)));
    let notes = moved.notes.iter().map(|what| format!("note: {}", cell::plain(what)));
    let pending =
        is_in_progress(moved).then(|| "handover in progress; check with `outlast lease show`".to_owned());
    blockers.chain(notes).chain(pending).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blockers_notes_and_progress_are_reported() {
        let (blockers, notes) = (vec!["no workers".into()], vec!["leaders stay".into()]);
        let mut moved = api::LeaseMoved { blockers, notes, ..Default::default() };
        assert_eq!(hints(&moved), ["blocker: no workers", "note: leaders stay"]);
        moved.lease.moving = Some(api::HubLeaseMove::default());
        assert_eq!(hints(&moved)[2], "handover in progress; check with `outlast lease show`");
    }
}
