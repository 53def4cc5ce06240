//! Crash recovery decision table, applied wherever the chain of frames breaks.
//!
//! | Found                                             | Row                   | Outcome    |
//! |---------------------------------------------------|-----------------------|------------|
//! | no more frames, and none marked durable           | `CleanEnd`            | continue   |
//! | a bad frame that was never marked durable         | `TornTail`            | truncate   |
//! | valid frames of an append that lacks its last     | `UnfinishedAppend`    | truncate   |
//! | a bad frame that a later frame marks durable      | `CoveredByLaterFrame` | quarantine |
//! | a bad frame that the closing record marks durable | `CoveredByClosing`    | quarantine |
//!
//! Frames outside the chain are leftovers of an earlier tail. They are never replayed, but their durability
//! watermarks were true when written and still count as evidence.

use super::scan::Found;
use crate::mutants;

/// A row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Row {
    CleanEnd,
    TornTail,
    UnfinishedAppend,
    CoveredByLaterFrame,
    CoveredByClosing,
}

/// The outcome of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The log continues after the last complete append.
    Continue,
    /// Nothing after the last complete append was acknowledged.
    Truncate,
    /// Durable records are lost.
    Quarantine,
}

/// What is known about a break in the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Evidence {
    /// Sequence of the frame that should be there.
    pub(super) expected: u64,
    /// Highest sequence that any intact frame marks durable.
    pub(super) watermark: u64,
    /// Sequence in the closing record; 0 if there is none.
    pub(super) closed: u64,
    pub(super) place: Place,
}

/// The frames around a break.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// After valid frames of an append whose last frame is missing.
    InAppend,
    /// After a complete append, and before other intact frames.
    BeforeFrames,
    /// After a complete append, with no intact frame following.
    AtEnd,
}

pub(super) fn decide(evidence: &Evidence) -> Row {
    if mutants::active("mid-log-corruption-taken-for-tail") {
        return Row::TornTail;
    }
    if evidence.watermark >= evidence.expected {
        return Row::CoveredByLaterFrame;
    }
    if evidence.closed >= evidence.expected {
        return Row::CoveredByClosing;
    }
    match evidence.place {
        Place::InAppend => Row::UnfinishedAppend,
        Place::BeforeFrames => Row::TornTail,
        Place::AtEnd => Row::CleanEnd,
    }
}

impl Row {
    pub(super) fn verdict(self) -> Verdict {
        match self {
            Self::CleanEnd => Verdict::Continue,
            Self::TornTail | Self::UnfinishedAppend => Verdict::Truncate,
            Self::CoveredByLaterFrame | Self::CoveredByClosing => Verdict::Quarantine,
        }
    }

    pub(super) fn why(self) -> &'static str {
        match self {
            Self::CleanEnd => "end of log",
            Self::TornTail => "a frame not marked durable is corrupt or incomplete",
            Self::UnfinishedAppend => "the last frames of an append are missing",
            Self::CoveredByLaterFrame => "a later frame marks the corrupt frame as durable",
            Self::CoveredByClosing => "the closing record marks the corrupt frame as durable",
        }
    }
}

/// Frames of one whole append, in order.
pub(super) type CompleteAppend = Vec<Found>;

/// A valid append or a gap.
#[derive(Debug)]
pub(super) enum Step {
    Append(CompleteAppend),
    /// Frames with sequences `from..to` are lost; they began at about this position.
    Lost {
        from: u64,
        to: u64,
        ordinal: u64,
        offset: usize,
        row: Row,
    },
}

/// The log's valid appends and gaps, and how it ends.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) steps: Vec<Step>,
    /// Row at the end of the log.
    pub(super) end: Row,
    /// Sequence of the last accepted or lost frame.
    pub(super) last_sequence: u64,
    /// Checksum of the last accepted frame.
    pub(super) last_crc: u32,
    /// Highest sequence known to be durable.
    pub(super) watermark: u64,
}

/// Walks all intact frames from segment `oldest` on, in order of segments and positions, and
/// decides at each break.
pub(super) fn read(frames: &[Found], oldest: u64, closed: u64) -> Reading {
    let watermark = frames.iter().map(|frame| frame.header.watermark).max().unwrap_or(0);
    let mut walk = Walk::new(oldest, watermark, closed);
    for frame in frames {
        if !walk.take(frame) {
            break;
        }
    }
    walk.finish()
}

