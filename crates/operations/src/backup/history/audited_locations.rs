//! Finds backup locations in the audit log. The catalog does not keep those of removed hubs, nor those that a hub left
//! before cluster version 6.

use std::collections::{BTreeMap, BTreeSet};

use archive::history::Departure;
use engine::catalog::{AdminOp, AuditEventView, HubView, Outcome, drills};
use engine::partition::maintenance::FROZEN_RESTORED;
use engine::time::Timestamp;
use procedures::OperationError;
use tokio::sync::MutexGuard;

use crate::backup::ObjectStores;

/// Audit events per read.
const PAGE: usize = 500;

/// The operations whose events tell where a hub is backed up.
const OPERATIONS: [AdminOp; 10] = [
    AdminOp::CreateHub,
    AdminOp::RestoreCluster,
    AdminOp::RestoreHub,
    AdminOp::ReplaceHub,
    AdminOp::CreateLink,
    AdminOp::RelocateLink,
    AdminOp::PromoteStandby,
    AdminOp::ThawHub,
    AdminOp::EnableBackup,
    AdminOp::DisableBackup,
];

/// The audit log as far as this node has read it.
#[derive(Debug, Default)]
pub(in crate::backup) struct AuditedLocations {
    after: u64,
    /// The cluster's default location; empty if it has none.
    default: String,
    /// The location of a cluster restore, until another operation follows. Empty until its first hub names it.
    cluster_source: Option<String>,
    /// By hub name. A replacement continues the entry, and any other new hub starts one.
    hubs: BTreeMap<String, Locations>,
    /// Those of earlier hubs of each name.
    ended: Vec<Departure>,
    /// When the cluster first backed up to each location. Those that it has only read are left out.
    named: BTreeMap<String, Timestamp>,
}

#[derive(Debug, Default)]
struct Locations {
    /// `None` while the hub would receive a default, and empty if its backup is disabled.
    current: Option<String>,
    /// The last from each location, oldest first.
    departures: Vec<Departure>,
    /// The location and archive of its last restore, until the thaw.
    restored: Option<(String, String)>,
    /// Those of the restores that were thawed without a takeover.
    sources: BTreeSet<(String, String)>,
}

impl Locations {
    fn inherit(&mut self, default: &str) {
        if self.current.is_none() && !default.is_empty() {
            self.current = Some(default.to_owned());
        }
    }

    /// Returns the hub's backup location if the thaw is a takeover, which gives it one.
    fn thaw(&mut self, detail: &str) -> Option<String> {
        let (reasons, rest) = detail.split_once(';')?;
        let (url, archive) = self.restored.take_if(|_| reasons.split(',').any(|it| it == FROZEN_RESTORED))?;
        if rest.contains("source cluster attested dead") {
            return self.current.clone().filter(|it| !it.is_empty()).or(Some(url));
        }
        self.sources.insert((url, archive));
        None
    }

    fn change(&mut self, url: &str, event: &AuditEventView) {
        let left = self.current.replace(url.to_owned()).filter(|it| !it.is_empty() && it != url);
        self.departures.retain(|it| it.url != url);
        let (hub, to) = (event.on.clone(), String::new());
        self.departures.extend(left.map(|url| Departure { hub, url, to, at: event.at }));
        if !url.is_empty() {
            self.departures.iter_mut().for_each(|it| url.clone_into(&mut it.to));
        }
    }
}

/// The location in the detail of an event, and the archive if it is a restore.
fn parse(operation: AdminOp, detail: &str) -> (&str, Option<&str>) {
    match operation {
        AdminOp::RestoreHub | AdminOp::ReplaceHub => {
            let (url, rest) = detail.rsplit_once(" archive ").unwrap_or_default();
            (url, rest.split_whitespace().next())
        }
        AdminOp::EnableBackup => (detail.rsplit_once(" keep ").unwrap_or_default().0, None),
        AdminOp::CreateLink | AdminOp::RelocateLink | AdminOp::DisableBackup => (detail, None),
        _ => ("", None),
    }
}

impl AuditedLocations {
    fn apply(&mut self, event: &AuditEventView) {
        self.after = event.number;
        let operation = OPERATIONS.into_iter().find(|it| it.rules().verb == event.verb);
        let Some(operation) = operation.filter(|_| event.outcome == Outcome::Done) else { return };
        let (named, archive) = parse(operation, &event.detail);
        self.note_use(operation, named, event);
        if matches!(operation, AdminOp::RelocateLink | AdminOp::PromoteStandby | AdminOp::ThawHub) {
            return;
        }
        if !matches!(operation, AdminOp::RestoreHub | AdminOp::ReplaceHub) {
            self.cluster_source = (operation == AdminOp::RestoreCluster).then(String::new);
        }
        let url = match operation {
            AdminOp::RestoreCluster => return,
            AdminOp::RestoreHub | AdminOp::ReplaceHub => self.location_after_restore(named.to_owned()),
            AdminOp::CreateHub => None,
            _ => Some(named.to_owned()),
        };
        if event.on == "*" {
            self.default = url.unwrap_or_default();
            return self.hubs.values_mut().for_each(|it| it.inherit(&self.default));
        }
        let hub = self.hubs.entry(event.on.clone()).or_default();
        match operation {
            AdminOp::EnableBackup | AdminOp::DisableBackup => hub.change(&url.unwrap_or_default(), event),
            AdminOp::ReplaceHub => hub.current = url.or(hub.current.take()),
            _ => {
                self.ended.append(&mut hub.departures);
                (hub.restored, hub.sources) = (None, BTreeSet::new());
                hub.current = url;
                hub.inherit(&self.default);
            }
        }
        if let Some(archive) = archive {
            hub.restored = Some((named.to_owned(), archive.to_owned()));
        }
    }

