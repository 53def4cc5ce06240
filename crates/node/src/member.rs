//! A handle to a partition or the catalog, wherever its leader is, with or without a local replica.

use std::sync::{Arc, Mutex, PoisonError};

use partition::address::Address;
use partition::messages::Unavailable;
use peers::route::Route;
use tokio::sync::oneshot;

use super::uploads;

/// A cloneable handle that reaches a partition's leader, local or remote.
#[derive(Debug, Clone)]
pub(super) struct Member {
    /// The route to the leader.
    pub(super) route: Route,
    /// Uploads large payloads to the partition.
    pub(super) uploads: Arc<uploads::Uploads>,
    /// The address of the local replica, if any.
    local: Arc<Mutex<Option<Address>>>,
}

impl Member {
    /// Creates a handle without a local replica.
    pub(super) fn new(route: Route, budget: uploads::UploadBudget) -> Self {
        Self { route, uploads: Arc::new(uploads::Uploads::new(budget)), local: Arc::default() }
    }

    /// Attaches the local replica.
    pub(super) fn opened(&self, address: Address) {
        *self.local.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Fails if the partition cannot take requests.
    pub(super) fn check(&self) -> Result<&Self, Unavailable> {
        self.route.check().map(|()| self)
    }

    /// The address of the local replica, if any.
    pub(super) fn local(&self) -> Option<Address> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Removes the local replica, if any, from its runner.
    pub(super) async fn release(&self) {
        let address = self.local.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(address) = address else { return };
        let (done, released) = oneshot::channel();
        address.release(done);
        if released.await.is_err() {
            tracing::debug!("a runner exited before releasing a partition");
        }
    }
}
