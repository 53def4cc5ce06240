//! Stable client addresses, which forward to a live node like a load balancer.
//!
//! The open addresses use the default ports. The demo's operator and each region's workers and clients have
//! their own addresses, which in a cluster require TLS and authentication.

use std::net::SocketAddr;

use outlast_sdk::Access;
use tokio::net::TcpListener;

use super::cluster::{Cluster, DemoCredentials, GRPC, GRPC_GUARDED, HTTP, HTTP_GUARDED};
use crate::client::Client;
use crate::failed::Failed;

/// The port that the samples of the Durable Task emulator connect to.
const EMULATOR: u16 = 8080;

/// Which ports the open addresses use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ports {
    /// Any free ports.
    Any,
    /// The default ports, if they are free.
    Usual,
}

/// The client addresses, and the credentials for the guarded ones.
#[derive(Debug, Clone)]
pub(super) struct ClientEndpoints {
    /// For all workers and clients.
    pub(super) grpc: Vec<SocketAddr>,
    /// For commands and browsers.
    pub(super) http: SocketAddr,
    /// For each region's workers and clients.
    pub(super) regions: Vec<String>,
    /// For the demo's operator.
    operator: String,
    proofs: Option<DemoCredentials>,
}

impl ClientEndpoints {
    /// Binds the addresses and starts forwarding.
    pub(super) async fn open(
        cluster: &Cluster,
        ports: Ports,
        credentials: Option<DemoCredentials>,
    ) -> Result<Self, Failed> {
        let all: Vec<usize> = (0..cluster.places.len()).collect();
        let open_port = async |wanted: u16, port: u16, nodes: Vec<usize>| {
            let listener = listen(wanted, ports).await?;
            let address = listener.local_addr().map_err(|error| broken(&error))?;
            cluster.net.load_balance(listener, port, nodes);
            Ok::<SocketAddr, Failed>(address)
        };
        let mut grpc = vec![open_port(GRPC, GRPC, all.clone()).await?];
        if ports == Ports::Usual {
            grpc.push(open_port(EMULATOR, GRPC, all.clone()).await?);
        }
        let http = open_port(HTTP, HTTP, all.clone()).await?;
        let (scheme, own_grpc, own_http) =
            if credentials.is_some() { ("https", GRPC_GUARDED, HTTP_GUARDED) } else { ("http", GRPC, HTTP) };
        let operator = format!("{scheme}://{}", open_port(0, own_http, all.clone()).await?);
        let mut regions = Vec::new();
        for region in 0..=cluster.places.last().map_or(0, |place| place.region) {
            let nodes = all.iter().copied().filter(|node| cluster.places[*node].region == region).collect();
            regions.push(format!("{scheme}://{}", open_port(0, own_grpc, nodes).await?));
        }
        Ok(Self { grpc, http, regions, operator, proofs: credentials })
    }

    /// A new operator client each time, because the previous connection may lead to a dead node.
    pub(super) fn api(&self) -> Client {
        let client = Client::at(self.operator.clone());
        match &self.proofs {
            Some(credentials) => client.with_credentials(&credentials.authority, &credentials.operator),
            None => client,
        }
    }

    /// Credentials for workers and clients, if the nodes require any.
    pub(super) fn access(&self) -> Option<&Access> {
        self.proofs.as_ref().map(|credentials| &credentials.shop)
    }
}

/// Falls back to a free port if the default one is in use.
async fn listen(wanted: u16, ports: Ports) -> Result<TcpListener, Failed> {
    if ports == Ports::Usual
        && let Ok(listener) = TcpListener::bind(("127.0.0.1", wanted)).await
    {
        return Ok(listener);
    }
    TcpListener::bind("127.0.0.1:0").await.map_err(|error| broken(&error))
}

fn broken(error: &std::io::Error) -> Failed {
    Failed::local(format!("cannot listen on loopback: {error}"))
}
