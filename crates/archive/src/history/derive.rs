//! Infers records from descriptors and claims, for archives of release 0.1.0 and for records that the store has lost.
//!
//! Only a claim connects the archives of two clusters, so a derived record never fences an unrelated hub.

use std::collections::BTreeMap;

use engine::time::Timestamp;

use super::{Cause, Histories, History, LINK_CLAIMANT, Record};
use crate::objects::{Claim, Descriptor, RecordCopy};

/// A claim and the descriptor that follows it may come from two nodes.
const CLOCK_SKEW_SECONDS: i64 = 2;

type Claims = BTreeMap<String, Claim>;

impl Histories {
    /// Puts back the lost records of which a descriptor has a copy.
    fn restore_copies(&mut self, hub: &str) {
        for RecordCopy { history: id, record } in
            self.archives.values().filter_map(|it| it.1.founding.as_deref())
        {
            if let Some(history) = self.all.iter_mut().find(|it| it.id == *id) {
                if let Err(at) = history.records.binary_search_by_key(&record.number, |it| it.number) {
                    history.records.insert(at, record.clone());
                }
            } else {
                let (hub, id, records) = (hub.to_owned(), id.clone(), vec![record.clone()]);
                self.all.push(History { hub, id, records, claim: None, stored: 0 });
            }
        }
    }

    pub(super) fn derive(&mut self, hub: &str, claims: &Claims) {
        self.restore_copies(hub);
        let mut unrecorded: Vec<Descriptor> = self.archives.values().map(|it| it.1.clone()).collect();
        unrecorded.retain(|it| self.of_archive(&it.archive).is_none());
        unrecorded.sort_by_key(|it| Timestamp::from(it.started));
        for descriptor in unrecorded {
            let record = |cause: Cause| Record {
                cause: cause.into(),
                at: descriptor.started,
                archive: descriptor.archive.clone(),
                cluster: descriptor.cluster.clone(),
                lineage: descriptor.lineage.max(descriptor.recovered_lineage),
                is_derived: true,
                ..Record::default()
            };
            let fitting = self.all.iter_mut().filter_map(|it| Some((it.explain(&descriptor, claims)?, it)));
            match fitting.max_by_key(|(cause, _)| (cause.is_transfer(), cause.names_owner())) {
                Some((cause, history)) => history.push(record(cause)),
                None => self.all.push(History::new(hub, record(Cause::Enabled))),
            }
        }
        self.all.retain(|it| !it.records.is_empty());
        self.all.sort_by_key(|it| it.head().time());
        for history in &mut self.all {
            history.claim = history.open_claim(claims).cloned();
        }
    }
}

impl History {
    /// The claim on any archive that the current owner has written since it took over.
    fn open_claim<'a>(&self, claims: &'a Claims) -> Option<&'a Claim> {
        let (head, owners) = (self.head(), || self.owners().rev());
        let since = owners().find(|it| it.cause().is_transfer()).map_or(0, |it| it.number);
        let mut own = owners().take_while(|it| it.number >= since && it.cluster == head.cluster);
        own.find_map(|it| claims.get(&it.archive))
    }

    /// How an archive continues this history, if it does.
    fn explain(&self, next: &Descriptor, claims: &Claims) -> Option<Cause> {
        if self.records.is_empty() {
            return (self.id == next.archive).then_some(Cause::Enabled);
        }
        let (head, started) = (self.head(), Timestamp::from(next.started));
        // Its own record is lost, and it must not outrank the later ones.
        let fills_hole = self.records.windows(2).any(|pair| {
            pair[0].number + 1 < pair[1].number
                && (pair[0].time()..=pair[1].time()).contains(&started)
                && claims.contains_key(&next.archive)
        });
        if self.id == next.archive || fills_hole {
            return Some(Cause::Abandoned);
        }
        if started < head.time() {
            return self.involves(&next.cluster).then_some(Cause::Abandoned);
        }
        let is_same_cluster = head.cluster == next.cluster;
        match self.open_claim(claims) {
            Some(claim) if !is_same_cluster && next.lineage > head.lineage => (started.seconds()
                + CLOCK_SKEW_SECONDS
                >= Timestamp::from(claim.at).seconds())
            .then_some(if claim.by == LINK_CLAIMANT { Cause::Promoted } else { Cause::ClusterRestored }),
            Some(claim) if started >= Timestamp::from(claim.at) => None,
            _ if !is_same_cluster => None,
            _ if next.lineage > head.lineage => Some(Cause::Restored),
            _ if next.recovered_lineage > head.lineage => Some(Cause::Recovered),
            _ => Some(Cause::Enabled),
        }
    }
}
