//! Programs contend for a singleton, and some release it.
//!
//! SingletonsHaveOneHolder: each fencing token has one holder, and a higher one is issued only
//! after the lower was released or expired in log time. A holder need not notice expiry in time,
//! because the token fences it.

use std::collections::BTreeMap;

use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::singletons::{HoldSingleton, Singleton};
use engine::time::Timestamp;
use partition::messages::{Query, Request};

use super::Call;
use crate::cluster::World;
use crate::violation::{Violation, require};

const NAME: &str = "cron";
const HELD_IN: PartitionId = PartitionId(0);
/// The number of concurrent contenders.
const CONTENDERS: u64 = 3;

/// Observed holders, by fencing token, and releases.
#[derive(Debug, Default)]
pub(super) struct Holders {
    seen: BTreeMap<u64, Singleton>,
    /// Programs below this number have released the singleton and ended.
    gone: u64,
}

impl Holders {
    fn on_shown(&mut self, held: Singleton) -> Result<(), Violation> {
        let known = self.seen.entry(held.number).or_insert_with(|| held.clone());
        require(
            (&known.holder, known.since) == (&held.holder, held.since),
            "SingletonsHaveOneHolder",
            || format!("{known:?} is shown as {held:?}"),
        )?;
        if Timestamp::from(held.until) > known.until.into() {
            *known = held;
        }
        self.seen.values().zip(self.seen.values().skip(1)).try_for_each(|(before, next)| {
            let has_released = (0..self.gone).any(|number| program(number) == before.holder);
            let free = Timestamp::from(if has_released { before.since } else { before.until });
            require(free <= next.since.into(), "SingletonsHaveOneHolder", || {
                format!("{next:?} follows {before:?}")
            })
        })
    }
}

fn program(number: u64) -> String {
    format!("program-{number}")
}

impl World {
    /// A program acquires the singleton for a second, or the oldest ends; then the holder is read.
    pub(super) fn contend(&mut self) {
        let (random, gone) = (&self.auxiliary.random, &mut self.auxiliary.holders.gone);
        let ends = random.chance(150);
        let holder = program(*gone + if ends { 0 } else { random.below(CONTENDERS) });
        *gone += u64::from(ends);
        let hold = HoldSingleton { name: NAME.to_owned(), request: None, holder, seconds: u32::from(!ends) };
        self.auxiliary_request(HELD_IN, &Request::Partition(Command::HoldSingleton(hold)), None);
        self.auxiliary_query(HELD_IN, Query::Singleton { name: NAME.to_owned() }, Call::Singleton);
    }

    pub(super) fn singleton_shown(&mut self, held: Singleton) -> Result<(), Violation> {
        let holders = &mut self.auxiliary.holders;
        if holders.seen.last_key_value().is_some_and(|(last, _)| *last < held.number) {
            self.marks.reach("singleton held by the next");
        }
        holders.on_shown(held)
    }
}
