//! Sends commands to the catalog.

use engine::catalog::{self, RecordAuditEvent, RegisterNode};
use futures_util::future::BoxFuture;
use partition::messages::{Request, Unavailable};
use runtime::transport::frame::{CatalogMoved, Kind};
use runtime::transport::links::Lane;

use super::CatalogClient;
use super::watch::WakeOnDrop;
use crate::HubError;
use crate::catalog::access::{BY, REFUSAL_AUDITED, audited};

impl CatalogClient {
    /// Proposes a catalog command. All catalog commands go through here.
    pub fn propose(&self, command: catalog::Command) -> BoxFuture<'_, Result<catalog::Reply, Unavailable>> {
        Box::pin(async move {
            // A request id needs a cluster version of its own.
            let command = self.numbered(command);
            // Keep it out of the log: an older node would ignore unknown fields and apply the rest.
            if !self.has_cluster_version(command.policy().since).await? {
                return Ok(catalog::Reply::Refused(catalog::Refusal::NodesOlder));
            }
            // A catalog restored from an older copy would reuse hub ids, and its changes would be lost
            // with it. Health reports are allowed, because they alert the operators.
            let is_report = matches!(command, catalog::Command::ReportHealth(_));
            if !is_report && !self.is_leader() {
                self.check_not_rolled_back().await?;
            }
            let _wake = WakeOnDrop(&self.published);
            let is_audited = matches!(command, catalog::Command::Audited(_) | catalog::Command::ApplyPlan(_));
            let request = Request::Catalog(command);
            let outcome = self.member.route.submit(&self.admission, request, None).await;
            let reply = outcome.inspect_err(|_| self.hub_sync_needed.notify_one())?.into_catalog()?;
            if is_audited && matches!(reply, catalog::Reply::Refused(_)) {
                let _untracked = REFUSAL_AUDITED.try_with(|it| it.set(true));
            }
            Ok(reply)
        })
    }

    /// Assigns a request id to a caller's command, so that it can be retried on the next leader.
    fn numbered(&self, mut command: catalog::Command) -> catalog::Command {
        let request = self.gateway.numbering().next();
        // Automatic lease decisions are not retried on the next leader: the old one may have been isolated.
        let is_asked_for = |audited: &catalog::Audited| {
            audited.by != BY || matches!(audited.command, Some(catalog::Command::CreateHub(_)))
        };
        match &mut command {
            catalog::Command::Audited(audited) if is_asked_for(audited) => audited.request = request,
            catalog::Command::ApplyPlan(plan) => plan.request = request,
            _ => {}
        }
        command
    }

    /// Commits a job's step, audited under the name `audit_as` if given. Returns the refusal, if any.
    pub fn commit_step(
        &self,
        command: catalog::Command,
        audit_as: Option<&str>,
    ) -> BoxFuture<'_, Result<Option<catalog::Refusal>, Unavailable>> {
        let is_audited = audit_as.is_some();
        let command = if let Some(by) = audit_as { audited(by, command) } else { command };
        Box::pin(async move {
            if let catalog::Reply::Refused(refusal) = self.propose(command).await? {
                return Ok(Some(refusal));
            }
            // Other nodes can wait for mere progress until their next poll.
            if is_audited {
                self.announce_change();
            }
            Ok(None)
        })
    }

    /// Audits the intent or outcome of an operation outside the catalog. An operation that cannot be audited must not
    /// run.
    pub fn record_audit_event<'a>(
        &'a self,
        by: &'a str,
        audit_event: RecordAuditEvent,
    ) -> BoxFuture<'a, Result<(), HubError>> {
        Box::pin(async move {
            match self.propose(audited(by, catalog::Command::RecordAuditEvent(audit_event))).await? {
                catalog::Reply::Noted => Ok(()),
                catalog::Reply::Refused(refusal) => Err(HubError::Barred(refusal)),
                _ => Err(Unavailable::unexpected_reply().into()),
            }
        })
    }

    /// Proposes and announces a change of the hub `name`. A refusal becomes an error.
    pub fn change_hub<'a>(
        &'a self,
        name: &'a str,
        command: catalog::Command,
    ) -> BoxFuture<'a, Result<catalog::Reply, HubError>> {
        Box::pin(async move {
            let reply = self.propose(command).await?;
            let catalog::Reply::Refused(refusal) = reply else {
                self.announce_change();
                return Ok(reply);
            };
            let name = name.to_owned();
            Err(match refusal {
                catalog::Refusal::NotFound => HubError::NotFound(name),
                catalog::Refusal::Exists => HubError::Exists(name),
                catalog::Refusal::Deleted => HubError::Deleted(name),
                catalog::Refusal::NotDeleted => HubError::NotDeleted(name),
                catalog::Refusal::Invalid => HubError::InvalidName(name),
                catalog::Refusal::NodeNotFound
                | catalog::Refusal::NodeRemoved
                | catalog::Refusal::NodeExists
                | catalog::Refusal::NodesFull
                | catalog::Refusal::ReportInvalid
                | catalog::Refusal::ReportOutdated
                | catalog::Refusal::ReportsFull
                | catalog::Refusal::NodeInUse
                | catalog::Refusal::NodeInvalid
                | catalog::Refusal::WitnessInvalid
                | catalog::Refusal::DomainInvalid
                | catalog::Refusal::PlacementMoved
                | catalog::Refusal::PlacementInvalid
                | catalog::Refusal::LeaseChanged
                | catalog::Refusal::LeaseMoving
                | catalog::Refusal::LeaseThere
                | catalog::Refusal::LeaseInvalid
                | catalog::Refusal::SiteUnknown
                | catalog::Refusal::SiteDrained
                | catalog::Refusal::ReturnNotProposed => HubError::NotPlaced(name, refusal),
                catalog::Refusal::BackupMissing | catalog::Refusal::BackupRequired => {
                    HubError::AfterBackup(name, refusal)
                }
                catalog::Refusal::NodesOlder
                | catalog::Refusal::Locked
                | catalog::Refusal::PlanOutdated
                | catalog::Refusal::NeedsApproval
                | catalog::Refusal::Linked
                | catalog::Refusal::ApprovedBySelf => HubError::Barred(refusal),
            })
        })
    }

    /// Notifies all nodes, including this one, to reread the catalog after a change made through this node.
    pub fn announce_change(&self) {
        self.wakeups.catalog_moved();
        for node in self.detector.connected() {
            // Nodes that miss this poll shortly afterwards.
            let moved = Kind::CatalogMoved(CatalogMoved::default());
            let _sent = self.gateway.links().send(node, Lane::Urgent, moved);
        }
    }

    /// Adds a node to the catalog, or updates its description.
    pub async fn register(
        &self,
        node: RegisterNode,
    ) -> Result<Result<catalog::NodeView, catalog::Refusal>, Unavailable> {
        match self.propose(catalog::Command::RegisterNode(node)).await? {
            catalog::Reply::Node(node) => Ok(Ok(node)),
            catalog::Reply::Refused(why) => Ok(Err(why)),
            _ => Err(Unavailable::unexpected_reply()),
        }
    }

    /// Proposes a lease change, and notifies the catalog leader immediately.
    pub async fn change_lease(&self, command: catalog::Command) -> Result<catalog::Reply, Unavailable> {
        let reply = self.propose(command).await?;
        self.announce_change();
        Ok(reply)
    }
}
