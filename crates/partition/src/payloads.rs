//! Packs a command's values, and extracts the large ones for upload, leaving references ([`engine::payload`]).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use engine::limits::{PAYLOAD_BYTES_MIN, PAYLOAD_PART_BYTES_MAX, PAYLOAD_RETENTION};
use engine::partition::command::{Command, StorePayload};
use engine::payload::{self, PayloadHash, Reference, packed};

/// Thresholds for out-of-line payloads. The simulator uses tiny ones.
#[derive(Debug, Clone, Copy)]
pub struct PayloadThresholds {
    /// Larger payloads are stored out of line.
    pub above_bytes: usize,
    /// Bytes of one part.
    pub part_bytes: usize,
    /// How long an unreferenced part is retained.
    pub keep: Duration,
    /// Whether values are compressed.
    pub packs: bool,
}

impl PayloadThresholds {
    /// The thresholds for a cluster of this version.
    #[must_use]
    pub fn at_version(self, cluster_version: u32) -> Self {
        Self { packs: cluster_version >= packed::PACKED_SINCE, ..self }
    }
}

/// Space reserved for a part's key and checksum. Table page sizes are powers of two, so one excess byte would double
/// the part's size on disk.
const PAGE_HEAD_BYTES: usize = 1 << 10;

impl Default for PayloadThresholds {
    fn default() -> Self {
        Self {
            above_bytes: PAYLOAD_BYTES_MIN,
            part_bytes: PAYLOAD_PART_BYTES_MAX - PAGE_HEAD_BYTES,
            keep: PAYLOAD_RETENTION,
            packs: false,
        }
    }
}

/// A large payload awaiting upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    reference: Reference,
    content: Bytes,
}

impl Payload {
    fn of(text: String) -> Self {
        let content = Bytes::from(text);
        let hash = PayloadHash(*blake3::hash(&content).as_bytes());
        let bytes = u32::try_from(content.len()).unwrap_or(u32::MAX);
        Self { reference: Reference { hash, bytes }, content }
    }

    /// The payload's size.
    pub fn bytes(&self) -> usize {
        self.content.len()
    }

    /// The commands that upload it, in order.
    pub fn parts(&self, apart: PayloadThresholds) -> impl Iterator<Item = StorePayload> + '_ {
        let size = apart.part_bytes.max(1);
        (0..self.content.len()).step_by(size).map(move |from| {
            let part = self.content.slice(from..self.content.len().min(from + size));
            part_of(self.reference, from, part, apart)
        })
    }
}

/// Builds the command that stores one part of the referenced payload.
pub fn part_of(reference: Reference, offset: usize, part: Bytes, apart: PayloadThresholds) -> StorePayload {
    StorePayload {
        hash: Bytes::copy_from_slice(&reference.hash.0),
        bytes: reference.bytes,
        offset: u32::try_from(offset).unwrap_or(u32::MAX),
        part: if apart.packs { packed::pack_part(part) } else { part },
        keep_ms: u64::try_from(apart.keep.as_millis()).unwrap_or(u64::MAX),
    }
}

/// Extracts a command's large payloads, deduplicated by content, and packs the others.
pub fn take_out(command: &mut Command, apart: PayloadThresholds) -> Vec<Payload> {
    let mut taken: Vec<Payload> = Vec::new();
    let mut known = BTreeSet::new();
    command.visit_texts(&mut |text| {
        if payload::is_held_apart(text, apart.above_bytes) {
            let payload = Payload::of(std::mem::take(text));
            *text = payload.reference.to_text();
            if known.insert(payload.reference) {
                taken.push(payload);
            }
        } else if apart.packs {
            packed::pack(text);
        }
    });
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::partition::command::RaiseEvent;

    fn raise(input: &str) -> Command {
        Command::RaiseEvent(RaiseEvent { input: Some(input.to_owned()), ..RaiseEvent::default() })
    }

    fn input(command: &Command) -> &str {
        let Command::RaiseEvent(raise) = command else { panic!("an event") };
        raise.input.as_deref().expect("an input")
    }

    #[test]
    fn a_large_payload_is_split_into_parts_and_a_small_one_stays_inline() {
        let apart = PayloadThresholds { above_bytes: 100, part_bytes: 40, ..PayloadThresholds::default() };
        let mut small = raise(&"x".repeat(100));
        assert_eq!(take_out(&mut small, apart), []);
        let whole = "y".repeat(101);
        let mut large = raise(&whole);
        let taken = take_out(&mut large, apart);
        assert_eq!(Reference::parse(input(&large)), Some(taken[0].reference));
        let parts: Vec<StorePayload> = taken[0].parts(apart).collect();
        assert_eq!(parts.iter().map(|part| part.offset).collect::<Vec<_>>(), [0, 40, 80]);
        assert_eq!(parts.iter().map(|part| part.part.len()).sum::<usize>(), 101);
        assert!(parts.iter().all(|part| part.bytes == 101 && part.keep_ms == 30_000));
    }

    #[test]
    fn a_caller_cannot_forge_a_payload_reference() {
        let foreign = Payload::of("a secret of another instance".to_owned()).reference.to_text();
        let mut command = raise(&foreign);
        let taken = take_out(&mut command, PayloadThresholds::default());
        assert_eq!(taken.len(), 1, "the reference itself is taken for content");
        assert_eq!(taken[0].content, foreign.as_bytes());
        assert_ne!(input(&command), foreign);
    }
}