    /// Notes the location to which an operation makes the cluster back up. A drill erases its location.
    fn note_use(&mut self, operation: AdminOp, named: &str, event: &AuditEventView) {
        let hub = self.hubs.get_mut(&event.on);
        let url = match operation {
            AdminOp::EnableBackup | AdminOp::RelocateLink => Some(named.to_owned()),
            AdminOp::PromoteStandby => hub.and_then(|it| it.current.clone()),
            AdminOp::ThawHub => hub.and_then(|it| it.thaw(&event.detail)),
            _ => None,
        };
        if let Some(url) = url.filter(|it| !it.is_empty() && !drills::is_scratch_name(&event.on)) {
            self.named.entry(url).or_insert(event.at);
        }
    }

    /// A hub is backed up to its source only as part of a cluster restore.
    fn location_after_restore(&mut self, source: String) -> Option<String> {
        let known = self.cluster_source.as_mut()?;
        if known.is_empty() {
            known.clone_from(&source);
        }
        (*known == source).then_some(source)
    }

    /// The last departure of each hub name from each location. A drill erases its location.
    pub(super) fn departures(&self) -> Vec<Departure> {
        let all = self.ended.iter().chain(self.hubs.values().flat_map(|it| &it.departures));
        let last = BTreeMap::from_iter(all.map(|it| ((&it.hub, &it.url), it)));
        last.into_values().filter(|it| !drills::is_scratch_name(&it.hub)).cloned().collect()
    }

    /// The locations and archives from which the hub of this name has been restored without a takeover.
    pub(super) fn sources(&self, hub: &str) -> BTreeSet<(String, String)> {
        self.hubs.get(hub).map(|it| it.sources.clone()).unwrap_or_default()
    }

    /// Whether the last restore of this name has not been thawed, so that [`Self::sources`] may still grow.
    pub(super) fn awaits_thaw(&self, hub: &str) -> bool {
        self.hubs.get(hub).is_some_and(|it| it.restored.is_some())
    }

    /// Puts the former locations that the catalog has not kept before those that it has.
    fn complete(&self, view: &mut HubView) {
        let is_rehearsal = view.origin.as_ref().is_some_and(|it| it.rehearsal);
        let Some(hub) = self.hubs.get(&view.name).filter(|_| !is_rehearsal) else { return };
        let is_missing = |url: &String| *url != view.backup.url && !view.former_locations.contains(url);
        let missing = Vec::from_iter(hub.departures.iter().map(|it| it.url.clone()).filter(is_missing));
        view.former_locations.splice(..0, missing);
    }
}

