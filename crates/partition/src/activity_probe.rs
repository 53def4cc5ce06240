//! Finds an instance's open activities and records heartbeats, from the leader's rows and its matcher.
//!
//! A probe is a query, so it writes nothing to the log, and its result is released only once it is committed. It is
//! sent between nodes, so field numbers are never reused.

use engine::id::InstanceId;
use engine::partition::command::ActivityKey;
use engine::partition::view;

use crate::core::{Halt, Partition};
use crate::dispatch::{ActivityStatus, Dispatch, Selector};

/// Open activities that one probe examines.
const PAGE_ROWS: usize = 256;
/// A probe stops at this many matches.
pub const MATCHES_MAX: usize = 101;

/// A query to a partition's leader, which fills in `page` and returns it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ActivityProbe {
    #[prost(string, tag = "1")]
    pub instance: String,
    /// A task id, an activity's name, or empty for all.
    #[prost(string, tag = "2")]
    pub selector: String,
    /// Recorded if exactly one activity matches.
    #[prost(message, optional, tag = "3")]
    pub heartbeat: Option<Heartbeat>,
    /// The previous page's `next`.
    #[prost(message, optional, tag = "4")]
    pub after: Option<ActivityKey>,
    /// Absent if the replica was not yet leading when the probe arrived.
    #[prost(message, optional, tag = "5")]
    pub page: Option<ActivityPage>,
}

/// An activity's report that it is alive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Heartbeat {
    /// JSON text.
    #[prost(string, optional, tag = "1")]
    pub progress: Option<String>,
}

/// The matches among some open activities.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ActivityPage {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub activities: Vec<ActivityStatus>,
    /// Set if more activities may be open.
    #[prost(message, optional, tag = "2")]
    pub next: Option<ActivityKey>,
}

impl ActivityProbe {
    pub(crate) fn run(&mut self, partition: &mut Partition, dispatch: &Dispatch) -> Result<(), Halt> {
        let (Ok(id), Some(epoch)) = (InstanceId::parse(&self.instance), partition.leads()) else {
            return Ok(());
        };
        let (selector, heartbeat) = (Selector::parse(&self.selector), self.heartbeat.take());
        let mut sender = heartbeat.as_ref().and_then(|_| dispatch.heartbeat_sender(&id, &selector));
        let open = match &sender {
            Some(key) => Vec::from_iter(partition.see(|rows| view::open_activity(rows, key))?),
            None => partition.see(|rows| view::open_activities(rows, &id, self.after.as_ref(), PAGE_ROWS))?,
        };
        let next = open.get(PAGE_ROWS - 1).map(|last| last.key.clone());
        let matches = open.into_iter().filter(|it| selector.matches(it.task, &it.name)).take(MATCHES_MAX);
        let mut activities = Vec::from_iter(matches.map(|it| dispatch.activity_status(it)));
        // An earlier leader may have delivered it too.
        activities.iter_mut().for_each(|it| it.is_repeated |= it.key.term != epoch.term);
        if let Some(Heartbeat { progress }) = heartbeat {
            if activities.iter().any(|it| it.worker.is_some()) {
                activities.retain(|it| it.worker.is_some());
            }
            if let [only] = activities.as_slice() {
                sender = Some(only.key.clone());
            }
            if let Some(key) = sender {
                dispatch.record_heartbeat(&key, &selector, progress);
            }
        }
        self.page = Some(ActivityPage { activities, next });
        Ok(())
    }
}
