//! Plans the restore of one hub.

use std::sync::Arc;

use archive::objects::Descriptor;
use engine::catalog::backup::{Backups, Origin, RestoreJob, SetBackup};
use engine::catalog::{CreateHub, HubView, PlacementPolicy};
use engine::id::NodeId;
use engine::time::Timestamp;
use node::catalog::layout::{Layout, ReplicasWanted};
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;

use super::settings;
use crate::backup::activation::count_usable_nodes;
use crate::backup::flush::Flusher;
use crate::backup::history::{Registers, Takeovers};
use crate::backup::sources::RestorePoints;
use crate::backup::{JobHost, ObjectStores, RestorePoint, publish};

/// Added to the lineage of a source whose catalog cannot be asked, since it may have started later lineages.
pub(in crate::backup) const LINEAGE_LEAP: u64 = 16;

/// The hub that a restore creates. It always gets a new id and token key.
#[derive(Debug, Clone)]
pub enum Target {
    /// A hub under a name that is free.
    New(String),
    /// A hub that takes the name of this one, which stays soft-deleted under another name.
    Replace(String),
}

/// What a restore is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// To continue or copy one hub.
    Hub,
    /// To continue a lost cluster, in its backup location.
    Cluster,
    /// To test the backup without any effect on its source.
    Rehearsal,
}

/// A restore that can be started.
#[derive(Debug, Clone)]
pub struct PreparedRestore {
    /// The cut to restore.
    pub point: RestorePoint,
    /// The job for the catalog.
    pub job: RestoreJob,
    /// Parts of the hub's definition that this cluster cannot satisfy.
    pub warnings: Vec<String>,
    /// Whether too few nodes can hold the hub's minimum of replicas.
    pub lacks_nodes: bool,
    /// The hub that it replaces, as the operator has reviewed it.
    pub(super) baseline: Option<super::baseline::Baseline>,
}

/// Plans restores of hubs and clusters. It changes nothing in the catalog.
#[derive(Debug, Clone)]
pub struct RestorePlanner {
    pub(in crate::backup) node: Arc<Node>,
    pub(in crate::backup) stores: Arc<ObjectStores>,
    pub(in crate::backup) registers: Registers,
    pub(in crate::backup) flusher: Flusher,
    pub(in crate::backup) points: RestorePoints,
    pub(in crate::backup) takeovers: Takeovers,
    pub(in crate::backup) host: JobHost,
}

