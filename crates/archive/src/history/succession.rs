//! Decides from a hub's histories and its cluster's catalog whether the hub owns its name.
//!
//! A catalog may only extend a history whose head it has written itself. Any other head takes a takeover that an
//! operator has attested, or a promotion that the link has decided.

use engine::catalog::HubView;
use engine::catalog::backup::Backups;
use engine::catalog::recovery::{RecoveryJob, Trigger};
use engine::time::Timestamp;

use super::{Cause, Histories, History, LINK_CLAIMANT, Record};

/// Identifies a hub among all that have had its name, in any cluster: the hash of its random token key.
pub fn incarnation(hub: &HubView) -> String {
    blake3::hash(&hub.key).to_string()
}

/// Whether the hub is a copy from before the departure that `head` records, or has been outranked elsewhere.
fn has_missed_departure(hub: &HubView, head: &Record) -> bool {
    head.cause() == Cause::Detached
        && hub.deleted.is_none()
        && hub.backup.archive == head.archive
        && hub.backup.url != head.moved_to
}

/// A cluster's catalog. It must be read after the histories, so that it knows every record that it has caused.
#[derive(Debug, Clone, Default)]
pub struct LocalCatalog {
    /// Deleted hubs too.
    pub hubs: Vec<HubView>,
    /// The cluster's backup id, its restores and its links.
    pub backups: Backups,
    /// Running recoveries and receipts.
    pub recoveries: Vec<RecoveryJob>,
    /// The highest generation of any backup configuration.
    pub generation: u64,
    /// The time of new records.
    pub now: Timestamp,
}

/// What a hub must do about its history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The history is up to date.
    Current,
    /// Write this record, and decide again.
    Append(Record),
    /// Freeze permanently. The record, if any, keeps the hub's archive restorable.
    Superseded(Option<Record>),
}

impl LocalCatalog {
    /// Whether this catalog may extend a history without a takeover.
    pub fn owns(&self, history: &History) -> bool {
        self.owns_given(history, None)
    }

    /// `related` is a history of the same hub in another location, which may show this cluster's former backup id.
    pub(super) fn owns_given(&self, history: &History, related: Option<&History>) -> bool {
        let head = history.head();
        let contradicts = |hub: &HubView| match hub.id.0 == head.hub_id {
            true if incarnation(hub) != head.incarnation => true,
            true => hub.backup.archive != head.archive && hub.backup.generation <= head.generation,
            false => hub.name == history.hub && hub.id.0 < head.hub_id,
        };
        let is_known = head.generation <= self.generation
            && !self.hubs.iter().any(|it| contradicts(it) || has_missed_departure(it, head))
            && !self.may_be_of_copy(history);
        // The operator has attested that the nodes which knew more are dead.
        let is_inherited = self
            .recoveries
            .iter()
            .any(|it| it.trigger() == Trigger::Offline && Timestamp::from(it.began) > head.time());
        // A catalog that was recovered without its backup id takes the plan's. Its archives show the former one.
        let archives =
            self.recoveries.iter().map(|it| &it.backup).chain(self.hubs.iter().map(|it| &it.backup));
        let is_former_id = is_inherited
            && self.recoveries.iter().any(|it| it.plan == self.backups.cluster)
            && archives
                .filter_map(|it| history.founding(&it.archive).or_else(|| related?.founding(&it.archive)))
                .any(|it| it.cluster == head.cluster);
        (head.cluster == self.backups.cluster || is_former_id)
            && history.claim.is_none()
            && (head.is_derived || is_known || is_inherited)
    }

    /// Whether a copy of this cluster may have written the head. Copies share the backup id and reuse hub ids.
    fn may_be_of_copy(&self, history: &History) -> bool {
        let (head, mut losers) =
            (history.head(), history.records.iter().filter(|it| !it.positions.is_empty()));
        let restored = self.backups.restores.iter().map(|it| &it.hub.key[..]);
        let mut keys = self.hubs.iter().map(|it| &it.key[..]).chain(restored);
        let is_ours = head.cause() == Cause::Deleted
            || keys.any(|it| blake3::hash(it).to_hex().as_str() == head.incarnation);
        losers.any(|it| {
            !is_ours || (it.incarnation == head.incarnation && self.backups.branches.contains(&it.archive))
        })
    }

