//! Resubmits archived client commands, typically those that a restore rolled back.
//!
//! All commands are collected before the first is sent. Each keeps its idempotency key, or gets one made from its
//! log position and time. The hub remembers keys only briefly, so its own archive shows which it has seen before.

mod ancestry;
mod audit;
mod coverage;
mod keys;
mod log;
mod moves;
mod recoveries;
mod repeats;
mod requests;
mod scan;
mod scope;
mod span_reader;
mod stops;
mod submit;
mod targets;
mod values;

use std::sync::Arc;

use api::{DiscardedBranch, Omission, ReplayOutcome, ReplayReceipt, ReplayRequest};
use archive::Meter;
use archive::restarts::Restart;
use archive::show_time;
use engine::catalog::{AdminOp, HubView};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::catalog::access::audit_event;
use node::{Hub, Node};
use procedures::OperationError;
use runtime::observe::codes;

use self::ancestry::{Bound, Span, reach};
use self::audit::{audit_detail, retry_warning};
use self::coverage::Coverage;
pub(super) use self::coverage::{ArchivedEntry, Visitor};
use self::keys::IdScheme;
pub(super) use self::log::HubLog;
pub(crate) use self::requests::instance_or_entity;
pub(super) use self::requests::{client_request, for_each_applied};
use self::scan::{Scan, SelectedCommand, Tally};
use self::scope::Scope;
use self::submit::{Spool, submit_pending};
use super::{Selector, off_runtime};
use crate::backup::link::{LinkRecords, LinkReporter};
use crate::backup::sources::RestorePoints;
use crate::backup::{ObjectStores, Scratch};

/// An authorized request to replay.
#[derive(Debug, Clone)]
pub struct Replay {
    /// The backup. Its time is the start of the window.
    pub selector: Selector,
    /// The end of the window.
    pub until: Option<Timestamp>,
    /// The filters and options, with entity ids in canonical form.
    pub options: ReplayRequest,
    /// The caller.
    pub by: String,
}

/// Resubmits the client commands of a backup to a running hub.
#[derive(Debug, Clone)]
pub struct Replayer {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) points: RestorePoints,
    pub(super) links: LinkRecords,
    pub(super) reporter: LinkReporter,
}

