//! Admits only those segments to a standby's tables that one copy of the owner has written, together with all before.

use engine::time::Timestamp;

use super::tail::Tail;
use super::wal::Chunk;
use super::{POLL_EVERY, Standby, has_passed};
use crate::objects::{Mark, Stamp};
use crate::{Archive, Error, Timeline};

/// Whether the frontier of one of the newest segments covers all others, which is the normal case.
fn is_one_copy(tails: &[Tail], fetched: &[(Chunk, Stamp)]) -> bool {
    let mut newest = Vec::from_iter(tails.iter().map(|it| it.newest.as_ref()));
    for (chunk, stamp) in fetched {
        newest[chunk.partition as usize] = Some(stamp);
    }
    let covers = |at: usize, mark: &Mark| match newest[at].filter(|it| it.last >= tails[at].received()) {
        // Only a timeline knows where an earlier run ends.
        Some(stamp) => mark.covers(stamp) && mark.run <= stamp.run,
        None => false,
    };
    let mut frontiers = newest.iter().flatten().flat_map(|it| &it.frontier);
    fetched.iter().all(|it| it.1.frontier.is_none())
        || frontiers
            .any(|it| (0..tails.len()).all(|at| it.marks.get(at).is_some_and(|mark| covers(at, mark))))
}

impl Standby {
    /// Returns the segments that the tables may take. A later call fetches the others again.
    pub(super) async fn admit(
        &mut self,
        archive: &Archive,
        mut fetched: Vec<(Chunk, Stamp)>,
        (is_final, now): (bool, Timestamp),
    ) -> Result<Vec<(Chunk, Stamp)>, Error> {
        if is_one_copy(&self.tails, &fetched) {
            return Ok(fetched);
        }
        let is_due = is_final || has_passed(self.refused, now, POLL_EVERY);
        let timeline = if is_due { Some(Timeline::load(archive).await?) } else { None };
        let timeline =
            timeline.filter(|it| self.tails.iter().all(|tail| it.confirms(tail.partition, tail.received())));
        fetched.retain(|(chunk, stamp)| {
            let tail = &mut self.tails[chunk.partition as usize];
            tail.is_refused = !timeline.as_ref().is_some_and(|it| it.confirms(chunk.partition, stamp.first));
            if tail.is_refused && is_due {
                self.refused = now;
            }
            !tail.is_refused
        });
        Ok(fetched)
    }
}
