//! Creates, lists and revokes client credentials.
//!
//! A caller authenticates with a token, of which only the secret's hash is stored, or with a
//! certificate that names the credential. `ingress` authenticates and authorises; expiry is checked
//! against the server's clock.

use bytes::Bytes;

use crate::catalog::rows::{self, CredentialRow, credential_key};
use crate::catalog::{Refusal, Reply, State, is_hub_name, is_node_name, lease};
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// Maximum credentials per cluster, since every node holds all of them.
pub const CREDENTIALS_MAX: u32 = 1_000;
/// Bytes of the hash of a token's secret.
pub const SECRET_HASH_BYTES: usize = 32;
/// Maximum task hubs per credential.
const HUBS_MAX: usize = 64;

/// A credential's role. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Role {
    /// Has read-only access.
    Viewer = 1,
    /// Receives and completes work items.
    Worker = 2,
    /// Starts instances and acts on them.
    Client = 3,
    /// Manages hubs, nodes and cleanup.
    Operator = 4,
    /// Performs irreversible operations.
    RecoveryAdmin = 5,
    /// Manages credentials and reads the audit log. Cannot read instances.
    SecurityAdmin = 6,
    /// Manages hosted services, and so runs code on the nodes. From cluster version 5 on.
    /// Number 7 stays invalid, as the format tests record.
    Deployer = 8,
    /// Reads metrics, health and status, and nothing that an application has stored. From cluster version 7 on.
    Monitor = 9,
}

/// The first cluster version with [`Role::Monitor`].
pub(super) const MONITOR_SINCE: u32 = 7;

/// Creates a credential.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateCredential {
    /// The holder's name; see [`is_node_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// The hash of a token's secret. If empty, the holder authenticates with a certificate that contains the name.
    #[prost(bytes = "bytes", tag = "2")]
    pub secret_hash: Bytes,
    /// The granted roles; at least one.
    #[prost(enumeration = "Role", repeated, tag = "3")]
    pub roles: Vec<i32>,
    /// The allowed task hubs. Empty allows all hubs and cluster-wide operations.
    #[prost(string, repeated, tag = "4")]
    pub hubs: Vec<String>,
    /// The expiry time, if any.
    #[prost(message, optional, tag = "5")]
    pub expires: Option<StoredTimestamp>,
    /// The app of the holder's workers. Empty selects a separate app named after the holder.
    #[prost(string, tag = "6")]
    pub app: String,
}

/// Revokes a credential.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveCredential {
    /// The credential to revoke.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// A credential's current state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialView {
    /// The holder's name.
    pub name: String,
    /// The hash of the token's secret; empty for certificate authentication.
    pub secret_hash: Bytes,
    /// The granted roles.
    pub roles: Vec<Role>,
    /// The allowed task hubs; empty allows all.
    pub hubs: Vec<String>,
    /// When it was created.
    pub created: Timestamp,
    /// The expiry time, if any.
    pub expires: Option<Timestamp>,
    /// The app of the holder's workers. Never empty, and shared between credentials only if set
    /// explicitly.
    pub app: String,
    /// For an OIDC token, each role with the hub that it is limited to, if any. `roles` and `hubs` are then their
    /// unions. Empty for other credentials.
    pub oidc_grants: Vec<(Role, Option<String>)>,
}

fn is_allowed(command: &CreateCredential) -> bool {
    let is_role = |role: &i32| Role::try_from(*role).is_ok();
    is_node_name(&command.name)
        && lease::is_app(&command.app)
        && (command.secret_hash.is_empty() || command.secret_hash.len() == SECRET_HASH_BYTES)
        && !command.roles.is_empty()
        && command.roles.iter().all(is_role)
        && command.hubs.len() <= HUBS_MAX
        && command.hubs.iter().all(|hub| is_hub_name(hub))
}

impl State<'_> {
    pub(super) fn create_credential(&mut self, command: &CreateCredential) -> Loaded<Reply> {
        if !is_allowed(command) || self.meta.credentials >= CREDENTIALS_MAX {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        let key = credential_key(&command.name);
        if self.tx.get::<CredentialRow>(&key)?.is_some() {
            return Ok(Reply::Refused(Refusal::Exists));
        }
        let row = CredentialRow {
            name: command.name.clone(),
            secret_hash: command.secret_hash.clone(),
            roles: command.roles.clone(),
            hubs: command.hubs.clone(),
            created: self.at.into(),
            expires: command.expires,
            app: command.app.clone(),
        };
        self.tx.put(key, &row)?;
        self.meta.credentials += 1;
        Ok(Reply::Noted)
    }

    pub(super) fn remove_credential(&mut self, name: &str) -> Loaded<Reply> {
        let key = credential_key(name);
        if self.tx.get::<CredentialRow>(&key)?.is_none() {
            return Ok(Reply::Refused(Refusal::NotFound));
        }
        self.tx.remove(key)?;
        self.meta.credentials = self.meta.credentials.saturating_sub(1);
        self.forget_approvals_of(name)?;
        Ok(Reply::Noted)
    }
}

/// All credentials, in order of their names.
pub fn credentials(rows: &WorkingSet) -> Result<Vec<CredentialView>, Needs> {
    let all = Range::all(KeyBuilder::table(rows::CREDENTIAL), CREDENTIALS_MAX as usize);
    let page = Transaction::new(rows).range(&all)?;
    Ok(page.iter().map(|(_, bytes)| decode::<CredentialRow>(bytes).view()).collect())
}
