//! Plans a recovery without changing anything, and records an approved plan in the catalog.
//!
//! Plans are not stored. Starting one plans again and compares the hashes, so a quorum that has returned, a further
//! lost node or other options all invalidate it.

use std::collections::BTreeSet;
use std::time::Duration;

use api::RecoverRequest;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob, RecoveryStage, Selection, Trigger};
use engine::catalog::{AdminOp, Command, HubView, NodeState, NodeView, Refusal};
use engine::id::{NodeId, PartitionId};
use engine::recovery::{Evidence, Loss, Survivors};
use futures_util::future::BoxFuture;
use node::catalog::access::{audit_event, audited};
use node::catalog::layout::Layout;
use node::replicas::evidence::Collected;
use node::{HubError, Node};
use procedures::OperationError;
use procedures::recovery::{Check, select};
use runtime::observe::codes;

use crate::admin::lookup::find_node;
use crate::backup::JobHost;

/// How long every node has to report its replicas.
const EVIDENCE_WAIT: Duration = Duration::from_secs(6);

/// A recovery that can be started.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The job for the catalog.
    pub job: RecoveryJob,
    /// Consequences to consider first.
    pub warnings: Vec<String>,
    /// The cluster as the plan saw it.
    pub layout: Layout,
}

/// Everything that a plan is derived from, apart from the archive.
struct RecoveryInputs<'a> {
    layout: &'a Layout,
    hub: &'a HubView,
    jobs: &'a [RecoveryJob],
    collected: Collected,
}

fn refused(why: String) -> OperationError {
    OperationError::Coded(&codes::RECOVERY_REFUSED, why)
}

fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(separator)
}

/// Forecasts the recovery of the requested partitions. Fails if `request.plan` is set and names another plan.
pub fn plan<'a>(
    host: &'a JobHost,
    request: &'a RecoverRequest,
    name: &'a str,
) -> BoxFuture<'a, Result<Plan, OperationError>> {
    plan_for(Trigger::Operator, host, request, name)
}

pub(super) fn plan_for<'a>(
    trigger: Trigger,
    host: &'a JobHost,
    request: &'a RecoverRequest,
    name: &'a str,
) -> BoxFuture<'a, Result<Plan, OperationError>> {
    Box::pin(async move {
        let node = &host.node;
        // Jobs first: if one founds its lineage in between, the layout shows it.
        let (jobs, layout) = (node.catalog().recoveries().await?, node.layouts().read().await?);
        let hub = layout
            .hubs
            .iter()
            .find(|hub| hub.name == name)
            .ok_or_else(|| HubError::NotFound(name.to_owned()))?;
        if !node.gateway().is_clustered() {
            return Err(refused(format!(
                "a standalone node has no other replica; if a partition is damaged, run `outlast hub restore {name} --replace`"
            )));
        }
        // A scratch hub needs no approval, which must not extend to removing nodes.
        if !request.dead.is_empty() && node.catalog().drills(None).await?.is_scratch(name, &layout.hubs) {
            return Err(refused(format!("--dead does not apply to {name:?}, the scratch hub of a drill")));
        }
        let groups = Vec::from_iter((0..hub.partitions).map(|it| (hub.id, PartitionId(it))));
        let collected = node.inspector().collect_evidence(&groups, EVIDENCE_WAIT).await;
        let inputs = RecoveryInputs { layout: &layout, hub, jobs: &jobs, collected };
        let partitions = inputs.check_partitions(request)?;
        let mut job = inputs.job(node, request, &partitions)?;
        job.set_trigger(trigger);
        job.partitions = partitions.iter().map(|it| inputs.as_if_sealed(*it)).collect();
        let (selections, unreadable) = Box::pin(select(host, hub, (&job, &jobs), Check::Ends)).await?;
        for (part, selection) in job.partitions.iter_mut().zip(selections) {
            *part = inputs.forecast(part.partition, selection)?;
        }
        let unreadable =
            unreadable.map(|why| format!("The backup is not used, and may hold later writes: {why}."));
        inputs.check_copies(request)?;
        job.plan = hash(&job, layout.cluster_settings.cluster_version());
        if request.plan.as_ref().is_some_and(|approved| *approved != job.plan) {
            return Err(stale(name));
        }
        let warnings = inputs.warnings(&job).into_iter().chain(unreadable).collect();
        Ok(Plan { job, warnings, layout })
    })
}

fn stale(name: &str) -> OperationError {
    let why = format!("the recovery of {name:?} would now differ from the plan that was reviewed");
    OperationError::Coded(&codes::RECOVERY_PLAN_STALE, why)
}

/// Covers what an approver agrees to, and nothing that changes while the cluster merely waits.
fn hash(job: &RecoveryJob, cluster_version: u32) -> String {
    let partitions =
        Vec::from_iter(job.partitions.iter().map(|PartitionRecovery { partition, approved, .. }| {
            (
                partition,
                approved.founder,
                approved.from_archive,
                approved.last.term,
                approved.last.index,
                approved.loss,
            )
        }));
    let facts =
        (job.hub, job.lineage, cluster_version, &job.lost, &job.dead, job.accept_single_copy, partitions);
    format!("{:.32}", blake3::hash(format!("{facts:?}").as_bytes()).to_hex().as_str())
}

