//! Computes the catalog commands that bring the cluster to a specification.
//!
//! The catalog applies a plan atomically.

use std::collections::BTreeSet;

use api::{
    ChangePlan, HubReplication, HubSpec, LeaseSpec, NewHub, NewLeasePolicy, NodeSpecState, PlannedChange,
    SCHEMA, Specification,
};
use engine::catalog::placement::shortfall_of;
use engine::catalog::{
    AdminOp, ClusterSettings, Command, CreateHub, DeleteHub, HubView, IdReuse, Lease, LeasePolicy, Lock,
    Mode, NodeState, NodeView, PlacementPolicy, REPLICAS_MIN, REPLICAS_TARGET, SetClusterSettings, SetLimits,
    SetNodeCapacity, SetNodeState, SetPlacementPolicy, SetReplication, UndeleteHub, WorkerGrant,
};
use engine::id::NodeId;
use engine::time::Timestamp;
use node::catalog::access::audit_event;
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;

use super::convert::{mode_of, parse_time};
use super::lease_policy::{self, PAUSE_MAX, check_new_sites, check_site, merge_policy, set_policy_command};
use super::lookup::find_node;
use super::placement::{self, change_blocker, policy_blocker};
use super::{AdminError, nodes};

/// What the planner needs beyond the layout.
pub trait PlanContext: Sync {
    /// A failed read, or an invalid specification.
    type Error: From<AdminError> + Send;

    /// The current wall-clock time.
    fn now(&self) -> Timestamp;

    /// Reads the lease of a hub, including a deleted one.
    fn lease_status(&self, hub: String) -> impl Future<Output = Result<LeaseStatus, Self::Error>> + Send;

    /// Builds the command that would create a hub in this layout.
    fn new_hub(
        &self,
        new: NewHub,
        layout: Layout,
    ) -> impl Future<Output = Result<CreateHub, Self::Error>> + Send;

    /// Describes a service on `drained` that no node outside `draining` could run.
    fn stranded_service(
        &self,
        drained: NodeId,
        draining: &BTreeSet<NodeId>,
    ) -> impl Future<Output = Result<Option<String>, Self::Error>> + Send;

