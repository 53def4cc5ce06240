//! A hub's backup settings, which the catalog passes to each partition. Field numbers are never reused.

/// Where a hub is backed up. Credentials are node settings and never part of it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BackupConfig {
    /// Rises with every change, so that a partition can ignore a late one. 0: never configured, except a drill's scratch hub.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The object store; empty if backup is disabled.
    #[prost(string, tag = "2")]
    pub url: String,
    /// Random id of the hub's archive in that store.
    #[prost(string, tag = "3")]
    pub archive: String,
    /// How far back restore points are kept.
    #[prost(uint32, tag = "4")]
    pub keep_days: u32,
    /// Set while the hub has a standby in another cluster.
    #[prost(message, optional, boxed, tag = "175")]
    pub link: Option<Box<LinkConfig>>,
    /// The archive whose fork has started this one. Since cluster version 6.
    #[prost(string, tag = "5")]
    pub parent: String,
    /// A node with older hub limits may not know all activities that wait for the backup. Since cluster version 7.
    #[prost(uint64, tag = "20")]
    pub limits_version: u64,
}

impl BackupConfig {
    /// Whether it names a store.
    pub fn is_enabled(&self) -> bool {
        !self.url.is_empty()
    }
}

/// What a node needs to check a hub's ownership without the catalog.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LinkConfig {
    /// This cluster's backup id, by which ownership records name it.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// How long one read of the ownership record lets a node serve; 0 for no limit.
    #[prost(uint64, tag = "2")]
    pub lease_ms: u64,
}
