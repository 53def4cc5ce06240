//! Applies a reviewed plan of several changes atomically, in one entry.
//!
//! A plan names the version of the cluster settings that it was computed from, so it does exactly
//! what was reviewed. Applying it again has no effect. The node computes plans.

use bytes::Bytes;

use crate::catalog::rows::{hub_key, lease_key, placed_key, placement_key};
use crate::catalog::{Audited, Command, POLICY_SINCE, Refusal, Reply, State};
use crate::id::{HubId, PartitionId};
use crate::partition::command::RequestId;
use crate::rows::Loaded;

/// Maximum steps per plan.
const STEPS_MAX: usize = 10_000;

/// Applies all steps of a plan, or none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ApplyPlan {
    /// Identifies the plan if it is applied again.
    #[prost(bytes = "bytes", tag = "1")]
    pub token: Bytes,
    /// The cluster settings version that it was computed from.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// In order, each with its actor.
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<Audited>,
    /// Identifies this attempt, whose reply is kept even if another plan follows. From cluster version 3 on.
    #[prost(message, optional, tag = "4")]
    pub request: Option<RequestId>,
}

impl State<'_> {
    pub(super) fn apply_plan(&mut self, plan: &ApplyPlan) -> Loaded<Reply> {
        if plan.token.is_empty() || plan.steps.len() > STEPS_MAX {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        if plan.token == self.meta.plan {
            return Ok(Reply::Noted);
        }
        if plan.version != self.cluster_settings().version {
            if let Some(first) = plan.steps.first() {
                self.record_refusal(first, Refusal::PlanOutdated)?;
            }
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        self.want_new_hubs(plan)?;
        let before = self.meta.clone();
        self.before_plan = Some(self.cluster_settings());
        for step in &plan.steps {
            if let Reply::Refused(refusal) = self.audited(step)? {
                self.tx.undo();
                self.meta = before;
                self.effects.clear();
                self.record_refusal(step, refusal)?;
                return Ok(Reply::Refused(refusal));
            }
        }
        self.meta.plan = plan.token.clone();
        Ok(Reply::Noted)
    }

    /// Audits the step at which a plan was refused, and files its approval request. The plan is already undone.
    fn record_refusal(&mut self, step: &Audited, refusal: Refusal) -> Loaded<()> {
        let needs_approval = refusal == Refusal::NeedsApproval;
        if !self.has_cluster_version(POLICY_SINCE) {
            return if needs_approval { self.audited(step).map(drop) } else { Ok(()) };
        }
        let Some(event) = step.event() else { return Ok(()) };
        if needs_approval {
            self.take_approval(&step.by, &event)?;
        }
        self.append_audit_event(&step.by, event, &Reply::Refused(refusal));
        Ok(())
    }

    /// Requests the rows of all hubs that a plan creates at once, because each miss restarts the plan.
    fn want_new_hubs(&self, plan: &ApplyPlan) -> Loaded<()> {
        let (mut hub, mut keys) = (HubId(self.meta.hubs), Vec::new());
        for step in &plan.steps {
            let Some(Command::CreateHub(create)) = &step.command else { continue };
            hub.0 = hub.0.saturating_add(1);
            keys.extend([hub_key(&create.name), lease_key(hub)]);
            for (partition, placed) in (0..).map(PartitionId).zip(&create.placements) {
                keys.push(placement_key(hub, partition));
                keys.extend(placed.nodes.iter().map(|node| placed_key(*node, hub, partition)));
            }
        }
        self.tx.want(keys)
    }
}
