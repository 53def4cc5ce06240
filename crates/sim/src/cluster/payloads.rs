//! Payload uploads. On some seeds nearly every payload is stored out of line and sent in tiny
//! parts, some of which are lost.
//!
//! Program checksums and ledgers depend on the payloads, so they expose any wrong byte.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::view;
use partition::messages::Request;
use partition::payloads::{PayloadThresholds, take_out};

use super::World;
use super::queue::{MS, Micros, Requester, SimEvent};
use crate::violation::{Violation, require};

/// A page size larger than any partition's row count.
const ALL: usize = 1_000_000;

/// This seed's settings for out-of-line payloads.
pub fn apart(seed: u64) -> PayloadThresholds {
    let keep = Duration::from_millis(400);
    match seed % 4 {
        0 | 3 => PayloadThresholds { keep, ..PayloadThresholds::default() },
        1 => PayloadThresholds { above_bytes: 8, part_bytes: 9, keep, packs: false },
        _ => PayloadThresholds { above_bytes: 20, part_bytes: 64, keep, packs: false },
    }
}

impl World {
    /// Sends an external command to a node, after uploading its large payloads.
    pub(crate) fn upload_and_send(
        &mut self,
        mut at: Micros,
        (to, partition): (usize, PartitionId),
        mut command: Command,
        caller: Requester,
    ) {
        let apart = apart(self.setup.seed);
        let request = |command| Box::new(Request::Partition(command));
        for payload in take_out(&mut command, apart) {
            for part in payload.parts(apart) {
                if !self.healed && self.random.chance(10) {
                    self.marks.reach("part of a payload lost");
                    continue;
                }
                let (request, caller) = (request(part.into()), Requester::Peer);
                self.queue.push(at, SimEvent::Ask { to, partition, request, requester: caller });
                at += self.random.below(MS / 4);
            }
        }
        self.queue.push(at, SimEvent::Ask { to, partition, request: request(command), requester: caller });
    }

    /// Counts unreferenced large payloads on the leaders, and checks that referenced ones are complete. `None` if a
    /// partition has no leader.
    pub fn idle_payloads(&mut self) -> Result<Option<u64>, Violation> {
        let mut idle = 0;
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let process_id = self.leader(partition).and_then(|node| self.process_id(node));
            let hosted = process_id.and_then(|process_id| self.hosted_replica(process_id, partition));
            let Some(rows) = hosted.and_then(|hosted| hosted.core.whole().ok()) else {
                return Ok(None);
            };
            let payloads = view::payloads(&rows, None, ALL).unwrap_or_default();
            for payload in &payloads {
                require(
                    payload.references == 0 || payload.stored == payload.bytes,
                    "PayloadsAreWhole",
                    || format!("{partition:?} names {payload:?}"),
                )?;
            }
            idle +=
                u64::try_from(payloads.iter().filter(|payload| payload.references == 0).count()).unwrap_or(0);
        }
        Ok(Some(idle))
    }
}
