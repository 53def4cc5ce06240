//! Turns the survivors' reports into a plan: the new catalog, with a recovery job for each hub that needs one.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::objects::ClusterRecovery;
use control::Layout;
use engine::catalog::backup::TAKEOVER_SINCE;
use engine::catalog::force_new_cluster::{self, LINEAGE_LEAP, NewClusterPlan};
use engine::catalog::recovery::{LineageStart, RecoveryJob, Trigger, recoveries};
use engine::catalog::{self, AdminOp, CATALOG, Command, Lease, NodeState, NodeView, RecordAuditEvent};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{LogId, NodeId};
use engine::recovery::Loss;
use engine::time::Timestamp;
use node::Platform;
use node::catalog::access::audited;
use node::catalog::catalog_cache::CacheFile;
use partition::messages::QueryResult;
use peers::Refusal;
use peers::credentials::ClusterId;
use peers::identity::ca_rotation;
use runtime::observe::{codes, rfc3339};

use super::catalog::{Catalog, unusable};
use super::document::Binary;
use super::merged::MergedLayout;
use super::partitions::{JobPlanner, outcome};
use super::{DeadNode, Plan, Report, Summary, roster};

/// The actor in the audit log. Access to the disks takes the place of a credential.
const BY: &str = "cluster-recover";
/// The dead nodes may have seen later terms.
const TERM_LEAP: u64 = 65_536;
/// The lost catalog may have begun later recoveries.
const JOB_LEAP: u32 = 100;

/// The operator's choices.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// Names of the nodes that can never run again.
    pub dead: Vec<String>,
    /// Names of the hubs to remove instead of recovering them.
    pub abandon: Vec<String>,
    /// Thaw recovered partitions without waiting for `replicas_min` voters.
    pub accept_single_copy: bool,
    /// Decides if the survivors have no record that the cluster encrypts its backups.
    pub encryption: Option<Encryption>,
}

/// Whether a recovered cluster encrypts its backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    /// Nodes without a key upload no data.
    Required,
    /// Nodes without a key upload plaintext, unless the location has a key.
    Waived,
}

/// Plans a recovery from the reports of all survivors. Touches neither disk nor network.
pub fn plan(reports: &[Report], request: &Request, platform: &Platform) -> Result<Plan, Refusal> {
    let cluster = roster::cluster(reports)?;
    let (mut catalog, old) = MergedLayout::of(reports)?;
    if old.has_quorum {
        let names = Vec::from_iter(reports.iter().map(|it| it.name.as_str())).join(", ");
        return Err(Refusal::new(
            &codes::CLUSTER_HAS_QUORUM,
            format!("the catalog still has a quorum on {names}"),
        ));
    }
    let dead = roster::dead(&old.layout, reports, &request.dead)?;
    if let Some(name) =
        request.abandon.iter().find(|name| old.layout.hubs.iter().all(|hub| hub.name != **name))
    {
        return Err(Refusal::new(
            &codes::PARAMETER_INVALID,
            format!("cannot abandon {name:?}: no such task hub"),
        ));
    }
    let candidates =
        reports.iter().filter_map(|it| old.layout.node(NodeId(it.node))).filter(|it| !it.witness);
    let is_chosen = |node: &NodeView| old.selected.as_ref().is_some_and(|it| it.founder == node.id.0);
    let founder =
        candidates.max_by_key(|it| (it.state == NodeState::Active, is_chosen(it))).ok_or_else(|| {
            Refusal::new(
                &codes::SURVIVORS_INSUFFICIENT,
                "only a witness survives, and a witness stores no task hub data",
            )
        })?;
    let (id, now) = (format!("{:016x}", platform.entropy.next_u64()), platform.clock.wall());
    let planner = Planner { id, now, cluster, reports, request, old: &old, dead, founder };
    let jobs = planner.jobs(&mut catalog)?;
    let position = planner.found(&mut catalog, &jobs)?;
    planner.finish(catalog, &jobs, position)
}

