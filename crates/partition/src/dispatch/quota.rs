//! Divides a hub's concurrency and rate limits among the nodes that dispatch its work.
//!
//! A node with limited work reports its usage to the hub's coordinator several times a second. It receives
//! *permits*, which bound its running activities, and *starts*, which it spends on deliveries.
//!
//! A node applies only the reply to its latest request, so it holds either the permits that it reported or
//! those in that reply. The ledger reserves the larger number, and at least what is running. Permits expire at
//! the node before they do in the ledger, and a new coordinator adds none until its predecessor's have expired.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use engine::catalog::ActivityLimit;
use engine::id::NodeId;
use runtime::transport::frame::Quota;

/// The quota that lets one crash suspect run at a time. No limited activity has this name.
pub(super) const ISOLATION: &str = "";
/// How long a node may use permits, counted from its request.
pub(super) const PERMIT_LEASE: Duration = Duration::from_secs(2);
/// How long the ledger reserves them.
const RESERVED_FOR: Duration = Duration::from_secs(3);
/// How long an unresponsive node's running activities still count.
const RUNNING_FOR: Duration = Duration::from_secs(10);
/// Seconds after which permits that cannot be divided evenly pass to the next nodes.
const ROTATION_SECONDS: u64 = 2;
/// Unspent starts on all nodes cover at most this long. It bounds the burst after workers were busy.
const STOCK: Duration = Duration::from_millis(500);
/// Starts for this long are granted ahead of demand.
const PREFETCH: Duration = Duration::from_millis(100);

/// The node that keeps a hub's ledger: the leader of its first partition that has one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Coordinator {
    /// This node is not part of a cluster.
    #[default]
    Standalone,
    Local,
    Remote(NodeId),
    /// No partition has a known leader.
    Unknown,
}

/// A remote node, or `None` for the coordinator itself.
type Holder = Option<NodeId>;

#[derive(Debug, Default)]
struct Account {
    reported_at: Duration,
    demand: u32,
    running: u32,
    /// The most activities that the node may be running.
    reserved: u32,
    starts_wanted: u32,
    /// Issued, and sent with the next reply.
    starts_issued: u32,
}

#[derive(Debug, Default)]
struct Pool {
    accounts: BTreeMap<Holder, Account>,
    next_start: Duration,
    last_served: Holder,
}

/// The coordinator's record of each node's share.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pools: BTreeMap<String, Pool>,
    /// Until then, nodes may hold permits of an earlier coordinator.
    complete_at: Duration,
}

impl Ledger {
    /// The ledger of a node that becomes coordinator now.
    pub(super) fn taking_over(now: Duration) -> Self {
        Self { pools: BTreeMap::new(), complete_at: now + RESERVED_FOR }
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.pools.remove(name);
    }

    /// Records a node's usage, and returns its permits and additional starts.
    pub(super) fn grant(
        &mut self,
        holder: Holder,
        usage: &Quota,
        limit: &ActivityLimit,
        now: Duration,
    ) -> Quota {
        let pool = self.pools.entry(usage.name.clone()).or_default();
        pool.expire(now);
        let account = pool.accounts.entry(holder).or_default();
        (account.reported_at, account.demand, account.running) = (now, usage.demand, usage.running);
        let mut permits = limit.max_concurrent.map_or(0, |total| pool.permits(holder, total, now));
        if now < self.complete_at {
            permits = permits.min(usage.permits);
        }
        pool.accounts.entry(holder).or_default().reserved = permits.max(usage.permits).max(usage.running);
        let starts = limit.rate.map_or(0, |rate| pool.starts(holder, usage, rate.interval(), now));
        Quota { name: usage.name.clone(), permits, starts, ..Quota::default() }
    }
}

impl Pool {
    fn expire(&mut self, now: Duration) {
        self.accounts.retain(|_, account| {
            if account.reported_at + RESERVED_FOR <= now {
                (account.demand, account.starts_wanted, account.starts_issued) = (0, 0, 0);
                account.reserved = account.running;
            }
            now < account.reported_at + RUNNING_FOR
        });
    }

    /// The holder's max-min fair share, as far as other nodes have released it.
    fn permits(&self, holder: Holder, total: u32, now: Duration) -> u32 {
        let others = self.accounts.iter().filter(|(other, _)| **other != holder);
        let free = others.fold(total, |free, (_, account)| free.saturating_sub(account.reserved));
        let mut open: Vec<(Holder, u32)> =
            self.accounts.iter().map(|(node, it)| (*node, it.demand)).collect();
        let mut left = total;
        loop {
            let nodes = u32::try_from(open.len()).unwrap_or(u32::MAX).max(1);
            let even = left / nodes;
            let Some(modest) = open.iter().position(|(_, demand)| *demand <= even) else {
                let rank = open.iter().position(|(node, _)| *node == holder).unwrap_or(0) as u64;
                let rotated = (rank + now.as_secs() / ROTATION_SECONDS) % u64::from(nodes);
                return free.min(even + u32::from(rotated < u64::from(left % nodes)));
            };
            let (node, demand) = open.remove(modest);
            if node == holder {
                return free.min(demand);
            }
            left -= demand;
        }
    }

    fn starts(&mut self, holder: Holder, usage: &Quota, interval: Duration, now: Duration) -> u32 {
        // The rate may have been raised.
        self.next_start = self.next_start.min(now + interval);
        self.issue(interval, now);
        let nodes = self.accounts.values().filter(|account| account.demand > 0).count();
        let spacing = (interval.as_nanos() * nodes as u128).max(1);
        let starts_in = |time: Duration| u32::try_from(time.as_nanos() / spacing).unwrap_or(u32::MAX);
        let ahead = if usage.demand > 0 { starts_in(PREFETCH) } else { 0 };
        let wanted = usage.waiting.saturating_add(ahead).min(starts_in(STOCK).max(1));
        let account = self.accounts.entry(holder).or_default();
        account.starts_wanted = wanted.saturating_sub(usage.starts).saturating_sub(account.starts_issued);
        self.issue(interval, now);
        std::mem::take(&mut self.accounts.entry(holder).or_default().starts_issued)
    }

    /// Issues the starts that are due, round-robin. Time without demand earns none.
    fn issue(&mut self, interval: Duration, now: Duration) {
        while self.next_start <= now {
            let later = self.accounts.range((Bound::Excluded(self.last_served), Bound::Unbounded));
            let Some((holder, _)) = later.chain(&self.accounts).find(|(_, it)| it.starts_wanted > 0) else {
                self.next_start = now;
                return;
            };
            self.last_served = *holder;
            let account = self.accounts.entry(self.last_served).or_default();
            account.starts_wanted -= 1;
            account.starts_issued += 1;
            self.next_start += interval;
        }
    }
}
