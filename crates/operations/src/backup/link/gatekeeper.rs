//! Reads the ownership record of a linked hub on every node, and opens or closes its gate. It needs no catalog.

use std::sync::Arc;
use std::time::Duration;

use archive::link::{Record, State};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use node::Hub;
use partition::link_gate::GateState;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::MissedTickBehavior;

use crate::backup::ObjectStores;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// Most polls only look for a newer record. The longest pause between those that also confirm the known one.
const CONFIRM_EVERY: Duration = Duration::from_secs(15);
const RENEWALS_PER_LEASE: u32 = 5;
/// Reads overlap, so that one that hangs cannot let the lease expire.
const READS_MAX: usize = 16;

/// The monotonic time at which a read began, and its outcome.
type Read = (Duration, Result<Option<Record>, OperationError>);

pub(super) async fn run(stores: Arc<ObjectStores>, hub: Arc<Hub>) {
    let mut state = hub.gate().state();
    while let Ok(config) = state.wait_for(|it| it.config.link.is_some()).await.map(|it| it.config.clone()) {
        let changed = async { state.wait_for(|it| it.config.generation != config.generation).await.is_ok() };
        let lease_ms = config.link.as_ref().map(|link| link.lease_ms).filter(|lease| *lease > 0);
        let every = lease_ms.map_or(CONFIRM_EVERY, |it| Duration::from_millis(it) / RENEWALS_PER_LEASE);
        tokio::select! {
            biased;
            _changed = changed => stores.node.hub_registry().gate_moved(&hub),
            () = Box::pin(poll(&stores, &hub, every.min(CONFIRM_EVERY))) => {}
        }
    }
}

async fn poll(stores: &ObjectStores, hub: &Hub, confirm_every: Duration) {
    let (node, gate, mut unconfirmed) = (&stores.node, hub.gate(), None);
    // The newest record that was read, and when the latest read of it began.
    let mut confirmed = (0, Duration::ZERO);
    let mut reads: FuturesUnordered<BoxFuture<'_, Read>> = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(POLL_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let finished = tokio::select! {
            biased;
            Some(finished) = reads.next() => Some(finished),
            _ = ticks.tick(), if reads.len() < READS_MAX => None,
        };
        let was_open = gate.is_open();
        match finished {
            None => {
                let (state, now) = (gate.state().borrow().clone(), node.platform().clock.monotonic());
                let is_due = !was_open || now + POLL_EVERY / 2 >= confirmed.1 + confirm_every;
                reads.push(Box::pin(async move { (now, read(stores, hub.name(), &state, is_due).await) }));
            }
            Some((sent_at, Ok(Some(record)))) if (record.number, sent_at) > confirmed => {
                gate.observe(&record, sent_at);
                (confirmed, unconfirmed) = ((record.number, sent_at), None);
            }
            Some((_, Err(why))) if !was_open => {
                let code = &codes::LINK_UNCONFIRMED;
                let reporter = unconfirmed.get_or_insert_with(|| node.metrics().backups.reporter(hub.name()));
                if reporter.report(None, Some((code, why.to_string()))) {
                    tracing::error!(code = code.id, hub = hub.name(), %why, "{}", code.title);
                }
            }
            // The archivers report a store that fails.
            Some(_) => {}
        }
        if gate.is_open() != was_open {
            node.hub_registry().gate_moved(hub);
        }
    }
}

/// The newest record; `None` if no confirmation is due and the store shows no newer one.
async fn read(
    stores: &ObjectStores,
    hub: &str,
    state: &GateState,
    is_due: bool,
) -> Result<Option<Record>, OperationError> {
    let store = stores.link_store_at(&state.config.url, hub)?;
    if state.record > 0 {
        if !is_due && !store.has_successor(state.record).await? {
            return Ok(None);
        }
        let record = store.read_on(state.record).await?;
        // The hub may have entered a new link since.
        if record.state() != State::Ended {
            return Ok(Some(record));
        }
    }
    Ok(Some(store.newest().await?.ok_or_else(|| store.not_found())?))
}