impl RecoveryInputs<'_> {
    /// Node names. A removed node has only its id.
    fn names(&self, nodes: &BTreeSet<NodeId>) -> Vec<String> {
        nodes
            .iter()
            .map(|id| self.layout.node(*id).map_or_else(|| id.to_string(), |it| it.name.clone()))
            .collect()
    }

    fn survivors(&self, partition: u32) -> Survivors {
        let partition = PartitionId(partition);
        Survivors::new(
            self.layout.lineage(self.hub, partition),
            self.collected.of((self.hub.id, partition)),
            None,
        )
    }

    /// The job that this plan takes over from.
    fn unfinished(&self) -> Option<&RecoveryJob> {
        self.jobs.iter().find(|job| job.hub == self.hub.id.0 && job.is_founding())
    }

    /// The request must name exactly the partitions without a quorum, since every other one must report its cursors.
    fn check_partitions(&self, request: &RecoverRequest) -> Result<BTreeSet<u32>, OperationError> {
        let (requested, HubView { name, partitions, .. }) =
            (BTreeSet::from_iter(request.partitions.iter().copied()), self.hub);
        if requested.last().is_none_or(|last| last >= partitions) {
            return Err(refused(format!("name partitions of {name:?} from 0 to {}", partitions - 1)));
        }
        if !self.collected.unanswered.is_empty() {
            return Err(refused(format!(
                "these nodes are running but did not report their replicas: {}; retry, upgrade them, or stop them",
                self.names(&self.collected.unanswered).join(", ")
            )));
        }
        let is_sealed = |partition| self.unfinished().is_some_and(|job| job.partition(partition).is_some());
        let lost = BTreeSet::from_iter(
            (0..*partitions).filter(|it| is_sealed(*it) || !self.survivors(*it).has_quorum()),
        );
        if let Some(healthy) = requested.difference(&lost).next() {
            let why = format!("{name}/{healthy} has a quorum: its reachable replicas can elect a leader");
            return Err(OperationError::Coded(&codes::RECOVERY_NOT_NEEDED, why));
        }
        if lost != requested {
            return Err(refused(format!(
                "one plan must cover every partition of {name:?} without a quorum; run `outlast partition recover {name} {}{}{}`",
                joined(&lost, " "),
                joined(request.dead.iter().map(|it| format!(" --dead {}", api::shell_word(it))), ""),
                if request.accept_single_copy { " --accept-single-copy" } else { "" }
            )));
        }
        Ok(lost)
    }

    /// The job without its partitions and hash.
    fn job(
        &self,
        node: &Node,
        request: &RecoverRequest,
        partitions: &BTreeSet<u32>,
    ) -> Result<RecoveryJob, OperationError> {
        let groups = || partitions.iter().map(|it| (self.hub.id, PartitionId(*it)));
        let lost = &self.layout.possible_holders(groups()) - &self.collected.reported;
        let dead = self.check_dead(node, &request.dead, &lost)?;
        let survivors = BTreeSet::from_iter(groups().flat_map(|it| self.collected.of(it)).map(|it| it.node));
        let lineage_of = |partition| self.layout.lineage(self.hub, PartitionId(partition)).0;
        Ok(RecoveryJob {
            hub: self.hub.id.0,
            name: self.hub.name.clone(),
            lineage: self.layout.next_lineage(self.hub, self.jobs).0,
            lineages: (0..self.hub.partitions).map(lineage_of).collect(),
            survivors: survivors.into_iter().collect(),
            lost_nodes: self.names(&lost),
            lost: lost.iter().map(|it| it.0).collect(),
            dead: dead.iter().map(|it| it.0).collect(),
            accept_single_copy: request.accept_single_copy,
            volatile: self.hub.volatile,
            ..RecoveryJob::default()
        })
    }

    /// Resolves the attested nodes, which must include all that cannot be fenced or that hold back the cluster version.
    fn check_dead(
        &self,
        node: &Node,
        named: &[String],
        lost: &BTreeSet<NodeId>,
    ) -> Result<BTreeSet<NodeId>, OperationError> {
        let mut dead = BTreeSet::new();
        for name in named {
            let id =
                find_node(self.layout, name).map(|it| it.id).ok().or_else(|| name.parse().ok().map(NodeId));
            dead.insert(id.filter(|id| lost.contains(id)).ok_or_else(|| {
                let unreachable = self.names(lost).join(", ");
                refused(format!(
                    "{name:?} is running or unknown; --dead takes only unreachable nodes: {unreachable}"
                ))
            })?);
        }
        let needed = node.fences().unfenceable(self.layout, lost);
        if !needed.is_subset(&dead) {
            let names = self.names(&(&needed | &dead)).join(",");
            return Err(refused(format!(
                "the cluster cannot prove that the unreachable nodes have stopped serving; make sure that they can \
                 never run again, then add --dead {names}"
            )));
        }
        Ok(dead)
    }

    /// The running nodes that may take a replica.
    fn eligible(&self) -> impl Iterator<Item = &NodeView> {
        let running = self.layout.nodes.iter().filter(|it| self.collected.reported.contains(&it.id));
        running
            .filter(|it| it.state == NodeState::Active && self.hub.placement.bars(&it.fault_domain).is_none())
    }

    fn check_copies(&self, request: &RecoverRequest) -> Result<(), OperationError> {
        let (nodes, needed) = (self.eligible().count(), self.hub.replicas_min);
        if nodes < needed as usize && !request.accept_single_copy {
            return Err(refused(format!(
                "{:?} needs {needed} replicas, but only {nodes} running nodes can hold one; add nodes, or pass --accept-single-copy",
                self.hub.name
            )));
        }
        Ok(())
    }

    /// A partition with its survivors, and the node that would stage its backup; node 0 if none may.
    fn as_if_sealed(&self, partition: u32) -> PartitionRecovery {
        let founders = Vec::from_iter(self.eligible().filter(|it| !it.witness).map(|it| it.id.0));
        let founder = founders.iter().copied().cycle().nth(partition as usize).unwrap_or(0);
        let replicas = self.collected.of((self.hub.id, PartitionId(partition)));
        PartitionRecovery {
            replicas: replicas.iter().map(|it| Evidence { sealed: true, ..it.clone() }).collect(),
            ..PartitionRecovery::planned(partition, Selection { founder, ..Selection::default() })
        }
    }

    fn forecast(&self, partition: u32, selection: Selection) -> Result<PartitionRecovery, OperationError> {
        if selection.founder == 0 {
            let why =
                format!("cannot recover {}/{partition}: no running node may hold its rows", self.hub.name);
            return Err(OperationError::Coded(&codes::RECOVERY_NO_SOURCE, why));
        }
        // A plan reads only the ends of the backup. A job that stopped has read all of it, and may have found damage.
        let stopped = self.unfinished().filter(|job| job.stage() == RecoveryStage::AwaitingApproval);
        let checked =
            stopped.and_then(|job| job.partition(partition)).map(|it| it.selected.clone()).filter(|it| {
                selection.from_archive
                    && it.is_worse_than(&selection)
                    && self.collected.reported.contains(&NodeId(it.founder))
            });
        Ok(PartitionRecovery::planned(partition, checked.unwrap_or(selection)))
    }

    fn warnings(&self, job: &RecoveryJob) -> Vec<String> {
        let (name, dead) =
            (&job.name, self.names(&job.dead.iter().copied().map(NodeId).collect()).join(", "));
        let warnings = [
            Some("Recovery cannot be undone. If the lost nodes can return with their data, wait for them.".to_owned()),
            (job.loss() != Loss::Impossible).then(|| {
                format!("The partitions stay frozen until you run `outlast recovery decide {name} keep`, or restore the hub.")
            }),
            (job.loss() != Loss::Impossible).then(|| {
                "Not brought back: an unknown number of writes after the kept entries, and writes queued on the lost nodes.".to_owned()
            }),
            job.partitions.iter().any(|it| it.approved.from_archive).then(|| {
                "If a clone of this cluster has run, restore the hub instead: the backup may hold the clone's writes.".to_owned()
            }),
            (!dead.is_empty()).then(|| {
                format!("You attest that {dead} can never run again. They are removed, with any writes queued on them.")
            }),
            job.accept_single_copy.then(|| "The partitions may accept writes while they have one replica.".to_owned()),
            self.unfinished().map(|old| format!("This plan takes over from the unfinished recovery {}.", old.id)),
        ];
        warnings.into_iter().flatten().collect()
    }
}

