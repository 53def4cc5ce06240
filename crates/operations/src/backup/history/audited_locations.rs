//! Finds a hub's former backup locations in the audit log. Before cluster version 6, nothing else recorded them.

use std::collections::BTreeMap;

use engine::catalog::{AdminOp, AuditEventView, HubView, Outcome};
use procedures::OperationError;

use crate::backup::ObjectStores;

/// Audit events per read.
const PAGE: usize = 500;

/// The audit log as far as this node has read it.
#[derive(Debug, Default)]
pub(in crate::backup) struct AuditedLocations {
    after: u64,
    /// The cluster's default location; empty if it has none.
    default: String,
    /// By hub name. A replacement continues the entry, and any other new hub starts one.
    hubs: BTreeMap<String, Locations>,
}

#[derive(Debug, Default)]
struct Locations {
    /// Those before the last change, oldest first.
    earlier: Vec<String>,
    /// The audit event of a restore does not say whether the hub is backed up to the default or to its source.
    possible: Vec<String>,
    is_configured: bool,
}

/// The operations whose events tell where a hub is backed up.
const OPERATIONS: [AdminOp; 6] = [
    AdminOp::CreateHub,
    AdminOp::RestoreHub,
    AdminOp::ReplaceHub,
    AdminOp::CreateLink,
    AdminOp::EnableBackup,
    AdminOp::DisableBackup,
];

impl AuditedLocations {
    fn apply(&mut self, event: &AuditEventView) {
        self.after = event.number;
        let operation = OPERATIONS.into_iter().find(|it| it.rules().verb == event.verb);
        let Some(operation) = operation.filter(|_| event.outcome == Outcome::Done) else { return };
        let before = |end: &str| event.detail.rsplit_once(end).map_or("", |it| it.0).to_owned();
        let url = match operation {
            AdminOp::RestoreHub | AdminOp::ReplaceHub => before(" archive "),
            AdminOp::EnableBackup => before(" keep "),
            _ => event.detail.clone(),
        };
        if event.on == "*" {
            self.default = url;
            return self.hubs.values_mut().for_each(|it| it.inherit(&self.default));
        }
        let hub = self.hubs.entry(event.on.clone()).or_default();
        match operation {
            AdminOp::EnableBackup | AdminOp::DisableBackup => {
                for left in std::mem::replace(&mut hub.possible, vec![url]) {
                    hub.earlier.retain(|it| *it != left);
                    hub.earlier.push(left);
                }
                hub.is_configured = true;
            }
            AdminOp::ReplaceHub => hub.possible.push(url),
            _ => {
                *hub = Locations { possible: vec![url], ..Locations::default() };
                hub.inherit(&self.default);
            }
        }
    }

    /// Puts the locations that the catalog has not kept before those that it has.
    fn complete(&self, view: &mut HubView) {
        let is_copy = view.origin.as_ref().is_some_and(|it| it.rehearsal);
        let Some(hub) = self.hubs.get(&view.name).filter(|_| !is_copy) else { return };
        let is_missing = |url: &&String| {
            !url.is_empty() && **url != view.backup.url && !view.former_locations.contains(url)
        };
        let missing = Vec::from_iter(hub.earlier.iter().filter(is_missing).cloned());
        view.former_locations.splice(..0, missing);
    }
}

impl Locations {
    fn inherit(&mut self, default: &str) {
        if !self.is_configured && !default.is_empty() {
            self.possible.push(default.to_owned());
            self.is_configured = true;
        }
    }
}

impl ObjectStores {
    /// The catalog's hubs, each with all of its former locations.
    pub(crate) async fn hubs_with_locations(&self) -> Result<Vec<HubView>, OperationError> {
        let (catalog, mut audited) = (self.node.catalog(), self.audited_locations.lock().await);
        let mut hubs = catalog.hubs().await?;
        loop {
            let page = catalog.audit_events(audited.after, PAGE).await?;
            page.audit_events.iter().for_each(|it| audited.apply(it));
            if page.audit_events.is_empty() || audited.after >= page.last.number {
                break;
            }
        }
        hubs.iter_mut().for_each(|it| audited.complete(it));
        Ok(hubs)
    }
}

#[cfg(test)]
mod tests {
    use engine::time::Timestamp;

    use super::*;

    /// The earlier locations of `orders` after events of the form `VERB TARGET [DETAIL]`. A `!` marks a refused one.
    fn earlier(events: &str) -> String {
        let mut audited = AuditedLocations::default();
        for (number, line) in (1..).zip(events.split("; ")) {
            let mut words = line.trim_start_matches('!').splitn(3, ' ').map(str::to_owned);
            let [verb, on, detail] = [(); 3].map(|()| words.next().unwrap_or_default());
            let outcome = if line.starts_with('!') { Outcome::Refused } else { Outcome::Done };
            let (at, by, hash) = (Timestamp::ZERO, String::new(), bytes::Bytes::new());
            audited.apply(&AuditEventView { number, at, by, verb, on, detail, outcome, hash });
        }
        let urls = audited.hubs["orders"].earlier.iter().filter(|it| !it.is_empty());
        Vec::from_iter(urls.map(String::as_str)).join(",")
    }

    #[test]
    fn a_hub_has_left_every_location_before_its_last_change() {
        let at_a = "create-hub orders; enable-backup orders a keep 7d";
        for (later, expected) in [
            ("enable-backup bills b keep 7d; enable-backup * c keep 7d", ""),
            ("!enable-backup orders b keep 7d", ""),
            ("disable-backup orders", "a"),
            ("enable-backup orders b keep 7d; enable-backup orders a keep 7d; disable-backup orders", "b,a"),
            ("enable-backup orders b keep 7d; replace-hub orders b archive 1 at latest", "a"),
            ("enable-backup orders b keep 7d; delete-hub orders; undelete-hub orders", "a"),
            ("enable-backup orders b keep 7d; remove-hub orders; create-hub orders", ""),
        ] {
            assert_eq!(earlier(&format!("{at_a}; {later}")), expected, "{later}");
        }
    }

    #[test]
    fn a_hub_gets_its_first_location_from_the_default_a_restore_or_a_link() {
        for first in [
            "enable-backup * x keep 7d; enable-backup * a keep 7d; create-hub orders",
            "create-hub orders; enable-backup * a keep 7d; enable-backup * x keep 7d",
            "enable-backup * x keep 7d; disable-backup *; restore-hub orders a archive 1 at latest",
            "create-hub orders; replace-hub orders a archive 1 at latest",
            "create-link orders a; promote-standby orders lineage 2",
        ] {
            assert_eq!(earlier(first), "", "{first}");
            assert_eq!(earlier(&format!("{first}; enable-backup orders b keep 7d")), "a", "{first}");
        }
    }
}
