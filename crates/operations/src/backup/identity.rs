//! Backs up each node's identity and CA in the encrypted locations, and reads them for a new cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::identity::NodeIdentity;
use engine::catalog::HubView;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use peers::identity::clients;
use peers::identity::files::Files;
use procedures::OperationError;
use runtime::config::Config;
use runtime::tasks::Supervisor;

use super::{ObjectStores, is_in_use};

/// A certificate can change, and a store can lose an object, without any change of the catalog.
const CHECK_EVERY: Duration = Duration::from_secs(600);
const PEM_BYTES_MAX: u64 = 1 << 20;

/// The settings by which a node's configuration is told from that of the others.
pub(crate) fn distinctive_settings(config: &Config) -> Vec<String> {
    let Config { node, location, http, peers, .. } = config;
    vec![
        format!("node.data_dir={}", node.data_dir.display()),
        format!("location.site={}", location.site),
        format!("location.fault_domain={}", location.fault_domain),
        format!("location.upgrade_domain={}", location.upgrade_domain),
        format!("peers.advertise={}", peers.advertise.as_deref().unwrap_or_default()),
        format!("http.listen={}", http.listen.first().map(ToString::to_string).unwrap_or_default()),
    ]
}

impl ObjectStores {
    /// Uploads this node's identity to a location. A standalone node has none.
    pub(super) async fn upload_identity(&self, url: &str) -> Result<(), OperationError> {
        let (config, disk) = (self.node.config(), &self.node.platform().disk);
        if config.backup.encryption_key_file.is_none() {
            return Ok(());
        }
        let files = Files::new(Arc::clone(disk), &config.node.data_dir);
        let unusable = |it: peers::Refusal| OperationError::Coded(it.code, it.text);
        let Some(me) = files.read().map_err(unusable)? else { return Ok(()) };
        let (ca, key) = (files.ca_certificate().map_err(unusable)?, files.authority(&me).map_err(unusable)?);
        let served = config
            .tls
            .as_ref()
            .and_then(|tls| runtime::text::read(&**disk, &tls.certificate, PEM_BYTES_MAX).ok());
        let identity = NodeIdentity {
            cluster: me.cluster.to_string(),
            node: me.node.0,
            at: self.node.time().time_of_day().into(),
            name: me.name,
            address: config.peers.advertise.clone().unwrap_or(me.address),
            settings: distinctive_settings(config),
            hosts: served.map(|pem| clients::hosts(&pem.lossy(), &ca)).unwrap_or_default(),
            ca,
            ca_key: key.map(|it| it.key_pem()).unwrap_or_default(),
        };
        self.check_store(url).await?;
        let cluster = self.node.catalog().backups().await?.cluster;
        Ok(self.bucket(url)?.put_identity(&cluster, &identity).await?)
    }
}

pub(super) fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    if stores.node().config().backup.encryption_key_file.is_some() {
        let spec = JobSpec::on_every_node("backup identity").when(is_in_use);
        spec.spawn(stores.node().jobs(), tasks, stores, |stores| Uploader { stores, done: Vec::new() });
    }
}

struct Uploader {
    stores: Arc<ObjectStores>,
    /// The locations that are current, each with the monotonic time until which that is assumed.
    done: Vec<(String, Duration)>,
}

impl Job for Uploader {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let node = self.stores.node();
            let (hubs, now) = (node.catalog().hubs().await?, node.platform().clock.monotonic());
            self.done.retain(|(_, until)| now < *until);
            let is_backed_up =
                |it: &&HubView| it.deleted.is_none() && it.drill == 0 && it.backup.is_enabled();
            let mut urls: BTreeSet<&String> =
                hubs.iter().filter(is_backed_up).map(|it| &it.backup.url).collect();
            urls.retain(|url| self.done.iter().all(|(done, _)| done != *url));
            let uploads: Vec<_> = urls.iter().map(|url| self.stores.upload_identity(url)).collect();
            let outcomes = join_all(uploads).await;
            let done = urls.into_iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
            self.done.extend(done.map(|(url, _)| (url.clone(), now + CHECK_EVERY)));
            Ok(outcomes.into_iter().collect::<Result<(), _>>().map(|()| Next::Poll(CHECK_EVERY))?)
        })
    }
}
