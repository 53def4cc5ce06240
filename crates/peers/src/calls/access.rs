//! Wire encoding of credentials and audit events.
//!
//! Hubs, nodes and placements are encoded in `engine::catalog::encoding`.

use bytes::Bytes;
use engine::catalog::{AuditEventView, AuditPage, CredentialView, Link, Outcome, Role};
use engine::time::StoredTimestamp;

use super::{Malformed, Read, all, moment, time};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireCredential {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    secret_hash: Bytes,
    #[prost(enumeration = "Role", repeated, tag = "3")]
    roles: Vec<i32>,
    #[prost(string, repeated, tag = "4")]
    hubs: Vec<String>,
    #[prost(message, required, tag = "5")]
    created: StoredTimestamp,
    #[prost(message, optional, tag = "6")]
    expires: Option<StoredTimestamp>,
    /// Older nodes omit it.
    #[prost(string, optional, tag = "7")]
    app: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireAuditPage {
    #[prost(message, repeated, tag = "1")]
    audit_events: Vec<WireAuditEvent>,
    #[prost(uint64, tag = "2")]
    last: u64,
    #[prost(bytes = "bytes", tag = "3")]
    last_hash: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireAuditEvent {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(message, required, tag = "2")]
    at: StoredTimestamp,
    #[prost(string, tag = "3")]
    by: String,
    #[prost(string, tag = "4")]
    verb: String,
    #[prost(string, tag = "5")]
    on: String,
    #[prost(string, tag = "6")]
    detail: String,
    #[prost(enumeration = "Outcome", tag = "7")]
    outcome: i32,
    #[prost(bytes = "bytes", tag = "8")]
    hash: Bytes,
}

impl From<&CredentialView> for WireCredential {
    fn from(view: &CredentialView) -> Self {
        Self {
            name: view.name.clone(),
            secret_hash: view.secret_hash.clone(),
            roles: view.roles.iter().map(|role| (*role).into()).collect(),
            hubs: view.hubs.clone(),
            created: view.created.into(),
            expires: moment(view.expires),
            app: Some(view.app.clone()),
        }
    }
}

impl WireCredential {
    /// A role that this version does not know grants nothing here.
    pub(super) fn read(self) -> Read<CredentialView> {
        Ok(CredentialView {
            roles: self.roles().collect(),
            app: self.app.unwrap_or_else(|| self.name.clone()),
            name: self.name,
            secret_hash: self.secret_hash,
            hubs: self.hubs,
            created: self.created.into(),
            expires: time(self.expires),
            oidc_grants: Vec::new(),
        })
    }
}

impl From<&AuditPage> for WireAuditPage {
    fn from(page: &AuditPage) -> Self {
        Self {
            audit_events: page.audit_events.iter().map(WireAuditEvent::from).collect(),
            last: page.last.number,
            last_hash: page.last.hash.clone(),
        }
    }
}

impl WireAuditPage {
    pub(super) fn read(self) -> Read<AuditPage> {
        let last = Link { number: self.last, hash: self.last_hash };
        Ok(AuditPage { audit_events: all(self.audit_events, WireAuditEvent::read)?, last })
    }
}

impl From<&AuditEventView> for WireAuditEvent {
    fn from(audit_event: &AuditEventView) -> Self {
        Self {
            number: audit_event.number,
            at: audit_event.at.into(),
            by: audit_event.by.clone(),
            verb: audit_event.verb.clone(),
            on: audit_event.on.clone(),
            detail: audit_event.detail.clone(),
            outcome: audit_event.outcome.into(),
            hash: audit_event.hash.clone(),
        }
    }
}

impl WireAuditEvent {
    fn read(self) -> Read<AuditEventView> {
        let outcome = Outcome::try_from(self.outcome);
        Ok(AuditEventView {
            number: self.number,
            at: self.at.into(),
            by: self.by,
            verb: self.verb,
            on: self.on,
            detail: self.detail,
            outcome: outcome.map_err(|_| Malformed("unknown audit event outcome"))?,
            hash: self.hash,
        })
    }
}
