//! Checks whether a node is running, without opening a session with it.

use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use platform::Clock;

use super::{Connector, tls};
use crate::credentials::{ClusterId, Fingerprint, is_for};

const PROBE_WAIT: Duration = Duration::from_secs(2);

/// Whether the process at `address` proves in time that it is this node. `false` does not prove that the node is down.
pub async fn is_running(
    (cluster, ca): (ClusterId, Fingerprint),
    (node, address): (NodeId, &str),
    connector: &Connector,
    clock: Arc<dyn Clock>,
) -> bool {
    let identify = async {
        let client = tokio_rustls::TlsConnector::from(tls::joining(ca, clock).ok()?);
        let stream = client.connect(tls::any_name(), connector.connect(address).await.ok()?).await.ok()?;
        Some(is_for(stream.get_ref().1.peer_certificates()?.first()?, cluster, node))
    };
    tokio::time::timeout(PROBE_WAIT, identify).await == Ok(Some(true))
}
