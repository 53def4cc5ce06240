//! The commands that change hosted services.

use std::collections::{BTreeMap, BTreeSet};

use super::{Assignment, Definition, EVERY_NODE, SERVICES_MAX, Service, all_services, is_service_name};
use crate::catalog::{AdminOp, AuditText, NODES_MAX, Refusal, Reply, State, are_labels, rows};
use crate::rows::{Key, KeyBuilder, Loaded};

/// The kind of a [`ChangeService`]. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ServiceAction {
    /// Changes an active service.
    Update = 0,
    /// Creates a service, or reactivates a deleted one with a new version.
    Create = 1,
    /// Stops all instances and keeps the versions.
    Delete = 2,
    /// Reactivates a deleted service.
    Undelete = 3,
    /// Stops all instances and removes the row.
    Purge = 4,
    /// Creates a service from a backup. It starts out deleted, so that a restore runs no code.
    Import = 5,
}

impl ServiceAction {
    fn operation(self) -> AdminOp {
        match self {
            Self::Update => AdminOp::UpdateService,
            Self::Create => AdminOp::CreateService,
            Self::Delete => AdminOp::DeleteService,
            Self::Undelete => AdminOp::UndeleteService,
            Self::Purge => AdminOp::PurgeService,
            Self::Import => AdminOp::ImportService,
        }
    }
}

/// Replaces a service's desired state, unless it has changed since it was read.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeService {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The revision that was read; 0 if the service did not exist.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// Decides whether the service is active afterwards.
    #[prost(enumeration = "ServiceAction", tag = "3")]
    pub action: i32,
    /// See [`Service::instances`].
    #[prost(sint32, tag = "4")]
    pub instances: i32,
    /// See [`Service::labels`].
    #[prost(btree_map = "string, string", tag = "5")]
    pub labels: BTreeMap<String, String>,
    /// A new version, to which all instances switch at once.
    #[prost(message, optional, boxed, tag = "6")]
    pub definition: Option<Box<Definition>>,
}

impl ChangeService {
    /// A command that keeps the service's count, labels and version.
    pub fn of(service: &Service, action: ServiceAction) -> Self {
        Self {
            name: service.name.clone(),
            revision: service.revision,
            action: action.into(),
            instances: service.instances,
            labels: service.labels.clone(),
            definition: None,
        }
    }

    /// The command that imports a service's current version into another cluster. `None` if it is deleted.
    pub fn import(service: &Service) -> Option<Self> {
        let definition = service.definition().filter(|_| service.deleted.is_none())?.clone();
        Some(Self {
            revision: 0,
            definition: Some(Box::new(definition)),
            ..Self::of(service, ServiceAction::Import)
        })
    }

    /// Returns the first rule that the command breaks.
    pub fn validate(&self) -> Result<(), &'static str> {
        if !is_service_name(&self.name) {
            return Err("a service name is 1 to 48 letters, digits, '-' and '_', and begins with a letter");
        }
        if self.instances != EVERY_NODE
            && !u32::try_from(self.instances).is_ok_and(|count| count <= NODES_MAX)
        {
            return Err("the instance count must be at most 1000, or -1 for one on every eligible node");
        }
        if !are_labels(&self.labels) {
            return Err(
                "a label needs a name of letters, digits, '-', '_' and '.', and a value of at most 256 bytes",
            );
        }
        match &self.definition {
            Some(definition) => definition.validate(),
            None if self.revision == 0 => Err("a new service needs a command"),
            None => Ok(()),
        }
    }

    /// Whether the command must wait for a rolling upgrade to end.
    pub fn conflicts_with_upgrade(&self) -> bool {
        self.action() != ServiceAction::Update || self.definition.is_some()
    }

    /// Whether the command needs [`RESOURCES_SINCE`](super::RESOURCES_SINCE).
    pub fn uses_resources(&self) -> bool {
        self.definition.as_ref().is_some_and(|it| it.memory_bytes > 0 || !it.secrets.is_empty())
    }

    /// Operation, target and detail of the audit event. They never change, and omit the environment, which may be secret.
    pub fn audit_text(&self) -> AuditText {
        let mut parts = vec![format!("instances {}", self.instances)];
        if let Some(definition) = &self.definition {
            parts.push(format!("hub {}", definition.hub));
            parts.extend(definition.artifact.iter().map(|it| format!("sha256 {}", it.sha256)));
            parts
                .extend((definition.memory_bytes > 0).then(|| format!("memory {}", definition.memory_bytes)));
            parts.push(format!("command {:.1000}", definition.command.join(" ")));
            parts.extend(definition.secrets.values().map(|file| format!("secret {file}")));
        }
        parts.extend(self.labels.iter().map(|(name, value)| format!("label {name}={value}")));
        (self.action().operation(), self.name.clone(), format!("{:.2000}", parts.join(" ")))
    }
}

/// Sets the nodes that run a service. Those that already do keep their version.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AssignService {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The revision for which the nodes were chosen.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// Node ids.
    #[prost(uint64, repeated, tag = "3")]
    pub nodes: Vec<u64>,
}

fn service_key(name: &str) -> Key {
    KeyBuilder::table(rows::SERVICE).text(name).key()
}

impl State<'_> {
    pub(in crate::catalog) fn service(&self, name: &str) -> Loaded<Option<Service>> {
        self.tx.get(&service_key(name))
    }

    /// Writes the row, and makes the nodes read the services again.
    pub(in crate::catalog) fn store_service(&mut self, service: &Service) -> Loaded<()> {
        self.meta.cluster_settings.get_or_insert_default().services_version += 1;
        self.tx.put(service_key(&service.name), service)
    }

    pub(in crate::catalog) fn change_service(&mut self, command: &ChangeService) -> Loaded<Reply> {
        let mut service = self.service(&command.name)?.unwrap_or_default();
        if service.revision != command.revision || (service.upgrading && command.conflicts_with_upgrade()) {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        let is_full = service.revision == 0 && self.tx.range(&all_services())?.len() >= SERVICES_MAX;
        if is_full || command.validate().is_err() {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        service.name.clone_from(&command.name);
        service.labels.clone_from(&command.labels);
        service.instances = command.instances;
        // From the cluster-wide counter, so that a purged and recreated service repeats no revision.
        service.revision = self.cluster_settings().services_version.max(service.revision) + 1;
        if let Some(definition) = &command.definition {
            let version = service.add_version(Definition::clone(definition), self.at);
            service.current = version;
            service.assignments.iter_mut().for_each(|it| it.version = version);
        }
        match command.action() {
            ServiceAction::Update => {}
            ServiceAction::Create | ServiceAction::Undelete => service.deleted = None,
            ServiceAction::Delete | ServiceAction::Import | ServiceAction::Purge => {
                service.deleted.get_or_insert(self.at.into());
                service.assignments.clear();
            }
        }
        self.store_service(&service)?;
        if command.action() == ServiceAction::Purge {
            self.tx.remove(service_key(&service.name))?;
        }
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn assign_service(&mut self, command: &AssignService) -> Loaded<Reply> {
        let is_current = |it: &Service| it.revision == command.revision && it.deleted.is_none();
        let Some(mut service) = self.service(&command.name)?.filter(is_current) else {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        };
        let assignment = |node: u64| {
            let kept = service.assignments.iter().find(|it| it.node == node);
            kept.copied().unwrap_or(Assignment { node, version: service.current })
        };
        let nodes: BTreeSet<u64> = command.nodes.iter().copied().collect();
        service.assignments = nodes.into_iter().map(assignment).collect();
        self.store_service(&service)?;
        Ok(Reply::Noted)
    }
}
