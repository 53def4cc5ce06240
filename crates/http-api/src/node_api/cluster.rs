//! Reads the layout, leases and health inputs, with the timeouts and fallbacks of the HTTP API.

use std::time::Duration;

use api::LockSummary;
use engine::catalog::health::{Finding, Report};
use engine::catalog::{self, Lease};
use engine::id::{HubId, NodeId};
use node::HubError;
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;
use node::replicas::inspector::VotersOf;
use operations::admin::locks;
use partition::messages::Unavailable;
use peers::fail_fast;

use super::{Answer, NodeApi};
use crate::problem::Problem;
use crate::server_errors::{from_hub, unavailable};
use crate::status::{SOON, soon};

/// Timeout for reading the layout before falling back to the cache.
const LAYOUT_WITHIN: Duration = Duration::from_secs(2);

impl NodeApi {
    /// Proposes a catalog command. A credential change takes effect on this node immediately.
    pub(crate) fn change_access(&self, command: catalog::Command) -> Answer<'_, catalog::Reply> {
        Box::pin(
            async move { self.access.change(self.node()?.credentials(), command).await.map_err(unavailable) },
        )
    }

    /// The layout, with the voters of the selected partitions whose leaders respond in time.
    pub(crate) fn layout_with(&self, voters: VotersOf) -> Answer<'_, Layout> {
        Box::pin(async move {
            self.node()?.inspector().layout_with_voters(&voters, SOON).await.map_err(unavailable)
        })
    }

    /// Like `layout_with`, but falls back to the cached layout and then also returns its time.
    pub(crate) fn layout_or_cached(&self, voters: VotersOf) -> Answer<'_, (Layout, Option<Duration>)> {
        Box::pin(async move {
            let node = self.node()?;
            let read = fail_fast::around(Duration::ZERO, node.layouts().read());
            if let Ok(Ok(layout)) = tokio::time::timeout(LAYOUT_WITHIN, read).await {
                return Ok((node.inspector().with_voters(layout, &voters, SOON).await, None));
            }
            // A single node has no cache, and its catalog can only be slow.
            if !node.gateway().is_clustered() {
                return Ok((node.inspector().layout_with_voters(&voters, SOON).await?, None));
            }
            let mut layout = node.layouts().last_accepted();
            if layout.nodes.is_empty() {
                return Err(unavailable(Unavailable::NotLeading));
            }
            // Unresponsive times are computed relative to now.
            let heard_at = std::mem::replace(&mut layout.heard_at, self.platform.clock.wall());
            Ok((layout, Some(heard_at)))
        })
    }

    /// The cached layout. `None` in a single-node deployment.
    pub(crate) fn last_known_layout(&self) -> Option<Layout> {
        Some(self.node.get()?.layouts().cached()).filter(|layout| layout.nodes.len() > 1)
    }

    /// Reads health reports, with a short timeout.
    pub(crate) fn reports(&self) -> Answer<'_, Vec<Report>> {
        Box::pin(async {
            soon(self.node()?.catalog().reports()).await.ok_or_else(|| unavailable(Unavailable::NotLeading))
        })
    }

    /// Checks entity locks, omitting hubs that do not respond in time.
    pub(crate) fn locks(&self) -> Answer<'_, Vec<(HubId, LockSummary)>> {
        Box::pin(async {
            let (hubs, now) = (self.node()?.hub_registry().list(), self.wall());
            let mut asked = Vec::new();
            for hub in hubs {
                asked.push(async move { soon(locks::check(&hub, now)).await.map(|it| (hub.id(), it)) });
            }
            Ok(futures_util::future::join_all(asked).await.into_iter().flatten().collect())
        })
    }

    /// The cached lease of each open hub.
    pub(crate) fn cached_leases(&self) -> Result<Vec<Lease>, Problem> {
        Ok(self.node()?.hub_registry().list().iter().filter_map(|hub| hub.lease().borrow().clone()).collect())
    }

    /// This node's ID and its health findings about itself.
    pub(crate) fn findings(&self) -> Result<(NodeId, Vec<Finding>), Problem> {
        let node = self.node()?;
        // Some of it is read from gauges.
        node.measure();
        Ok((node.gateway().me(), node.health().findings()))
    }

    /// Reads a hub's lease with the layout and node liveness.
    pub(crate) fn read_lease_status(&self, hub: String) -> Answer<'_, LeaseStatus> {
        Box::pin(async move {
            let status = self.node()?.leases().status(&hub).await?;
            status.ok_or_else(|| from_hub(&HubError::NotFound(hub)))
        })
    }
}
