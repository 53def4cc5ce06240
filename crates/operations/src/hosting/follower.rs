//! Passes the catalog's services to this node's agent, and caches them on disk.
//!
//! Only a successful read changes what runs, so instances outlive a loss of the catalog's quorum. A node that
//! restarts during such a loss runs its cached assignments.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use node::catalog::catalog_cache::CacheFileState;
use node::jobs::{Job, JobError, Next};

use super::agent::{Agent, log_file};

pub(super) struct Follower {
    agent: Arc<Agent>,
    cache: CacheFileState,
    has_read: bool,
}

impl Follower {
    pub(super) fn new(agent: Arc<Agent>) -> Self {
        Self { agent, cache: CacheFileState::default(), has_read: false }
    }
}

impl Job for Follower {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let (node, catalog) = (&self.agent.node, self.agent.node.catalog());
            if !self.has_read && catalog.cached().is_kept {
                self.agent.reconcile(&node.catalog().cached_services());
            }
            let services = catalog.unless_older(catalog.services()).await?;
            self.has_read = true;
            node.catalog().cache_services(&mut self.cache, &services);
            self.agent.reconcile(&services);
            log_file::prune(node.config(), &services)?;
            Ok(Next::Idle)
        })
    }
}
