//! The one ownership check: whether a record follows a register's head. It reads no clock, and ranks nothing.

use engine::catalog::backup::{PendingRecord, Token};

use super::{Cause, Histories, History, LINK_CLAIMANT, Record};
use crate::objects::Claim;

/// How a pending record relates to its register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// The register has it.
    Written,
    /// The head is its predecessor.
    Append,
    /// Another record has taken its place. Its hub must freeze.
    Lost,
}

/// The claim that a takeover or promotion writes before this record. It stops the previous owner's partition leaders.
pub fn claim_of(record: &Record) -> Option<Claim> {
    let by = if record.cause() == Cause::Promoted { LINK_CLAIMANT } else { &record.archive };
    record.cause().is_transfer().then(|| Claim { by: by.to_owned(), at: record.at })
}

impl Histories {
    /// The register to which a record belongs, unless the store lacks it.
    pub fn register_of(&self, pending: &PendingRecord) -> Option<&History> {
        match &pending.after {
            Some(after) => self.of_archive(&after.archive),
            None => self.all.iter().find(|it| it.id == pending.record.archive),
        }
    }

    /// The register to which a departure points.
    pub fn continuation(&self, departure: &Record) -> Option<&History> {
        if !departure.next_archive.is_empty() {
            return self.of_archive(&departure.next_archive);
        }
        // Cluster version 6 names no archive.
        let is_same_hub = |it: &Record| !it.incarnation.is_empty() && it.incarnation == departure.incarnation;
        self.newest_of(is_same_hub).or_else(|| self.newest_of(|it| it.cluster == departure.cluster))
    }
}

impl History {
    /// The head's token. `own` is a claim that does not revoke it.
    pub fn token(&self, own: Option<&Claim>) -> Token {
        let head = self.head();
        let is_claimed = self.claim.as_ref().is_some_and(|it| own.is_none_or(|own| own.by != it.by));
        Token {
            is_revoked: is_claimed || (!head.cause().is_end() && self.is_expired(&head.archive)),
            ..head.token()
        }
    }

    /// Compares a record with the head. An abandoned archive names no owner, so it follows any.
    pub fn check(&self, PendingRecord { after, record, .. }: &PendingRecord) -> Check {
        let token = self.token(claim_of(record).as_ref());
        if token == record.token()
            || self.records.iter().any(|it| *record == Record { number: 0, ..it.clone() })
        {
            Check::Written
        } else if Some(token) == *after || !record.cause().names_owner() {
            Check::Append
        } else {
            Check::Lost
        }
    }
}
