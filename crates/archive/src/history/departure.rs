//! Adds a departure that release 0.1.0 did not record to the history in the location that the hub has left.

use std::time::Duration;

use engine::time::Timestamp;

use super::{Cause, Histories, History, Record};

/// How long after a departure its partitions may still have uploaded.
const LAST_UPLOADS: Duration = Duration::from_secs(60);

/// A move or the end of a hub's backup, as its cluster's audit log shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departure {
    /// The hub's name.
    pub hub: String,
    /// The location that it has left.
    pub url: String,
    /// Its last location since then; empty if it has had none.
    pub to: String,
    /// When it left.
    pub at: Timestamp,
}

impl Departure {
    /// The history that the hub has left, if no later release has written a record for its owner.
    pub fn unrecorded<'a>(&self, histories: &'a Histories, cluster: &str) -> Option<&'a History> {
        histories.newest_of(|it| it.cluster == cluster).filter(|it| it.head().is_derived)
    }

    /// Whether uploads until `uploaded` are those of a copy of the cluster, or of the hub after its return.
    pub fn is_followed_by(&self, uploaded: Timestamp) -> bool {
        uploaded > self.at.plus(LAST_UPLOADS)
    }

    /// The record that an [unrecorded](Self::unrecorded) history lacks. Its owner has last uploaded at `uploaded`.
    pub fn record(&self, history: &History, cluster: &str, uploaded: Timestamp) -> Option<Record> {
        let head = history.head();
        if head.cause().is_end() {
            None
        } else if head.cluster == cluster {
            // A derived record would not freeze an old disk.
            let end = Record { is_derived: false, ..head.detached(&self.to, self.at.max(head.time())) };
            (!self.is_followed_by(uploaded)).then_some(end)
        } else {
            // Another cluster took over afterwards. It stays the owner here, and searches lead on to the hub.
            let names_it =
                |it: &Record| it.cause() == Cause::Resumed && it.former_locations.contains(&self.to);
            let is_unnamed = !self.to.is_empty() && !history.owners().any(names_it);
            let named = Record {
                former_locations: vec![self.to.clone()],
                ..head.followed_by(Cause::Resumed, head.time())
            };
            (is_unnamed && head.time() > self.at && !history.is_expired(&head.archive)).then_some(named)
        }
    }
}
