//! Keeps the large values that a log uploads before its first snapshot, which may no longer hold them.

use std::collections::BTreeMap;

use archive::Error;
use bytes::Bytes;
use engine::partition::command::{Command, StorePayload};
use engine::payload::{PayloadHash, Reference, packed};

use super::submit::Spool;

/// By value and offset, where the spool has each part.
#[derive(Default)]
pub(super) struct LoggedValues(BTreeMap<PayloadHash, BTreeMap<u32, (u64, usize)>>);

impl LoggedValues {
    pub(super) fn add(&mut self, part: StorePayload, spool: &mut Spool) -> Result<(), Error> {
        if let Some(hash) = PayloadHash::from_slice(&part.hash) {
            let offset = part.offset;
            self.0.entry(hash).or_default().insert(offset, spool.push(Command::StorePayload(part))?);
        }
        Ok(())
    }

    /// The parts of a value, if the log has all of them.
    pub(super) fn get(&self, reference: Reference, spool: &mut Spool) -> Result<Option<Vec<Bytes>>, Error> {
        let (mut parts, mut length) = (Vec::new(), 0);
        for (offset, spooled) in self.0.get(&reference.hash).into_iter().flatten() {
            if let Command::StorePayload(StorePayload { part, .. }) = spool.get(*spooled)?
                && *offset as usize == length
            {
                let part = packed::plain_part(part);
                length += part.len();
                parts.push(part);
            }
        }
        Ok((length == reference.bytes as usize).then_some(parts))
    }
}
