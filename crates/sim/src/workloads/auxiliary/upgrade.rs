//! Starts at the oldest cluster version and raises it step by step; each process learns of a raise
//! after a delay.
//!
//! EntriesAreKnown: no entry is written that some node would not understand. All nodes run the
//! current code, and the catalog's part in the raise is not simulated.

use engine::catalog::CLUSTER_VERSION;
use engine::id::PartitionId;
use engine::partition::command::{Command, Entry, Purge, PurgeFilter};
use partition::messages::{LogOutput, Request};
use prost::Message as _;
use replication::testing::memory_log::proposed;
use runtime::transport::edition::Agreed;
use storage::Record;

use super::AuxiliaryOp;
use crate::cluster::World;
use crate::cluster::process::Setup;
use crate::violation::{Violation, require};

/// The lowest cluster version that fully understands a command.
fn since(command: &Command) -> u32 {
    if matches!(command, Command::BackfillIndex(_)) {
        6
    } else if matches!(command, Command::CompleteTurns(_)) {
        5
    } else if matches!(command, Command::Purge(Purge { only: Some(_), .. })) {
        3
    } else if matches!(command, Command::CompleteActivities(_)) {
        2
    } else {
        1
    }
}

impl Setup {
    /// The cluster version that a starting process assumes.
    pub fn first_cluster_version(&self) -> Agreed {
        if AuxiliaryOp::of(self).contains(&AuxiliaryOp::Upgrade) {
            Agreed::not_yet()
        } else {
            Agreed::default()
        }
    }
}

impl World {
    /// Advances the upgrade while a client purges by filter.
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
        if auxiliary.random.chance(200) {
            let only = Some(PurgeFilter::default());
            let purge = Purge { instance: "nobody".to_owned(), only, ..Purge::default() };
            self.auxiliary_request(PartitionId(0), &Request::Partition(Command::Purge(purge)), None);
        }
    }

    /// Checks EntriesAreKnown on a replica's log outputs, and marks joined turns.
    pub(crate) fn check_cluster_versions(&mut self, outputs: &[LogOutput]) -> Result<(), Violation> {
        let cluster_version = self.auxiliary.cluster_version;
        for record in outputs.iter().flat_map(|output| &output.records) {
            let Record::Entries { entries, .. } = record else { continue };
            for command in entries.iter().filter_map(|it| Entry::decode(proposed(it)?).ok()?.command) {
                if matches!(command, Command::CompleteTurns(_)) {
                    self.marks.reach("turns shared an entry");
                }
                require(since(&command) <= cluster_version, "EntriesAreKnown", || {
                    format!("some node is of edition {cluster_version}, and {command:?} is written")
                })?;
            }
        }
        Ok(())
    }
}