struct Walk {
    steps: Vec<Step>,
    open: CompleteAppend,
    /// Sequence and checksum of the last accepted frame, even if its append is incomplete.
    sequence: u64,
    crc: u32,
    /// Where it ended.
    ordinal: u64,
    offset: usize,
    watermark: u64,
    closed: u64,
    /// Set by the verdict that ends the log.
    end: Option<Row>,
}

impl Walk {
    fn new(oldest: u64, watermark: u64, closed: u64) -> Self {
        Self {
            steps: Vec::new(),
            open: Vec::new(),
            sequence: 0,
            crc: 0,
            ordinal: oldest,
            offset: 0,
            watermark,
            closed,
            end: None,
        }
    }

    fn evidence(&self, outside: Place) -> Evidence {
        Evidence {
            expected: self.open.first().map_or(self.sequence + 1, |first| first.header.sequence),
            watermark: self.watermark,
            closed: self.closed,
            place: if self.open.is_empty() { outside } else { Place::InAppend },
        }
    }

    /// Takes the next intact frame; false if the log ends before it.
    fn take(&mut self, frame: &Found) -> bool {
        let header = &frame.header;
        let at_start = self.steps.is_empty() && self.open.is_empty();
        if at_start && header.place.is_first() && (frame.ordinal, frame.offset) == (self.ordinal, 0) {
            // The log starts with the oldest segment; anything earlier is obsolete.
            self.accept(frame);
            return true;
        }
        if header.generation != frame.ordinal {
            // Reachable only with the seeded bug.
            self.accept(frame);
            return true;
        }
        let continues = header.sequence == self.sequence + 1 && header.chain == self.crc;
        if continues && header.place.is_first() == self.open.is_empty() {
            self.accept(frame);
            return true;
        }
        if header.sequence <= self.sequence {
            return true; // A leftover. Its watermark has already been counted.
        }
        let evidence = self.evidence(Place::BeforeFrames);
        let row = decide(&evidence);
        if row.verdict() != Verdict::Quarantine {
            self.end = Some(row);
            return false;
        }
        if header.place.is_first() {
            self.lose(evidence.expected, header.sequence, row);
            self.accept(frame);
        }
        true
    }

    fn accept(&mut self, frame: &Found) {
        self.sequence = frame.header.sequence;
        self.crc = frame.header.crc;
        self.ordinal = frame.ordinal;
        self.offset = frame.end();
        self.open.push(*frame);
        if frame.header.place.is_last() {
            self.steps.push(Step::Append(std::mem::take(&mut self.open)));
        }
    }

    fn lose(&mut self, from: u64, to: u64, row: Row) {
        let start =
            self.open.first().map_or((self.ordinal, self.offset), |first| (first.ordinal, first.offset));
        self.open.clear();
        self.steps.push(Step::Lost { from, to, ordinal: start.0, offset: start.1, row });
        self.sequence = to - 1;
    }