impl Replayer {
    /// Lists the selected commands and, unless it is a dry run, resubmits them in their original order.
    pub fn replay(
        &self,
        mut request: Replay,
        meter: Arc<Meter>,
    ) -> BoxFuture<'_, Result<ReplayReceipt, OperationError>> {
        Box::pin(async move {
            if let Some(id) = request.options.failover.filter(|_| request.selector.from.is_none()) {
                request.selector.from = self.links.failover_location(&request.selector.hub, id).await?;
            }
            let Replay { selector, options, by, .. } = &request;
            let (target, hub) =
                self.node.hubs().current(options.into.as_ref().unwrap_or(&selector.hub)).await?;
            if !options.dry_run {
                require_thawed(&hub).await?;
            }
            let (log, mut window) = Box::pin(self.window(&request, &meter)).await?;
            let other = Box::pin(self.receiver_log(&request, &target, &log)).await?;
            let own = other.as_ref().unwrap_or(&log);
            let (kept, scheme) = (own.ancestry.leading_to(&own.current), self.id_scheme(options));
            if selector.at.is_some() && selector.archive.is_none() {
                window.extend(log.later_than(&window, if options.again { &[] } else { &kept }));
            }
            let (scan, coverage) =
                Box::pin(self.collect((&request, scheme), &log, &mut window, &kept)).await?;
            let Scan { mut found, mut spool, mut receipt, starts, stops, .. } = scan;
            (receipt.hub, receipt.since) = (target.name.clone(), selector.at.map(show_time));
            let through = request.until.map_or(coverage.through, |until| until.min(coverage.through));
            (receipt.archived_through, receipt.unknown) = (show_time(through), coverage.unknown);
            if let Some(at) = selector.at.or(request.until) {
                receipt
                    .warnings
                    .extend(coverage.caveats.into_iter().flat_map(|it| it.at(at, false).clock_warnings()));
            }
            receipt.warnings.extend(request.unmatched(&found));
            found.sort_by_key(|it| it.at);
            if !options.again {
                Box::pin(self.mark_repeats(own, &target, &mut found, options)).await?;
                if let Some(why) = selector.at.and_then(|_| own.unrecorded(&window[0].archive)) {
                    found.iter_mut().filter(|it| it.is_pending()).for_each(|it| it.refuse(&why));
                }
            } else {
                receipt.warnings.extend(Box::pin(retry_warning(&self.node, &target.name, &found)).await?);
            }
            Box::pin(targets::refuse_erased(&hub, &mut found)).await?;
            for command in found.iter_mut().filter(|it| it.is_pending() && !it.is_forced) {
                command.refuse_unverified();
                stops.refuse_revival(command);
            }
            if !options.allow_newer_targets {
                Box::pin(starts.refuse_newer_targets(&hub, &mut found)).await?;
            }
            receipt.warnings.extend(repeat_warning(&found));
            if let Some(id) = options.failover {
                Box::pin(self.add_unlogged(&request, id, &mut receipt)).await?;
            } else {
                Box::pin(self.add_takeovers(&request, &window, coverage.restarted, &mut receipt)).await?;
                receipt.left_out = Box::pin(left_out(&request, &log, &window)).await?;
            }
            if !options.dry_run {
                let attested = if options.attest_latest_disk { "; latest disk attested" } else { "" };
                let detail = audit_detail(&receipt.archive, &found) + attested;
                let event = audit_event(AdminOp::ReplayBackup, &target.name, &detail);
                self.node.catalog().record_audit_event(by, event).await?;
                let work = async move || {
                    submit_pending(&hub, &mut found, &mut spool, &meter).await;
                    found
                };
                found = off_runtime(work).await;
            }
            repeats::share_failures(&mut found);
            receipt.commands = found.into_iter().map(|it| it.listed).collect();
            Ok(with_verdict(receipt))
        })
    }

    /// The archives of the receiving hub together with those of `source`, unless they are the same.
    async fn receiver_log(
        &self,
        request: &Replay,
        target: &HubView,
        source: &HubLog<'_>,
    ) -> Result<Option<HubLog<'_>>, OperationError> {
        if request.options.into.is_none() && request.selector.from.is_none() {
            return Ok(None);
        }
        let mut own = Box::pin(HubLog::load(&self.stores, &target.name, (None, None), &source.meter)).await?;
        own.ancestry.0.extend(source.ancestry.0.iter().cloned());
        own.ancestry.1.extend(source.ancestry.1.iter().cloned());
        own.uncertain.extend(source.uncertain.iter().cloned());
        Ok(Some(own))
    }

    /// The hub's archives, and at least one span. A window that starts at a time has only its first.
    async fn window(
        &self,
        request: &Replay,
        meter: &Arc<Meter>,
    ) -> Result<(HubLog<'_>, Vec<Span>), OperationError> {
        let Selector { hub, from, archive, at } = &request.selector;
        if let Some(since) = *at {
            let point = match self.points.restore_point(&request.selector).await {
                Err(error)
                    if error.code() == &codes::NO_RESTORE_POINT
                        && archive.is_none()
                        && since <= self.node.time().time_of_day() =>
                {
                    let log = Box::pin(HubLog::load(&self.stores, hub, (None, None), meter)).await;
                    let Ok(log) = log else { return Err(error) };
                    let span = Box::pin(log.span_across_move(since, from.as_deref())).await?;
                    return Ok((log, vec![span.ok_or(error)?]));
                }
                point => point?,
            };
            let log =
                HubLog::load(&self.stores, hub, (Some(&point.url), Some(&point.archive.id)), meter).await?;
            return Ok((log, vec![Span::rest(&point.archive.id, Bound::at(&point.cut.points))]));
        }
        let log = HubLog::load(&self.stores, hub, (from.as_deref(), None), meter).await?;
        let window = if let Some(id) = request.options.failover {
            let (archive, cut) = self.links.failover_cut(hub, id).await?;
            log.with_successors(vec![Span::rest(&archive.id, Bound::at(&cut))])
        } else if let Some(archive) = archive {
            let kept = log.ancestry.leading_to(&log.current);
            if log.ancestry.0.iter().all(|it| it.archive != *archive && it.parent != *archive) {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {hub:?} has no archive {archive:?}; see `outlast backup list {hub}`"
                )));
            }
            if !log.ancestry.is_relation_known(archive, &log.current) {
                return Err(OperationError::RestoreRefused(format!(
                    "no readable record shows how much of archive {archive} the hub contains; add --since"
                )));
            }
            if request.options.into.is_some() && *archive == log.current {
                return Err(OperationError::RestoreRefused(format!(
                    "--archive selects what task hub {hub:?} lacks, also with --into, and {archive} is its current \
                     archive; add --since"
                )));
            }
            // The copy that continued after a fork lacks what the other one has uploaded to their archive.
            let is_of_winner = |it: &Span| {
                kept.iter()
                    .filter_map(|it| log.ancestry.fork(&it.archive))
                    .any(|fork| fork.parent == it.archive)
            };
            let uploaded = log.ancestry.before_fork(archive, &kept).filter(is_of_winner);
            let earlier = log.ancestry.rolled_back_before(archive, &kept).into_iter().chain(uploaded);
            earlier.chain([Span::rest(archive, reach(&kept, archive))]).collect()
        } else {
            log.rolled_back(&[]).ok_or_else(|| {
                OperationError::RestoreRefused(format!(
                    "task hub {hub:?} was not restored from a backup or resumed after data loss; pass --since to choose the window"
                ))
            })?
        };
        Ok((log, window))
    }

    /// Reads the window. The default one grows past each restore that turns out never to have been thawed.
    async fn collect(
        &self,
        (request, scheme): (&Replay, IdScheme),
        log: &HubLog<'_>,
        window: &mut Vec<Span>,
        kept: &[Span],
    ) -> Result<(Scan, Coverage), OperationError> {
        let mut unused = Vec::new();
        loop {
            let scan = Scan::new(
                request.clone(),
                &window[0].archive,
                kept.to_vec(),
                Spool::new(Scratch::new(&self.node)),
                scheme,
            )?;
            let (mut spans, mut skipped) = (Vec::new(), Vec::new());
            let avoids_repeats = !request.options.again && request.options.into.is_none();
            for span in &*window {
                let unrecorded =
                    || log.unrecorded_overlap(&span.archive).filter(|_| request.is_default_window());
                match log.unknown_overlap(&span.archive).or_else(unrecorded).filter(|_| avoids_repeats) {
                    Some(problem) => skipped.push(Omission { problem, remedy: None }),
                    None => spans.push(span.clone()),
                }
            }
            if spans.is_empty() {
                return Err(OperationError::RestoreRefused(skipped.swap_remove(0).problem));
            }
            let (scan, mut coverage) = log.read(&spans, request.until, scan).await?;
            coverage.unknown.extend(skipped);
            unused.extend_from_slice(&coverage.unused);
            match log.rolled_back(&unused) {
                Some(wider) if request.is_default_window() && wider != *window => *window = wider,
                Some(_) | None => return Ok((scan, coverage)),
            }
        }
    }

    /// Adds what the former owners in a window may have acknowledged beyond their archives.
    async fn add_takeovers(
        &self,
        request: &Replay,
        window: &[Span],
        mut restarted: Vec<(String, Restart)>,
        receipt: &mut ReplayReceipt,
    ) -> Result<(), OperationError> {
        for transfer in self.links.transfers(&request.selector.hub).await? {
            let cut = transfer.cut.complete_through();
            let passes_cut = request.until.is_none_or(|until| until > cut);
            // A failover's receipt accounts for the restarts after its cut.
            let has_receipt = passes_cut && transfer.is_failover();
            restarted.retain(|(archive, it)| *archive != transfer.archive || it.to <= cut || !has_receipt);
            if passes_cut && window.iter().any(|it| it.archive == transfer.archive) {
                self.add_unlogged(request, transfer.id, receipt).await?;
            }
        }
        // An attestation would not complete a replay that lacks more.
        let advice = if receipt.unknown.is_empty() {
            ". If no node was restored from a copy or snapshot, add --attest-latest-disk"
        } else {
            ""
        };
        for (archive, restart) in restarted.into_iter().filter(|_| !request.options.attest_latest_disk) {
            let problem = format!(
                "archive {archive} is exact through {}. It records an unverified restart after that time, and an \
                 older disk would lack requests{advice}",
                show_time(restart.from)
            );
            receipt.unknown.push(Omission { problem, remedy: None });
        }
        Ok(())
    }

    /// Adds what only the old owner can report of a failover: its queued writes, and whether its archive is complete.
    async fn add_unlogged(
        &self,
        request: &Replay,
        id: u64,
        receipt: &mut ReplayReceipt,
    ) -> Result<(), OperationError> {
        let (hub, options) = (&request.selector.hub, &request.options);
        let mut failover = self.reporter.link_receipt(hub, id).await?;
        failover.lost_requests.retain(|it| {
            it.position.starts_with("queued:")
                && options.positions.is_empty()
                && (options.instances.is_empty() || options.instances.contains(&it.id))
        });
        receipt.unsupported.extend(failover.lost_requests);
        let remedy = Some(format!("outlast link receipt {hub} {id}"));
        receipt.unknown.extend(failover.note.map(|problem| Omission { problem, remedy }));
        Ok(())
    }
}

