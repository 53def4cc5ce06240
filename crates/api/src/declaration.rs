//! What an operation's declaration states besides its types: route, permission, policy and protocol details.

pub(crate) use std::time::Duration;

pub(crate) use engine::catalog::AdminOp;

/// The part of a declaration that does not depend on the operation's types.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Declaration {
    /// Name of the operation's type.
    pub name: &'static str,
    /// Lines of the doc comment. The first paragraph is the OpenAPI summary.
    pub doc: &'static [&'static str],
    /// HTTP method.
    pub method: &'static str,
    /// Path template.
    pub path: &'static str,
    /// The parameters of the path, in order.
    pub parameters: &'static [(&'static str, ParameterKind)],
    /// Whether it has query parameters. Without them, a write refuses a query.
    pub has_query: bool,
    /// Whether some of its requests change nothing.
    pub has_dry_run: bool,
    /// The OpenAPI tag.
    pub tag: &'static str,
    /// The OpenAPI operation id, if it is not the type's name in camel case.
    pub id: Option<&'static str>,
    /// The permission that every request needs. A handler checks any further one that the input calls for.
    pub need: Need,
    /// How the change lock, two-person approval and the audit log cover it.
    pub policy: Policy,
    /// Whether it can end instances with only the permission to write. A role's refusal is then audited.
    pub ends_instances: bool,
    /// The request body.
    pub input: Input,
    /// The optional headers that the reference lists.
    pub headers: &'static [Header],
    /// Statuses of success, with descriptions that may be empty. The first is the usual one.
    pub statuses: &'static [(u16, &'static str)],
    /// How long the server may hold a request, which a client adds to its timeout.
    pub wait: Duration,
}

impl Declaration {
    /// The values of the keys that a declaration omits.
    pub(crate) const DEFAULT: Self = Self {
        name: "",
        doc: &[],
        method: "",
        path: "",
        parameters: &[],
        has_query: false,
        has_dry_run: false,
        tag: "",
        id: None,
        need: Need::Authenticated,
        policy: Policy::None,
        ends_instances: false,
        input: Input::None,
        headers: &[],
        statuses: &[(200, "")],
        wait: Duration::ZERO,
    };
}

/// The wait of a request that reads or writes the backup store a few times.
pub(crate) const STORE_WAIT: Duration = Duration::from_secs(60);
/// The wait of a request that may upload or read a whole archive. The server's own timeout reports a slow store.
pub(crate) const TRANSFER_WAIT: Duration = Duration::from_secs(300);

/// The type of a path parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParameterKind {
    /// Any text.
    Text,
    /// A number of 32 bits.
    U32,
    /// A number of 64 bits.
    U64,
}

/// A permission that a role can grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Check that a task hub accepts calls.
    Connect,
    /// Read metrics, health and status, which hold no payload, tag or failure of an instance.
    Monitor,
    /// Read instances, their payloads and histories, hubs and nodes.
    Read,
    /// Read an instance's history, as a worker must to replay it.
    Replay,
    /// Start, signal, suspend, resume and terminate instances.
    Write,
    /// Remove instances.
    Purge,
    /// Receive and complete work items.
    Work,
    /// Create, change and delete task hubs, and upgrade the cluster.
    Administer,
    /// Take the steps of a runbook: move work and replicas, remove nodes, freeze and thaw, and check backups.
    Repair,
    /// Perform irreversible operations.
    Recover,
    /// Manage credentials and read the audit log.
    Secure,
    /// Manage hosted services, which run code on the nodes.
    Deploy,
    /// Forward requests, work and waits for clients and workers that another node has authorised.
    Relay,
}

/// The permission that a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// None: the route serves documentation or a probe.
    Nothing,
    /// Any valid credential.
    Authenticated,
    /// The action, cluster-wide.
    Node(Action),
    /// The action on the task hub named in the request.
    Hub(Action),
    /// The first action on that hub, or the second in the case that the text describes. The handler checks which.
    HubOr(Action, Action, &'static str),
    /// The action on at least one hub. The handler determines which.
    Somewhere(Action),
}

impl Need {
    /// The action, or the first of two.
    pub fn action(self) -> Option<Action> {
        match self {
            Self::Nothing | Self::Authenticated => None,
            Self::Node(it) | Self::Hub(it) | Self::HubOr(it, ..) | Self::Somewhere(it) => Some(it),
        }
    }
}

/// Names an operation's row in the catalog's policy table, which holds its audit verb, lock rule and approval rule.
///
/// The catalog enforces a row when it applies the operation's command or audit event. A dry run has neither, so the
/// node checks the lock for an operation that offers one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// No row: a read, or a write to a hub's data.
    None,
    /// This row covers every request.
    Always(AdminOp),
    /// A request that would change nothing passes the lock, so the handler checks it once it knows.
    IfChanged(AdminOp),
    /// The input selects one of several rows.
    PerRequest,
}

/// The body of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// None. A write refuses one, so that a misplaced `dry_run` never runs for real.
    None,
    /// A JSON object.
    Object,
    /// A JSON object that the reference requires. An empty body counts as `{}`.
    ObjectOrEmpty,
    /// A JSON object. An empty body and `null` count as `{}`.
    OptionalObject,
    /// Any JSON, kept verbatim, with its description.
    Payload(&'static str),
    /// A payload that may be absent.
    OptionalPayload(&'static str),
}

/// An optional request header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Header {
    /// `Idempotency-Key`: requests with the same key are applied once.
    IdempotencyKey,
    /// `Outlast-When-Unreachable`: the node may queue the write, and then responds with 202.
    WhenUnreachable,
    /// `Outlast-Age-Max`: the node may read its local replica.
    AgeMax,
}