struct Planner<'a> {
    id: String,
    now: Duration,
    cluster: ClusterId,
    reports: &'a [Report],
    request: &'a Request,
    old: &'a MergedLayout,
    dead: Vec<DeadNode>,
    founder: &'a NodeView,
}

impl Planner<'_> {
    fn lineage(&self) -> u64 {
        self.old.lineage.0 + LINEAGE_LEAP
    }

    fn survivors(&self) -> Vec<u64> {
        self.reports.iter().map(|it| it.node).collect()
    }

    fn dead_names(&self) -> Vec<String> {
        self.dead.iter().map(|it| it.name.clone()).collect()
    }

    /// Survivors can reach each other and admit new nodes only with one CA, whose key one of them has.
    fn replaces_ca(&self) -> bool {
        let issuer = self.reports.iter().find(|it| it.has_ca_key && it.ca.is_some());
        issuer.is_none_or(|issuer| self.reports.iter().any(|it| it.ca != issuer.ca))
    }

    fn jobs(&self, catalog: &mut Catalog) -> Result<Vec<RecoveryJob>, Refusal> {
        let earlier = catalog.run(|rows| recoveries(rows))?;
        let template = RecoveryJob {
            id: earlier.last().map_or(0, |job| job.id) + JOB_LEAP,
            plan: self.id.clone(),
            by: BY.to_owned(),
            trigger: Trigger::Offline.into(),
            survivors: self.survivors(),
            lost_nodes: self.dead_names(),
            dead: self.dead.iter().map(|it| it.node).collect(),
            accept_single_copy: self.request.accept_single_copy,
            ..RecoveryJob::default()
        };
        let MergedLayout { layout, fences, .. } = self.old;
        let planner =
            JobPlanner { reports: self.reports, layout, fences, earlier, founder: self.founder.id, template };
        let hubs = layout.hubs.iter().filter(|hub| !self.request.abandon.contains(&hub.name));
        hubs.filter_map(|hub| planner.job(hub).transpose()).collect()
    }

    /// Applies the first entry of the new lineage, and returns its position.
    fn found(&self, catalog: &mut Catalog, jobs: &[RecoveryJob]) -> Result<LogId, Refusal> {
        let (term, index) = self.old.selected.as_ref().map_or((0, 0), |it| (it.term, it.last.index));
        let position = LogId { term: term + TERM_LEAP, index: index + 1 };
        // An empty learner rejects a leader whose term is further ahead.
        u32::try_from(position.term).map_err(|_| unusable(format!("Raft term {term} is too high")))?;
        let replicas = self.reports.iter().flat_map(|it| &it.replicas);
        let leases: BTreeSet<_> = replicas.filter_map(|it| Some((it.group().0, it.lease.clone()?))).collect();
        let new_cluster = NewClusterPlan {
            plan: &self.id,
            founder: self.founder,
            founded: LineageStart { lineage: self.lineage(), index: position.index },
            survivors: self.survivors().into_iter().map(NodeId).collect(),
            stored: &self.old.stored,
            fences: &self.old.fences,
            // Ascending, so each hub ends with its highest epoch.
            leases: leases.into_iter().collect(),
            abandoned: &self.request.abandon,
        };
        catalog.run(|rows| force_new_cluster::found(rows, &new_cluster))?;
        let event = |operation: AdminOp, on: &str, detail: &str| {
            let (verb, on, detail) =
                (operation.rules().verb.to_owned(), on.to_owned(), format!("plan {}{detail:.4000}", self.id));
            Command::RecordAuditEvent(RecordAuditEvent { verb, on, detail, refused: false })
        };
        let detail = format!(
            " lineage {} on {} dead {}",
            self.lineage(),
            self.founder.name,
            self.dead_names().join(",")
        );
        let commands = std::iter::once(event(AdminOp::RecoverCluster, "cluster", &detail))
            .chain(self.request.abandon.iter().map(|hub| event(AdminOp::AbandonHub, hub, "")))
            .chain(jobs.iter().cloned().map(Box::new).map(Command::BeginRecovery));
        let at = Timestamp::ZERO.plus(self.now);
        for command in commands {
            catalog.execute(position, at, audited(BY, command))?;
        }
        if self.needs_encryption_record(catalog)? {
            catalog.execute(position, at, Command::EncryptBackups(true))?;
        }
        Ok(position)
    }

    /// The dead nodes may have recorded an encryption key that no survivor has learned of.
    fn needs_encryption_record(&self, catalog: &mut Catalog) -> Result<bool, Refusal> {
        let (layout, backups) = (catalog.layout()?, catalog.run(|rows| catalog::backup::backups(rows))?);
        let uploads = backups.default.is_some()
            || !backups.links.is_empty()
            || layout.hubs.iter().any(|it| it.backup.is_enabled());
        let settings = &layout.cluster_settings;
        match self.request.encryption {
            _ if settings.encrypts_backups => Ok(false),
            None if uploads => Err(Refusal::new(
                &codes::BACKUP_UNENCRYPTED,
                "the survivors would upload plaintext, and the dead nodes may have had an encryption key; pass a \
                 --config that sets backup.encryption_key_file, or --allow-unencrypted",
            )),
            Some(Encryption::Required) => Ok(settings.cluster_version() >= catalog::backup::ENCRYPTION_SINCE),
            Some(Encryption::Waived) | None => Ok(false),
        }
    }

    fn finish(&self, mut catalog: Catalog, jobs: &[RecoveryJob], position: LogId) -> Result<Plan, Refusal> {
        let layout = Layout { heard_at: self.now, ..catalog.layout()? };
        let partitions = jobs.iter().flat_map(|job| job.partitions.iter().map(move |part| (job, part)));
        let recovered =
            partitions.clone().map(|(job, it)| (job.hub, it.partition)).chain([(CATALOG.0, 0)]).collect();
        let outcomes = partitions
            .map(|(job, it)| outcome(format!("{}/{}", job.name, it.partition), &it.selected, self.reports));
        let is_live =
            |job: &&RecoveryJob| layout.hubs.iter().any(|hub| hub.id.0 == job.hub && hub.deleted.is_none());
        let undecided = jobs.iter().filter(is_live).filter(|job| job.loss() != Loss::Impossible);
        let summary = Summary {
            id: self.id.clone(),
            cluster: self.cluster.to_string(),
            created_at: rfc3339::since_1970(self.now),
            survivors: self.reports.iter().map(|it| it.name.clone()).collect(),
            founder: self.founder.name.clone(),
            dead: self.dead.clone(),
            replaces_ca: self.replaces_ca(),
            groups: std::iter::once(self.old.outcome(self.reports)).chain(outcomes).collect(),
            decisions: undecided.map(|job| job.name.clone()).collect(),
            missed: Vec::new(),
            merged: self.old.changes.clone(),
            warnings: self.warnings(&layout, jobs, &catalog.run(|rows| catalog::leases(rows))?),
        };
        let receipt = ClusterRecovery {
            plan: self.id.clone(),
            lineage: self.lineage(),
            at: Timestamp::ZERO.plus(self.now).into(),
            survivors: self.survivors(),
            last_node: layout.cluster_settings.last_node,
            backup_cluster: catalog.run(|rows| catalog::backup::backups(rows))?.cluster,
            // Without the plan's own events, whose numbers the lost catalog may have used.
            audit_number: self.old.layout.cluster_settings.audit_head.map_or(0, |last| last.number),
            reaches_former_users: true,
        };
        let credentials = QueryResult::Credentials(catalog.run(|rows| catalog::credentials(rows))?);
        Ok(Plan {
            summary,
            fingerprints: self.reports.iter().map(|it| (it.node, it.fingerprint(&recovered))).collect(),
            recovered,
            catalog: Binary(catalog.finish()?),
            position: Binary(position.into()),
            layout: Binary(CacheFile::of(&layout)),
            credentials: Binary(CacheFile::of_answers([credentials], self.now)),
            old_cas: self.reports.iter().filter_map(|it| it.ca.clone()).collect(),
            new_ca: self.replaces_ca().then(|| ca_rotation::make_for(self.cluster, self.now)).transpose()?,
            receipt: Binary(receipt),
        })
    }

    fn warnings(&self, new: &Layout, jobs: &[RecoveryJob], leases: &[Lease]) -> Vec<String> {
        let version = self.old.layout.cluster_settings.cluster_version();
        let mut warnings = Vec::new();
        let mut warn = |applies: bool, text: &str| warnings.extend(applies.then(|| text.to_owned()));
        warn(
            !self.dead.is_empty(),
            "the dead nodes must never run again: together they could accept writes that this cluster never sees",
        );
        backup_warning(new, version).into_iter().for_each(|text| warn(!self.dead.is_empty(), text));
        warn(
            true,
            "not brought back: writes that only the dead nodes had or queued, and possibly the latest admin changes, including revocations; review `outlast credential list` afterwards",
        );
        warn(
            new.hubs.iter().any(|it| it.backup.is_enabled()),
            "if a clone of this cluster has run, restore the hubs afterwards: a partition that continues from the backup may get the clone's writes",
        );
        warn(
            version < CLUSTER_VERSION,
            &format!(
                "the cluster version rises from {version} to {CLUSTER_VERSION}, which ends rollback to the previous release"
            ),
        );
        warn(
            jobs.iter().any(|job| job.loss() != Loss::Impossible),
            "partitions with possible or certain data loss stay frozen until you decide; `outlast recovery status` shows how",
        );
        warn(
            !jobs.is_empty(),
            match self.request.accept_single_copy {
                true => "recovered partitions accept writes on a single copy until they are replicated again",
                false => {
                    "recovered partitions stay frozen until they have their minimum of replicas, which usually takes three nodes: join new ones, or plan with --accept-single-copy"
                }
            },
        );
        warn(
            new.hubs.iter().any(|hub| hub.backup.is_enabled()),
            "a record in the backup store will stop the dead nodes, so never rehearse with access to that store",
        );
        for hub in new.hubs.iter().filter(|hub| hub.deleted.is_none()) {
            let Some(lease) = leases.iter().find(|it| it.hub == hub.id.0) else { continue };
            let is_stranded = !lease.policy.fails_over(Timestamp::ZERO.plus(self.now))
                && new.nodes.iter().all(|node| node.witness || node.site != lease.owner);
            warn(
                is_stranded,
                &format!(
                    "task hub {0:?} stays owned by the lost site {1:?} until you run `outlast lease handover {0} --to {2} --force`",
                    hub.name,
                    lease.owner,
                    api::shell_word(&self.founder.site)
                ),
            );
        }
        let stored: BTreeSet<_> =
            self.old.stored.keys().map(|(hub, _)| *hub).filter(|hub| *hub != CATALOG).collect();
        for id in stored.into_iter().filter(|id| self.old.layout.hubs.iter().all(|hub| hub.id != *id)) {
            warnings.push(format!(
                "no survivor knows the task hub with id {id}; its replicas move to the quarantine"
            ));
        }
        let abandoned =
            |name| format!("task hub {name:?} is removed; its surviving replicas move to the quarantine");
        warnings.extend(self.request.abandon.iter().map(abandoned));
        warnings
    }
}

/// What the comparison with the backup stores cannot show. `version` is the cluster version before the recovery.
fn backup_warning(layout: &Layout, version: u32) -> Option<&'static str> {
    if layout.hubs.iter().all(|it| !it.backup.is_enabled() && it.former_locations.is_empty()) {
        return Some(
            "the survivors know no backup of any task hub. If one was enabled since their last contact, it may have later writes, and it cannot stop a dead node that returns until you restore from it: after the restart, run `outlast hub restore HUB --from URL --replace`",
        );
    }
    (version < TAKEOVER_SINCE).then_some(
        "release 0.1.0 did not record moves. If a backup has moved since the survivors' last contact, its new location has later writes: after the restart, run `outlast hub restore HUB --from URL --replace`",
    )
}
