//! Starts at the lowest cluster version that a node serves, and raises it; each process learns of the raise after
//! a delay. The catalog's part in the raise is not simulated.

use engine::cluster_version::{CLUSTER_VERSION, CLUSTER_VERSION_MIN};
use engine::partition::command::{Command, Entry};
use partition::messages::LogOutput;
use prost::Message as _;
use replication::testing::memory_log::proposed;
use runtime::transport::cluster_version::ClusterVersion;
use storage::Record;

use super::AuxiliaryOp;
use crate::cluster::World;
use crate::cluster::process::Setup;

impl Setup {
    /// The cluster version that a starting process assumes.
    pub fn first_cluster_version(&self) -> ClusterVersion {
        if AuxiliaryOp::of(self).contains(&AuxiliaryOp::Upgrade) {
            let known = ClusterVersion::not_yet();
            known.raise_to(CLUSTER_VERSION_MIN);
            known
        } else {
            ClusterVersion::default()
        }
    }
}

impl World {
    /// Advances the upgrade.
    pub(super) fn upgrade(&mut self) {
        let auxiliary = &mut self.auxiliary;
        if auxiliary.cluster_version < CLUSTER_VERSION && auxiliary.random.chance(80) {
            self.marks.reach("edition raised");
            auxiliary.cluster_version += 1;
        }
        let processes = self.nodes.iter().filter_map(|machine| machine.process.as_ref());
        processes
            .filter(|_| auxiliary.random.chance(300))
            .for_each(|it| it.cluster_version.raise_to(auxiliary.cluster_version));
    }

    /// Marks joined turns in a replica's log outputs.
    pub(crate) fn mark_joined_turns(&mut self, outputs: &[LogOutput]) {
        for record in outputs.iter().flat_map(|output| &output.records) {
            let Record::Entries { entries, .. } = record else { continue };
            for command in entries.iter().filter_map(|it| Entry::decode(proposed(it)?).ok()?.command) {
                if matches!(command, Command::CompleteTurns(_)) {
                    self.marks.reach("turns shared an entry");
                }
            }
        }
    }
}
