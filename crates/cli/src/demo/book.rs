//! The record of all orders: which are in flight, how they ended, and how long clients waited after each
//! fault.
//!
//! Only `customers` and `scene` write to it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::shop::verify::Findings;

/// The shared record. Tasks can wait for a condition on it.
#[derive(Debug, Default)]
pub(super) struct Book(watch::Sender<Page>);

/// The current contents of the [`Book`].
#[derive(Debug, Default)]
pub(super) struct Page {
    /// Orders that were acknowledged and have not ended.
    pub(super) in_flight: BTreeSet<u32>,
    pub(super) accepted: usize,
    /// Orders that were seen to end.
    pub(super) ended: Vec<u32>,
    pub(super) findings: Findings,
    pub(super) outages: Vec<Outage>,
    /// When the latest order finished.
    finished_last: Option<Instant>,
}

/// The effect of one fault on clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outage {
    pub(super) fault: String,
    pub(super) began: Instant,
    /// The longest wait for a response, among requests that got one.
    pub(super) longest: Duration,
    /// The longest time in which no order was finished.
    pub(super) standstill: Duration,
    /// Whether a request sent after the fault got a response.
    pub(super) is_over: bool,
    /// Whether the layout is designed to survive the fault.
    pub(super) is_judged: bool,
}

impl Page {
    /// Records a finished order.
    pub(super) fn finished(&mut self, now: Instant) {
        if let Some(outage) = self.outages.last_mut() {
            let since = self.finished_last.map_or(outage.began, |last| last.max(outage.began));
            outage.standstill = outage.standstill.max(now.saturating_duration_since(since));
        }
        self.finished_last = Some(now);
    }

    /// Records a response. A request sent before a fault counts from the fault on, and does not end the
    /// outage: its response may already have been in flight.
    fn answered(&mut self, sent_at: Instant, now: Instant) {
        let mut until = now;
        for outage in self.outages.iter_mut().rev() {
            outage.longest = outage.longest.max(until.saturating_duration_since(sent_at.max(outage.began)));
            outage.is_over |= sent_at > outage.began;
            // Time before this fault belongs to the previous one.
            until = until.min(outage.began);
        }
    }
}

impl Book {
    pub(super) fn write(&self, change: impl FnOnce(&mut Page)) {
        self.0.send_modify(change);
    }

    pub(super) fn read<T>(&self, of: impl FnOnce(&Page) -> T) -> T {
        of(&self.0.borrow())
    }

    /// Waits until the condition holds.
    pub(super) async fn until(&self, predicate: impl FnMut(&Page) -> bool) {
        // Cannot fail, because `self` owns the sender.
        drop(self.0.subscribe().wait_for(predicate).await);
    }

    pub(super) fn answered(&self, sent_at: Instant) {
        self.0.send_if_modified(|page| {
            page.answered(sent_at, Instant::now());
            // Responses are frequent, and no waiter needs to be woken for one.
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_counts_from_the_fault_and_only_a_later_request_ends_the_outage() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let outage = |seconds| Outage {
            fault: String::new(),
            began: at(seconds),
            longest: Duration::ZERO,
            standstill: Duration::ZERO,
            is_over: false,
            is_judged: true,
        };
        let mut page = Page { outages: vec![outage(10), outage(20)], ..Page::default() };
        let seen = |page: &Page| -> Vec<(u64, bool)> {
            page.outages.iter().map(|outage| (outage.longest.as_secs(), outage.is_over)).collect()
        };
        page.answered(at(8), at(9));
        assert_eq!(seen(&page), [(0, false), (0, false)]);
        page.answered(at(9), at(12));
        assert_eq!(seen(&page), [(2, false), (0, false)]);
        page.answered(at(14), at(23));
        assert_eq!(seen(&page), [(6, true), (3, false)]);
        page.answered(at(21), at(22));
        assert_eq!(seen(&page), [(6, true), (3, true)]);
        [19, 23, 24].into_iter().for_each(|second| page.finished(at(second)));
        assert_eq!(page.outages[1].standstill, Duration::from_secs(3), "from the fault on");
    }
}
