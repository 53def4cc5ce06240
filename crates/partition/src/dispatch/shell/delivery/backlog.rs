//! Backpressure: work items are built no faster than their worker reads them.
//!
//! A worker may have ten thousand slots, and an item may be megabytes. Slots are still reserved at once, but
//! while too many bytes are unread, their grants queue here in order. `peers::limiter` covers items unread at
//! another node.

/// Unread bytes per worker at which no more items are built.
pub const BACKLOG_BYTES_MAX: usize = 8 << 20;

/// Whether a worker keeps up with its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// No backlog has been reported.
    KeepsUp,
    /// Its node has enough items buffered for it.
    Behind,
    /// Its stream has ended.
    Gone,
}

/// One worker's unread bytes, and the grants that they block.
///
/// Invariant: grants wait only while something is unread, or the worker is [`Reading::Behind`].
#[derive(Debug)]
pub(super) struct Backlog<G> {
    bytes: usize,
    reading: Reading,
    waiting: Vec<G>,
}

impl<G> Backlog<G> {
    pub(super) fn new() -> Self {
        Self { bytes: 0, reading: Reading::KeepsUp, waiting: Vec::new() }
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.waiting.is_empty() && self.is_below(BACKLOG_BYTES_MAX)
    }

    /// The grant, if its item is to be built now.
    pub(super) fn admit(&mut self, grant: G) -> Option<G> {
        if self.has_capacity() {
            return Some(grant);
        }
        self.waiting.push(grant);
        None
    }

    /// Accounts for an item sent to the worker.
    pub(super) fn sent(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Accounts for an item that was read. Returns the grants to claim again.
    pub(super) fn read(&mut self, bytes: usize) -> Vec<G> {
        self.bytes -= bytes;
        self.released()
    }

    /// Sets the worker's state, unless it is gone. Returns the grants to claim again.
    pub(super) fn is(&mut self, reading: Reading) -> Vec<G> {
        if self.reading != Reading::Gone {
            self.reading = reading;
        }
        self.released()
    }

    /// Releases all grants, since any may yield a small item or none. Most are queued again, so this does not happen on
    /// every read.
    fn released(&mut self) -> Vec<G> {
        if self.is_below(BACKLOG_BYTES_MAX / 2) { std::mem::take(&mut self.waiting) } else { Vec::new() }
    }

    fn is_below(&self, bytes: usize) -> bool {
        match self.reading {
            Reading::KeepsUp => self.bytes < bytes,
            Reading::Behind => false,
            Reading::Gone => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_wait_in_their_order_until_half_is_read() {
        let mut backlog = Backlog::new();
        backlog.sent(BACKLOG_BYTES_MAX - 1);
        assert_eq!(backlog.admit('a'), Some('a'));
        backlog.sent(1);
        assert_eq!(backlog.admit('b'), None);
        assert_eq!(backlog.read(BACKLOG_BYTES_MAX / 2), []);
        assert_eq!(backlog.admit('c'), None, "it would overtake");
        assert_eq!(backlog.read(1), ['b', 'c']);
    }

    #[test]
    fn grants_wait_for_a_worker_that_is_behind_and_not_for_one_that_is_gone() {
        let mut backlog = Backlog::new();
        for end in [Reading::KeepsUp, Reading::Gone] {
            assert_eq!(backlog.is(Reading::Behind), []);
            assert_eq!(backlog.admit('a'), None);
            assert_eq!(backlog.is(end), ['a']);
        }
        assert_eq!(backlog.is(Reading::Behind), []);
        assert_eq!(backlog.admit('b'), Some('b'), "it would never be released");
    }
}
