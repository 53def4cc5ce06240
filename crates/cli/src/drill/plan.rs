//! Checks that a drill can run, and fixes its targets and pass marks. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::{DrillKind, FaultKind, NewFault};
use runtime::observe::codes;

use super::cluster::{Cluster, Member, POLL_EVERY};
use super::report::Marks;
use super::{real_hubs, refused};
use crate::endpoints;
use crate::failed::{Exit, Failed};

/// What the user asks for.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) kind: DrillKind,
    pub(crate) cluster: Cluster,
    /// The second cluster of a switchover.
    pub(crate) standby: Option<Cluster>,
    pub(crate) marks: Marks,
    /// The real hub to copy.
    pub(crate) like: Option<String>,
    /// The node, zone or site to lose.
    pub(crate) target: Option<String>,
    pub(crate) backup_to: Option<String>,
    /// How long the cluster may take to become healthy before the drill.
    pub(crate) settle: Duration,
    pub(crate) plants_loss: bool,
}

impl Options {
    pub(crate) fn new(kind: DrillKind, cluster: Cluster, settle: Duration) -> Self {
        Self {
            kind,
            cluster,
            standby: None,
            marks: Marks::of(kind),
            like: None,
            target: None,
            backup_to: None,
            settle,
            plants_loss: false,
        }
    }
}

/// Nodes that fail together, by the name of the node, zone or site.
pub(super) type Domains = BTreeMap<String, Vec<Member>>;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) options: Options,
    pub(super) hub: String,
    /// The real hub that the scratch hub copies. Without one, it has the defaults for new hubs.
    pub(crate) template: Option<api::Hub>,
    /// What the drill, or the disaster that it practises, would do to real hubs.
    pub(crate) warnings: Vec<String>,
    /// The node that the drill runs through. It is never a target.
    pub(super) contact: Member,
    pub(super) others: Vec<Member>,
    pub(super) standby_contact: Option<Member>,
    /// The domains whose loss keeps every quorum. One of them is lost.
    pub(super) targets: Domains,
    /// Those whose loss stops the work of a real hub.
    pub(super) harmful: BTreeSet<String>,
    pub(super) store: Option<String>,
    pub(super) temporary_store: Option<PathBuf>,
}

impl Plan {
    pub(crate) async fn new(options: Options) -> Result<Self, Failed> {
        let mut others = options.cluster.survey(options.settle).await?;
        let standby_contact = match &options.standby {
            Some(standby) => standby.survey(options.settle).await?.into_iter().next(),
            None => None,
        };
        let refusing: Vec<String> =
            others.iter().filter(|it| it.refuses_faults).map(|it| it.name.clone()).collect();
        let (kind, contact) = (options.kind, others.remove(0));
        let hub = format!("drill-{:012x}", RandomState::new().hash_one(std::process::id()) >> 16);
        let hubs = real_hubs::list(&options.cluster).await?;
        let mut plan = Self {
            template: real_hubs::template(&hubs, kind, options.like.as_deref())?,
            warnings: Vec::new(),
            harmful: BTreeSet::new(),
            options,
            hub,
            contact,
            others,
            standby_contact,
            targets: Domains::new(),
            store: None,
            temporary_store: None,
        };
        if plan.contact.is_witness {
            return Err(
                refused("a witness cannot own the scratch hub").next("choose another node with --server")
            );
        }
        match kind {
            DrillKind::NodeLoss | DrillKind::ZoneLoss | DrillKind::SiteLoss => plan.choose_targets().await?,
            DrillKind::QuorumLoss | DrillKind::DataLoss if plan.others.len() < 2 => {
                return Err(
                    refused(format!("a {kind} drill needs three nodes")).next("outlast drill run restore")
                );
            }
            DrillKind::QuorumLoss | DrillKind::DataLoss if !refusing.is_empty() => {
                let why = format!("faults.enabled is not set on {}", refusing.join(", "));
                return Err(Failed::new(Exit::Failure, &codes::FAULTS_DISABLED, why));
            }
            DrillKind::DataLoss | DrillKind::Restore | DrillKind::Switchover => plan.choose_store().await?,
            DrillKind::QuorumLoss | DrillKind::AppLoss => {}
        }
        plan.warn_about(&hubs).await?;
        Ok(plan)
    }

    async fn warn_about(&mut self, hubs: &[api::Hub]) -> Result<(), Failed> {
        for hub in hubs {
            let name = &hub.name;
            if self.store.is_some() && hub.backup.is_none() && !hub.volatile {
                self.warnings
                    .push(format!("task hub {name} has no backup, so the result does not apply to it"));
            }
        }
        for (target, victims) in &self.targets {
            for api::HubPrediction { hub, outcome, reason } in
                real_hubs::stopped_by(&self.options.cluster, victims).await?
            {
                let would = if outcome == api::HubOutcome::Unknown { "might" } else { "would" };
                self.warnings.push(format!("task hub {hub} {would} stop while {target} is down: {reason}"));
                self.harmful.insert(target.clone());
            }
        }
        Ok(())
    }

