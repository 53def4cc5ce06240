//! Assembles a node's status within two seconds, even if other nodes are down.

use std::net::SocketAddr;
use std::time::Duration;

use api::{LockSummary, NodeStatus, SCHEMA, Warning};
use engine::catalog::{HubView, Lock, hubs_by_id};
use engine::cluster_version::CLUSTER_VERSION_MIN;
use engine::id::HubId;
use futures_util::future::{BoxFuture, OptionFuture, join_all};
use operations::admin::diagnosis::findings;
use operations::admin::locks;
use operations::admin::warnings::{
    catalog_unavailable, contested, degraded, ending, not_serving, of_clock, of_locks, of_others,
    of_ownership, of_queue, of_refused, of_work, one_domain, recovering_warning, removed, silent, slow,
    unknown_hubs, warning, without_backup,
};
use partition::messages::Unavailable;
use peers::fail_fast;
use runtime::health;
use runtime::observe::{codes, rfc3339};

use super::NodeApi;
use super::convert;
use super::node_api::hubs::Freezes;

/// Timeout of each of the two sequential phases.
pub(super) const SOON: Duration = Duration::from_millis(800);

impl NodeApi {
    /// Lists hubs with a timeout. Data that is late is taken from the cache or omitted, with a warning.
    async fn hubs_soon(&self) -> (Vec<api::Hub>, Vec<Warning>) {
        let Ok(node) = self.node() else { return Default::default() };
        let mut warnings = Vec::new();
        // Concurrent, because each may use the whole timeout.
        let (views, leases, cluster_settings, credentials, reports) = tokio::join!(
            soon(node.catalog().hubs()),
            soon(node.catalog().leases()),
            soon(node.catalog().cluster_settings()),
            soon(node.catalog().credentials()),
            soon(node.catalog().reports())
        );
        if let Some(duplicate) = contested(node) {
            return (Vec::new(), vec![duplicate]);
        }
        let views = match views {
            Some(views) => views,
            None => {
                let known = node.catalog().cached();
                warnings.push(catalog_unavailable(known.heard_at));
                known.hubs.clone()
            }
        };
        warnings.extend(unknown_hubs(&self.config, &views));
        warnings.extend(removed(node));
        let oidc_failure = self.access().oidc.get().and_then(runtime::oidc::Providers::failure);
        warnings.extend(oidc_failure.map(|why| {
            warning(&codes::OIDC_UNAVAILABLE, format!("cannot fetch the OIDC provider's keys: {why}"))
        }));
        warnings.extend(recovering_warning(node));
        warnings.extend(of_clock(node));
        warnings.extend(of_queue(node.queued(), &views));
        let nodes = node.catalog().cached();
        let absent = node.detector().absent(&nodes.nodes);
        warnings.extend(nodes.nodes.iter().filter_map(|node| silent(node, &absent)));
        warnings.extend(nodes.nodes.iter().flat_map(|node| slow(node, &absent)));
        warnings.extend(views.iter().filter_map(|hub| one_domain(hub, &nodes.nodes)));
        for (hub, partitions) in node.hub_registry().leaderless() {
            let list = partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let detail = format!("hub {hub}: no leader for partitions {list}");
            warnings.push(warning(&codes::PARTITION_LEADERLESS, detail));
        }
        let cluster_settings = cluster_settings.unwrap_or_else(|| node.catalog().cached().cluster_settings);
        if cluster_settings.lock() == Lock::Broken {
            warnings.push(warning(
                &codes::LOCK_BROKEN,
                "the change lock was broken; the audit log has the actor and reason".to_owned(),
            ));
        }
        let now = self.wall();
        warnings.extend(of_others(&reports.unwrap_or_default(), &nodes.nodes, node.gateway().me(), now));
        warnings.extend(credentials.iter().flatten().filter_map(|credential| ending(credential, now)));
        let (leases, by_id) = (leases.unwrap_or_default(), hubs_by_id(&views));
        warnings.extend(leases.iter().flat_map(|lease| {
            let view = by_id.get(&HubId(lease.hub)).filter(|view| view.deleted.is_none());
            view.map(|view| of_ownership(&view.name, lease)).unwrap_or_default()
        }));
        let counted = join_all(views.iter().map(|view| self.hub_soon(view, Freezes::Read)));
        (self.with_owners(&views, &leases, counted).await, warnings)
    }

