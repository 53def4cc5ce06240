//! Handlers for credentials, approvals and the audit log.
//!
//! A token is generated here and returned once. Only its hash is stored.

use api::{
    Action, Approval, ApprovalList, ApproveRequest, AuditEventList, AuthMethod, Credential,
    CredentialCreated, CredentialList, ListApprovals, ListAuditEvents, ListCredentials, RejectRequest,
    RevokeCredential, RoleName, SCHEMA,
};
use engine::catalog::{
    self, Approve, CREDENTIALS_MAX, Command, CreateCredential, CredentialView, Refusal, Reject,
    RemoveCredential, Reply, Role,
};
use engine::time::Timestamp;
use node::catalog::access::{audited, barred};
use node::catalog::credentials::{TOKEN_PREFIX, token_hash};
use operations::admin::audit;
use operations::admin::convert::{resolve_time, time};
use runtime::auth::{ROLES, Resource, authorize_credential, role_name};
use runtime::observe::codes;

use super::App;
use super::adapter::route;
use super::extract::{page_size, parse_name};
use super::problem::Problem;
use super::route_table::Route;
use super::stale_reads::ReadMode;

/// The audit log's names for loopback callers, nodes, the join token and the cluster's own actions.
const RESERVED_NAMES: [&str; 10] = [
    "local",
    "node",
    "outlast",
    "join-token",
    "bootstrap",
    "cluster-recover",
    "data_loss_handler",
    "drill_cleanup",
    "drill_guard",
    "quorum_loss_wait",
];

/// Whether a caller without a stored credential can have this name.
fn is_reserved(name: &str) -> bool {
    RESERVED_NAMES.contains(&name)
        || runtime::oidc::person(name).is_some()
        || name.strip_prefix("service.").is_some_and(catalog::is_hub_name)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(create),
        route(revoke),
        route(approvals),
        route(approve),
        route(reject),
        route(audit),
    ]
}

async fn list(app: App, _: ListCredentials) -> Result<CredentialList, Problem> {
    let credentials = manageable_credentials(&app).await?;
    Ok(CredentialList { schema: SCHEMA, credentials: credentials.iter().map(credential).collect() })
}

async fn create(
    app: App,
    api::CreateCredential { body: new }: api::CreateCredential,
) -> Result<CredentialCreated, Problem> {
    // A certificate can have several names and authenticates as the first matching credential. A new
    // credential could therefore override its holder's permissions on other hubs.
    let touched = if new.proof == AuthMethod::Certificate { &[] } else { new.hubs.as_slice() };
    authorize_credential(&app.caller()?, touched)?;
    if new.roles.len() > ROLES.len() {
        return Err(Problem::new(&codes::BODY_INVALID, "a role is named more than once"));
    }
    if is_reserved(&new.name) {
        let detail = format!(
            "the name {:?} is reserved by the audit log for another caller; choose another",
            new.name
        );
        return Err(Problem::new(&codes::BODY_INVALID, detail));
    }
    if new.app.as_deref() == Some("") {
        return Err(Problem::new(
            &codes::CREDENTIAL_INVALID,
            "app must not be empty; omit it to use the credential's name",
        ));
    }
    let expires = new.expires_at.as_deref().map(|text| {
        let time = resolve_time("expires_at", text, app.api.now());
        time.map_err(|error| Problem::new(&codes::BODY_INVALID, error.to_string()))
    });
    // Two ids are 256 random bits.
    let token = (new.proof == AuthMethod::Token)
        .then(|| format!("{TOKEN_PREFIX}{}{}", app.api.fresh_id(), app.api.fresh_id()));
    let command = Command::CreateCredential(CreateCredential {
        name: new.name.clone(),
        secret_hash: token.as_deref().map(|token| token_hash(token).to_vec()).unwrap_or_default().into(),
        roles: new.roles.into_iter().map(|name| role(name).into()).collect(),
        hubs: new.hubs,
        app: new.app.unwrap_or_default(),
        expires: expires.transpose()?.map(Into::into),
    });
    change(&app, command, &new.name).await?;
    Ok(CredentialCreated { schema: SCHEMA, name: new.name, token })
}

async fn revoke(app: App, RevokeCredential { name }: RevokeCredential) -> Result<(), Problem> {
    let name = parse_name("name", &name)?;
    let is_for_all = authorize_credential(&app.caller()?, &[]).is_ok();
    if !is_for_all && manageable_credentials(&app).await?.iter().all(|known| known.name != name) {
        return Err(refused(Refusal::NotFound, &name, 0));
    }
    change(&app, Command::RemoveCredential(RemoveCredential { name: name.clone() }), &name).await?;
    Ok(())
}

/// The credentials that the caller may manage.
async fn manageable_credentials(app: &App) -> Result<Vec<CredentialView>, Problem> {
    let caller = app.caller()?;
    let mut credentials = app.node()?.catalog().credentials().await?;
    credentials.retain(|known| authorize_credential(&caller, &known.hubs).is_ok());
    Ok(credentials)
}

async fn change(app: &App, command: Command, name: &str) -> Result<(), Problem> {
    let reply = app.api.change_access(audited(app.caller()?.name(), command)).await?;
    let Reply::Refused(refusal) = reply else { return Ok(()) };
    let count =
        if refusal == Refusal::Invalid { app.node()?.catalog().credentials().await?.len() } else { 0 };
    Err(refused(refusal, name, count))
}

