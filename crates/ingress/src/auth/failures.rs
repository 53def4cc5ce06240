//! Delays repeated authentication failures from one address.
//!
//! A 256-bit token cannot be guessed; the delay only slows clients that retry a wrong token in a tight loop.
//! Callers with valid credentials are never delayed, even if they share the address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use runtime::auth::unauthenticated::network;

/// Delay of the first failure. It doubles with each further one.
const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(2);
/// An address's failure count resets after this long without a failure.
const FORGOTTEN: Duration = Duration::from_secs(60);
/// Maximum number of tracked addresses.
const ADDRESSES_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy)]
struct Failed {
    next: Duration,
    last: Duration,
}

/// Recent authentication failures by address.
#[derive(Debug, Default)]
pub struct Failures(Mutex<BTreeMap<IpAddr, Failed>>);

impl Failures {
    /// Records a failure at monotonic time `now`, and returns how long to delay the response.
    pub fn note(&self, address: IpAddr, now: Duration) -> Duration {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let address = network(address);
        if known.len() >= ADDRESSES_MAX && !known.contains_key(&address) {
            known.retain(|_, failed| now.saturating_sub(failed.last) < FORGOTTEN);
            if known.len() >= ADDRESSES_MAX {
                return LONGEST;
            }
        }
        let failed = known.entry(address).or_insert(Failed { next: FIRST, last: now });
        if now.saturating_sub(failed.last) >= FORGOTTEN {
            failed.next = FIRST;
        }
        let wait = failed.next;
        *failed = Failed { next: (wait * 2).min(LONGEST), last: now };
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delay_grows_with_each_failure_until_the_count_expires() {
        let (failures, one, two) = (Failures::default(), [10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let waits: Vec<u128> = (0..9).map(|_| failures.note(one, SECOND).as_millis()).collect();
        assert_eq!(waits, [20, 40, 80, 160, 320, 640, 1_280, 2_000, 2_000]);
        assert_eq!(failures.note(two, SECOND), FIRST);
        assert_eq!(failures.note(one, SECOND + FORGOTTEN), FIRST);
    }

    #[test]
    fn addresses_are_grouped_by_network_and_tracking_is_bounded() {
        let failures = Failures::default();
        let of = |host: u128| IpAddr::from(std::net::Ipv6Addr::from_bits(0x2001_0db8_u128 << 96 | host));
        failures.note(of(1), SECOND);
        assert_eq!(failures.note(of(2), SECOND), FIRST * 2);
        for network in 0..u128::try_from(ADDRESSES_MAX).unwrap() * 2 {
            failures.note(of(network << 64), SECOND);
        }
        assert_eq!(failures.0.lock().unwrap().len(), ADDRESSES_MAX);
    }
}
