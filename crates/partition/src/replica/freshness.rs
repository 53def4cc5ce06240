//! Bounds the staleness of a follower's rows.
//!
//! A follower periodically requests the commit index and records the request time. The leader
//! replies only after a heartbeat confirms its quorum. Once the follower has applied that index, it
//! has everything committed before the request. The bound uses only the follower's clock and is
//! independent of the reply's delay. If the follower is isolated or its leader deposed, no reply
//! arrives and the age grows.

use std::time::Duration;

use engine::id::{LogId, PartitionId};
use engine::time::Timestamp;
use replication::Input;

use crate::core::{Halt, Partition};
use crate::mutants;

/// How often the leader is asked.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// The interval in idle mode. It exceeds the idle heartbeat interval, because a reply that arrives
/// after the next request is ignored.
const IDLE_READ_INTERVAL: Duration = Duration::from_secs(5);

/// Separates these read ids from those of queries, which count from 1.
const OWN_READS: u64 = 1 << 63;

/// The position of the rows that a read saw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AsOf {
    /// The partition that was read.
    pub partition: PartitionId,
    /// The last applied entry.
    pub entry: LogId,
    /// When its leader wrote it.
    pub written_at: Timestamp,
    /// When the rows were last known to be current.
    pub whole: CaughtUp,
}

/// The latest time at which the rows are known to have contained every committed entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaughtUp {
    /// At least until the query arrived, because this replica is the leader.
    Now,
    /// At this monotonic time.
    At(Duration),
    /// No leader has confirmed it since this process started.
    Unknown,
}

/// Tracks when this replica was last known to be up to date.
#[derive(Debug, Default)]
pub(crate) struct Freshness {
    asked_at: Option<Duration>,
    /// The id and time of the pending request to the leader.
    asked: Option<(u64, Duration)>,
    /// The commit index that the leader returned, and the time of the request.
    leader_commit: Option<(u64, Duration)>,
    whole_at: Option<Duration>,
}

impl Freshness {
    /// The next read id, if a read is due. `now` makes it unique across restarts.
    fn next_read(&mut self, every: Duration, at: Duration, now: Timestamp) -> Option<u64> {
        let is_due = self.asked_at.is_none_or(|last| last + every <= at);
        if !is_due || self.leader_commit.is_some() {
            return None;
        }
        let micros = now.since(Timestamp::ZERO).as_micros();
        let read = OWN_READS | u64::try_from(micros).unwrap_or(0);
        (self.asked_at, self.asked) = (Some(at), Some((read, at)));
        Some(read)
    }

    /// Records a leader's reply. `false` if the read id belongs to a query instead.
    pub(crate) fn on_reply(&mut self, read: u64, index: u64) -> bool {
        if let Some((_, at)) = self.asked.take_if(|(pending, _)| *pending == read) {
            self.leader_commit = Some((index, at));
        }
        read >= OWN_READS
    }

    /// Records that the rows have reached `index`.
    fn advance_to(&mut self, index: u64) {
        let early = mutants::active("rows-called-whole-before-they-are");
        if let Some((_, at)) = self.leader_commit.take_if(|(upto, _)| *upto <= index || early) {
            self.whole_at = Some(at);
        }
    }
}

impl Partition {
    /// Requests the leader's commit index if that is due. `at` is the tick's monotonic time.
    pub(crate) fn request_commit_index(&mut self, at: Duration, now: Timestamp) -> Result<(), Halt> {
        self.freshness.advance_to(self.committed.index);
        let every = if self.group.is_in_idle_mode() { IDLE_READ_INTERVAL } else { REFRESH_INTERVAL };
        let Some(id) = self.freshness.next_read(every, at, now) else { return Ok(()) };
        match self.group.step(Input::LazyReadIndex { id }) {
            Ok(()) => {}
            // There is no leader; retry on the next tick.
            Err(replication::Error::Refused(_)) => self.freshness.asked_at = None,
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// The position and freshness of the rows that a query reads now.
    pub fn as_of(&mut self) -> Result<AsOf, Halt> {
        self.freshness.advance_to(self.committed.index);
        let meta = self.load_meta()?;
        let whole = match (&self.leader, self.freshness.whole_at) {
            (Some(_), _) => CaughtUp::Now,
            (None, Some(at)) => CaughtUp::At(at),
            (None, None) => CaughtUp::Unknown,
        };
        let partition = self.machine.partition();
        Ok(AsOf { partition, entry: self.applied, written_at: meta.at, whole })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATER: Duration = Duration::from_secs(10);

    fn now(second: i64) -> Timestamp {
        Timestamp::new(1_700_000_000 + second, 0)
    }

    #[test]
    fn rows_are_current_as_of_the_request_once_its_index_is_applied() {
        let mut freshness = Freshness::default();
        let read = freshness.next_read(REFRESH_INTERVAL, Duration::ZERO, now(0)).expect("it is time");
        assert_eq!(
            freshness.next_read(REFRESH_INTERVAL, REFRESH_INTERVAL / 2, now(1)),
            None,
            "it was just asked"
        );
        assert!(freshness.on_reply(read, 8));
        freshness.advance_to(7);
        assert_eq!(freshness.whole_at, None, "an entry is missing");
        assert_eq!(freshness.next_read(REFRESH_INTERVAL, LATER, now(10)), None, "one at a time");
        freshness.advance_to(8);
        assert_eq!(freshness.whole_at, Some(Duration::ZERO), "whenever the answer and the entry came");
    }

    #[test]
    fn a_reply_to_an_earlier_request_or_process_is_ignored() {
        let mut freshness = Freshness::default();
        let lost = freshness.next_read(REFRESH_INTERVAL, Duration::ZERO, now(0)).expect("it is time");
        let read = freshness.next_read(REFRESH_INTERVAL, LATER, now(10)).expect("the answer is lost");
        assert!(freshness.on_reply(lost, 3), "it was this one's, and is too late");
        freshness.advance_to(9);
        assert_eq!(freshness.whole_at, None);
        assert!(
            freshness.on_reply(read, 9) && !freshness.on_reply(9, 9),
            "client queries are handled elsewhere"
        );
        freshness.advance_to(9);
        assert_eq!(freshness.whole_at, Some(LATER));
    }
}
