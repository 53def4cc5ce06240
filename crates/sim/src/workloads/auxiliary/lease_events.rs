//! Publishes lease events to the feed of the hub's first partition concurrently, as competing
//! leaders would.
//!
//! MovesAreToldOnce: each step of a move appears at most once, in epoch order.

use std::collections::BTreeSet;

use engine::catalog::{Lease, LeaseChange, lease_events_since};
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::feed::command::{AppendLeaseEvents, LeaseCursor};
use engine::partition::feed::{Lifecycle, LifecycleEvent};
use partition::messages::{Query, Request};

use super::Call;
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB};
use crate::violation::{Violation, require};

const LEASE_FEED_PARTITION: PartitionId = PartitionId(0);

/// Checks MovesAreToldOnce.
pub(super) fn check_feed(events: &[LifecycleEvent]) -> Result<(), Violation> {
    let (mut reported, mut epoch) = (BTreeSet::new(), 0);
    for event in events.iter().filter_map(|event| event.lease.as_ref()) {
        // An owner site may fail and recover repeatedly. Its recovery event has no timestamp.
        let is_of_move = event.what() != Lifecycle::Unowned && event.at.is_some();
        let is_new = !is_of_move || reported.insert((event.epoch, event.what));
        require(is_new && event.epoch >= epoch, "MovesAreToldOnce", || {
            format!("{event:?} is told again, or after epoch {epoch}")
        })?;
        epoch = event.epoch;
    }
    Ok(())
}

impl World {
    /// Step 1: reads the feed's lease cursor.
    pub(super) fn query_lease_cursor(&mut self) {
        self.auxiliary_query(LEASE_FEED_PARTITION, Query::Feed, Call::Feed);
    }

    /// Step 2: reads the lease.
    pub(super) fn query_lease(&mut self, after: Option<LeaseCursor>) {
        self.auxiliary_query(CATALOG, Query::Lease { hub: HUB }, Call::Lease(after));
    }

    /// Step 3: reads its receipts, if it has advanced.
    pub(super) fn query_receipts(&mut self, after: Option<LeaseCursor>, leases: Vec<Lease>) {
        if let Some(lease) = leases.into_iter().find(|lease| lease_events_since(lease, &[], after).is_some())
        {
            let call = Call::Changes(after, Box::new(lease));
            self.auxiliary_query(CATALOG, Query::LeaseChanges { hub: HUB }, call);
        }
    }

    /// Step 4: proposes the events, which the feed may already have.
    pub(super) fn propose_lease_events(
        &mut self,
        after: Option<LeaseCursor>,
        lease: &Lease,
        changes: &[LeaseChange],
    ) {
        let Some((upto, events)) = lease_events_since(lease, changes, after) else { return };
        if !events.is_empty() {
            self.marks.reach("feed told of the lease");
        }
        let command = Command::AppendLeaseEvents(AppendLeaseEvents { after, upto, events });
        self.auxiliary_request(LEASE_FEED_PARTITION, &Request::Partition(command), None);
    }
}
