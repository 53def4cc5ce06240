//! A failover without the store, and how it is entered there later.

use engine::time::Timestamp;

use super::{Member, Record, Request, StandbyCut, State, Transfer};

const OTHER_CUT: &str = "The takeover was repeated from another copy, so its loss is not listed.";

impl Record {
    /// The record of a standby that takes over with this cut of `archive`. At first only its catalog has it.
    pub fn attest(&self, me: Member, (archive, cut): (String, StandbyCut), now: Timestamp) -> Self {
        let transfer = Transfer {
            id: self.number + 1,
            by: self.request.by.clone(),
            to: me.address.clone(),
            archive,
            cut,
            at: now.into(),
            ..Transfer::default()
        };
        self.with_transfer(me, transfer)
    }

    /// Whether the record has this change of ownership, whatever was added to its receipt since.
    pub fn contains(&self, transfer: &Transfer) -> bool {
        self.transfers.iter().any(|it| (it.at, &it.cut) == (transfer.at, &transfer.cut))
    }

    /// The record that enters `attested` after this one, the store's newest. `None` if this is another hub's link.
    pub fn fence(&self, attested: &Self) -> Option<Self> {
        let is_old = self.owner.cluster == attested.standby.cluster && self.lineage < attested.lineage;
        let is_unfinished = self.owner.cluster == attested.owner.cluster && self.founding().is_some();
        let transfer = attested.transfers.last().filter(|_| is_old || is_unfinished)?;
        Some(self.with_transfer(attested.owner.clone(), transfer.clone()))
    }

    /// Replaces a transfer to `me` that was decided but never carried out.
    fn with_transfer(&self, me: Member, mut transfer: Transfer) -> Self {
        let mut next = Self { request: Request::default(), moved: None, ..self.next(State::Active) };
        if let Some(unfinished) = next.transfers.pop_if(|_| self.owner.cluster == me.cluster) {
            (transfer.from, transfer.from_lineage) = (unfinished.from, unfinished.from_lineage);
            // The old owner may have retired its hub, and would then not report again.
            if (&unfinished.archive, &unfinished.cut.indexes) == (&transfer.archive, &transfer.cut.indexes) {
                (transfer.id, transfer.frozen_at) = (unfinished.id, unfinished.frozen_at);
                (transfer.lost, transfer.note) = (unfinished.lost, unfinished.note);
                (transfer.is_disk_checked, transfer.attested_by) =
                    (unfinished.is_disk_checked, unfinished.attested_by);
            } else {
                (transfer.lost, transfer.note) = (Some(0), OTHER_CUT.to_owned());
            }
        } else {
            (transfer.from, transfer.from_lineage) = (self.owner.address.clone(), self.lineage);
            next.standby = self.owner.clone();
        }
        next.archive.clone_from(&transfer.archive);
        next.push_transfer(transfer);
        Self { owner: me, ..next }
    }
}
