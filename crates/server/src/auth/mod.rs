//! Authorization: the single check that every operation of every protocol goes through.
//!
//! The table below defines the roles; `docs/reference/roles.md` lists them by call and route.
//! [`unauthenticated`] limits connections that have not authenticated. Credentials are stored in
//! `engine::catalog` and verified by `ingress::auth`.

pub mod unauthenticated;

use std::fmt;
use std::sync::Arc;

use engine::catalog::{CredentialView, Role};
use engine::id::{InstanceId, NodeId};

/// Marks requests that a node sends to a caller-supplied address. Nodes reject them, because on a loopback
/// listener they would run as [`Principal::Local`].
pub const PROBE_HEADER: &str = "outlast-probe";

/// The identity of a caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A caller on a listener that requires no credentials.
    Local,
    /// Another node of the cluster, as its session has proved.
    Node(NodeId),
    /// The holder of a credential.
    Known(Arc<CredentialView>),
}

impl Principal {
    /// What the audit log calls them.
    pub fn name(&self) -> &str {
        match self {
            Self::Local => "local",
            Self::Node(_) => "node",
            Self::Known(credential) => &credential.name,
        }
    }
}

/// What is asked, as an operator grants it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// See that a task hub takes calls.
    Connect,
    /// See instances, their values and histories, hubs and nodes.
    Read,
    /// See an instance's past, as who carries it on must.
    Replay,
    /// Start, signal, suspend, resume and end instances.
    Write,
    /// Remove instances.
    Purge,
    /// Take work items and answer them.
    Work,
    /// Create and delete task hubs, drain and remove nodes.
    Administer,
    /// Do what cannot be undone.
    Recover,
    /// Say who may come in, and see who did what.
    Secure,
    /// Manage hosted services, which run code on the nodes.
    Deploy,
    /// Ask, work and wait for other nodes' clients and workers, who were authorised there.
    Relay,
}

/// The target of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The node itself, and what belongs to no task hub.
    Node,
    /// A task hub, by name.
    Hub(&'a str),
    /// An instance of a hub.
    Instance(&'a str, &'a InstanceId),
}

/// All roles, from the one that may least.
pub const ROLES: [Role; 7] = [
    Role::Viewer,
    Role::Worker,
    Role::Client,
    Role::Operator,
    Role::RecoveryAdmin,
    Role::SecurityAdmin,
    Role::Deployer,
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
    }
}

/// What a role lets do. Whatever is not here, it does not.
pub fn grants(role: Role) -> &'static [Action] {
    use Action::{Administer, Connect, Deploy, Purge, Read, Recover, Replay, Secure, Work, Write};
    match role {
        Role::Viewer => &[Connect, Read, Replay],
        Role::Worker => &[Connect, Replay, Work],
        Role::Client => &[Connect, Read, Replay, Write],
        Role::Operator => &[Connect, Read, Replay, Write, Purge, Administer],
        Role::RecoveryAdmin => &[Connect, Read, Recover],
        Role::SecurityAdmin => &[Secure],
        Role::Deployer => &[Connect, Read, Deploy],
    }
}

/// The principal may not do that.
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

/// Whether `principal` may view, create and revoke a credential for these task hubs (empty means all). A
/// principal cannot grant access beyond its own.
pub fn authorize_credential(principal: &Principal, hubs: &[String]) -> Result<(), Denied> {
    if hubs.is_empty() {
        return authorize(principal, Action::Secure, Resource::Node);
    }
    hubs.iter().try_for_each(|hub| authorize(principal, Action::Secure, Resource::Hub(hub)))
}

/// A credential for some task hubs is for nothing else.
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
        Resource::Hub(hub) | Resource::Instance(hub, _) => {
            format!("task hub {:?}", hub.chars().take(64).collect::<String>())
        }
    };
    Denied { name: principal.name().to_owned(), action, on }
}