    /// Whether a record describes this very hub, and not an earlier or later one of its name.
    pub fn is_of(&self, record: &Record, hub: &HubView) -> bool {
        record.archive == hub.backup.archive
            || match record.is_derived {
                true => record.cluster == self.backups.cluster && hub.created <= record.time(),
                false => record.incarnation == incarnation(hub),
            }
    }

    /// The history that a hub is part of, or would join.
    pub fn history_of<'a>(&self, hub: &HubView, histories: &'a Histories) -> Option<&'a History> {
        let source = hub.origin.as_ref().filter(|it| !it.rehearsal).and_then(|origin| {
            let history = histories.of_archive(origin.taken_archive())?;
            let continues = origin.supersedes
                || self.is_promoted(hub, history)
                || history.involves(&self.backups.cluster);
            continues.then_some(history)
        });
        histories
            .of_archive(&hub.backup.archive)
            .or_else(|| histories.all.iter().rfind(|it| it.records.iter().any(|it| self.is_of(it, hub))))
            .or(source)
            .or_else(|| histories.all.iter().rfind(|it| self.owns(it)))
    }

    /// The next step of a hub in its history at `url`. It must not be called for a takeover that nobody has attested.
    ///
    /// `forced` names an archive that the operator takes over regardless of claims and of the restore's plan.
    pub fn decide(
        &self,
        hub: &HubView,
        url: &str,
        history: Option<&History>,
        forced: Option<&str>,
    ) -> Decision {
        let is_here = hub.deleted.is_none() && hub.backup.url == url;
        let Some(history) = history else {
            return if is_here { Decision::Append(self.record(hub, None, true)) } else { Decision::Current };
        };
        let starts_archive = is_here && history.founding(&hub.backup.archive).is_none();
        let (head, own) = (history.head(), self.record(hub, Some(history), starts_archive));
        let as_cause = |cause: Cause| own.followed_by(cause, self.now);
        let is_new = !history.records.iter().any(|it| self.is_of(it, hub));
        if let Some(origin) = hub.origin.as_ref().filter(|_| is_new && hub.deleted.is_none()) {
            let is_unclaimed = history.claim.as_ref().is_none_or(|it| it.by == own.incarnation);
            let is_planned = head.archive == origin.taken_archive() && is_unclaimed;
            if origin.supersedes && (is_planned || forced == Some(head.archive.as_str())) {
                let cause =
                    if origin.is_cluster_restore() { Cause::ClusterRestored } else { Cause::TakenOver };
                return Decision::Append(as_cause(cause));
            }
            if self.is_promoted(hub, history) && !history.is_taken_over_since(&origin.archive) {
                return Decision::Append(as_cause(Cause::Promoted));
            }
        }
        let (is_head, founding) = (head.archive == own.archive, history.founding(&own.archive));
        if !(self.owns(history) || (is_head && history.claim.is_none() && !has_missed_departure(hub, head))) {
            return Decision::Superseded((is_here && founding.is_none()).then(|| as_cause(Cause::Abandoned)));
        }
        if !is_here {
            // A removed hub that was restored without its backup runs again, out of reach of a takeover.
            let is_revived = is_new
                && hub.deleted.is_none()
                && hub.origin.as_ref().is_some_and(|it| history.founding(&it.archive).is_some());
            if is_revived && head.cause() != Cause::Detached {
                return Decision::Append(head.detached(&hub.backup.url, self.now));
            }
            let end = match hub.deleted {
                Some(_) => as_cause(Cause::Deleted),
                None => own.detached(&hub.backup.url, self.now),
            };
            let record = Record { archive: head.archive.clone(), generation: head.generation, ..end };
            let is_open = self.is_of(head, hub) && !head.cause().is_end();
            return if is_open { Decision::Append(record) } else { Decision::Current };
        }
        // A derived record does not lead a successor to the former locations.
        let is_complete = !head.cause().is_end() && (!head.is_derived || hub.former_locations.is_empty());
        match founding {
            None => Decision::Append(own),
            Some(_) if is_head && is_complete && !history.is_expired(&own.archive) => Decision::Current,
            // The order of derived records rests on clocks, which must not freeze a hub.
            Some(_) if is_head || (head.is_derived && head.lineage <= own.lineage) => {
                Decision::Append(as_cause(Cause::Resumed))
            }
            Some(_) => Decision::Superseded(None),
        }
    }

    /// The record with which a hub continues a history that an earlier owner has left, and that it returns to.
    pub fn rejoin(&self, hub: &HubView, history: &History) -> Record {
        self.record(hub, Some(history), false).followed_by(Cause::TakenOver, self.now)
    }

    /// Whether a link has founded the hub from this history. The link may have ended since.
    fn is_promoted(&self, hub: &HubView, history: &History) -> bool {
        let is_claimed = history.claim.as_ref().is_some_and(|it| it.by == LINK_CLAIMANT);
        hub.origin.as_ref().is_some_and(|it| !it.supersedes && it.lineage > history.head().lineage)
            && self.backups.restores.iter().all(|job| job.id != hub.id.0)
            && (hub.backup.link.is_some() || is_claimed || hub.origin.as_ref().is_some_and(|it| it.attested))
    }

    /// The owner's record of the hub's current archive.
    ///
    /// A hub keeps that archive until its recovery ends. The first record leaves such a recovery out, however late it is.
    fn record(&self, hub: &HubView, history: Option<&History>, is_first: bool) -> Record {
        let precedes = |it: &&RecoveryJob| !is_first || it.backup.archive != hub.backup.archive;
        let recoveries =
            || self.recoveries.iter().filter(|it| it.hub == hub.id.0 && it.has_founded()).filter(precedes);
        let mut record = Record {
            at: self.now.into(),
            archive: hub.backup.archive.clone(),
            cluster: self.backups.cluster.clone(),
            hub_id: hub.id.0,
            incarnation: incarnation(hub),
            generation: hub.backup.generation,
            lineage: recoveries().map(|it| it.lineage).fold(hub.lineage().0, u64::max),
            former_locations: hub.former_locations.clone(),
            ..Record::default()
        };
        let previous = history.and_then(|it| it.owners().rfind(|it| self.is_of(it, hub)));
        if let Some(previous) = previous {
            record.parent.clone_from(&previous.archive);
            // A later record of the closed archive may have the recovery's lineage already.
            let is_later =
                |it: &&RecoveryJob| it.lineage > previous.lineage || it.backup.archive == previous.archive;
            // Newest first, so that the earliest branch point stays.
            for job in recoveries().rev().filter(is_later) {
                record.set_cause(Cause::Recovered);
                record.add_recovery(job);
            }
        } else if let Some(origin) = &hub.origin {
            let source = origin.taken_url().to_owned();
            let restore = self.backups.restores.iter().find(|job| job.id == hub.id.0);
            // Nothing else tells a replacement from another location's archive from a new hub of this name.
            let is_from_outside = restore.is_some_and(|it| it.replaces != 0)
                && history.is_some_and(|it| it.founding(&origin.archive).is_none());
            if (origin.supersedes || is_from_outside)
                && source != hub.backup.url
                && !record.former_locations.contains(&source)
            {
                record.former_locations.push(source);
            }
            let is_promoted =
                origin.attested || (hub.backup.link.is_some() && restore.is_none() && !origin.supersedes);
            record.set_cause(if is_promoted { Cause::Promoted } else { Cause::Restored });
            (record.parent, record.cut) = (origin.archive.clone(), origin.cut.clone());
            record.cut_at = restore.map(|job| job.at);
        }
        record
    }
}
