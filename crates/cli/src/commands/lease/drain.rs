//! `outlast lease drain` and `resume`: keeps task hubs away from a site.
//!
//! Hubs are handled one at a time, so a failed move does not block the others, and repeating the command
//! continues where it stopped.

use super::moving::{self, is_in_progress};
use super::tables::party;
use crate::args::Global;
use crate::client::Client;
use crate::driver::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// What happened to one hub. In JSON it is the lease, with `moved` or `stays_because` added.
struct Row {
    lease: api::HubLease,
    moved: Option<api::LeaseMoved>,
    /// Why the hub has not left the site.
    blocker: Option<String>,
}

const HUBS: &[Column<Row>] = &[
    column("HUB", |it, _| cell::plain(&it.lease.hub)),
    column("OWNER", |it, _| party(&it.lease.owner, &it.lease.app)),
    column("DRAINED SITES", |it, _| cell::list(&it.lease.drained)),
    column("MOVED TO", |it, _| cell::plain(&it.moved.as_ref().map(|it| &it.to))),
    column("PAUSE (MS)", |it, _| {
        cell::plain(&it.moved.as_ref().and_then(|it| it.receipt.as_ref()?.pause_ms))
    }),
    column("BLOCKED BY", |it, _| cell::plain(&it.blocker)),
];

impl Document<Row> {
    fn block(&mut self, reason: &str) {
        self.annotate("stays_because", reason);
        self.value.blocker = Some(reason.to_owned());
    }

    fn set_owner(&mut self, site: &str) {
        self.annotate("owner", site);
        self.value.lease.owner = site.to_owned();
    }

    fn record(&mut self, moved: Document<api::LeaseMoved>, dry_run: bool) {
        if dry_run && !moved.allowed {
            self.value.blocker = Some(cell::list(&moved.blockers));
            self.annotate("stays_because", moved.value.blockers);
        } else if !dry_run && is_in_progress(&moved) {
            self.block("the handover is still in progress and may be aborted");
        } else {
            if !dry_run {
                self.set_owner(&moved.lease.owner);
            }
            self.annotate("moved", moved.json);
            self.value.moved = Some(moved.value);
        }
    }
}

async fn set_policy(
    client: &Client,
    hub: &str,
    policy: &api::NewLeasePolicy,
) -> Result<Document<Row>, Failed> {
    let lease = client.send(api::set_lease_policy(hub, policy)).await?;
    Ok(lease.map(|lease| Row { lease, moved: None, blocker: None }))
}

/// Marks a site as drained for each hub, and hands over the hubs that it owns.
pub(super) async fn drain(site: String, body: api::NewLeaseMove, global: &Global) -> Result<Exit, Failed> {
    let dry_run = body.mode == api::MoveMode::DryRun;
    let client = Client::of(global);
    let policy = api::NewLeasePolicy { drain: Some(site.clone()), dry_run, ..Default::default() };
    let release = api::NewLeaseMove { release: true, from: Some(site.clone()), ..body };
    let (mut rows, mut is_unknown) = (Vec::new(), false);
    let hubs = hubs(&client, global).await?;
    for (done, hub) in hubs.iter().enumerate() {
        let mut row =
            set_policy(&client, hub, &policy).await.map_err(|it| stopped(it, &hubs, done, dry_run))?;
        if row.lease.moving.as_ref().is_some_and(|moving| moving.to == site) {
            row.block("a handover to this site is in progress; drain again when it ends");
        } else if row.lease.owner == site {
            let moved = client.send(moving::request(hub, release.clone())).await;
            is_unknown |= !dry_run && may_have_moved(moved.as_deref());
            match moved {
                Ok(moved) => row.record(moved, dry_run),
                Err(why) => match client.send(api::show_lease(hub)).await {
                    // The hub left in the meantime, for example by a failover.
                    Ok(now) if now.owner != site && now.moving.is_none() => {
                        row.set_owner(&now.owner);
                        row.annotate("moving", ());
                    }
                    Ok(_) | Err(_) => row.block(why.happened()),
                },
            }
        }
        rows.push(row);
    }
    let is_blocked = rows.iter().any(|row| row.blocker.is_some());
    output::show_rows(&Document::list("hubs", rows), HUBS, global)?;
    hint_dry_run(dry_run, global);
    if is_unknown {
        return Ok(Exit::OutcomeUnknown);
    }
    Ok(if is_blocked { Exit::NotPassed } else { Exit::Done })
}

/// Whether the outcome of a handover is unknown.
fn may_have_moved(moved: Result<&api::LeaseMoved, &Failed>) -> bool {
    moved.map_or_else(|why| why.exit() == Exit::OutcomeUnknown, is_in_progress)
}

/// Clears a site's drained mark for each hub.
pub(super) async fn resume(site: String, dry_run: bool, global: &Global) -> Result<Exit, Failed> {
    let client = Client::of(global);
    let policy = api::NewLeasePolicy { resume: Some(site), dry_run, ..Default::default() };
    let mut rows = Vec::new();
    let hubs = hubs(&client, global).await?;
    for (done, hub) in hubs.iter().enumerate() {
        rows.push(set_policy(&client, hub, &policy).await.map_err(|it| stopped(it, &hubs, done, dry_run))?);
    }
    output::show_rows(&Document::list("hubs", rows), HUBS, global)?;
    hint_dry_run(dry_run, global);
    Ok(Exit::Done)
}

/// The error for a failure at one hub after `done` others succeeded.
fn stopped(failed: Failed, hubs: &[String], done: usize, dry_run: bool) -> Failed {
    if dry_run || done == 0 {
        failed
    } else {
        failed.after(done, hubs.len() - done - 1, hubs.len(), &hubs[done])
    }
}

/// The hub of `--hub`, or else all that are not deleted.
async fn hubs(client: &Client, global: &Global) -> Result<Vec<String>, Failed> {
    if global.is_hub_typed {
        return Ok(vec![global.hub.clone()]);
    }
    let all = client.send(api::list_hubs()).await?.value.hubs;
    Ok(all.into_iter().filter(|hub| hub.state == api::HubState::Active).map(|hub| hub.name).collect())
}

#[cfg(test)]
mod tests {
    use runtime::observe::codes;

    use super::*;

    #[test]
    fn partial_drain_does_not_claim_that_nothing_changed() {
        let hubs = ["mails", "orders"].map(str::to_owned);
        let failed = Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, "no");
        assert_eq!(stopped(failed.clone(), &hubs, 1, false).exit(), Exit::OutcomeUnknown);
        assert_eq!(stopped(failed.clone(), &hubs, 0, false), failed);
        assert_eq!(stopped(failed.clone(), &hubs, 1, true), failed);
    }

    #[test]
    fn unfinished_or_unanswered_move_is_not_a_refusal() {
        let failed = |exit| Failed::new(exit, &codes::UNAVAILABLE, "no");
        assert!(may_have_moved(Err(&failed(Exit::OutcomeUnknown))));
        assert!(!may_have_moved(Err(&failed(Exit::Failure))));
        let mut moved = api::LeaseMoved::default();
        moved.lease.moving = Some(api::HubLeaseMove::default());
        assert!(may_have_moved(Ok(&moved)));
        moved.receipt = Some(api::LeaseReceipt::default());
        assert!(!may_have_moved(Ok(&moved)));
    }
}
