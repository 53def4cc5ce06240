//! Bounds the memory held by large requests, on gRPC and HTTP.
//!
//! A request reserves what it has received, not what it announces, so a client pays for the budget that it takes.

use std::sync::Arc;
use std::time::Duration;

use partition::messages::Unavailable;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The size of one budget. It matches the node's limit on bytes in flight to partitions.
pub const BYTES_MAX: usize = 256 << 20;
/// Requests and gRPC responses up to this length are limited only by their number.
pub const SHORT_BYTES_MAX: usize = 16 << 10;
/// Idle timeout within a request. Clients send it immediately, and even a slow link delivers part of it.
pub const IDLE_MAX: Duration = Duration::from_secs(30);

/// One request's share of a budget, which has a permit for each byte. Dropping it releases the share.
#[derive(Debug, Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    /// Grows to `bytes`, or fails and releases everything. It never waits, because requests that each hold a part
    /// would keep each other from finishing.
    pub fn hold(&mut self, bytes: usize, budget: &Arc<Semaphore>) -> Result<(), Unavailable> {
        if bytes <= SHORT_BYTES_MAX {
            return Ok(());
        }
        let held = self.0.take();
        let lacking = bytes.saturating_sub(held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
        let more = Arc::clone(budget).try_acquire_many_owned(u32::try_from(lacking).unwrap_or(u32::MAX));
        let more = self.0.insert(more.map_err(|_| Unavailable::Overloaded)?);
        held.into_iter().for_each(|held| more.merge(held));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_over_the_budget_is_rejected_and_releases_its_reservation() {
        let budget = Arc::new(Semaphore::new(100_000));
        let (mut first, mut second) = (Reservation::default(), Reservation::default());
        first.hold(60_000, &budget).and(second.hold(30_000, &budget)).unwrap();
        assert_eq!(second.hold(40_001, &budget), Err(Unavailable::Overloaded));
        first.hold(100_000, &budget).unwrap();
        assert_eq!(budget.available_permits(), 0);
        assert!(second.hold(SHORT_BYTES_MAX, &budget).is_ok(), "a short one needs none");
    }
}