impl Replay {
    /// A warning for each `--instance` that selects nothing, which may be a typing error.
    fn unmatched(&self, found: &[SelectedCommand]) -> Vec<String> {
        let is_found =
            |id: &str| found.iter().any(|it| instance_or_entity(&it.listed.id) == instance_or_entity(id));
        let unmatched = self.options.instances.iter().filter(|it| !is_found(it));
        unmatched.map(|it| format!("the window has no selected request for {it:?}")).collect()
    }

    fn is_default_window(&self) -> bool {
        self.selector.at.is_none() && self.selector.archive.is_none() && self.options.failover.is_none()
    }
}

/// Sets `complete` and `scope`.
fn with_verdict(receipt: ReplayReceipt) -> ReplayReceipt {
    let has_failed = receipt.commands.iter().any(|it| it.error.is_some());
    let complete = !has_failed && receipt.unknown.is_empty() && receipt.unsupported.is_empty();
    ReplayReceipt { complete, scope: complete.then(|| api::DISK_ASSUMPTION.to_owned()), ..receipt }
}

pub(super) async fn require_thawed(hub: &Hub) -> Result<(), OperationError> {
    let (name, statuses) = (hub.name(), hub.maintenance_of_all().await?);
    if let Some(error) = statuses.iter().find_map(|it| super::history::fork_error(name, &it.state)) {
        return Err(OperationError::RestoreRefused(format!("task hub {name:?} is {error}")));
    }
    let mut reasons = statuses.iter().flat_map(|it| &it.state.freezes).peekable();
    if reasons.peek().is_none() {
        return Ok(());
    }
    let next = match reasons.find_map(|it| engine::recovery::frozen_by(it)) {
        Some(id) => format!("`outlast recovery show {id}` gives the next step"),
        None => format!("run `outlast hub thaw {name}` first"),
    };
    Err(OperationError::RestoreRefused(format!("task hub {name:?} is frozen; {next}")))
}