impl ObjectStores {
    /// Reads the events that are new.
    pub(super) async fn audited_locations(&self) -> Result<MutexGuard<'_, AuditedLocations>, OperationError> {
        let mut audited = self.audited.lock().await;
        self.read_audit_log(audited.after, |event| audited.apply(event)).await?;
        Ok(audited)
    }

    /// Visits the audit events that follow the number `after`, in order.
    pub(in crate::backup) async fn read_audit_log(
        &self,
        mut after: u64,
        mut visit: impl FnMut(&AuditEventView),
    ) -> Result<(), OperationError> {
        loop {
            let page = self.node.catalog().audit_events(after, PAGE).await?;
            page.audit_events.iter().for_each(&mut visit);
            match page.audit_events.last() {
                Some(event) if event.number < page.last.number => after = event.number,
                Some(_) | None => return Ok(()),
            }
        }
    }

    /// Every location that the cluster has backed up to, and when it first did.
    pub(crate) async fn named_locations(&self) -> Result<BTreeMap<String, Timestamp>, OperationError> {
        Ok(self.audited_locations().await?.named.clone())
    }

    /// When a hub of this name has last left a location.
    pub(in crate::backup) async fn left_at(
        &self,
        hub: &str,
        url: &str,
    ) -> Result<Option<Timestamp>, OperationError> {
        let departures = self.audited_locations().await?.departures();
        Ok(departures.iter().find(|it| it.hub == hub && it.url == url).map(|it| it.at))
    }

    /// The catalog's hubs, each with all of its former locations.
    pub(crate) async fn hubs_with_locations(&self) -> Result<Vec<HubView>, OperationError> {
        let (mut hubs, audited) = (self.node.catalog().hubs().await?, self.audited_locations().await?);
        hubs.iter_mut().for_each(|it| audited.complete(it));
        Ok(hubs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies events of the form `VERB TARGET [DETAIL]`, in which `!` marks a refused one.
    fn audited(events: &str) -> AuditedLocations {
        let mut audited = AuditedLocations::default();
        for (number, line) in (1..).zip(events.split("; ")) {
            let mut words = line.trim_start_matches('!').splitn(3, ' ').map(str::to_owned);
            let [verb, on, detail] = [(); 3].map(|()| words.next().unwrap_or_default());
            let outcome = if line.starts_with('!') { Outcome::Refused } else { Outcome::Done };
            let (at, by, hash) = (Timestamp::ZERO, String::new(), bytes::Bytes::new());
            audited.apply(&AuditEventView { number, at, by, verb, on, detail, outcome, hash });
        }
        audited
    }

    /// The departures after `events`. Those of an earlier hub of the name are in brackets.
    fn departures(events: &str) -> String {
        let audited = audited(events);
        let show = |it: &Departure| match audited.ended.contains(it) {
            true => format!("({}>{})", it.url, it.to),
            false => format!("{}>{}", it.url, it.to),
        };
        Vec::from_iter(audited.departures().iter().map(show)).join(" ")
    }

    #[test]
    fn a_hub_has_left_every_location_but_its_current_one() {
        let at_a = "create-hub orders; enable-backup orders a keep 7d";
        for (later, expected) in [
            ("enable-backup bills b keep 7d; enable-backup * c keep 7d; enable-backup orders a keep 9d", ""),
            ("!enable-backup orders b keep 7d", ""),
            ("disable-backup orders", "a>"),
            ("disable-backup orders; enable-backup orders b keep 7d; disable-backup orders", "a>b b>"),
            ("enable-backup orders b keep 7d; enable-backup orders a keep 7d", "b>a"),
            ("enable-backup orders b keep 7d; replace-hub orders c archive 1 at latest", "a>b"),
            ("enable-backup orders b keep 7d; delete-hub orders; undelete-hub orders", "a>b"),
            ("enable-backup orders b keep 7d; create-hub orders; enable-backup orders c keep 7d", "(a>b)"),
        ] {
            assert_eq!(departures(&format!("{at_a}; {later}")), expected, "{later}");
        }
    }

    #[test]
    fn a_hub_gets_its_first_location_from_the_default_a_cluster_restore_or_a_link() {
        for first in [
            "enable-backup * x keep 7d; enable-backup * a keep 7d; create-hub orders",
            "create-hub orders; enable-backup * a keep 7d; enable-backup * x keep 7d",
            "enable-backup * a keep 7d; restore-hub orders x archive 1 at latest",
            "enable-backup * x keep 7d; restore-cluster 1; restore-hub orders a archive 1 at latest",
            "enable-backup * x keep 7d; create-hub orders; restore-cluster 1; replace-hub orders a archive 1 at latest",
            "create-link orders a; promote-standby orders lineage 2",
        ] {
            assert_eq!(departures(first), "", "{first}");
            assert_eq!(departures(&format!("{first}; enable-backup orders b keep 7d")), "a>b", "{first}");
        }
    }

    const COPY: &str = "thaw-hub orders manual,restored;0 partitions under-replicated";
    const TAKEOVER: &str = "thaw-hub orders restored;source cluster attested dead";

    #[test]
    fn only_locations_that_the_cluster_has_backed_up_to_are_named() {
        let (restore, enable) =
            ("restore-hub orders a archive 1 at latest", "enable-backup orders b keep 7d");
        for (events, expected) in [
            (format!("create-hub orders; {enable}; remove-hub orders; create-hub orders"), "b"),
            (format!("{restore}; {COPY}; !{enable}; create-link bills c"), ""),
            (format!("restore-cluster 1; {restore}; {COPY}"), ""),
            (format!("{restore}; {TAKEOVER}"), "a"),
            (format!("enable-backup * c keep 7d; restore-cluster 1; {restore}; {TAKEOVER}"), "a c"),
            (format!("{enable}; replace-hub orders a archive 1 at latest; {TAKEOVER}"), "b"),
            (
                "create-link orders a; promote-standby orders lineage 2; relocate-link orders b".to_owned(),
                "a b",
            ),
        ] {
            assert_eq!(Vec::from_iter(audited(&events).named.into_keys()).join(" "), expected, "{events}");
        }
    }

    #[test]
    fn a_source_counts_once_its_copy_is_thawed() {
        let (restore, replace) =
            ("restore-hub orders a archive 1 at latest", "replace-hub orders b archive 2 at 5m ago");
        for (events, expected) in [
            (format!("{restore}; {COPY}; {replace}; {COPY}"), "a1 b2"),
            (format!("{restore}; {replace}; {COPY}"), "b2"),
            (format!("{replace}; thaw-hub orders restore-4;0 partitions under-replicated"), ""),
            (format!("{restore}; {TAKEOVER}"), ""),
            (format!("{restore}; {COPY}; create-hub orders"), ""),
        ] {
            let sources = audited(&events).sources("orders").into_iter().map(|(url, archive)| url + &archive);
            assert_eq!(Vec::from_iter(sources).join(" "), expected, "{events}");
        }
    }
}
