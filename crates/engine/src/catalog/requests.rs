//! Deduplicates catalog requests: a retry gets the stored reply and is not executed again.
//!
//! Refusals are stored too, because a delayed duplicate must not succeed after the caller was told
//! that nothing changed. Replies are retained for at least [`CALL_WINDOW_SECONDS`]; each later
//! request deletes a few expired ones.

use std::time::Duration;

use crate::catalog::encoding::WireReply;
use crate::catalog::rows::{self, RequestAgeRow, request_age_key, request_key};
use crate::catalog::{Command, Reply, State};
use crate::limits::CALL_WINDOW_SECONDS;
use crate::mutants;
use crate::partition::command::RequestId;
use crate::rows::{KeyBuilder, Loaded, Range, decode};
use crate::time::Timestamp;

/// Maximum expired replies that one request deletes.
const CLEARED_MAX: usize = 8;

impl Command {
    /// The id that identifies retries.
    pub fn request(&self) -> Option<&RequestId> {
        if let Self::Audited(audited) = self {
            return audited.request.as_ref();
        }
        if let Self::ApplyPlan(plan) = self { plan.request.as_ref() } else { None }
    }
}

impl State<'_> {
    /// Executes a command at most once. A retry gets the stored reply and has no effects.
    pub(super) fn once(&mut self, request: &RequestId, command: &Command) -> Loaded<Reply> {
        let kept: Option<WireReply> = self.tx.get(&request_key(request))?;
        if let Some(kept) = kept.filter(|_| !mutants::active(mutants::CHANGE_DONE_AGAIN)) {
            return Ok(kept.read().expect("it was written from a reply, and checked when it was loaded"));
        }
        let reply = self.execute(command)?;
        // Must follow execution, because a refused plan undoes all of its entry's changes.
        self.clear_old_requests()?;
        self.tx.put(request_key(request), &WireReply::from(&reply))?;
        let age = RequestAgeRow { request: request.clone(), at: self.at.into() };
        self.tx.put(request_age_key(self.at, request), &age)?;
        Ok(reply)
    }

    fn clear_old_requests(&mut self) -> Loaded<()> {
        for (key, bytes) in self.tx.range(&Range::all(KeyBuilder::table(rows::REQUEST_AGE), CLEARED_MAX))? {
            let age: RequestAgeRow = decode(&bytes);
            if self.at.since(Timestamp::from(age.at)) > Duration::from_secs(CALL_WINDOW_SECONDS) {
                self.tx.remove(key)?;
                self.tx.remove(request_key(&age.request))?;
            }
        }
        Ok(())
    }
}
