//! Payload uploads. On some seeds nearly every payload is stored out of line and sent in tiny
//! parts, some of which are lost.
//!
//! Program checksums and ledgers depend on the payloads, so they expose any wrong byte.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::view;
use partition::messages::Request;
use partition::payloads::{Apart, take_out};

use super::World;
use super::queue::{Asker, MS, Micros, SimEvent};
use crate::violation::{Violation, require};

/// A page size larger than any partition's row count.
const ALL: usize = 1_000_000;

/// This seed's settings for out-of-line payloads.
pub fn apart(seed: u64) -> Apart {
    let keep = Duration::from_millis(400);
    match seed % 4 {
        0 | 3 => Apart { keep, ..Apart::default() },
        1 => Apart { above_bytes: 8, part_bytes: 9, keep },
        _ => Apart { above_bytes: 20, part_bytes: 64, keep },
    }
}

impl World {
    /// Sends an external command to a node, after uploading its large payloads.
    pub(crate) fn bring(
        &mut self,
        mut at: Micros,
        (to, partition): (usize, PartitionId),
        mut command: Command,
        asker: Asker,
    ) {
        let apart = apart(self.setup.seed);
        let request = |command| Box::new(Request::Partition(command));
        for payload in take_out(&mut command, apart) {
            for part in payload.parts(apart) {
                if !self.healed && self.random.chance(10) {
                    self.marks.reach("part of a payload lost");
                    continue;
                }
                let (request, asker) = (request(part.into()), Asker::Peer);
                self.queue.push(at, SimEvent::Ask { to, partition, request, asker });
                at += self.random.below(MS / 4);
            }
        }
        self.queue.push(at, SimEvent::Ask { to, partition, request: request(command), asker });
    }

    /// Counts unreferenced large payloads on the leaders, and checks that referenced ones are complete. `None` if a
    /// partition has no leader.
    pub fn idle_payloads(&mut self) -> Result<Option<u64>, Violation> {
        let mut idle = 0;
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let life = self.leader(partition).and_then(|node| self.life(node));
            let resident = life.and_then(|life| self.resident(life, partition));
            let Some(rows) = resident.and_then(|resident| resident.core.whole().ok()) else {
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
