//! Reads hosted services from the catalog.

use engine::catalog::NodeView;
use engine::catalog::services::{SERVICES_SINCE, Service};
use partition::messages::Unavailable;
use partition::query;

use super::Node;
use super::cluster::leases::alone;

impl Node {
    /// All services by name, including deleted ones.
    pub async fn services(&self) -> Result<Vec<Service>, Unavailable> {
        if !self.has_edition(SERVICES_SINCE).await? {
            return Ok(Vec::new());
        }
        self.query_catalog(query::Services).await
    }

    /// The cluster's nodes as last read. A single server is not registered, and appears as `local`.
    pub fn service_hosts(&self) -> Vec<NodeView> {
        if self.is_one_of_several() {
            return self.last_accepted_layout().nodes.clone();
        }
        let location = &self.config.location;
        let view = alone(self.gateway().me(), &location.site);
        vec![NodeView { name: "local".to_owned(), labels: location.labels.clone(), ..view }]
    }
}
