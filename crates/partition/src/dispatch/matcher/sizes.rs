//! Remembers the largest workers, and the instances and entities whose work items come close to their limit.

use std::collections::VecDeque;

use super::{Matcher, SizeLimit};

/// Each is measured again for every health report.
const LARGE_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Sizes {
    /// Never decreases, so that no result is failed while the worker that could receive it restarts.
    pub(super) declared_limit: usize,
    /// Ids, from the latest delivery to the earliest.
    large: VecDeque<String>,
}

impl Sizes {
    pub(super) fn note_worker(&mut self, limit: SizeLimit) {
        self.declared_limit = self.declared_limit.max(limit.bytes(0));
    }
}

impl Matcher {
    /// Records a work item that was near its worker's limit. Returns whether that is news.
    pub(in crate::dispatch) fn note_large(&mut self, id: &str) -> bool {
        let large = &mut self.sizes.large;
        let known = large.iter().position(|it| it == id).and_then(|index| large.remove(index));
        large.truncate(LARGE_MAX - 1);
        large.push_front(id.to_owned());
        known.is_none()
    }

    pub(in crate::dispatch) fn recently_large(&self) -> Vec<String> {
        self.sizes.large.iter().cloned().collect()
    }
}
