//! Diagnoses what unfinished instances are waiting for, individually and in total.
//!
//! Only the server knows whether a suitable worker is connected.

use crate::partition::state::instances::{Instance, OpenSection};
use crate::partition::state::keys;
use crate::partition::state::status::Status;
use crate::rows::{KeyBuilder, Needs, Range, Transaction, WorkingSet};
use crate::time::Timestamp;

/// What an open instance waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Waiting {
    /// It has ended.
    Nothing,
    /// Its scheduled start.
    Start(Timestamp),
    /// A worker, to run its next turn.
    Worker,
    /// A resume request, because it is suspended.
    Resume {
        /// As given with the suspension.
        reason: String,
    },
    /// An operator, because no worker can run its turn.
    Stuck {
        /// The cause and remedy.
        reason: String,
    },
    /// A worker whose code matches its history.
    Held {
        /// The mismatch and the worker that had it.
        reason: String,
    },
    /// Its own tasks, or an external event where there are none.
    Tasks(OpenTasks),
}

/// A hub's work in progress. After a failure, these activities may run again and these timers are rearmed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenWork {
    /// Activities without a result.
    #[prost(uint64, tag = "1")]
    pub activities: u64,
    /// Timers that have not fired.
    #[prost(uint64, tag = "2")]
    pub timers: u64,
}

/// Counts of an instance's outstanding tasks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OpenTasks {
    /// Activities without an outcome.
    pub activities: u32,
    /// Sub-orchestrations that have not ended.
    pub children: u32,
    /// Timers that have not fired.
    pub timers: u32,
    /// Entity calls awaiting a reply.
    pub calls: u32,
    /// Requested entity locks, until all of them are held.
    pub locks: u32,
}

impl Waiting {
    pub(crate) fn of(instance: &Instance) -> Self {
        let row = &instance.row;
        if let Some(reason) = &row.hold {
            return Self::Held { reason: reason.as_str().to_owned() };
        }
        match instance.status() {
            Status::Completed(_) | Status::Failed(_) | Status::Terminated(_) => Self::Nothing,
            Status::Suspended(held) => Self::Resume { reason: held.reason.clone() },
            Status::Stuck(held) => Self::Stuck { reason: held.reason.clone() },
            Status::Pending(pending) => pending.until.map_or(Self::Worker, |until| Self::Start(until.into())),
            Status::Running(_) | Status::Terminating(_) if instance.has_turn() => Self::Worker,
            Status::Running(_) | Status::Terminating(_) => Self::Tasks(OpenTasks {
                activities: row.open_activities,
                children: row.open_children,
                timers: row.open_timers,
                calls: row.open_calls,
                locks: row.section.as_deref().map_or(0, OpenSection::awaited),
            }),
        }
    }
}

/// Activities without a result and timers that have not fired, each up to a limit.
pub fn open_work(rows: &WorkingSet, limit: usize) -> Result<OpenWork, Needs> {
    let tx = Transaction::new(rows);
    let count = |table| {
        let found = tx.range(&Range::all(KeyBuilder::table(table), limit))?;
        Ok(u64::try_from(found.len()).unwrap_or(u64::MAX))
    };
    Ok(OpenWork { activities: count(keys::ACTIVITY)?, timers: count(keys::TIMER)? })
}