    async fn choose_targets(&mut self) -> Result<(), Failed> {
        let Options { kind, cluster, target, settle, .. } = &self.options;
        let (domains, began) = (
            domains(*kind, &self.contact, &self.others, target.as_deref()).map_err(refused)?,
            Instant::now(),
        );
        loop {
            let mut refusal = None;
            self.warnings.clear();
            for (name, members) in &domains {
                match cluster
                    .client
                    .send(api::start_fault(&NewFault { dry_run: true, ..crash(members, 1) }))
                    .await
                {
                    Ok(_) => drop(self.targets.insert(name.clone(), members.clone())),
                    Err(failed) => {
                        self.warnings.push(format!("{name} is not a target: {}", failed.happened()));
                        refusal = Some(failed);
                    }
                }
            }
            let Some(failed) = refusal.filter(|_| self.targets.is_empty()) else { return Ok(()) };
            if !failed.is(&codes::FAULT_UNSAFE) && failed.exit() != Exit::Unavailable {
                return Err(failed);
            }
            if began.elapsed() >= *settle {
                return Err(refused(format!("the cluster would not survive: {}", failed.happened()))
                    .next("outlast cluster plan"));
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    async fn choose_store(&mut self) -> Result<(), Failed> {
        let Options { cluster, standby, backup_to, .. } = &self.options;
        let mut url = backup_to.clone().or_else(|| self.template.as_ref()?.backup.clone());
        if url.is_none() {
            let status = cluster.send(api::backup_status()).await?;
            url = status.default.map(|it| it.url).or(status.hubs.into_iter().find_map(|it| it.url));
        }
        if let Some(url) = url {
            self.store = Some(format!("{}/drills/{}", url.trim_end_matches('/'), self.hub));
        } else if standby.iter().chain([cluster]).all(|it| endpoints::is_here(&it.url))
            && self.others.iter().flat_map(|it| &it.grpc).all(|it| endpoints::is_here(it))
        {
            let directory = std::env::temp_dir().join(&self.hub);
            (self.store, self.temporary_store) = (Some(directory.display().to_string()), Some(directory));
        } else {
            return Err(refused("this drill needs a backup location, and no task hub has one")
                .next("pass --backup-to URL"));
        }
        Ok(())
    }

    /// Whether the drill also interrupts the cluster's real hubs.
    pub(crate) fn affects_other_hubs(&self) -> bool {
        !self.targets.is_empty()
    }

    pub(crate) fn scratch_settings(&self) -> String {
        self.template.as_ref().map_or_else(
            || "the defaults for new hubs".to_owned(),
            |it| {
                let replicas = (self.others.len() + 1).min(it.replicas as usize);
                format!("like {} (partitions: {}, replicas: {replicas})", it.name, it.partitions)
            },
        )
    }

    /// What will happen, in one sentence.
    pub(crate) fn summary(&self) -> String {
        let store = self.store.as_deref().unwrap_or_default();
        match self.options.kind {
            DrillKind::NodeLoss | DrillKind::ZoneLoss | DrillKind::SiteLoss => {
                let names: Vec<&str> = self.targets.keys().map(String::as_str).collect();
                format!(
                    "crash {}, which also makes other task hubs elect leaders or fail over",
                    names.join(" or ")
                )
            }
            DrillKind::AppLoss => "kill the worker of a scratch hub".to_owned(),
            DrillKind::QuorumLoss => {
                "destroy most replicas of a scratch hub, and recover it from the rest".to_owned()
            }
            DrillKind::DataLoss => {
                format!("destroy all replicas of a scratch hub, and recover it from {store}")
            }
            DrillKind::Restore => format!("remove a scratch hub, and restore it from {store}"),
            DrillKind::Switchover => {
                format!("move a scratch hub to the standby cluster and back, through {store}")
            }
        }
    }
}

pub(super) fn crash(members: &[Member], seconds: u32) -> NewFault {
    let nodes = members.iter().map(|it| it.name.clone()).collect();
    NewFault { kind: FaultKind::RestartNode, nodes, seconds: Some(seconds), ..NewFault::default() }
}

/// The nodes, zones or sites that a drill may lose.
fn domains(
    kind: DrillKind,
    contact: &Member,
    others: &[Member],
    wanted: Option<&str>,
) -> Result<Domains, String> {
    let (noun, remedy, name_of): (&str, &str, fn(&Member) -> String) = match kind {
        DrillKind::ZoneLoss => {
            ("zone", "start the nodes with --fault-domain /REGION/ZONE", |it| it.zone.clone())
        }
        DrillKind::SiteLoss => ("site", "start the nodes with --site", |it| it.site.clone()),
        _ => ("node", "add nodes", |it| it.name.clone()),
    };
    let (own, mut all) = (name_of(contact), Domains::new());
    for member in others {
        all.entry(name_of(member)).or_default().push(member.clone());
    }
    all.retain(|name, members| match wanted {
        Some(wanted) => name == wanted,
        None => !name.is_empty() && *name != own && members.iter().any(|it| !it.is_witness),
    });
    match wanted {
        Some(wanted) if wanted == own => {
            Err(format!("the drill runs through {noun} {own}; choose a node elsewhere with --server"))
        }
        Some(wanted) if all.is_empty() => {
            Err(format!("there is no {noun} {wanted:?}; see `outlast node list -o wide`"))
        }
        None if all.is_empty() => Err(format!("a {kind} drill needs several {noun}s; {remedy}")),
        _ => Ok(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contacted_nodes_domain_is_never_a_target() {
        let member = |(name, site): (&str, &str)| Member {
            name: name.into(),
            site: site.into(),
            is_witness: name == "w",
            ..Member::default()
        };
        let [contact, others @ ..] =
            [("a", "west"), ("b", "west"), ("c", "east"), ("w", "third")].map(member);
        let names =
            |kind, wanted| domains(kind, &contact, &others, wanted).map(|it| Vec::from_iter(it.into_keys()));
        assert_eq!(names(DrillKind::NodeLoss, None).unwrap(), ["b", "c"]);
        assert_eq!(names(DrillKind::SiteLoss, None).unwrap(), ["east"]);
        assert!(names(DrillKind::SiteLoss, Some("west")).unwrap_err().contains("--server"));
        assert!(names(DrillKind::ZoneLoss, None).unwrap_err().contains("--fault-domain"));
    }
}
