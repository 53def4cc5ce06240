//! Lists the nodes that may host services.

use engine::catalog::NodeView;

use crate::Node;
use crate::leases::alone;

impl Node {
    /// The cluster's nodes as last read. A single server is not registered, and appears as `local`.
    pub fn service_hosts(&self) -> Vec<NodeView> {
        if self.is_one_of_several() {
            return self.catalog.last_accepted_layout().nodes.clone();
        }
        let location = &self.config.location;
        let view = alone(self.gateway().me(), &location.site);
        vec![NodeView { name: "local".to_owned(), labels: location.labels.clone(), ..view }]
    }
}