    /// Refreshes the sampled gauges, and returns the hubs with the counts that a scrape exports.
    pub(crate) fn measure(&self) -> BoxFuture<'_, Vec<api::Hub>> {
        Box::pin(fail_fast::around(Duration::ZERO, async {
            self.set_gauges();
            let Ok(node) = self.node() else { return Vec::new() };
            let views = soon(node.catalog().hubs()).await;
            let views = views.unwrap_or_else(|| node.catalog().cached().hubs.clone());
            join_all(views.iter().map(|view| self.hub_soon(view, Freezes::Skip))).await
        }))
    }

    /// Adds counts and then lock checks to a hub, as far as the timeout allows.
    async fn hub_soon(&self, view: &HubView, with: Freezes) -> api::Hub {
        let mut shown = convert::hub(view, None);
        let read = Box::pin(async {
            shown = self.with_counts(view, with).await;
            let open = self.node.get().and_then(|node| node.hub_registry().by_id(view.id));
            if shown.locks == LockSummary::Held
                && let Some(hub) = open
                && let Ok(judged) = locks::check(&hub, self.wall()).await
            {
                shown.locks = judged;
            }
        });
        let _late = tokio::time::timeout(SOON, read).await;
        shown
    }

    /// The node's current status.
    pub fn status(&self) -> BoxFuture<'_, NodeStatus> {
        Box::pin(self.assemble_status())
    }

    /// The status with the cluster's links, which take requests to their stores.
    pub(crate) async fn status_with_links(&self) -> NodeStatus {
        let links = async {
            let described = self.backup().ok()?.links.reporter.links_within(SOON);
            tokio::time::timeout(SOON * 2, described).await.ok()?.ok()
        };
        let links = Box::pin(fail_fast::around(Duration::ZERO, links));
        let (mut status, list) = tokio::join!(biased; self.status(), links);
        let Some(api::LinkList { links, warnings, .. }) = list else { return status };
        // A pending fence may wait for weeks, which must not keep the cluster unhealthy.
        status.notices.extend(warnings);
        NodeStatus { links, ..status }
    }

    async fn assemble_status(&self) -> NodeStatus {
        self.set_gauges();
        let recoveries = OptionFuture::from(self.node().ok().map(|node| findings::recovery_warnings(node)));
        let work = Box::pin(self.work_warnings());
        let too_old = Box::pin(self.upgrade_wait());
        let ((hubs, mut silent), recoveries, work, too_old) = tokio::join!(
            biased; fail_fast::around(Duration::ZERO, self.hubs_soon()), recoveries, work, too_old
        );
        silent.extend(recoveries.into_iter().flatten());
        let texts = |addresses: &[SocketAddr]| addresses.iter().map(ToString::to_string).collect();
        let ending = health::ending(&self.metrics, self.clock().wall());
        let mut standing = health::standing(&self.config, &self.metrics);
        standing.extend(self.node.get().and_then(|node| node.storage().shortage_condition()));
        standing.extend(self.node.get().into_iter().flat_map(|node| node.tasks().conditions()));
        let standing =
            standing.into_iter().chain(ending).map(|standing| warning(standing.code, standing.detail));
        let locks = hubs.iter().flat_map(of_locks);
        // Read once, so that readiness and the warning agree.
        let (is_ready, unserved) = (self.is_ready(), self.node().ok().and_then(|node| not_serving(node)));
        let ready = is_ready && unserved.is_none() && !self.has_halted();
        let warnings = standing.chain(work).chain(locks).chain(unserved).chain(silent);
        let waiting = match self.bootstrap_wait() {
            Some(why) => Some(warning(why.code, why.text)),
            None => too_old.filter(|_| !is_ready),
        };
        let warnings: Vec<Warning> = waiting.into_iter().chain(warnings).collect();
        let mut status = NodeStatus {
            schema: SCHEMA,
            node: self.name(),
            version: outlast_proto::VERSION.to_owned(),
            started_at: rfc3339::since_1970(self.started),
            as_of: rfc3339::since_1970(self.platform.clock.wall()),
            ready,
            data_dir: self.config.node.data_dir.display().to_string(),
            grpc: texts(&self.addresses.grpc),
            http: texts(&self.addresses.http),
            guarded: texts(&self.addresses.guarded),
            degraded: degraded(&warnings),
            notices: Vec::from_iter(without_backup(&hubs)),
            warnings,
            hubs,
            links: Vec::new(),
        };
        status.notices.extend(operations::hosting::isolation_notice(&self.config));
        if let Some(node) = self.node.get() {
            status.notices.extend(operations::unattended::creation_notice(node));
            findings::declare_quorum_loss(node, &mut status);
        }
        status
    }

    /// Names the nodes that keep the cluster below the lowest version that this release serves.
    async fn upgrade_wait(&self) -> Option<Warning> {
        let node = self.node.get().filter(|it| it.gateway().cluster_version().get() < CLUSTER_VERSION_MIN)?;
        let api::UpgradeStatus { version, waiting_for, .. } = soon(node.upgrade().status()).await?;
        let nodes = waiting_for.join(", ");
        let detail =
            format!("at cluster version {version}, no hub is served until this release runs on {nodes}");
        (version < CLUSTER_VERSION_MIN && !nodes.is_empty()).then(|| warning(&codes::NODES_OLDER, detail))
    }

    fn name(&self) -> String {
        let Some(node) = self.node.get() else { return String::new() };
        let (me, layout) = (node.gateway().me(), node.catalog().cached());
        let name = layout.node(me).map(|node| node.name.clone());
        name.unwrap_or_else(|| me.to_string())
    }

    /// Refreshes the gauges that are sampled before each scrape.
    fn set_gauges(&self) {
        let open = self.node.get().map(|node| node.hub_registry().list()).unwrap_or_default();
        let partitions: i64 = open.iter().map(|hub| i64::from(hub.partitions())).sum();
        self.metrics.partitions.open.set(partitions);
        open.iter().for_each(|hub| hub.measure());
        self.node.get().inspect(|node| node.measure());
    }

    /// Warnings about the work, workers and hosted services of the whole cluster.
    async fn work_warnings(&self) -> Vec<Warning> {
        let Some(node) = self.node.get() else { return Vec::new() };
        let (hubs, services) =
            tokio::join!(node.reports().diagnose_work(), operations::hosting::warnings(node));
        hubs.iter().flat_map(|hub| [of_work(hub), of_refused(hub)]).flatten().chain(services).collect()
    }
}

/// Returns `None` on an error or timeout.
pub(super) async fn soon<T>(answer: impl Future<Output = Result<T, Unavailable>>) -> Option<T> {
    tokio::time::timeout(SOON, fail_fast::around(Duration::ZERO, answer)).await.ok()?.ok()
}
