//! The downtimes of a single node that only its clock attests. Any of them may be a clock that was ahead at startup.

use std::time::Duration;

use engine::time::{StoredTimestamp, Timestamp};

/// Older ones are joined, which only delays deletions.
const COUNT_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Downtime {
    #[prost(message, required, tag = "1")]
    from: StoredTimestamp,
    #[prost(message, required, tag = "2")]
    to: StoredTimestamp,
}

/// Unconfirmed downtimes. They are stored, because the log hides one as soon as it takes an entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Downtimes {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    all: Vec<Downtime>,
}

impl Downtimes {
    pub(super) fn push(&mut self, from: Timestamp, to: Timestamp) {
        self.all.extend((from < to).then(|| Downtime { from: from.into(), to: to.into() }));
        if self.all.len() > COUNT_MAX {
            let oldest = self.all.remove(0);
            self.all[0].from = oldest.from;
        }
    }

    /// `now` without the downtimes after which the node has run for less than `period`.
    pub(super) fn deduct(&self, now: Timestamp, period: Duration) -> Timestamp {
        let mut down = Duration::ZERO;
        for Downtime { from, to } in self.all.iter().rev() {
            // A clock that was corrected has not reached the end.
            let to = now.min((*to).into());
            if now.since(to).saturating_sub(down) >= period {
                break;
            }
            down += to.since((*from).into());
        }
        now.minus(down)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn day(number: u32) -> Timestamp {
        Timestamp::ZERO.plus(DAY * number)
    }

    #[test]
    fn only_running_time_ends_a_downtime() {
        let mut downtimes = Downtimes::default();
        downtimes.push(day(10), day(30));
        downtimes.push(day(33), day(43));
        assert_eq!([46, 47, 50].map(|it| downtimes.deduct(day(it), DAY * 7)), [16, 37, 50].map(day));
        assert_eq!(downtimes.deduct(day(12), DAY * 7), day(10), "the clock was corrected");
    }

    #[test]
    fn many_restarts_forget_no_downtime() {
        let mut downtimes = Downtimes::default();
        (0..200).for_each(|it| downtimes.push(day(it), day(it + 1)));
        assert_eq!((downtimes.all.len(), downtimes.deduct(day(201), DAY * 7)), (COUNT_MAX, day(1)));
    }
}
