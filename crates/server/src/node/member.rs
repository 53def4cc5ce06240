//! A handle to a partition or the catalog, wherever its leader is, with or without a local replica.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

use super::uploads;
use crate::partition::address::Address;
use crate::partition::messages::Unavailable;
use crate::peers::route::Route;

/// A cloneable handle that reaches a partition's leader, local or remote.
#[derive(Debug, Clone)]
pub(super) struct Member {
    /// The way to it.
    pub(super) route: Route,
    /// How large payloads get there.
    pub(super) uploads: Arc<uploads::Uploads>,
    /// Where the replica on this node is reached, if there is one.
    local: Arc<Mutex<Option<Address>>>,
}

impl Member {
    /// Without a replica here, for now.
    pub(super) fn new(route: Route, room: uploads::UploadBudget) -> Self {
        Self { route, uploads: Arc::new(uploads::Uploads::new(room)), local: Arc::default() }
    }

    /// There is a replica here.
    pub(super) fn opened(&self, address: Address) {
        *self.local.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Whether it can be asked.
    pub(super) fn check(&self) -> Result<&Self, Unavailable> {
        self.route.check().map(|()| self)
    }

    /// Where the replica here is reached.
    pub(super) fn local(&self) -> Option<Address> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes the replica from its runner, if there is one.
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
