//! Authorization: the single check that every operation of every protocol goes through.
//!
//! The table below defines the roles; `docs/reference/roles.md` lists them by call and route.
//! [`unauthenticated`] limits connections that have not authenticated. Credentials are stored in
//! `engine::catalog` and verified by `ingress::auth`.

pub mod unauthenticated;

use std::fmt;
use std::sync::Arc;

pub use api::Action;
use engine::catalog::{CredentialView, Role};
use engine::id::{InstanceId, NodeId};
use engine::partition::command::Command;

/// Marks requests that a node sends to a caller-supplied address. Nodes reject them, because on a loopback
/// listener they would run as [`Principal::Local`].
pub const PROBE_HEADER: &str = "outlast-probe";

/// The identity of a caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A caller whom the listener trusts without credentials.
    Local,
    /// Another node of the cluster, authenticated by its session.
    Node(NodeId),
    /// The holder of a credential.
    Known(Arc<CredentialView>),
}

impl Principal {
    /// Names the caller in a command, if it has a credential.
    pub fn sign(&self, mut command: Command) -> Command {
        if let Self::Known(credential) = self {
            command.set_caller(&credential.name);
        }
        command
    }

    /// The caller's name in the audit log.
    pub fn name(&self) -> &str {
        match self {
            Self::Local => "local",
            Self::Node(_) => "node",
            Self::Known(credential) => &credential.name,
        }
    }
}

/// The target of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The node itself, and anything outside task hubs.
    Node,
    /// A task hub, by name.
    Hub(&'a str),
    /// An instance of a hub.
    Instance(&'a str, &'a InstanceId),
}

/// All roles.
pub const ROLES: [Role; 8] = [
    Role::Viewer,
    Role::Worker,
    Role::Client,
    Role::Operator,
    Role::RecoveryAdmin,
    Role::SecurityAdmin,
    Role::Deployer,
    Role::Monitor,
];

/// A role's name.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Worker => "worker",
        Role::Client => "client",
        Role::Operator => "operator",
        Role::RecoveryAdmin => "recovery-admin",
        Role::SecurityAdmin => "security-admin",
        Role::Deployer => "deployer",
        Role::Monitor => "monitor",
    }
}

/// The actions that a role permits. All others are denied.
pub fn grants(role: Role) -> &'static [Action] {
    use Action::{
        Administer, Connect, Deploy, Monitor, Purge, Read, Recover, Repair, Replay, Secure, Work, Write,
    };
    match role {
        Role::Viewer => &[Connect, Monitor, Read, Replay],
        Role::Worker => &[Connect, Replay, Work],
        Role::Client => &[Connect, Monitor, Read, Replay, Write],
        Role::Operator => &[Connect, Monitor, Read, Replay, Write, Purge, Administer, Repair],
        Role::RecoveryAdmin => &[Connect, Monitor, Read, Repair, Recover],
        Role::SecurityAdmin => &[Secure],
        Role::Deployer => &[Connect, Monitor, Read, Deploy],
        Role::Monitor => &[Monitor],
    }
}

/// The principal is not authorised for the action.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Denied {
    name: String,
    action: Action,
    on: String,
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, action, on } = self;
        let roles = ROLES.iter().filter(|role| grants(**role).contains(action)).map(|role| role_name(*role));
        let roles = roles.collect::<Vec<_>>().join(" or ");
        write!(f, "{name:?} is not permitted to do this on {on}; it requires the role {roles}")
    }
}

/// Whether `principal` may do `action` on `resource`.
pub fn authorize(principal: &Principal, action: Action, resource: Resource<'_>) -> Result<(), Denied> {
    let is_allowed = match principal {
        Principal::Local => action != Action::Relay,
        Principal::Node(_) => action == Action::Relay,
        Principal::Known(credential) if !credential.oidc_grants.is_empty() => {
            let target = match resource {
                Resource::Node => None,
                Resource::Hub(hub) | Resource::Instance(hub, _) => Some(hub),
            };
            let mut held =
                credential.oidc_grants.iter().filter(|(_, hub)| hub.is_none() || hub.as_deref() == target);
            held.any(|(role, _)| grants(*role).contains(&action))
        }
        Principal::Known(credential) => {
            is_within(credential, resource)
                && credential.roles.iter().any(|role| grants(*role).contains(&action))
        }
    };
    if is_allowed { Ok(()) } else { Err(denied(principal, action, resource)) }
}

/// Whether `principal` may do `action` on at least one task hub.
pub fn authorize_somewhere(principal: &Principal, action: Action) -> Result<(), Denied> {
    let Principal::Known(credential) = principal else { return authorize(principal, action, Resource::Node) };
    let granted = credential.oidc_grants.iter().find(|(role, _)| grants(*role).contains(&action));
    let hub = granted.map_or(credential.hubs.first(), |(_, hub)| hub.as_ref());
    authorize(principal, action, Resource::Hub(hub.map_or("", String::as_str)))
}

/// Whether `principal` may view, create and revoke a credential for these task hubs (empty means all). A
/// principal cannot grant access beyond its own.
pub fn authorize_credential(principal: &Principal, hubs: &[String]) -> Result<(), Denied> {
    if hubs.is_empty() {
        return authorize(principal, Action::Secure, Resource::Node);
    }
    hubs.iter().try_for_each(|hub| authorize(principal, Action::Secure, Resource::Hub(hub)))
}

/// A credential scoped to task hubs grants no access to other resources.
fn is_within(credential: &CredentialView, resource: Resource<'_>) -> bool {
    match resource {
        Resource::Node => credential.hubs.is_empty(),
        Resource::Hub(hub) | Resource::Instance(hub, _) => {
            credential.hubs.is_empty() || credential.hubs.iter().any(|known| known == hub)
        }
    }
}

#[cold]
fn denied(principal: &Principal, action: Action, resource: Resource<'_>) -> Denied {
    let on = match resource {
        Resource::Node => "this installation".to_owned(),
        Resource::Hub("") => "any task hub".to_owned(),
        Resource::Hub(hub) | Resource::Instance(hub, _) => {
            format!("task hub {:?}", hub.chars().take(64).collect::<String>())
        }
    };
    Denied { name: principal.name().to_owned(), action, on }
}
