//! Announces the leadership of a local replica.

use std::cell::Cell;
use std::sync::Arc;

use engine::id::Epoch;
use partition::address::Address;
use partition::executor::LeadershipListener;

use super::Gateway;
use crate::routing::{Key, Rank};

/// Announces one local replica's leadership. Dropping it announces the end.
#[derive(Debug)]
pub struct LeadershipGuard {
    key: Key,
    address: Address,
    gateway: Arc<Gateway>,
    rank: Cell<Option<Rank>>,
}

impl LeadershipGuard {
    /// Creates the announcer for the replica at `address`.
    pub fn new(key: Key, address: Address, gateway: Arc<Gateway>) -> Self {
        *gateway.endpoint.here().entry(key).or_default() += 1;
        Self { key, address, gateway, rank: Cell::new(None) }
    }
}

impl LeadershipListener for LeadershipGuard {
    fn begins(&self, epoch: Epoch) {
        let rank = Rank::from(epoch);
        self.rank.set(Some(rank));
        self.gateway.begins(self.key, rank, &self.address);
    }

    fn ended(&self) {
        if let Some(rank) = self.rank.take() {
            self.gateway.ended(self.key, rank);
        }
    }
}

impl Drop for LeadershipGuard {
    fn drop(&mut self) {
        self.ended();
        let mut here = self.gateway.endpoint.here();
        if let Some(count) = here.get_mut(&self.key) {
            *count = count.saturating_sub(1);
        }
        here.retain(|_, count| *count > 0);
    }
}
