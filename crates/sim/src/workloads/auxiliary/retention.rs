//! Reuses a few instance ids and purges each one second after it ends, racing with rewinds and
//! restarts. The purger uses a jumping clock or none. Other instances get purge requests with an
//! age that they never reach, which must have no effect.
//!
//! OnlyTheOldGo: in the feed, each purge follows an end by at least that second of log time, with
//! no start in between.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::id::{InstanceId, PartitionId};
use engine::partition::StatusName;
use engine::partition::command::{Command, Purge, PurgeFilter, Restart, Rewind, StartOrchestration};
use engine::partition::feed::{Lifecycle, LifecycleEvent};
use engine::partition::view::{Finished, InstanceView};
use engine::time::Timestamp;
use partition::messages::{Query, Request};

use super::Call;
use crate::cluster::World;
use crate::cluster::queue::Requester;
use crate::program;
use crate::violation::{Violation, require};

/// The ids and their programs. One ends at once, one outlasts the retention period, and one always fails.
const OLD: &[(&str, &str)] = &[("old-quick", "a1"), ("old-slow", "t400 a1"), ("old-long", "t1100"), FRAIL];
const FRAIL: (&str, &str) = ("old-frail", "r");
/// Their retention period.
const KEEP: Duration = Duration::from_secs(1);
/// Retention of all other instances, longer than any clock error.
const KEEP_OTHERS: Duration = Duration::from_secs(24 * 60 * 60);

fn program_of(instance: &str) -> Option<&'static str> {
    OLD.iter().find(|(id, _)| *id == instance).map(|(_, program)| *program)
}

/// Checks OnlyTheOldGo.
pub(super) fn check_feed(events: &[LifecycleEvent]) -> Result<(), Violation> {
    for (id, _) in OLD {
        let own: Vec<_> = events.iter().filter(|event| event.instance == *id).collect();
        for (place, pair) in own.windows(2).enumerate() {
            let [before, gone] = pair else { continue };
            // A restart removes what it replaces.
            let is_replaced = own.get(place + 2).is_some_and(|next| next.at == gone.at);
            let has_ended = matches!(before.what, Lifecycle::Completed | Lifecycle::Failed);
            let is_old = is_replaced || before.at.plus(KEEP) <= gone.at;
            require(gone.what != Lifecycle::Purged || has_ended && is_old, "OnlyTheOldGo", || {
                format!("{id} is purged at {}, and was {:?} at {}", gone.at, before.what, before.at)
            })?;
        }
    }
    Ok(())
}

/// Checks that neither a purge nor an earlier instance with the same id affected the result.
pub(super) fn check_end(view: &InstanceView) -> Result<(), Violation> {
    let id = view.instance.as_str();
    let expected = program::expected(program_of(id).unwrap_or_default(), &BTreeMap::new());
    let is_right = match view.status {
        StatusName::Completed => view.output == Some(expected),
        StatusName::Failed => id == FRAIL.0,
        StatusName::Pending | StatusName::Running => true,
        StatusName::Suspended | StatusName::Terminated => false,
    };
    require(is_right, "NothingAcknowledgedLost", || format!("{id} has come to {view:?}"))
}

impl World {
    /// Starts, reads or blindly purges an id, and queries a partition for expired instances.
    pub(super) fn query_expired(&mut self) {
        let Some((id, program)) = self.auxiliary.one_of(OLD) else { return };
        let Ok(instance) = InstanceId::parse(id) else { return };
        let partition = instance.partition(self.setup.partitions);
        match self.auxiliary.random.below(5) {
            0 => self.purge_by_age(&instance, KEEP),
            1 => {
                let query = Query::Instance { instance, with_values: true };
                self.auxiliary_query(partition, query, Call::Instance);
            }
            _ => self.begin_old(partition, |execution| {
                Command::StartOrchestration(StartOrchestration {
                    instance: id.to_owned(),
                    execution,
                    name: "program".to_owned(),
                    input: Some(program::input(program)),
                    ..StartOrchestration::default()
                })
            }),
        }
        let Some((_, node)) = self.auxiliary.one_of(&self.leaders(partition)) else { return };
        if !self.healed && self.auxiliary.random.chance(40) {
            self.jump(node, self.auxiliary.random.chance(700), 1_500);
        }
        let now = self.nodes.get(node).map_or(Timestamp::ZERO, |machine| machine.time_of_day());
        let due = if self.auxiliary.random.chance(400) { Timestamp::MAX } else { now.minus(KEEP) };
        let query = Query::Finished { span: Timestamp::ZERO..due, after: None, limit: 100 };
        self.auxiliary_query(partition, query, Call::Ended);
    }

    /// Purges expired instances, racing with requests to run them again.
    pub(super) fn purge_old(&mut self, ended: &[Finished]) {
        let (old, others): (Vec<_>, Vec<_>) =
            ended.iter().map(|it| &it.instance).partition(|id| program_of(id.as_str()).is_some());
        if let Some(other) = self.auxiliary.one_of(&others).filter(|_| self.auxiliary.random.chance(300)) {
            self.purge_by_age(other, KEEP_OTHERS);
        }
        for id in old {
            self.purge_by_age(id, KEEP);
            if !self.auxiliary.random.chance(200) {
                continue;
            }
            self.marks.reach("purge by age races with a new beginning");
            let (instance, partition) = (id.to_string(), id.partition(self.setup.partitions));
            self.begin_old(partition, |execution| match id.as_str() == FRAIL.0 {
                true => Command::Rewind(Rewind { instance, ..Rewind::default() }),
                false => Command::Restart(Restart { instance, execution, ..Restart::default() }),
            });
        }
    }

    fn purge_by_age(&mut self, id: &InstanceId, age: Duration) {
        let only = Some(PurgeFilter { ended_for_seconds: age.as_secs(), ..PurgeFilter::default() });
        let purge = Command::Purge(Purge { instance: id.to_string(), only, ..Purge::default() });
        self.auxiliary_request(
            id.partition(self.setup.partitions),
            &Request::Partition(purge),
            Some(Call::Purge),
        );
    }

    /// Sends a start once, with a unique execution id. A duplicate that arrived after a purge would run again.
    fn begin_old(&mut self, partition: PartitionId, command: impl FnOnce(String) -> Command) {
        let Some((at, to)) = self.auxiliary_route(partition, 100) else { return };
        let execution = format!("{:032x}", self.auxiliary.number());
        self.upload_and_send(at, (to, partition), command(execution), Requester::Probe);
    }
}
