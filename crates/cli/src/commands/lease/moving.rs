//! Requests a handover and prints its result.
//!
//! The server responds when the handover ends, or after a minute if it is still in progress.

use super::tables::{LEASE, PLAN, RECEIPT};
use crate::args::Global;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, cell, id_column};

/// A request in the name of the local user, which counts where the server does not authenticate.
pub(super) fn request(hub: &str, body: api::NewLeaseMove) -> api::Request<api::LeaseMoved> {
    api::move_lease(hub, &api::NewLeaseMove { by: std::env::var("USER").unwrap_or_default(), ..body })
}

pub(super) async fn run(hub: &str, body: api::NewLeaseMove, global: &Global) -> Result<Exit, Failed> {
    let dry_run = body.mode == api::MoveMode::DryRun;
    driver::send(request(hub, body)).then(global, async |moved| show(&moved, dry_run, global)).await
}

/// Prints the receipt of a handover, or the preflight result of a dry run.
fn show(moved: &Document<api::LeaseMoved>, dry_run: bool, global: &Global) -> Result<Exit, Failed> {
    hints(moved).iter().for_each(|line| global.hint(line));
    // `-o ids` prints the destination, or `-` if the hub has not arrived there.
    match &moved.receipt {
        Some(receipt) => {
            let destination = id_column::<api::LeaseReceipt>(|it, _| cell::plain(&it.to));
            output::show(&moved.field("receipt", receipt), &[RECEIPT, &[destination]].concat(), global)?
        }
        None if dry_run => output::show(moved, PLAN, global)?,
        None => {
            let columns = [LEASE, &[id_column(|_, _| "-".to_owned())]].concat();
            output::show(&moved.field("lease", &moved.lease), &columns, global)?
        }
    };
    Ok(match dry_run {
        true if !moved.allowed => Exit::NotPassed,
        false if is_in_progress(moved) => Exit::OutcomeUnknown,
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