    fn finish(mut self) -> Reading {
        let known = self.watermark.max(self.closed);
        let evidence = self.evidence(Place::AtEnd);
        let mut end = self.end.unwrap_or_else(|| decide(&evidence));
        if end.verdict() == Verdict::Quarantine {
            // The sequences of a half-lost append are not used again either.
            self.lose(evidence.expected, known.max(self.sequence) + 1, end);
        } else if let Some(first) = self.open.first().map(|first| first.header.sequence) {
            end = Row::UnfinishedAppend;
            self.sequence = first - 1;
        }
        let whole = |step: &Step| match step {
            Step::Append(frames) => frames.last().map(|frame| frame.header.crc),
            Step::Lost { .. } => None,
        };
        let last_crc = self.steps.iter().rev().find_map(whole).unwrap_or(0);
        Reading { steps: self.steps, end, last_sequence: self.sequence, last_crc, watermark: known }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::v1;

    /// A frame of segment 1: its sequence, watermark, and whether it is first and last of its append.
    fn frame(sequence: u64, watermark: u64, place: &str) -> Found {
        let place = match place {
            "whole" => v1::Place::of(0, 1),
            "first" => v1::Place::of(0, 2),
            "last" => v1::Place::of(1, 2),
            other => panic!("{other} is no place"),
        };
        let crc = |sequence| u32::try_from(sequence * 1000).unwrap();
        let header = v1::Header {
            place,
            length: 0,
            chain: crc(sequence - 1),
            generation: 1,
            sequence,
            watermark,
            crc: crc(sequence),
        };
        Found { header, ordinal: 1, offset: usize::try_from(sequence - 1).unwrap() * v1::HEADER_LEN }
    }

    /// The accepted and lost sequences, as in "1 2 !3-4 5", and the final row.
    fn check(frames: &[Found], closed: u64) -> (String, Row) {
        let reading = read(frames, 1, closed);
        let step = |step: &Step| match step {
            Step::Append(frames) => {
                frames.iter().map(|frame| frame.header.sequence.to_string()).collect::<Vec<_>>().join("+")
            }
            Step::Lost { from, to, .. } => format!("!{from}-{}", to - 1),
        };
        (reading.steps.iter().map(step).collect::<Vec<_>>().join(" "), reading.end)
    }

    #[test]
    fn clean_end() {
        let frames = [frame(1, 0, "whole"), frame(2, 1, "first"), frame(3, 1, "last")];
        assert_eq!(check(&frames, 0), ("1 2+3".to_owned(), Row::CleanEnd));
        assert_eq!(check(&frames, 3), ("1 2+3".to_owned(), Row::CleanEnd));
        assert_eq!(check(&[], 0), (String::new(), Row::CleanEnd));
    }

    #[test]
    fn torn_tail() {
        // Frame 2 is missing, and 3 does not mark it durable.
        let frames = [frame(1, 0, "whole"), frame(3, 1, "whole")];
        assert_eq!(check(&frames, 0), ("1".to_owned(), Row::TornTail));
        assert_eq!(check(&frames, 1), ("1".to_owned(), Row::TornTail));
    }

    #[test]
    fn unfinished_append() {
        assert_eq!(
            check(&[frame(1, 0, "whole"), frame(2, 1, "first")], 0),
            ("1".to_owned(), Row::UnfinishedAppend)
        );
    }

    #[test]
    fn covered_by_later_frame() {
        let frames = [frame(1, 0, "whole"), frame(3, 2, "whole"), frame(4, 2, "whole")];
        assert_eq!(check(&frames, 0), ("1 !2-2 3 4".to_owned(), Row::CleanEnd));
        // Half an append is lost, so the other half is discarded.
        let frames = [frame(1, 0, "whole"), frame(3, 1, "last"), frame(4, 3, "whole")];
        assert_eq!(check(&frames, 0), ("1 !2-3 4".to_owned(), Row::CleanEnd));
        let frames = [frame(1, 0, "whole"), frame(2, 1, "first"), frame(4, 3, "whole")];
        assert_eq!(check(&frames, 0), ("1 !2-3 4".to_owned(), Row::CleanEnd));
    }

    #[test]
    fn covered_by_closing() {
        let frames = [frame(1, 0, "whole"), frame(2, 1, "first")];
        assert_eq!(check(&frames, 3), ("1 !2-3".to_owned(), Row::CoveredByClosing));
        assert_eq!(check(&[], 3), ("!1-3".to_owned(), Row::CoveredByClosing));
    }

    #[test]
    fn a_leftover_of_an_earlier_tail_is_not_replayed() {
        // The log was once truncated before frame 3, and continued with a different frame 3.
        let mut leftover = frame(4, 2, "whole");
        leftover.header.chain = 77;
        let frames = [frame(1, 0, "whole"), frame(2, 1, "whole"), frame(3, 2, "whole"), leftover];
        assert_eq!(check(&frames, 0), ("1 2 3".to_owned(), Row::TornTail));
    }

    #[test]
    fn every_combination_of_facts_has_one_row() {
        for (watermark, closed) in [(0, 0), (4, 0), (5, 0), (0, 4), (0, 5), (5, 5), (9, 9)] {
            for place in [Place::InAppend, Place::BeforeFrames, Place::AtEnd] {
                let covered = watermark >= 5 || closed >= 5;
                let row = decide(&Evidence { expected: 5, watermark, closed, place });
                assert_eq!(row.verdict() == Verdict::Quarantine, covered, "{watermark} {closed} {place:?}");
                assert_eq!(row.verdict() == Verdict::Continue, !covered && place == Place::AtEnd);
            }
        }
    }
}
