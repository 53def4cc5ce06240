//! What makes a restored cluster the same to its clients: the nodes' CA, and the audit log.
//!
//! Both are stored only if the location is encrypted, and are trusted only if they were. Encryption authenticates
//! them, so that someone who can write to the store cannot plant a CA or a history.

use engine::catalog::AuditEventRecord;
use engine::time::StoredTimestamp;
use futures_util::future::try_join_all;

use crate::{Bucket, Error};

/// Events per page of an audit log. The last page is written again as it grows.
pub const AUDIT_PAGE_EVENTS: u64 = 128;

/// A node, as it last described itself.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct NodeIdentity {
    /// The cluster id in peer certificates.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// The node's id.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// When the other fields last changed.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// The node's name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// Its peer address.
    #[prost(string, tag = "5")]
    pub address: String,
    /// The settings by which its configuration file is recognised.
    #[prost(string, repeated, tag = "6")]
    pub settings: Vec<String>,
    /// The names in its server certificate, if the cluster's CA has issued that.
    #[prost(string, repeated, tag = "7")]
    pub hosts: Vec<String>,
    /// The CA's certificate, PEM.
    #[prost(string, tag = "8")]
    pub ca: String,
    /// The CA's key, PEM; empty if the node lacks it.
    #[prost(string, tag = "9")]
    pub ca_key: String,
}

impl std::fmt::Debug for NodeIdentity {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeIdentity").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Consecutive audit events.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AuditLogPage {
    /// At most [`AUDIT_PAGE_EVENTS`].
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<AuditEventRecord>,
}

/// The newest CA of these nodes, if one of them has its key. An older CA may have been replaced after a theft.
pub fn authority(nodes: &[NodeIdentity]) -> Option<&NodeIdentity> {
    let newest = nodes.iter().max_by_key(|it| engine::time::Timestamp::from(it.at))?;
    nodes.iter().find(|it| it.ca == newest.ca && !it.ca_key.is_empty())
}

fn audit_path(cluster: &str, page: u64) -> String {
    format!("audit/{cluster}-{page:020}")
}

impl Bucket {
    /// Stores a node's identity under its cluster's backup id, unless that is unchanged or cannot be encrypted.
    pub async fn put_identity(&self, cluster: &str, identity: &NodeIdentity) -> Result<(), Error> {
        let path = format!("identities/{cluster}-{:020}", identity.node);
        let known = self.find_encrypted::<NodeIdentity>(&path).await?;
        if known.is_some_and(|known| NodeIdentity { at: identity.at, ..known } == *identity) {
            return Ok(());
        }
        self.put_encrypted(&path, identity).await
    }

    /// The identities of a cluster's nodes, including those that it has removed.
    pub async fn identities(&self, cluster: &str) -> Result<Vec<NodeIdentity>, Error> {
        let (listed, prefix) = (self.list("identities").await?, format!("{cluster}-"));
        let paths = listed.iter().filter(|it| it.name.starts_with(&prefix));
        let paths: Vec<String> = paths.map(|it| format!("identities/{}", it.name)).collect();
        let reads: Vec<_> = paths.iter().map(|path| self.find_encrypted(path)).collect();
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

    /// Stores a page of a cluster's audit log, counted from 0, if it can be encrypted.
    pub async fn put_audit_page(&self, cluster: &str, number: u64, page: &AuditLogPage) -> Result<(), Error> {
        self.put_encrypted(&audit_path(cluster, number), page).await
    }

    /// Reads such a page. `None` if it is missing or damaged.
    pub async fn audit_page(&self, cluster: &str, number: u64) -> Result<Option<AuditLogPage>, Error> {
        self.find_encrypted(&audit_path(cluster, number)).await
    }
}
