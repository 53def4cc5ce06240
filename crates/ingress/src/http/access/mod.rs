//! Who may come in, and who did what: shapes of credentials and of the audit log.
//!
//! Not here: proofs (`ingress::auth`) and keeping (`engine::catalog`).

pub(super) mod routes;

use engine::catalog::{self, AuditEventView, Broken, CredentialView, Link, Outcome, Role};
use engine::time::Timestamp;
use serde::{Deserialize, Serialize};
use server::auth::{ROLES, role_name};
use server::hex;
use server::node::layout::Layout;
use server::observe::rfc3339;
use utoipa::ToSchema;

/// Who may come in, for what.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Credential {
    /// What its holder is called.
    pub name: String,
    /// How it is proved: `token` or `certificate`.
    pub proof: &'static str,
    /// What it is for.
    pub roles: Vec<&'static str>,
    /// For which task hubs; empty: for all, and for what belongs to none.
    pub hubs: Vec<String>,
    /// The app that its holder's workers are of.
    pub app: String,
    /// When it was created.
    pub created_at: String,
    /// When it is over; absent: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// All credentials.
#[derive(Debug, Serialize, ToSchema)]
pub struct CredentialList {
    /// The version of this shape.
    pub schema: u32,
    /// By name.
    pub credentials: Vec<Credential>,
}

/// A credential to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCredential {
    /// 1 to 64 letters, digits, `-`, `_` or `.`. Of one that is proved by a certificate: a name in it.
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9._-]+$")]
    pub name: String,
    /// `viewer`, `worker`, `client`, `operator`, `recovery-admin`, `security-admin`.
    #[schema(min_items = 1, max_items = 6)]
    pub roles: Vec<RoleName>,
    /// For which task hubs; absent or empty: for all, and for what belongs to none.
    #[serde(default)]
    #[schema(max_items = 64)]
    pub hubs: Vec<String>,
    /// The app that the holder's workers are of: letters, digits, `-`, `_` or `.`; absent: one of its own, called
    /// like the holder.
    #[serde(default)]
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9._-]+$")]
    pub app: Option<String>,
    /// When it is over, RFC 3339; absent: never.
    #[serde(default)]
    #[schema(format = DateTime)]
    pub expires_at: Option<String>,
    /// `token`, or `certificate`: one of `tls.client_authority` with the name in it.
    #[serde(default)]
    pub proof: Proof,
}

/// How a credential is proved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Proof {
    /// By a token, which is made now.
    #[default]
    Token,
    /// By a client certificate.
    Certificate,
}

/// A role, as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RoleName {
    /// Looks, and changes nothing.
    Viewer,
    /// Takes work and answers it.
    Worker,
    /// Starts instances and acts on them.
    Client,
    /// Runs the installation.
    Operator,
    /// Does what cannot be undone.
    RecoveryAdmin,
    /// Says who may come in, and sees who did what.
    SecurityAdmin,
}

impl From<RoleName> for Role {
    fn from(name: RoleName) -> Self {
        match name {
            RoleName::Viewer => Self::Viewer,
            RoleName::Worker => Self::Worker,
            RoleName::Client => Self::Client,
            RoleName::Operator => Self::Operator,
            RoleName::RecoveryAdmin => Self::RecoveryAdmin,
            RoleName::SecurityAdmin => Self::SecurityAdmin,
        }
    }
}

/// A credential that was created.
#[derive(Debug, Serialize, ToSchema)]
pub struct CredentialCreated {
    /// The version of this shape.
    pub schema: u32,
    /// What its holder is called.
    pub name: String,
    /// Its token, shown this once; absent: it is proved by a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A deed that needs a second person.
#[derive(Debug, Serialize, ToSchema)]
pub struct Approval {
    /// By which it is approved.
    pub number: u64,
    /// Who wants to do it.
    pub by: String,
    /// What, as the audit log calls it.
    pub verb: String,
    /// On what.
    pub on: String,
    /// How.
    pub detail: String,
    /// Until when it may be done.
    pub expires_at: String,
    /// Who has approved it; absent: nobody yet.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub approved_by: String,
}

/// Deeds that need a second person.
#[derive(Debug, Serialize, ToSchema)]
pub struct ApprovalList {
    /// The version of this shape.
    pub schema: u32,
    /// In order of their numbers.
    pub approvals: Vec<Approval>,
}

/// Something that somebody did.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Deed {
    /// Counted from 1, without a gap.
    pub number: u64,
    /// When.
    pub at: String,
    /// Who: the name of a credential, or `local`.
    pub by: String,
    /// What.
    pub verb: String,
    /// On what.
    pub on: String,
    /// The same by name, where `on` has the number of a task hub or a node that the cluster still knows. Not hashed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_name: Option<String>,
    /// How.
    pub detail: String,
    /// `done`, `unchanged`, `refused`, or `asked`: a second person has to approve it.
    pub outcome: String,
    /// SHA-256 over all of this and the hash of the deed before, in hex.
    pub hash: String,
}