impl RestorePlanner {
    /// Checks the target and chooses the founder. `requested` is the time that the operator gave. Changes nothing.
    pub(super) async fn plan_restore(
        &self,
        point: RestorePoint,
        target: &Target,
        requested: Option<Timestamp>,
        purpose: Purpose,
    ) -> Result<PreparedRestore, OperationError> {
        let (Target::New(name) | Target::Replace(name)) = target;
        let (layout, backups) = (self.node.layouts().read().await?, self.node.catalog().backups().await?);
        if let Some(job) = backups.restores.iter().find(|job| job.is_running() && job.hub.name == *name) {
            let why = format!("restore {} to {name:?} is still running; wait for it or cancel it", job.id);
            return Err(OperationError::RestoreRefused(why));
        }
        if backups.links.iter().any(|link| link.hub == *name) {
            let why = format!(
                "task hub {name:?} is linked; run `outlast link delete {name}` first, or restore it under another name with --as"
            );
            return Err(OperationError::Coded(&codes::LINK_REFUSED, why));
        }
        let replaced = check_target(target, &layout)?;
        let source = &Box::pin(point.archive.bucket.with_subscriptions(point.descriptor.clone())).await?;
        // A replacement keeps today's policies: they describe the cluster, not the data.
        let mut wanted = match replaced {
            Some(old) => publish::definition(old, &self.node.catalog().leases().await?),
            None => source.hub.clone(),
        };
        if replaced.is_some() && source.cluster != backups.cluster {
            settings::inherit(&mut wanted, &source.hub);
        }
        // The nodes that an earlier placement policy required may be gone.
        let is_own = replaced.is_none() && source.cluster == backups.cluster;
        let original = layout.hubs.iter().find(|it| is_own && it.name == source.hub.name);
        let wanted = CreateHub {
            name: name.clone(),
            partitions: source.hub.partitions,
            key_partitions: source.hub.key_partitions,
            mode: source.hub.mode,
            volatile: source.hub.volatile,
            placement: original.map(|it| it.placement.clone()).or(wanted.placement),
            ..wanted
        };
        let (hub, node, mut warnings) = fit(&self.node, wanted, &layout).await?;
        if let Some(old) = replaced {
            warnings.extend(Box::pin(self.host.check_replaceable(old, &layout)).await?);
        }
        warnings.extend(point.cut.unconfirmed.as_ref().map(|it| it.explain(name)));
        warnings.extend(point.caveats.warnings());
        let lineage = next_lineage(name, source, &layout, &backups);
        let inherited = replaced.map(|old| &old.backup).filter(|config| config.generation > 0);
        let job = RestoreJob {
            hub,
            origin: Origin {
                lineage,
                url: point.url.clone(),
                archive: source.archive.clone(),
                cut: point.cut.points.clone(),
                ..Origin::default()
            },
            at: point.cut.at.into(),
            requested: requested.map_or_else(|| "latest".to_owned(), archive::show_time),
            replaces: replaced.map_or(0, |old| old.id.0),
            backup: inherited.map(|it| SetBackup {
                url: it.url.clone(),
                keep_days: it.keep_days,
                ..SetBackup::default()
            }),
            node: node.0,
            ..RestoreJob::default()
        };
        let lack = replica_warning(&job.hub, &layout).filter(|_| self.node.gateway().is_clustered());
        let mut plan = PreparedRestore { point, job, warnings, lacks_nodes: lack.is_some(), baseline: None };
        plan.warnings.extend(lack);
        Box::pin(self.apply_purpose(&mut plan, purpose, &layout, &backups)).await?;
        plan.warnings.extend(settings::warnings(self.node.config(), &plan.job));
        plan.warnings.extend(after_backup_warning(&plan.job, &backups));
        Ok(plan)
    }

    async fn apply_purpose(
        &self,
        plan: &mut PreparedRestore,
        purpose: Purpose,
        layout: &Layout,
        backups: &Backups,
    ) -> Result<(), OperationError> {
        let replaced = layout.hubs.iter().find(|it| it.id.0 == plan.job.replaces);
        // Trying another time during a rehearsal must not turn it into a takeover.
        let replaces_rehearsal = replaced.and_then(|it| it.origin.as_ref()).is_some_and(|it| it.rehearsal);
        if purpose == Purpose::Rehearsal || replaces_rehearsal {
            if let Some(old) = replaced.filter(|it| it.backup.url == plan.point.url && !replaces_rehearsal)
                && !publish::awaits_takeover(old, &self.node.hubs().current(&old.name).await?.1).await?
            {
                return Err(OperationError::RestoreRefused(
                    "a rehearsal cannot replace its own source; give it another name with --as".to_owned(),
                ));
            }
            let job = &mut plan.job;
            // A recovery policy may name a data-loss handler of the source.
            (job.origin.rehearsal, job.backup, job.hub.recovery) = (true, Some(SetBackup::default()), None);
            plan.warnings.push(
                "This is a rehearsal: the hub has no backup, sends no webhooks and never affects its source. Workers \
                 that you connect run real activities.".to_owned(),
            );
            return Ok(());
        }
        self.takeovers.plan_takeover(plan, replaced, purpose == Purpose::Cluster).await?;
        // An owner that is backed up to its history's location can be fenced in turn.
        let is_unset = plan.job.backup.is_none() && backups.default.is_none();
        if purpose == Purpose::Cluster || (plan.job.origin.supersedes && is_unset) {
            let (url, keep_days) = (plan.point.url.clone(), plan.point.descriptor.keep_days);
            plan.job.backup = Some(SetBackup { url, keep_days, ..SetBackup::default() });
        }
        Ok(())
    }
}

/// Returns the hub to be replaced.
fn check_target<'a>(target: &Target, layout: &'a Layout) -> Result<Option<&'a HubView>, OperationError> {
    let (Target::New(name) | Target::Replace(name)) = target;
    match (target, layout.hubs.iter().find(|hub| hub.name == *name)) {
        (_, Some(hub)) if hub.deleted.is_some() => Err(HubError::Deleted(name.clone()).into()),
        (Target::New(_), None) => Ok(None),
        (Target::New(_), Some(_)) => Err(HubError::Exists(name.clone()).into()),
        (Target::Replace(_), None) => Err(HubError::NotFound(name.clone()).into()),
        (Target::Replace(_), Some(hub)) => Ok(Some(hub)),
    }
}

