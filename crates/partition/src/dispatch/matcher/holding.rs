//! Retries the turns of held instances.
//!
//! During a deployment only some workers have matching code. Each held turn therefore visits all workers, from the
//! newest to the oldest. The lane's own rotation could send it to the same one every time.

use super::{End, ItemId, Matcher, State, StreamId, Work};

impl Matcher {
    /// Delays a turn whose result was discarded. This does not count as an attempt.
    pub(super) fn hold(&mut self, id: ItemId) {
        let Some(item) = self.items.get_mut(&id) else { return };
        (item.attempts, item.losses, item.sticky_worker) = (0, 0, None);
        self.recent_sticky_workers.take(item.hash);
        self.held_turns.entry(id).or_default();
        self.delay(id);
    }

    /// Dispatches an item at the end of its delay.
    pub(super) fn retry(&mut self, id: ItemId) {
        match self.next_worker_to_try(id) {
            Some(stream) => {
                self.held_turns.insert(id, Some(stream));
                self.assign(id, stream);
            }
            None => self.place(id, End::Front),
        }
    }

    fn next_worker_to_try(&self, id: ItemId) -> Option<StreamId> {
        let (last, lane) = (*self.held_turns.get(&id)?, self.items.get(&id)?.lane);
        let free = self.streams.iter().map(|(stream, _)| stream).filter(|it| self.has_capacity(*it, lane));
        free.max_by_key(|stream| (Some(*stream) < last, *stream))
    }

    /// Restarts the backoff of the held turns that a new worker accepts.
    pub(super) fn retry_held(&mut self, worker: StreamId) {
        let Some(class) = self.streams.get(&worker).map(|stream| stream.class) else { return };
        for id in self.held_turns.keys().copied().collect::<Vec<_>>() {
            let Some(item) = self.items.get_mut(&id).filter(|it| self.lanes.is_for(it.lane, class)) else {
                continue;
            };
            item.setbacks = 0;
            self.held_turns.insert(id, None);
            if let State::Delayed { due } = item.state {
                item.state = State::Waiting;
                self.delayed.remove(&(due, id));
                self.retry(id);
            }
        }
    }

    /// The id of the held instance whose turn has waited longest.
    pub(in crate::dispatch) fn oldest_held(&self) -> Option<String> {
        let item = self.items.get(self.held_turns.keys().next()?)?;
        let Work::Turn { instance } = &*item.work else { return None };
        Some(instance.as_str().to_owned())
    }
}
