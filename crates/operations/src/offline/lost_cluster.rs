//! Reads what a backup location knows of a lost cluster, without a node.

use api::ClusterRestoreRequest;
use archive::identity::{NodeIdentity, authority};
use futures_util::future::BoxFuture;
use platform::Disk;
use procedures::OperationError;
use runtime::config::Config;

use crate::backup::restore::SourceCluster;
use crate::backup::{Location, distinctive_settings, offline_bucket};

/// A cluster as its backup describes it.
#[derive(Debug)]
pub struct LostCluster {
    pub(super) url: String,
    /// The hubs that have a backup.
    pub(super) hubs: Vec<String>,
    /// The hubs that have none.
    pub(super) without_backup: Vec<String>,
    /// Empty unless the backup is encrypted.
    pub(super) nodes: Vec<NodeIdentity>,
}

impl LostCluster {
    /// Finds the cluster that `cluster restore` would restore from `from`, or the one with this backup id.
    pub fn find<'a>(
        (from, cluster): (&'a str, Option<&'a str>),
        config: &'a Config,
        disk: &'a dyn Disk,
    ) -> BoxFuture<'a, Result<Self, OperationError>> {
        Box::pin(async move {
            let url = from.parse::<Location>()?.url().to_owned();
            let bucket = offline_bucket(&url, &config.backup, disk)?;
            let request = ClusterRestoreRequest { cluster: cluster.map(str::to_owned), ..Default::default() };
            let SourceCluster { snapshot, unlisted, .. } =
                SourceCluster::find(&bucket, &url, &request, None, "").await?;
            let (hubs, without): (Vec<_>, Vec<_>) = snapshot.hubs.into_iter().partition(|it| it.has_backup());
            Ok(Self {
                nodes: bucket.identities(&snapshot.cluster).await?,
                hubs: hubs.into_iter().map(|it| it.name).collect(),
                without_backup: without
                    .into_iter()
                    .map(|it| it.name)
                    .chain(unlisted.into_iter().map(|it| it.0))
                    .collect(),
                url,
            })
        })
    }

    /// The certificate and the key of its CA, PEM.
    pub fn ca(&self) -> Option<(&str, &str)> {
        authority(&self.nodes).map(|it| (it.ca.as_str(), it.ca_key.as_str()))
    }

    /// The names under which clients reached any of its nodes.
    pub fn hosts(&self) -> Vec<String> {
        let hosts: std::collections::BTreeSet<&String> = self.nodes.iter().flat_map(|it| &it.hosts).collect();
        hosts.into_iter().cloned().collect()
    }

    /// The node whose settings were most like these.
    pub(super) fn node_like(&self, config: &Config) -> Option<&NodeIdentity> {
        let own = distinctive_settings(config);
        self.nodes.iter().rev().max_by_key(|node| node.settings.iter().filter(|it| own.contains(it)).count())
    }
}
