//! A handle to a partition or the catalog, wherever its leader is, with or without a local replica.

pub(crate) mod uploads;

use std::sync::{Arc, Mutex, PoisonError};

use partition::address::Address;
use partition::messages::Unavailable;
use peers::route::Route;
use tokio::sync::oneshot;

/// Maximum pending requests per hub, and for the catalog.
pub(crate) const ADMITTED_MAX: usize = 65_536;

/// A cloneable handle that reaches a partition's leader, local or remote.
#[derive(Debug, Clone)]
pub(crate) struct GroupHandle {
    /// The route to the leader.
    pub(crate) route: Route,
    /// Uploads large payloads to the partition.
    pub(crate) uploads: Arc<uploads::Uploads>,
    /// The address of the local replica, if any.
    local: Arc<Mutex<Option<Address>>>,
}

impl GroupHandle {
    /// Creates a handle without a local replica.
    pub(crate) fn new(route: Route, budget: uploads::UploadBudget) -> Self {
        Self { route, uploads: Arc::new(uploads::Uploads::new(budget)), local: Arc::default() }
    }

    /// Attaches the local replica.
    pub(crate) fn opened(&self, address: Address) {
        *self.local.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Fails if the partition cannot take requests.
    pub(crate) fn check(&self) -> Result<&Self, Unavailable> {
        self.route.check().map(|()| self)
    }

    /// The address of the local replica, if any.
    pub(crate) fn local(&self) -> Option<Address> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Removes the local replica, if any, from its runner.
    pub(crate) async fn release(&self) {
        let address = self.local.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(address) = address else { return };
        let (done, released) = oneshot::channel();
        address.release(done);
        if released.await.is_err() {
            tracing::debug!("a runner exited before releasing a partition");
        }
    }
}
