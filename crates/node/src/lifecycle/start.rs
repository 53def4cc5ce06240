//! Starts a node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::cluster::Place;
use crate::{Node, Platform, StartError};

impl Node {
    /// Opens the data directory, brings up the catalog and every hub in it. Returns once all of
    /// them lead, so that queries work.
    ///
    /// # Panics
    /// On a single-threaded runtime, because some tasks block on the disk while others must keep running.
    pub fn start(
        config: Config,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: Place,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::start_up(config, platform, metrics, place))
    }

    async fn start_up(
        config: Config,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: Place,
    ) -> Result<Arc<Self>, StartError> {
        assert_eq!(Handle::current().runtime_flavor(), RuntimeFlavor::MultiThread, "a node needs threads");
        let node =
            tokio::task::spawn_blocking(move || Self::open(Arc::new(config), platform, metrics, &place))
                .await
                .map_err(|error| StartError::System {
                    what: "open the node",
                    error: std::io::Error::other(error),
                })??;
        let node = Arc::new(node);
        // In a cluster the catalog may be elsewhere: hubs open when it is reachable
        // (`cluster::reconciler`).
        if !node.gateway.is_clustered() {
            let layout = node.layouts.read().await.map_err(StartError::Catalog)?;
            node.gateway().cluster_version().raise_to(layout.cluster_settings.cluster_version());
            node.upgrade.raise_cluster_version(&layout).await;
            node.catalog.publish(&Arc::new(layout), None);
            node.hub_opener.open_hubs().await?;
            node.ready.send_replace(true);
        }
        Ok(node)
    }
}
