//! Releases groups from quarantine if they lost only obsolete records.
//!
//! Most of a WAL is obsolete: checkpointed entries and superseded states. If all of a group's live records
//! follow the corruption, one append destroys the group and recreates it from them, so later starts ignore
//! the corruption. `replay` identifies such groups; the caller decides whether an operator must consent.

use prost::Message as _;

use super::open::len_u64;
use super::types::{Damage, GroupKey, GroupLog, Record, Recovered, Tail};
use super::wal::Wal;
use crate::error::Error;
use crate::format::v1::{self, Append, Carried, Fact};

impl Wal {
    /// Durably rewrites the [salvageable](Recovered::salvageable) groups, moves them to [`Recovered::groups`] and
    /// returns them with their damage. A group that does not fit on the disk is skipped; any error poisons the log.
    pub fn salvage(&mut self, found: &mut Recovered) -> Result<Vec<(GroupKey, Damage)>, Error> {
        let mut salvaged = Vec::new();
        for (group, log) in std::mem::take(&mut found.salvageable) {
            match self.append_as(group, true, |this| this.recreate_group(group, &log)) {
                Ok(()) => {}
                Err(Error::Full { .. }) => {
                    found.salvageable.insert(group, log);
                    continue;
                }
                Err(error) => return Err(error),
            }
            found.remains.remove(&group);
            found.groups.insert(group, log);
            salvaged.extend(found.quarantined.remove_entry(&group));
        }
        self.sync()?;
        Ok(salvaged)
    }

    /// Whether one append can hold a group's whole log plus a roll call.
    pub(super) fn has_capacity_for(&self, group: GroupKey, log: &GroupLog) -> bool {
        let bytes = |append: Append| append.encoded_len() + self.index.roll_call().encoded_len();
        let bytes_max = len_u64(self.options.append_bytes_max);
        self.recreate_group(group, log).is_ok_and(|append| self.framed_len(bytes(append)) <= bytes_max)
    }

    /// The append that destroys a group and recreates it from `log`.
    fn recreate_group(&self, group: GroupKey, log: &GroupLog) -> Result<Append, Error> {
        let mut append = self.compose(&[Record::Destroyed { group }, Record::Opened { group }])?;
        let carried = Carried {
            state: log.state.clone(),
            compacted: log.compacted,
            sealed: log.sealed,
            runs: vec![v1::Entries { first: log.first, entries: log.entries.clone() }],
            cut: log.tail == Tail::Cut,
        };
        // `Opened` is a group's first record.
        append.records.push(v1::Record {
            group: group.into(),
            life: append.records.last().map_or(0, |opened| opened.life),
            number: 2,
            fact: Some(Fact::Carried(carried)),
        });
        Ok(append)
    }
}
