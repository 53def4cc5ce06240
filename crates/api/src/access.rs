//! Credentials, two-person approvals and the audit log.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::AsOf;
use crate::args;
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "access";

    /// Lists credentials.
    ///
    /// A caller scoped to some task hubs sees only credentials limited to those hubs.
    ListCredentials = GET "/api/v1/credentials" {
        fn list_credentials() -> CredentialList;
        need: Need::Somewhere(Action::Secure),
    }

    /// Creates a credential.
    ///
    /// The token is returned only in this response.
    CreateCredential = POST "/api/v1/credentials" {
        fn create_credential() -> CredentialCreated, body: NewCredential;
        need: Need::Somewhere(Action::Secure),
        policy: Policy::Always(AdminOp::CreateCredential),
        statuses: &[(201, "")],
    }

    /// Revokes a credential.
    ///
    /// All nodes reject it within seconds and end its open calls.
    RevokeCredential = DELETE "/api/v1/credentials/{name}" {
        fn revoke_credential(name: String) -> ();
        need: Need::Somewhere(Action::Secure),
        policy: Policy::Always(AdminOp::RevokeCredential),
        statuses: &[(204, "Revoked")],
    }

    /// Lists open two-person approval requests.
    ///
    /// A recovery-admin sees all of them, and any other caller their own.
    ListApprovals = GET "/api/v1/approvals" {
        fn list_approvals() -> ApprovalList;
        need: Need::Somewhere(Action::Read),
    }

    /// Approves another person's request.
    ///
    /// The requester must then repeat the operation.
    ApproveRequest = POST "/api/v1/approvals/{number}" {
        fn approve(number: u64) -> ();
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::Approve),
        statuses: &[(204, "Approved")],
        id: Some("approve"),
    }

    /// Rejects a request, or withdraws the caller's own.
    ///
    /// Only a recovery-admin may reject another person's. An approval that has not been used ends too.
    RejectRequest = DELETE "/api/v1/approvals/{number}" {
        fn reject_request(number: u64) -> ();
        need: Need::Somewhere(Action::Read),
        policy: Policy::Always(AdminOp::Reject),
        statuses: &[(204, "Rejected")],
    }

    /// Lists audit events.
    ///
    /// Each event's hash covers the previous one.
    ListAuditEvents = GET "/api/v1/audit" {
        fn list_audit_events() -> AuditEventList, query: AuditQuery;
        need: Need::Node(Action::Secure),
        headers: &[Header::AgeMax],
        id: Some("listDeeds"),
    }
}

/// A client identity and its permissions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Credential {
    /// Name of the credential.
    pub name: String,
    /// Authentication method: `token`, `certificate` or `oidc`.
    pub proof: String,
    /// Granted roles.
    pub roles: Vec<String>,
    /// Task hubs the roles apply to. Empty means all hubs and cluster-wide operations.
    pub hubs: Vec<String>,
    /// App that workers using this credential belong to.
    pub app: String,
    /// Creation time.
    pub created_at: String,
    /// Expiry time. Absent if the credential never expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// The credentials that the caller may manage.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CredentialList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by name.
    pub credentials: Vec<Credential>,
}

/// Request to create a credential.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NewCredential {
    /// 1 to 64 letters, digits, `-`, `_` or `.`. For certificate authentication, a name in the certificate.
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9._-]+$")]
    pub name: String,
    /// Roles to grant.
    #[schema(min_items = 1, max_items = 8)]
    #[arg(long = "role", required = true, value_name = "ROLE", value_parser = args::variant::<RoleName>())]
    pub roles: Vec<RoleName>,
    /// Task hubs the roles apply to. Absent or empty means all hubs and cluster-wide operations.
    #[serde(default)]
    #[schema(max_items = 64)]
    #[arg(
        long = "for-hub",
        value_name = "HUB",
        help = "Restrict the credential to this task hub, as --hub does"
    )]
    pub hubs: Vec<String>,
    /// App that workers using this credential belong to. Defaults to the credential's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9._-]+$")]
    #[arg(long)]
    pub app: Option<String>,
    /// Expiry time (RFC 3339). By default the credential never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    #[arg(skip)]
    pub expires_at: Option<String>,
    /// Authentication method. Defaults to `token`.
    #[serde(default)]
    #[arg(skip)]
    pub proof: AuthMethod,
}

/// How a client authenticates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Proof)]
pub enum AuthMethod {
    /// A bearer token, generated when the credential is created.
    #[default]
    Token,
    /// A client certificate issued by `tls.client_ca` that contains the credential's name.
    Certificate,
}

keywords!(AuthMethod { Token: "token", Certificate: "certificate" });

/// A role that a credential can hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum RoleName {
    /// Read-only access.
    #[default]
    Viewer,
    /// Receives and completes work items.
    Worker,
    /// Starts and manages instances.
    Client,
    /// Administers task hubs and nodes.
    Operator,
    /// Performs irreversible operations.
    RecoveryAdmin,
    /// Manages credentials and reads the audit log.
    SecurityAdmin,
    /// Manages hosted services, which run code on the nodes.
    Deployer,
    /// Reads metrics, health and status, and no payloads.
    Monitor,
}

keywords!(RoleName {
    Viewer: "viewer",
    Worker: "worker",
    Client: "client",
    Operator: "operator",
    RecoveryAdmin: "recovery-admin",
    SecurityAdmin: "security-admin",
    Deployer: "deployer",
    Monitor: "monitor"
});

/// A newly created credential.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CredentialCreated {
    /// Version of the response format.
    pub schema: u32,
    /// Name of the credential.
    pub name: String,
    /// The bearer token. It is returned only once. Absent for certificate authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// An operation that requires two-person approval.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Approval {
    /// Identifies the request when approving it.
    pub number: u64,
    /// The requester.
    pub by: String,
    /// The operation, as named in the audit log.
    pub verb: String,
    /// Target of the operation.
    pub on: String,
    /// Arguments of the operation.
    pub detail: String,
    /// Deadline for executing the operation.
    pub expires_at: String,
    /// The approver. Absent until it is approved.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub approved_by: String,
}

/// Open approval requests.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ApprovalList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by number.
    pub approvals: Vec<Approval>,
}

/// An entry of the audit log.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Deed)]
pub struct AuditEvent {
    /// Sequence number, starting at 1, without gaps.
    pub number: u64,
    /// Time of the event.
    pub at: String,
    /// The actor: a credential name, or `local`.
    pub by: String,
    /// The operation.
    pub verb: String,
    /// Target of the operation.
    pub on: String,
    /// Name of the target, if `on` holds the ID of a task hub or node that still exists. Not covered by the
    /// hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_name: Option<String>,
    /// Arguments of the operation.
    pub detail: String,
    /// `done`, `unchanged`, `refused`, or `asked` (awaiting two-person approval).
    pub outcome: String,
    /// Hex-encoded SHA-256 of this event and the previous event's hash.
    pub hash: String,
}

/// A page of the audit log.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = DeedList)]
pub struct AuditEventList {
    /// Version of the response format.
    pub schema: u32,
    /// Events, oldest first.
    #[serde(rename = "deeds")]
    pub events: Vec<AuditEvent>,
    /// The newest event of the whole log.
    pub last: AuditCheckpoint,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// A position in the audit log. Store it elsewhere to detect later tampering. Number 0 precedes the first
/// event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = DeedMark)]
pub struct AuditCheckpoint {
    /// Sequence number of the event.
    pub number: u64,
    /// Hash of the event.
    pub hash: String,
}

/// Selects a page of the audit log.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// Return events after this sequence number. Defaults to 0.
    pub after: Option<u64>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
}