/// Adapts a definition to this cluster's nodes, and picks the founder.
pub(in crate::backup) async fn fit(
    node: &Node,
    mut hub: CreateHub,
    layout: &Layout,
) -> Result<(CreateHub, NodeId, Vec<String>), OperationError> {
    let (mut warnings, me) = (Vec::new(), node.gateway().me());
    let has_site = |site: &str| match layout.nodes.is_empty() {
        true => site == node.config().location.site,
        false => layout.nodes.iter().any(|node| node.site == site && !node.witness),
    };
    if hub.policy.take_if(|policy| !policy.sites_beyond(None).all(has_site)).is_some() {
        warnings
            .push("The lease policy names a site without nodes here and is reset to the default.".to_owned());
    }
    let is_unmet = |policy: &mut PlacementPolicy| {
        policy != PlacementPolicy::ANYWHERE
            && !layout.nodes.iter().any(|node| !node.witness && policy.bars(&node.fault_domain).is_none())
    };
    if let Some(policy) = hub.placement.take_if(is_unmet) {
        warnings.push(format!("No node here satisfies the placement policy ({policy}), so it is dropped."));
    }
    let policy = hub.placement.clone();
    let wanted =
        ReplicasWanted { min: Some(1), one_domain_is_fine: true, policy, ..ReplicasWanted::default() };
    let fresh =
        node.hub_admin().create_command(&hub.name, (hub.partitions, hub.mode()), (wanted, layout)).await?;
    let holders =
        fresh.placements.iter().flat_map(|placed| &placed.nodes).filter_map(|id| layout.node(NodeId(*id)));
    let founder =
        holders.filter(|node| !node.witness).max_by_key(|node| node.id == me).map_or(me, |node| node.id);
    let owner = hub.owner.filter(|site| has_site(site)).or(fresh.owner);
    Ok((CreateHub { key: fresh.key, owner, policy: hub.policy.or(fresh.policy), ..hub }, founder, warnings))
}

/// Warns of activities that would wait for a backup that the restored hub does not get.
fn after_backup_warning(job: &RestoreJob, backups: &Backups) -> Option<String> {
    let (hub, activity) = (&job.hub.name, job.hub.limits.as_ref()?.after_backup().next()?);
    job.backup.as_ref().or(backups.default.as_ref()).is_none_or(|it| it.url.is_empty()).then(|| {
        format!(
            "The hub has no backup, so its after-backup activities will wait. Enable one, or turn that off for each: \
             `outlast hub limit {hub} --activity {} --after-backup=false`.",
            api::shell_word(activity)
        )
    })
}

/// Warns, before anything is replaced, of a thaw that would wait for nodes.
fn replica_warning(hub: &CreateHub, layout: &Layout) -> Option<String> {
    let policy = hub.placement.as_ref().unwrap_or(PlacementPolicy::ANYWHERE);
    let usable = count_usable_nodes(layout, policy);
    // Placement keeps a single replica in a cluster of two nodes.
    let possible = if layout.nodes.len() < 3 && hub.replicas_target >= 3 { 1 } else { usable };
    (possible < hub.replicas_min as usize).then(|| {
        format!(
            "Only {possible} of its minimum of {} replicas can be placed now. The thaw waits for more nodes, unless \
             you pass --accept-single-copy.",
            hub.replicas_min
        )
    })
}

/// A lineage above every one that the source, its earlier restores or the hub called `name` may have used.
fn next_lineage(name: &str, source: &Descriptor, layout: &Layout, backups: &Backups) -> u64 {
    let related = layout.hubs.iter().filter(|it| it.name == name || it.name == source.hub.name);
    let siblings = backups.restores.iter().filter(|job| job.origin.archive == source.archive);
    let leap = if source.cluster == backups.cluster { 1 } else { LINEAGE_LEAP };
    let known =
        related.map(|it| layout.next_lineage(it, &[]).0).chain(siblings.map(|job| job.origin.lineage + 1));
    known.fold(source.lineage.max(source.recovered_lineage) + leap, u64::max)
}