/// Counts the requests of the branches that neither the hub nor the window contains.
async fn left_out(
    request: &Replay,
    log: &HubLog<'_>,
    window: &[Span],
) -> Result<Vec<DiscardedBranch>, OperationError> {
    let kept = log.ancestry.leading_to(&log.current);
    let (covered, mut branches) = ([window, &kept].concat(), Vec::new());
    let first = log.ancestry.first_affected(&window[0].archive, &log.current);
    // Nobody may have replayed what the restores and recoveries before the last one have discarded.
    let mut earlier = kept.iter().map(|it| &*it.archive).filter(|_| request.is_default_window());
    let oldest = earlier.find(|it| log.ancestry.precedes(it, first)).unwrap_or(first);
    let mut spans = log.ancestry.beyond(oldest, &covered);
    // Of one archive, only the branches that descend from it are of interest.
    if let Some(archive) = &request.selector.archive {
        let descends =
            |span: &Span| log.ancestry.leading_to(&span.archive).iter().any(|it| it.archive == *archive);
        spans.retain(descends);
        spans.extend(log.ancestry.before_fork(archive, &covered));
    }
    for span in spans {
        let is_earlier = log.ancestry.precedes(&span.archive, first);
        if is_earlier && matches!(log.open(&span.archive).await, Ok(Err(archive::Error::Missing(_)))) {
            continue;
        }
        let tally = Tally { scope: Scope::of(request), ..Tally::default() };
        let requests = match log.read(std::slice::from_ref(&span), None, tally).await {
            Ok((tally, coverage)) => coverage.unknown.is_empty().then_some(tally.requests),
            // The window does not need that store.
            Err(_) if is_earlier => None,
            Err(error) => return Err(error),
        };
        let (hub, archive) = (&request.selector.hub, api::shell_word(&span.archive));
        let is_known = log.ancestry.is_relation_known(&span.archive, &log.current)
            && log.unknown_overlap(&span.archive).is_none();
        let remedy = if is_known {
            let only =
                request.options.instances.iter().map(|it| format!(" --instance {}", api::shell_word(it)));
            format!("outlast backup replay {hub} --archive {archive}{}", String::from_iter(only))
        } else {
            format!("outlast backup list {hub}")
        };
        branches.extend((requests != Some(0)).then_some(DiscardedBranch {
            archive: span.archive,
            requests,
            remedy,
        }));
    }
    Ok(branches)
}

fn repeat_warning(found: &[SelectedCommand]) -> Option<String> {
    let repeats = found.iter().filter(|it| it.listed.outcome == ReplayOutcome::Applied).count();
    let text = "of these commands were applied by an earlier replay or retry, and were not sent again";
    (repeats > 0).then(|| format!("{repeats} {text}"))
}