/// A page of the audit log.
#[derive(Debug, Serialize, ToSchema)]
pub struct DeedList {
    /// The version of this shape.
    pub schema: u32,
    /// In order.
    pub deeds: Vec<Deed>,
    /// The last deed of all.
    pub last: DeedMark,
}

/// A place in the audit log, to be kept elsewhere and compared. The default is before the first deed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct DeedMark {
    /// The deed's number.
    pub number: u64,
    /// Its hash.
    pub hash: String,
}

impl DeedMark {
    /// The place behind `deed`, if that follows and is as it was written. This is what `outlast audit verify`
    /// asks of each deed, so that it need not trust the server.
    pub fn follow(&self, deed: &Deed) -> Result<Self, Broken> {
        let broken = Broken { number: self.number + 1 };
        let (seconds, nanos) = rfc3339::parse(&deed.at).ok_or(broken)?;
        let outcomes = [Outcome::Done, Outcome::Unchanged, Outcome::Refused, Outcome::Asked];
        let outcome = outcomes.into_iter().find(|outcome| outcome_name(*outcome) == deed.outcome);
        let view = AuditEventView {
            number: deed.number,
            at: Timestamp::new(seconds, nanos),
            by: deed.by.clone(),
            verb: deed.verb.clone(),
            on: deed.on.clone(),
            detail: deed.detail.clone(),
            outcome: outcome.ok_or(broken)?,
            hash: unhex(&deed.hash).ok_or(broken)?.into(),
        };
        let before = Link { number: self.number, hash: unhex(&self.hash).ok_or(broken)?.into() };
        before.follow(&view).map(|next| Self::from(&next))
    }
}

impl From<&Link> for DeedMark {
    fn from(link: &Link) -> Self {
        Self { number: link.number, hash: hex::encode(&link.hash) }
    }
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let pair = |at: usize| text.get(at..at + 2).and_then(|pair| u8::from_str_radix(pair, 16).ok());
    (0..text.len()).step_by(2).map(pair).collect()
}

fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Done => "done",
        Outcome::Unchanged => "unchanged",
        Outcome::Refused => "refused",
        Outcome::Asked => "asked",
    }
}

fn time(at: Timestamp) -> String {
    rfc3339::format(at.seconds(), at.nanos())
}

fn credential(view: &CredentialView) -> Credential {
    let has = |role: &Role| view.roles.contains(role);
    Credential {
        name: view.name.clone(),
        proof: if view.secret_hash.is_empty() { "certificate" } else { "token" },
        roles: ROLES.into_iter().filter(has).map(role_name).collect(),
        hubs: view.hubs.clone(),
        app: view.app.clone(),
        created_at: time(view.created),
        expires_at: view.expires.map(time),
    }
}

fn approval(row: catalog::Approval) -> Approval {
    let catalog::Approval { number, by, verb, on, detail, expires, approved_by } = row;
    Approval { number, by, verb, on, detail, expires_at: time(expires.into()), approved_by }
}

fn deed(view: &AuditEventView, layout: &Layout) -> Deed {
    Deed {
        number: view.number,
        at: time(view.at),
        by: view.by.clone(),
        verb: view.verb.clone(),
        on: view.on.clone(),
        on_name: view.on_by_name(&layout.hubs, &layout.nodes),
        detail: view.detail.clone(),
        outcome: outcome_name(view.outcome).to_owned(),
        hash: hex::encode(&view.hash),
    }
}
