//! Two-person approval of the most dangerous operations, if the cluster settings require it.
//!
//! ```text
//! none      --(first attempt, which is refused)-->   asked
//! asked     --(a second caller approves)-->          approved
//! approved  --(the requester retries: executed)-->   none
//! asked or approved  --(15 minutes)-->               none
//! asked or approved  --(rejected or withdrawn)-->    none
//! asked or approved  --(either is revoked)-->        none
//! ```
//!
//! The steps are recorded in the audit log. The node decides who may approve or reject.

use crate::catalog::rows::{self, approval_key};
use crate::catalog::{POLICY_SINCE, RecordAuditEvent, Refusal, State};
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// Seconds until an approval request expires.
pub const APPROVAL_SECONDS: u64 = 15 * 60;
/// Maximum pending approvals.
const APPROVALS_MAX: usize = 100;
/// Maximum unapproved requests per requester, so that one cannot exhaust the limit.
const APPROVALS_OF_ONE_MAX: usize = 10;
/// Maximum requests per target, so that one hub's administrator cannot exhaust the limit under many
/// names.
const APPROVALS_ON_ONE_MAX: usize = 20;
/// First cluster version that enforces the per-target limit and drops an approval if its requester or approver is revoked.
const PERSONAL_SINCE: u32 = 4;

/// Approves another caller's request.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Approve {
    /// The approval request's number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

/// Removes a request, whether or not it is approved. Needs cluster version 7.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Reject {
    /// The approval request's number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

/// A request for two-person approval.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Approval {
    /// Never reused.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The requester's name.
    #[prost(string, tag = "2")]
    pub by: String,
    /// The operation's audit verb.
    #[prost(string, tag = "3")]
    pub verb: String,
    /// The operation's target.
    #[prost(string, tag = "4")]
    pub on: String,
    /// The operation's parameters, as the audit log shows them.
    #[prost(string, tag = "5")]
    pub detail: String,
    /// The deadline for executing the operation.
    #[prost(message, required, tag = "6")]
    pub expires: StoredTimestamp,
    /// The approver; empty if not yet approved.
    #[prost(string, tag = "7")]
    pub approved_by: String,
}

impl Row for Approval {}

impl State<'_> {
    /// Uses up the caller's approval of this operation. Without one, opens a request and returns `false`.
    pub(super) fn take_approval(&mut self, by: &str, event: &RecordAuditEvent) -> Loaded<bool> {
        let (verb, on, detail) = (&*event.verb, &*event.on, &*event.detail);
        let (mut waiting, mut by_caller, mut on_target, mut found) = (0, 0, 0, None);
        let mut oldest_of_caller = None;
        for (key, bytes) in self.tx.range(&Range::all(KeyBuilder::table(rows::APPROVAL), usize::MAX))? {
            let row: Approval = decode(&bytes);
            if Timestamp::from(row.expires) <= self.at {
                self.tx.remove(key)?;
                continue;
            }
            waiting += 1;
            by_caller += usize::from(row.by == by && row.approved_by.is_empty());
            on_target +=
                usize::from(row.on == on && self.cluster_settings().cluster_version() >= PERSONAL_SINCE);
            if (&*row.by, &*row.verb, &*row.on, &*row.detail) == (by, verb, on, detail) {
                found = Some((key, row));
            } else if row.by == by && row.approved_by.is_empty() {
                oldest_of_caller.get_or_insert(key);
            }
        }
        // Mistyped commands must not keep their author from requesting the right one.
        let displaces =
            found.is_none() && by_caller >= APPROVALS_OF_ONE_MAX && self.has_cluster_version(POLICY_SINCE);
        if let Some(key) = oldest_of_caller.filter(|_| displaces) {
            self.tx.remove(key)?;
            (waiting, by_caller) = (waiting - 1, by_caller - 1);
        }
        match found {
            Some((key, row)) if !row.approved_by.is_empty() => {
                self.tx.remove(key)?;
                return Ok(true);
            }
            None if waiting < APPROVALS_MAX
                && by_caller < APPROVALS_OF_ONE_MAX
                && on_target < APPROVALS_ON_ONE_MAX =>
            {
                self.meta.approvals += 1;
                let row = Approval {
                    number: self.meta.approvals,
                    by: by.to_owned(),
                    verb: verb.to_owned(),
                    on: on.to_owned(),
                    detail: detail.to_owned(),
                    expires: self.at.plus(std::time::Duration::from_secs(APPROVAL_SECONDS)).into(),
                    approved_by: String::new(),
                };
                self.tx.put(approval_key(row.number), &row)?;
            }
            Some(_) | None => {}
        }
        Ok(false)
    }

    /// Drops the requests and approvals of a revoked credential.
    pub(super) fn forget_approvals_of(&mut self, name: &str) -> Loaded<()> {
        if self.cluster_settings().cluster_version() < PERSONAL_SINCE {
            return Ok(());
        }
        self.forget_approvals(|row| row.by == name || row.approved_by == name)
    }

    pub(super) fn forget_approvals(&mut self, is_void: impl Fn(&Approval) -> bool) -> Loaded<()> {
        for (key, bytes) in self.tx.range(&Range::all(KeyBuilder::table(rows::APPROVAL), usize::MAX))? {
            if is_void(&decode(&bytes)) {
                self.tx.remove(key)?;
            }
        }
        Ok(())
    }

    /// Approves another caller's request.
    pub(super) fn approve(&mut self, by: &str, number: u64) -> Loaded<Result<Approval, Refusal>> {
        let Some(mut row) = self.open_request(number)? else { return Ok(Err(Refusal::NotFound)) };
        if row.by == by {
            return Ok(Err(Refusal::ApprovedBySelf));
        }
        by.clone_into(&mut row.approved_by);
        self.tx.put(approval_key(number), &row)?;
        Ok(Ok(row))
    }

    pub(super) fn reject(&mut self, number: u64) -> Loaded<Result<Approval, Refusal>> {
        let Some(row) = self.open_request(number)? else { return Ok(Err(Refusal::NotFound)) };
        self.tx.remove(approval_key(number))?;
        Ok(Ok(row))
    }

    fn open_request(&self, number: u64) -> Loaded<Option<Approval>> {
        let row: Option<Approval> = self.tx.get(&approval_key(number))?;
        Ok(row.filter(|row| Timestamp::from(row.expires) > self.at))
    }
}

/// Requests that await approval or execution, possibly including expired ones.
pub fn approvals(rows: &WorkingSet) -> Result<Vec<Approval>, Needs> {
    let page = Transaction::new(rows).range(&Range::all(KeyBuilder::table(rows::APPROVAL), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}
