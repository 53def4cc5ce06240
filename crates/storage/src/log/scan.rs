//! Finds the intact frames of a segment.
//!
//! After a corrupt frame, the scan tries every position where a frame could begin. Only frames of the
//! segment's own generation are recognised. `recovery` interprets the result.

use super::segment::{PAGE, is_zero};
use crate::format::v1::{ALIGN, Header, frame_len};
use crate::mutants;

/// Alignment of a durability marker, so that one bad sector or page cannot destroy both the marker and the
/// frames that it covers.
pub(super) const APART: u64 = 4096;

/// An intact frame and where it is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Found {
    pub(super) header: Header,
    pub(super) ordinal: u64,
    pub(super) offset: usize,
}

impl Found {
    pub(super) fn end(&self) -> usize {
        self.offset + frame_len(self.header.length)
    }
}

/// All intact frames of generation `ordinal` in the bytes of a segment, by position.
pub(super) fn scan(bytes: &[u8], ordinal: u64) -> Vec<Found> {
    let any_generation = mutants::active("stale-frame-of-recycled-segment-accepted");
    let mut found = Vec::new();
    let mut offset = 0;
    while offset < bytes.len() {
        let header = Header::parse(&bytes[offset..]);
        match header.filter(|header| header.generation == ordinal || any_generation) {
            Some(header) => {
                let frame = Found { header, ordinal, offset };
                offset = frame.end();
                found.push(frame);
            }
            // No frame begins with a zero.
            None if offset.is_multiple_of(PAGE) && bytes.get(offset..offset + PAGE).is_some_and(is_zero) => {
                offset += PAGE
            }
            None => offset += ALIGN,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use platform::fault::SimDisk;

    use super::*;
    use crate::format::v1::{HEADER_LEN, Place};
    use crate::log::{GroupKey, Options, Record, Recovered, Wal};

    const GROUP: GroupKey = GroupKey { partition: 1, lineage: 1, replica: 1 };

    /// A payload that imitates valid frames at every alignment, for the lowest segment ordinals. Each frame implies a
    /// large loss.
    fn forged() -> Bytes {
        let mut value = Vec::new();
        for generation in 1..=30 {
            let (place, sequence) = (Place::of(0, 1), 1 << 30);
            let header =
                Header { place, length: 0, chain: 7, generation, sequence, watermark: sequence, crc: 0 };
            let mut frame = [0; HEADER_LEN];
            header.seal(&mut frame);
            (0..ALIGN).for_each(|_| value.extend(frame.iter().chain(b"x")));
        }
        value.into()
    }

    fn last() -> Bytes {
        forged().slice(..5_000)
    }

    /// Recovers a log that stored such payloads and then recycled its segments.
    fn found(first_ordinal: u64) -> Option<Recovered> {
        let (disk, options) = (SimDisk::new(1), Options { first_ordinal, ..Options::small() });
        let open = || Wal::open(Arc::new(disk.clone()), Path::new("/log"), options.clone());
        let (mut log, _) = open().unwrap();
        log.append(&[Record::Opened { group: GROUP }]).unwrap();
        for first in 1..=20 {
            let upto = first - 1;
            // The last value is short, which leaves most of the segment's stale data in place.
            let value = if first < 20 { forged() } else { last() };
            log.append(&[Record::Entries { group: GROUP, first, entries: vec![value] }]).unwrap();
            log.append(&[Record::Compacted { group: GROUP, upto }]).unwrap();
            log.sync().unwrap();
        }
        drop(log);
        open().ok().map(|(_, found)| found)
    }

    #[test]
    fn frame_among_zeros_is_found_at_any_position() {
        let (frame, size) = (forged().slice(..HEADER_LEN), 3 * PAGE + 2 * HEADER_LEN);
        for offset in (0..=size - HEADER_LEN).step_by(ALIGN) {
            let mut bytes = vec![0; size];
            bytes[offset..offset + HEADER_LEN].copy_from_slice(&frame);
            assert!(!is_zero(&bytes) && is_zero(&bytes[..offset]));
            assert_eq!(scan(&bytes, 1).iter().map(|found| found.offset).collect::<Vec<_>>(), [offset]);
        }
    }

    #[test]
    fn payload_can_imitate_frames_only_if_segment_ordinals_are_guessable() {
        let whole = found(0x1234_5678_9abc).unwrap();
        assert!(whole.damage.is_empty() && whole.groups[&GROUP].entries == [last()], "{:?}", whole.damage);
        assert!(found(1).is_none_or(|found| !found.damage.is_empty()), "the value is a good forgery");
    }
}