/// Records a plan in the catalog. From then on the recovery runs without the caller.
pub fn start<'a>(
    node: &'a Node,
    plan: &'a Plan,
    by: &'a str,
) -> BoxFuture<'a, Result<RecoveryJob, OperationError>> {
    Box::pin(async move {
        let RecoveryJob { name, plan: hash, .. } = &plan.job;
        // A separate entry, because it must precede the rise of the cluster version that the job needs.
        if plan.job.trigger() != Trigger::Automatic {
            let partitions = joined(plan.job.partitions.iter().map(|it| it.partition), ",");
            let detail = format!("plan {hash}; data loss {}; partitions {partitions}", plan.job.loss());
            node.catalog()
                .record_audit_event(by, audit_event(AdminOp::RecoverPartitions, name, &detail))
                .await?;
        }
        let job = Box::new(RecoveryJob { by: by.to_owned(), ..plan.job.clone() });
        match node.catalog().change_hub(name, audited(by, Command::BeginRecovery(job))).await {
            Err(HubError::Barred(Refusal::PlanOutdated)) => return Err(stale(name)),
            begun => begun?,
        };
        let recorded =
            node.catalog().recoveries().await.unwrap_or_default().into_iter().rfind(|job| job.plan == *hash);
        let why = "the recovery has started, but the catalog did not return it; see `outlast recovery list`";
        recorded.ok_or_else(|| OperationError::Coded(&codes::OUTCOME_UNKNOWN, why.to_owned()))
    })
}