    /// Fails if the change would let an upgrade in progress erase the hub.
    fn check_replication(
        &self,
        change: &SetReplication,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;
}

/// Length of a plan ID in hex digits.
const NAME_DIGITS: usize = 32;

/// The description of a change and the commands that make it.
pub type Step = (PlannedChange, Vec<Command>);

/// Computes the steps from the layout to the specification.
pub async fn plan<C: PlanContext>(
    context: &C,
    layout: &Layout,
    wanted: &Specification,
) -> Result<Vec<Step>, C::Error> {
    // Plan and assess each step against the nodes and capacity that the other steps leave.
    let (mut after, mut of_nodes, mut steps) = (layout.clone(), Vec::new(), Vec::new());
    for (name, node) in &wanted.nodes {
        let (known, Some(capacity)) = (find_node(layout, name)?, node.capacity) else { continue };
        of_nodes.extend(plan_capacity(known, capacity.replicas, capacity.effective_reserve()));
        for node in after.nodes.iter_mut().filter(|it| it.id == known.id) {
            (node.capacity, node.reserve) = (capacity.replicas, capacity.effective_reserve());
        }
    }
    let mut states = Vec::new();
    for (name, node) in &wanted.nodes {
        let (known, Some(state)) = (find_node(layout, name)?, node.state) else { continue };
        states.push((known, state));
        after.nodes.iter_mut().filter(|it| it.id == known.id).for_each(|it| it.state = state_of(state).0);
    }
    for (name, hub) in &wanted.hubs {
        steps.extend(plan_hub(context, &mut after, (name, hub)).await?);
        steps.extend(plan_id_reuse(layout, name, hub));
        steps.extend(plan_holding(layout, name, hub));
        steps.extend(plan_limits(layout, name, hub)?);
    }
    of_nodes.extend(states.into_iter().filter_map(|(node, state)| plan_state(&after, node, state)));
    steps.extend(of_nodes);
    steps.extend(plan_settings(&layout.cluster_settings, wanted));
    check_stops(context, &mut steps).await?;
    Ok(steps)
}

/// Checks the steps against running services and upgrades.
async fn check_stops<C: PlanContext>(context: &C, steps: &mut [Step]) -> Result<(), C::Error> {
    let draining: BTreeSet<NodeId> = steps.iter().filter_map(drained_node).collect();
    for step in steps {
        if let [Command::SetReplication(change)] = step.1.as_slice() {
            context.check_replication(change).await?;
        }
        let Some(drained) = drained_node(step) else { continue };
        if let Some(why) = context.stranded_service(drained, &draining).await? {
            step.0.danger = Some(step.0.danger.take().map_or_else(String::new, |other| other + "; ") + &why);
        }
    }
    Ok(())
}

fn drained_node(step: &Step) -> Option<NodeId> {
    let [Command::SetNodeState(set)] = step.1.as_slice() else { return None };
    (set.state() == NodeState::Draining).then_some(NodeId(set.node))
}

fn step((verb, on): (&'static str, &str), detail: String, danger: Option<String>, command: Command) -> Step {
    (PlannedChange { verb: verb.to_owned(), on: on.to_owned(), detail, danger }, vec![command])
}

async fn plan_hub<C: PlanContext>(
    context: &C,
    layout: &mut Layout,
    (name, wanted): (&String, &HubSpec),
) -> Result<Vec<Step>, C::Error> {
    let known = layout.hubs.iter().find(|hub| hub.name == *name);
    let exists = known.is_some_and(|hub| hub.deleted.is_none());
    if wanted.deleted {
        let danger =
            Some("the hub's work stops; it can be undeleted until it is permanently removed".to_owned());
        let delete = Command::DeleteHub(DeleteHub { name: name.clone() });
        return Ok(exists
            .then(|| step(("delete-hub", name), String::new(), danger, delete))
            .into_iter()
            .collect());
    }
    let Some(known) = known else { return Ok(vec![create(context, layout, (name, wanted)).await?]) };
    check_immutable(known, wanted)?;
    let mut steps = Vec::new();
    if !exists || wanted.lease.is_some() || wanted.app.is_some() {
        let mut status = context.lease_status(name.clone()).await?;
        check_owner_app(name, &status.lease, wanted)?;
        steps.extend((!exists).then(|| undelete(name, &mut status)));
        if let Some(wanted) = &wanted.lease {
            steps.extend(plan_lease(context.now(), layout, (name, &status.lease), wanted)?);
        }
    }
    let HubSpec { survive, replicas, replicas_min, .. } = *wanted;
    let replicated = placement::with_replication(HubReplication { survive, replicas, replicas_min }, known)?;
    let policy =
        wanted.placement.as_ref().map_or_else(|| Ok(known.placement.clone()), placement::parse_policy)?;
    // Assess placement and replication together: fewer replicas fit in fewer domains.
    steps.extend(plan_placement(layout, &replicated, policy.clone()));
    let after = HubView { placement: policy, ..replicated };
    steps.extend(plan_replication(layout, known, &after));
    layout.hubs.iter_mut().filter(|hub| hub.id == after.id).for_each(|hub| hub.clone_from(&after));
    Ok(steps)
}

/// Also updates the lease to its state after the step.
fn undelete(name: &str, status: &mut LeaseStatus) -> Step {
    let (drained, mut detail) = (status.drained.clone(), String::new());
    if let Some(lease) = status.lease.with_drained_sites(&drained) {
        (status.lease, detail) = (lease, format!("drained sites: {}", drained.join(", ")));
    }
    let undelete = Command::UndeleteHub(UndeleteHub { name: name.to_owned(), drained });
    step(("undelete-hub", name), detail, None, undelete)
}

/// A change of app fences the current workers in several stages, so it cannot be a step of an atomic plan.
fn check_owner_app(name: &str, lease: &Lease, wanted: &HubSpec) -> Result<(), AdminError> {
    let Some(app) = wanted.app.as_ref().filter(|app| **app != lease.app) else { return Ok(()) };
    Err(AdminError::InvalidRequest(format!(
        "the app of task hub {name} is {:?}; to change it, first run `outlast lease handover {name} --app {}`",
        lease.app,
        api::shell_word(app)
    )))
}

fn plan_limits(layout: &Layout, name: &str, wanted: &HubSpec) -> Result<Vec<Step>, AdminError> {
    if wanted.deleted {
        return Ok(Vec::new());
    }
    let before =
        layout.hubs.iter().find(|it| it.name == name).map(|it| it.limits.clone()).unwrap_or_default();
    let changes = super::limits::plan(name, before, wanted)?.into_iter();
    Ok(changes
        .map(|(detail, danger, set)| step(("set-limits", name), detail, danger, Command::SetLimits(set)))
        .collect())
}

fn plan_id_reuse(layout: &Layout, name: &str, wanted: &HubSpec) -> Option<Step> {
    let policy = wanted.id_reuse_policy.filter(|_| !wanted.deleted)?;
    let before =
        layout.hubs.iter().find(|it| it.name == name).map(|it| it.limits.id_reuse()).unwrap_or_default();
    let after = Some(super::limits::id_reuse_of(policy)).filter(|it| *it != before)?;
    let danger =
        (after == IdReuse::ReplaceFinished).then(|| "a start can replace a finished instance".to_owned());
    let set = SetLimits { hub: name.to_owned(), id_reuse: Some(after.into()), ..SetLimits::default() };
    Some(step(("set-limits", name), format!("id reuse policy {policy}"), danger, Command::SetLimits(set)))
}

/// A new hub gets its policy when it is created.
fn plan_holding(layout: &Layout, name: &str, wanted: &HubSpec) -> Option<Step> {
    let hub = layout.hubs.iter().find(|it| it.name == name)?;
    let policy = wanted.on_nondeterminism.filter(|it| !wanted.deleted && it.holds() != hub.limits.holds)?;
    let danger = (!policy.holds()).then(|| "held instances fail at their next retry".to_owned());
    let set = SetLimits { hub: name.to_owned(), holds: Some(policy.holds()), ..SetLimits::default() };
    Some(step(("set-limits", name), format!("{policy} on non-determinism"), danger, Command::SetLimits(set)))
}

fn plan_replication(layout: &Layout, hub: &HubView, wanted: &HubView) -> Option<Step> {
    let set = Some(SetReplication::from(wanted)).filter(|set| *set != hub.into())?;
    let mut detail = set.to_string();
    if let Some((partition, found)) = shortfall_of(layout.cluster(&BTreeSet::new()), wanted) {
        detail += &format!("; target not met yet: partition {partition} has only {found} eligible nodes");
    }
    let danger = change_blocker(layout, hub, wanted);
    Some(step(("set-replication", &hub.name), detail, danger, Command::SetReplication(set)))
}

fn plan_placement(layout: &Layout, hub: &HubView, policy: PlacementPolicy) -> Option<Step> {
    if policy == hub.placement {
        return None;
    }
    let (detail, danger) = (policy.to_string(), policy_blocker(layout, hub, &policy));
    let set = Command::SetPlacementPolicy(SetPlacementPolicy { name: hub.name.clone(), policy });
    Some(step(("set-placement", &hub.name), detail, danger, set))
}

async fn create<C: PlanContext>(
    context: &C,
    layout: &mut Layout,
    (name, wanted): (&String, &HubSpec),
) -> Result<Step, C::Error> {
    wanted.placement.iter().try_for_each(|constraints| placement::check_new_policy(constraints, layout))?;
    let new = NewHub {
        name: name.to_owned(),
        partitions: wanted.partitions,
        mode: wanted.mode,
        volatile: wanted.volatile,
        survive: wanted.survive,
        replicas: wanted.replicas,
        replicas_min: wanted.replicas_min,
        one_domain_is_fine: wanted.one_domain_is_fine,
        placement: wanted.placement.clone(),
        on_nondeterminism: wanted.on_nondeterminism,
        ..NewHub::default()
    };
    placement::check_new_hub_replicas(&new)?;
    let mut hub = context.new_hub(new, layout.clone()).await?;
    layout.planned.extend(hub.placements.iter().cloned());
    hub.app = wanted.app.clone().unwrap_or_default();
    lease_policy::check_app(&hub.app)?;
    let mut detail = format!("{} partitions", hub.partitions);
    detail.extend((!hub.app.is_empty()).then(|| format!(", app {}", hub.app)));
    detail.extend((hub.mode() == Mode::Speculative).then(|| ", speculative".to_owned()));
    detail.extend(hub.volatile.then(|| ", volatile".to_owned()));
    detail.extend(wanted.on_nondeterminism.map(|policy| format!(", {policy} on non-determinism")));
    if wanted.survive.is_some() || wanted.replicas.is_some() || wanted.replicas_min.is_some() {
        let (survive, target) = (hub.survive, wanted.replicas.unwrap_or(REPLICAS_TARGET));
        let min = wanted.replicas_min.unwrap_or(REPLICAS_MIN.min(target));
        detail += &format!(", {}", SetReplication { survive, target, min, ..SetReplication::default() });
        let found = hub.placements.iter().map(|placed| placed.nodes.len()).min().unwrap_or(1);
        let is_short = u32::try_from(found).is_ok_and(|found| found < target);
        detail.extend(is_short.then(|| format!(" (target not met yet: only {found} eligible nodes)")));
    }
    detail.extend(hub.placement.iter().map(|policy| format!(", {policy}")));
    if let Some(lease) = &wanted.lease {
        let before = hub.policy.take().unwrap_or_default();
        hub.policy = Some(policy(layout, (name, &before), lease, context.now())?);
        detail += &format!(", lease {}", describe_lease(lease));
    }
    let alone = (hub.replicas_target == 1)
        .then(|| "one replica: the hub is unavailable while its node is down".to_owned());
    let twin = layout.hubs.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    let twin =
        twin.map(|it| format!("a second hub, whose name differs from task hub {} only in case", it.name));
    let danger = alone.into_iter().chain(twin).reduce(|one, other| format!("{one}; {other}"));
    Ok(step(("create-hub", name), detail, danger, Command::CreateHub(hub)))
}

/// Rejects changes to values that are fixed at creation.
fn check_immutable(known: &HubView, wanted: &HubSpec) -> Result<(), AdminError> {
    let others = [
        ("partitions", wanted.partitions.is_some_and(|wanted| wanted != known.partitions)),
        ("mode", wanted.mode.is_some_and(|wanted| mode_of(wanted) != known.mode)),
        ("volatile", wanted.volatile.is_some_and(|wanted| wanted != known.volatile)),
    ];
    let others: Vec<&str> = others.into_iter().filter(|(_, is)| *is).map(|(what, _)| what).collect();
    if others.is_empty() {
        return Ok(());
    }
    let detail =
        format!("task hub {} cannot change these values after creation: {}", known.name, others.join(", "));
    Err(AdminError::ImmutableField(detail))
}

fn plan_lease(
    now: Timestamp,
    layout: &Layout,
    (hub, lease): (&str, &Lease),
    wanted: &LeaseSpec,
) -> Result<Option<Step>, AdminError> {
    let policy = policy(layout, (hub, &lease.policy), wanted, now)?;
    if policy == lease.policy {
        return Ok(None);
    }
    let is_opened = policy.is_every_sites() && !lease.is_every_sites();
    let set = Command::SetLeasePolicy(set_policy_command(lease, policy));
    let mut step = step(("set-lease-policy", hub), describe_lease(wanted), None, set);
    if is_opened {
        // Standby workers start to receive work, which two-person approval covers.
        step.1.insert(0, Command::RecordAuditEvent(audit_event(AdminOp::LetEverySiteWork, hub, "")));
    }
    Ok(Some(step))
}

/// Computes the desired policy. Specifications use whole lists and absolute times, so reapplying is
/// idempotent.
fn policy(
    layout: &Layout,
    (hub, before): (&str, &LeasePolicy),
    wanted: &LeaseSpec,
    now: Timestamp,
) -> Result<LeasePolicy, AdminError> {
    let LeaseSpec { preferred, ownership, other_apps, activities, fail_back, failure_timeout, .. } =
        wanted.clone();
    let new = NewLeasePolicy {
        preferred,
        ownership,
        other_apps,
        activities,
        fail_back,
        failure_timeout,
        follow_workers: wanted.follow_workers,
        ..NewLeasePolicy::default()
    };
    let mut policy = merge_policy(before.clone(), new, now)?;
    if let Some(sites) = &wanted.drained {
        sites.iter().try_for_each(|site| check_site(layout, site))?;
        policy.drained = sites.iter().cloned().collect::<BTreeSet<String>>().into_iter().collect();
    }
    if let Some(grants) = &wanted.grants {
        let grants = grants.iter().cloned().map(lease_policy::to_grant);
        policy.grants = grants.collect::<BTreeSet<WorkerGrant>>().into_iter().collect();
    }
    if let Some(text) = &wanted.failover_paused_until {
        let until = if text.is_empty() { None } else { Some(parse_time("failover_paused_until", text)?) };
        if until.is_some_and(|until| until > now.plus(PAUSE_MAX)) {
            let detail = format!("failover_paused_until: {text} is more than 30 days ahead");
            return Err(AdminError::InvalidRequest(detail));
        }
        policy.failover_paused_until = until.filter(|until| *until > now).map(Into::into);
    }
    check_new_sites(layout, before, &policy)?;
    lease_policy::check_policy(hub, &policy).map(|()| policy)
}

/// Formats the specified lease fields on one line.
fn describe_lease(wanted: &LeaseSpec) -> String {
    let all = serde_json::json!(wanted);
    let specified =
        all.as_object().into_iter().flatten().filter(|(_, value)| {
            !value.is_null() && value.as_object().is_none_or(|object| !object.is_empty())
        });
    let parts = specified.map(|(name, value)| match (name.as_str(), &wanted.fail_back) {
        ("silence_max", _) => format!("failover_timeout={value}"),
        ("fail_back", Some(policy)) => describe_failback(policy),
        _ => format!("{name}={value}"),
    });
    parts.collect::<Vec<_>>().join(" ")
}

fn describe_failback(policy: &api::HubFailBack) -> String {
    let mut text = format!("after={}s per_day={}", policy.stable_seconds, policy.times_a_day);
    text.extend(policy.window.iter().map(|window| format!(" window={window}")));
    text.extend(policy.ask.iter().map(|url| format!(" probe_url={url}")));
    text.extend(policy.approved_first.then_some(" require_approval=true"));
    format!("failback=({text})")
}

fn plan_capacity(node: &NodeView, capacity: Option<u32>, reserve: u32) -> Option<Step> {
    let mut detail =
        capacity.map_or_else(|| "any number of replicas".to_owned(), |count| format!("{count} replicas"));
    detail.extend((reserve > 0).then(|| format!(", {reserve} reserved for failover")));
    let set = Command::SetNodeCapacity(SetNodeCapacity { node: node.id.0, capacity, reserve });
    ((node.capacity, node.reserve) != (capacity, reserve))
        .then(|| step(("set-capacity", &node.name), detail, None, set))
}

/// The node state and the verb of the step that sets it.
fn state_of(wanted: NodeSpecState) -> (NodeState, &'static str) {
    match wanted {
        NodeSpecState::Active => (NodeState::Active, "resume-node"),
        NodeSpecState::Draining => (NodeState::Draining, "drain-node"),
    }
}

fn plan_state(layout: &Layout, node: &NodeView, wanted: NodeSpecState) -> Option<Step> {
    let (state, verb) = state_of(wanted);
    if node.state == state {
        return None;
    }
    let danger = match wanted {
        NodeSpecState::Active => None,
        NodeSpecState::Draining => {
            nodes::check_drain_safe(layout, node).err().map(|blocker| blocker.to_string())
        }
    };
    let set = Command::SetNodeState(SetNodeState { node: node.id.0, state: state.into(), version: None });
    Some(step((verb, &node.name), String::new(), danger, set))
}

fn plan_settings(cluster_settings: &ClusterSettings, wanted: &Specification) -> Option<Step> {
    let was_locked = cluster_settings.lock() == Lock::Locked;
    let is_locked = wanted.locked.unwrap_or(was_locked);
    let needs_approval = wanted.two_person_approval.unwrap_or(cluster_settings.needs_approval);
    // A specification that sets `locked` either way clears a broken lock.
    let clears_broken_lock = cluster_settings.lock() == Lock::Broken && wanted.locked.is_some();
    if (is_locked, needs_approval) == (was_locked, cluster_settings.needs_approval) && !clears_broken_lock {
        return None;
    }
    let dangers = [
        (was_locked && !is_locked, "operators can change task hubs and nodes without a plan"),
        (
            cluster_settings.needs_approval && !needs_approval,
            "irreversible operations no longer need two-person approval",
        ),
    ];
    let dangers: Vec<&str> = dangers.into_iter().filter(|(is, _)| *is).map(|(_, danger)| danger).collect();
    let danger = (!dangers.is_empty()).then(|| dangers.join("; "));
    let lock = if is_locked { Lock::Locked } else { Lock::Open };
    let detail = format!("locked={is_locked} two_person_approval={needs_approval}");
    let set = Command::SetClusterSettings(SetClusterSettings { lock: lock.into(), needs_approval });
    Some(step(("set-charter", "cluster"), detail, danger, set))
}
/// Describes a plan. Its ID hashes the specification, the changes and the catalog version, so planning again
/// just before applying reveals any difference.
pub fn summarize(layout: &Layout, wanted: &Specification, steps: &[Step]) -> ChangePlan {
    let changes = steps.iter().map(|(change, _)| change.clone()).collect::<Vec<_>>();
    let all = serde_json::json!([layout.cluster_settings.version, changes, wanted]).to_string();
    let name: String = blake3::hash(all.as_bytes()).to_hex().chars().take(NAME_DIGITS).collect();
    let exists = |hub: &&HubView| hub.deleted.is_none();
    let unnamed = layout.hubs.iter().filter(exists).map(|hub| hub.name.clone());
    ChangePlan {
        schema: SCHEMA,
        plan: name,
        applied: false,
        changes,
        upgrades: Vec::new(),
        warnings: Vec::new(),
        unnamed: unnamed.filter(|hub| !wanted.hubs.contains_key(hub)).collect(),
    }
}
