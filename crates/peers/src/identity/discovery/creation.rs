//! Permits empty peers to create a cluster although `bootstrap.create` is false.
//!
//! Only the first peer's process remembers the permission, so it does not outlive the cluster's volumes.

use std::sync::Arc;

use futures_util::future::join_all;
use platform::{Clock, Disk};
use runtime::config::Config;
use runtime::observe::codes;

use super::exchange::Client;
use super::{SecretFile, unusable};
use crate::Refusal;
use crate::net::{Connector, tls};

/// The result of one attempt.
#[derive(Debug)]
pub enum Creation {
    /// A peer is a member of the cluster with this id.
    Exists(String),
    /// Every peer is empty, and the first may create the cluster.
    Permitted,
    /// A peer that does not respond may hold a cluster.
    Blocked(Refusal),
}

/// Probes the peers, and gives the permission if all are empty. An error is local, and not worth a retry.
pub async fn request_creation(
    config: &Config,
    disk: &Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
) -> Result<Creation, Refusal> {
    let peers = &config.bootstrap.peers;
    let (Some(first), Some(secret)) = (peers.first(), SecretFile::of(&config.bootstrap, disk)) else {
        let text =
            "bootstrap.peers is not set; pass a node's settings with --config, or use `outlast cluster init`";
        return Err(Refusal::new(&codes::PARAMETER_INVALID, text));
    };
    let client = Client {
        connector: Connector::new(config.peers.proxy.clone()),
        tls: tls::bootstrapping(clock).map_err(|why| unusable(&why))?,
        secret: secret.read()?,
    };
    let probes: Vec<_> = peers.iter().map(|peer| client.probe(&peer.address)).collect();
    let round = join_all(probes).await;
    if let Some(member) = round.iter().flatten().find(|it| !it.cluster.is_empty()) {
        return Ok(Creation::Exists(member.cluster.clone()));
    }
    if let Some(why) = round.into_iter().find_map(Result::err) {
        return Ok(Creation::Blocked(why));
    }
    Ok(client.permit_creation(&first.address).await.map_or_else(Creation::Blocked, |_| Creation::Permitted))
}