/// Explains a rejected credential change. `count` is the number of existing credentials.
fn refused(refusal: Refusal, name: &str, count: usize) -> Problem {
    match refusal {
        Refusal::NotFound => {
            Problem::new(&codes::CREDENTIAL_NOT_FOUND, format!("there is no credential {name:?}"))
        }
        Refusal::Exists => Problem::new(&codes::CREDENTIAL_EXISTS, format!("{name:?} exists")),
        Refusal::Invalid if count >= CREDENTIALS_MAX as usize => {
            let detail = format!(
                "the limit of {count} credentials is reached; find expired ones with `outlast \
                 credential list` and remove them with `outlast credential revoke NAME`"
            );
            Problem::new(&codes::CREDENTIAL_INVALID, detail)
        }
        _ => Problem::new(&codes::CREDENTIAL_INVALID, format!("credential {name:?} is invalid")),
    }
}

async fn approvals(app: App, _: ListApprovals) -> Result<ApprovalList, Problem> {
    let (now, caller) = (app.api.now(), app.caller()?);
    let sees_all = app.allow(Action::Recover, Resource::Node).is_ok();
    let mut waiting = app.node()?.catalog().approvals().await?;
    waiting.retain(|row| Timestamp::from(row.expires) > now && (sees_all || row.by == caller.name()));
    Ok(ApprovalList { schema: SCHEMA, approvals: waiting.into_iter().map(approval).collect() })
}

async fn approve(app: App, ApproveRequest { number }: ApproveRequest) -> Result<(), Problem> {
    let caller = app.caller()?;
    if let Some(providers) = app.api.access().oidc.get() {
        let waiting = app.node()?.catalog().approvals().await?;
        let request = waiting.iter().find(|it| it.number == number).ok_or_else(|| no_request(number))?;
        if let Some(why) =
            providers.approval_conflict(&request.by, caller.name()).filter(|_| request.by != caller.name())
        {
            return Err(Problem::new(&codes::APPROVAL_IMPOSSIBLE, why));
        }
    }
    decide(&app, number, Command::Approve(Approve { number })).await
}

async fn reject(app: App, RejectRequest { number }: RejectRequest) -> Result<(), Problem> {
    let waiting = app.node()?.catalog().approvals().await?;
    let request = waiting.iter().find(|it| it.number == number).ok_or_else(|| no_request(number))?;
    if request.by != app.caller()?.name() {
        app.allow(Action::Recover, Resource::Node)?;
    }
    decide(&app, number, Command::Reject(Reject { number })).await
}

async fn decide(app: &App, number: u64, decision: Command) -> Result<(), Problem> {
    match app.api.change_access(audited(app.caller()?.name(), decision)).await? {
        Reply::Refused(Refusal::NotFound) => Err(no_request(number)),
        Reply::Refused(refusal) => Err(Problem::new(barred(refusal), refusal.to_string())),
        _ => Ok(()),
    }
}

fn no_request(number: u64) -> Problem {
    Problem::new(
        &codes::APPROVAL_IMPOSSIBLE,
        format!("approval request {number} does not exist or has expired"),
    )
}

async fn audit(
    app: App,
    ListAuditEvents { query }: ListAuditEvents,
    read_mode: ReadMode,
) -> Result<AuditEventList, Problem> {
    let (after, limit) = (query.after.unwrap_or(0), page_size(query.limit)?);
    if i64::try_from(after).is_err() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, format!("after: {after} is out of range")));
    }
    let read = Box::pin(async {
        let page = app.node()?.catalog().audit_events(after, limit).await?;
        // Names are optional, so a failed layout read must not hide the log.
        Ok((page, app.node()?.layouts().read().await.unwrap_or_default()))
    });
    let ((page, layout), as_of) = read_mode.read_catalog(&app, read).await?;
    let events = page.audit_events.iter().map(|view| audit::to_event(view, &layout)).collect();
    Ok(AuditEventList { schema: SCHEMA, events, last: audit::to_checkpoint(&page.last), as_of })
}

fn role(name: RoleName) -> Role {
    match name {
        RoleName::Viewer => Role::Viewer,
        RoleName::Worker => Role::Worker,
        RoleName::Client => Role::Client,
        RoleName::Operator => Role::Operator,
        RoleName::RecoveryAdmin => Role::RecoveryAdmin,
        RoleName::SecurityAdmin => Role::SecurityAdmin,
        RoleName::Deployer => Role::Deployer,
        RoleName::Monitor => Role::Monitor,
    }
}

pub(super) fn credential(view: &CredentialView) -> Credential {
    let has = |role: &Role| view.roles.contains(role);
    Credential {
        name: view.name.clone(),
        proof: if !view.oidc_grants.is_empty() {
            "oidc"
        } else if view.secret_hash.is_empty() {
            "certificate"
        } else {
            "token"
        }
        .to_owned(),
        roles: ROLES.into_iter().filter(has).map(|role| role_name(role).to_owned()).collect(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_limit_error_explains_how_to_free_a_slot() {
        let describe = |count| refused(Refusal::Invalid, "ann", count).detail().to_owned();
        assert!(describe(1_000).starts_with("the limit of 1000 credentials is reached; find expired"));
        assert_eq!(describe(999), "credential \"ann\" is invalid");
    }
}
