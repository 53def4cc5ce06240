//! Limits unauthenticated connections per address, so that one client cannot occupy every connection slot.
//!
//! A connection stops counting once it authenticates. Timeouts are in `ingress::auth` and `peers::net`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};

/// Connection counts by address. Invariant: no count is 0.
#[derive(Debug, Default)]
pub struct UnauthenticatedConnections(Mutex<BTreeMap<IpAddr, usize>>);

/// Counts against its address until dropped.
#[derive(Debug)]
pub struct UnauthenticatedConnection {
    among: Arc<UnauthenticatedConnections>,
    network: IpAddr,
}

impl UnauthenticatedConnections {
    /// Counts a new connection; `None` if its address already has `max`.
    pub fn admit(self: &Arc<Self>, address: IpAddr, max: usize) -> Option<UnauthenticatedConnection> {
        let (mut counts, network) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), network(address));
        let count = counts.entry(network).or_default();
        if *count >= max {
            return None;
        }
        *count += 1;
        Some(UnauthenticatedConnection { among: Arc::clone(self), network })
    }
}

impl Drop for UnauthenticatedConnection {
    fn drop(&mut self) {
        let mut counts = self.among.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = counts.remove(&self.network).filter(|count| *count > 1) {
            counts.insert(self.network, count - 1);
        }
    }
}

/// Groups IPv6 addresses by network, since a client controls its whole prefix.
pub fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn limit_is_per_address_and_the_entry_is_removed_with_its_last_connection() {
        let unauthenticated = Arc::new(UnauthenticatedConnections::default());
        // IPv4-mapped, as on a dual-stack listener.
        let of = |host| IpAddr::V6(Ipv4Addr::new(10, 0, 0, host).to_ipv6_mapped());
        let held: Vec<UnauthenticatedConnection> =
            (0..=3).filter_map(|_| unauthenticated.admit(of(1), 3)).collect();
        assert_eq!(held.len(), 3);
        assert!(unauthenticated.admit(of(2), 3).is_some());
        drop(held);
        assert!(unauthenticated.0.lock().unwrap().is_empty());
    }
}
