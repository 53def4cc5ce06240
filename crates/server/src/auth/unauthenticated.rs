//! Connections on which nothing has been proved yet, by address: one address has only so many.
//!
//! Each takes the place of another, so without this anybody could keep all others out. Who has proved who he
//! is counts no more. Not here: how long they may stay (`ingress::auth`, `peers::net`).

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};

/// See the file's header. Invariant: no count is 0.
#[derive(Debug, Default)]
pub struct UnauthenticatedConnections(Mutex<BTreeMap<IpAddr, usize>>);

/// One that counts until it is dropped.
#[derive(Debug)]
pub struct UnauthenticatedConnection {
    among: Arc<UnauthenticatedConnections>,
    network: IpAddr,
}

impl UnauthenticatedConnections {
    /// One more; `None`: its address has `max`.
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

/// Whoever has one address of IPv6 has all of its network.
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
    fn an_address_that_has_enough_keeps_no_other_out_and_is_forgotten_with_its_last() {
        let newcomers = Arc::new(UnauthenticatedConnections::default());
        // As a listener for both kinds of addresses sees them.
        let of = |host| IpAddr::V6(Ipv4Addr::new(10, 0, 0, host).to_ipv6_mapped());
        let held: Vec<UnauthenticatedConnection> =
            (0..=3).filter_map(|_| newcomers.admit(of(1), 3)).collect();
        assert_eq!(held.len(), 3);
        assert!(newcomers.admit(of(2), 3).is_some());
        drop(held);
        assert!(newcomers.0.lock().unwrap().is_empty());
    }
}
