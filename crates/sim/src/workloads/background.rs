//! Background traffic: each partition keeps sending messages to all others until every client
//! finishes.
//!
//! This exposes code that waits for a quiet moment, which a production cluster never has. These
//! orchestrations are neither retried nor checked.

use engine::id::{InstanceId, PartitionId};
use engine::partition::command::{Command, StartOrchestration};

use crate::cluster::World;
use crate::cluster::queue::{MS, Micros, Requester, SimEvent};
use crate::program;

/// Shorter than the resend timeout.
const EVERY: Micros = 120 * MS;
/// Enabled on one seed in this many: those whose sites may be unbalanced.
const SEEDS: u64 = 7;

impl World {
    /// Starts background traffic, on some seeds.
    pub(crate) fn start_background_traffic(&mut self) {
        if self.setup.seed % SEEDS == 2 && self.setup.backup.is_none() {
            self.queue.push(self.now + EVERY, SimEvent::BackgroundTraffic);
        }
    }

    /// Starts an orchestration on each partition that sends to every partition.
    pub(crate) fn run_background_traffic(&mut self) {
        if self.healed && self.clients.all_ended() {
            return;
        }
        let (now, count) = (self.now, self.setup.partitions);
        let partitions = || (0..count).map(PartitionId);
        let words: Vec<String> =
            partitions().map(|to| format!("n{}:z", name_in("nobody", to, count))).collect();
        partitions().for_each(|partition| self.start_once(partition, &words.join(" ")));
        if self.healed {
            self.marks.reach("work keeps coming in peace");
        }
        self.queue.push(now + EVERY, SimEvent::BackgroundTraffic);
    }

    /// The id that [`Self::start_once`] would use now.
    pub(crate) fn next_start(&self, partition: PartitionId) -> String {
        name_in(&format!("bustle-{}", self.now), partition, self.setup.partitions)
    }

    /// Asks a partition's leader to start this program, without retries.
    pub(crate) fn start_once(&mut self, partition: PartitionId, words: &str) {
        let (now, Some(leader)) = (self.now, self.leader(partition)) else { return };
        let start = StartOrchestration {
            instance: self.next_start(partition),
            execution: format!("{now:024x}{:08x}", partition.0),
            name: "program".to_owned(),
            input: Some(program::input(words)),
            ..StartOrchestration::default()
        };
        self.upload_and_send(now, (leader, partition), Command::StartOrchestration(start), Requester::Peer);
    }
}

/// An instance id with this prefix that maps to `partition`.
pub(crate) fn name_in(beginning: &str, partition: PartitionId, of: u32) -> String {
    let mut names = (0..u16::MAX).map(|number| format!("{beginning}-{number}"));
    let is_in_partition =
        |name: &String| InstanceId::parse(name).is_ok_and(|id| id.partition(of) == partition);
    names.find(is_in_partition).unwrap_or_default()
}
