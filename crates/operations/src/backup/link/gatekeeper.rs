//! Reads the ownership record of a linked hub on every node, and opens or closes its gate. It needs no catalog.

use std::sync::Arc;
use std::time::Duration;

use archive::link::{LinkStore, Record, State};
use node::Hub;
use partition::link_gate::GateState;
use procedures::OperationError;
use runtime::observe::codes;

use crate::backup::BackupService;

const POLL_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn run(service: Arc<BackupService>, hub: Arc<Hub>) {
    let mut state = hub.gate().state();
    while state.wait_for(|it| it.config.link.is_some()).await.is_ok() {
        let unlinked = async { state.wait_for(|it| it.config.link.is_none()).await.is_ok() };
        tokio::select! {
            biased;
            _changed = unlinked => service.node.gate_moved(&hub),
            () = Box::pin(poll(&service, &hub)) => {}
        }
    }
}

async fn poll(service: &BackupService, hub: &Hub) {
    let (node, gate, mut unconfirmed) = (&service.node, hub.gate(), None);
    loop {
        let (state, sent_at) = (gate.state().borrow().clone(), node.platform().clock.monotonic());
        let outcome = read(service, hub.name(), &state).await;
        let was_open = gate.is_open();
        match outcome {
            Ok(record) => {
                gate.observe(&record, sent_at);
                unconfirmed = None;
            }
            Err(why) if !was_open => {
                let code = &codes::LINK_UNCONFIRMED;
                let reporter = unconfirmed.get_or_insert_with(|| node.metrics().backups.reporter(hub.name()));
                if reporter.report(None, Some((code, why.to_string()))) {
                    tracing::error!(code = code.id, hub = hub.name(), %why, "{}", code.title);
                }
            }
            // The archivers report a store that fails.
            Err(_) => {}
        }
        if gate.is_open() != was_open {
            node.gate_moved(hub);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

async fn read(service: &BackupService, hub: &str, state: &GateState) -> Result<Record, OperationError> {
    let store = LinkStore::new(service.stores.bucket(&state.config.url)?, hub);
    if state.record > 0 {
        let record = store.read_on(state.record).await?;
        // The hub may have entered a new link since.
        if record.state() != State::Ended {
            return Ok(record);
        }
    }
    Ok(store.newest().await?.ok_or_else(|| store.not_found())?)
}
