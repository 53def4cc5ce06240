//! Creates a cluster, with the node in a data directory as its first member.
//!
//! Existing data is untouched, since the catalog has listed node 1 from the first start. A running node
//! notices at its next restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::{is_address, is_node_name};
use engine::id::NodeId;
use platform::Entropy;
use runtime::config::is_unspecified;
use runtime::observe::codes;

use super::ca::{CertificateAuthority, new_key};
use super::files::{Files, NodeRecord};
use crate::Refusal;
use crate::credentials::{ClusterId, NodeCredentials, Unusable};

/// The number of the first node.
pub const FIRST: NodeId = NodeId(1);

pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    if !is_node_name(name) {
        let text = format!("invalid node name {name:?}: use at most 64 letters, digits, `-`, `_` and `.`");
        return Err(Refusal::new(&codes::PARAMETER_INVALID, text));
    }
    Ok(())
}

/// Validates a node's name and address.
pub(super) fn check(name: &str, address: &str) -> Result<(), Refusal> {
    check_name(name)?;
    if !is_address(address) {
        return Err(Refusal::new(
            &codes::PARAMETER_INVALID,
            format!("invalid address {address:?}: expected HOST:PORT"),
        ));
    }
    if is_unspecified(address) {
        let text = format!(
            "other machines cannot reach a node at {address}: give this machine's name or address; \
             `peers.listen` sets the bind address"
        );
        return Err(Refusal::new(&codes::PARAMETER_INVALID, text));
    }
    Ok(())
}

/// Creates a cluster. Rejects a directory that already belongs to one.
pub fn found(
    files: &Files,
    name: &str,
    address: &str,
    now: Duration,
    entropy: &dyn Entropy,
) -> Result<NodeRecord, Refusal> {
    found_with(files, (name, address), None, now, entropy)
}

/// Like [`found`], optionally with the certificate and key of a lost cluster's CA. The cluster id is new all the same,
/// so that the nodes of that cluster are rejected if they return.
pub fn found_with(
    files: &Files,
    (name, address): (&str, &str),
    ca: Option<(&str, &str)>,
    now: Duration,
    entropy: &dyn Entropy,
) -> Result<NodeRecord, Refusal> {
    check(name, address)?;
    if let Some(kept) = files.read()? {
        let text = format!("it is node {} of cluster {}", kept.node, kept.cluster);
        return Err(Refusal::new(&codes::IDENTITY_EXISTS, text));
    }
    let mut cluster = ClusterId([0; 16]);
    entropy.fill(&mut cluster.0);
    let kept = NodeRecord {
        cluster,
        node: FIRST,
        name: name.to_owned(),
        address: address.to_owned(),
        nodes: BTreeMap::new(),
        gone: BTreeSet::new(),
    };
    let credentials = |authority: &CertificateAuthority| -> Result<NodeCredentials, Unusable> {
        let key = new_key()?;
        let certificate = authority.sign(FIRST, &key.public, now)?;
        Ok(NodeCredentials { ca: authority.certificate_pem().to_owned(), certificate, key: key.pem })
    };
    let unusable = |error: Unusable| Refusal::new(&codes::IDENTITY_UNUSABLE, error.to_string());
    let authority = match ca {
        Some((certificate, key)) => CertificateAuthority::load(cluster, certificate.to_owned(), key),
        None => CertificateAuthority::found(cluster, now),
    };
    let authority = authority.map_err(unusable)?;
    let credentials = credentials(&authority).map_err(unusable)?;
    files.persist_ca_key(&authority)?;
    files.keep(&kept, &credentials)?;
    Ok(kept)
}
