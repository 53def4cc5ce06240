//! The handlers about credentials and the audit log.
//!
//! Not here: shapes (`super`). A token is made here, shown once, and kept as a hash alone.

use api::{
    Approval, ApprovalList, AuditEventList, AuditQuery, AuthMethod, Credential, CredentialCreated,
    CredentialList, NewCredential, RoleName, SCHEMA,
};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::catalog::{
    self, Approve, CREDENTIALS_MAX, Command, CreateCredential, CredentialView, Refusal, RemoveCredential,
    Reply, Role,
};
use engine::time::Timestamp;
use http::StatusCode;
use server::admin::audit;
use server::admin::convert::time;
use server::auth::{Action, ROLES, Resource, authorize_credential, role_name};
use server::node::access::{audited, barred};
use server::node::credentials::{TOKEN_PREFIX, token_hash};
use server::observe::{codes, rfc3339};

use super::App;
use super::extract::{Json, NamePath, NumberPath, Params, page_size};
use super::permits::{Need, permit};
use super::problem::Problem;
use super::route_table::{Route, declare_routes};

/// What the audit log calls callers at loopback, nodes, the cluster itself, and whoever has the token to join.
const RESERVED_NAMES: [&str; 4] = ["local", "node", "outlast", "join-token"];

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Somewhere(Action::Secure),
        create => Need::Somewhere(Action::Secure),
        revoke => Need::Somewhere(Action::Secure),
        approvals => Need::Node(Action::Recover),
        approve => Need::Node(Action::Recover),
        audit => Need::Node(Action::Secure),
    }
}

/// Everybody who may come in. Who has a say on some task hubs sees those who are let in for no others.
#[utoipa::path(get, path = "/api/v1/credentials", tag = "access", operation_id = "listCredentials", responses((status = 200, body = CredentialList)))]
async fn list(State(app): State<App>) -> Result<JsonBody<CredentialList>, Problem> {
    let credentials = manageable_credentials(&app).await?;
    Ok(JsonBody(CredentialList { schema: SCHEMA, credentials: credentials.iter().map(credential).collect() }))
}

/// Lets somebody in. The answer has his token, which nobody can be told again.
#[utoipa::path(post, path = "/api/v1/credentials", tag = "access", operation_id = "createCredential", request_body = NewCredential, responses((status = 201, body = CredentialCreated)))]
async fn create(State(app): State<App>, Json(new): Json<NewCredential>) -> Result<Response, Problem> {
    // A certificate may have several names, and counts as the first credential that has one: another for it could take
    // from its holder what he may do on other hubs.
    let touched = if new.proof == AuthMethod::Certificate { &[] } else { new.hubs.as_slice() };
    authorize_credential(&app.caller()?, touched)?;
    if new.roles.len() > ROLES.len() {
        return Err(Problem::new(&codes::BODY_INVALID, "a role is named more than once"));
    }
    if RESERVED_NAMES.contains(&new.name.as_str()) {
        let detail = format!("the audit log says {:?} of deeds that no credential has done", new.name);
        return Err(Problem::new(&codes::BODY_INVALID, detail));
    }
    if new.app.as_deref() == Some("") {
        return Err(Problem::new(
            &codes::CREDENTIAL_INVALID,
            "app is empty: leave it out for an app of its own",
        ));
    }
    let expires = new.expires_at.as_deref().map(|text| {
        let time = rfc3339::parse(text).map(|(seconds, nanos)| Timestamp::new(seconds, nanos));
        time.ok_or_else(|| Problem::new(&codes::BODY_INVALID, "expires_at is no time of RFC 3339"))
    });
    // Two ids are 256 random bits.
    let token = (new.proof == AuthMethod::Token)
        .then(|| format!("{TOKEN_PREFIX}{}{}", app.backend.fresh_id(), app.backend.fresh_id()));
    let command = Command::CreateCredential(CreateCredential {
        name: new.name.clone(),
        secret_hash: token.as_deref().map(|token| token_hash(token).to_vec()).unwrap_or_default().into(),
        roles: new.roles.into_iter().map(|name| role(name).into()).collect(),
        hubs: new.hubs,
        app: new.app.unwrap_or_default(),
        expires: expires.transpose()?.map(Into::into),
    });
    change(&app, command, &new.name).await?;
    let created = CredentialCreated { schema: SCHEMA, name: new.name, token };
    Ok((StatusCode::CREATED, JsonBody(created)).into_response())
}

/// Lets somebody in no more, on every node within seconds; what he has open ends.
#[utoipa::path(delete, path = "/api/v1/credentials/{name}", tag = "access", operation_id = "revokeCredential", params(("name" = String, Path)), responses((status = 204, description = "Revoked")))]
async fn revoke(State(app): State<App>, NamePath(name): NamePath) -> Result<StatusCode, Problem> {
    let is_for_all = authorize_credential(&app.caller()?, &[]).is_ok();
    if !is_for_all && manageable_credentials(&app).await?.iter().all(|known| known.name != name) {
        return Err(refused(Refusal::NotFound, &name, 0));
    }
    change(&app, Command::RemoveCredential(RemoveCredential { name: name.clone() }), &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The credentials on which the caller has a say.
async fn manageable_credentials(app: &App) -> Result<Vec<CredentialView>, Problem> {
    let caller = app.caller()?;
    permit(&caller, Need::Somewhere(Action::Secure), "")?;
    let mut credentials = app.backend.credentials().await?;
    credentials.retain(|known| authorize_credential(&caller, &known.hubs).is_ok());
    Ok(credentials)
}

async fn change(app: &App, command: Command, name: &str) -> Result<(), Problem> {
    let reply = app.backend.change_access(audited(app.caller()?.name(), command)).await?;
    let Reply::Refused(refusal) = reply else { return Ok(()) };
    let count = if refusal == Refusal::Invalid { app.backend.credentials().await?.len() } else { 0 };
    Err(refused(refusal, name, count))
}

/// Why a credential was not changed. `count`: how many there are.
fn refused(refusal: Refusal, name: &str, count: usize) -> Problem {
    match refusal {
        Refusal::NotFound => {
            Problem::new(&codes::CREDENTIAL_NOT_FOUND, format!("there is no credential {name:?}"))
        }
        Refusal::Exists => Problem::new(&codes::CREDENTIAL_EXISTS, format!("{name:?} exists")),
        Refusal::Invalid if count >= CREDENTIALS_MAX as usize => {
            let detail = format!(
                "there are {count} credentials, and no more are kept; make room with `outlast credential revoke \
                 NAME`: `outlast credential list` says whose time is over"
            );
            Problem::new(&codes::CREDENTIAL_INVALID, detail)
        }
        _ => Problem::new(&codes::CREDENTIAL_INVALID, format!("{name:?} cannot be created so")),
    }
}

/// Deeds that need a second person, and have not been done.
#[utoipa::path(get, path = "/api/v1/approvals", tag = "access", operation_id = "listApprovals", responses((status = 200, body = ApprovalList)))]
async fn approvals(State(app): State<App>) -> Result<JsonBody<ApprovalList>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let now = app.backend.wall();
    let mut waiting = app.node()?.approvals().await?;
    waiting.retain(|row| Timestamp::from(row.expires) > now);
    Ok(JsonBody(ApprovalList { schema: SCHEMA, approvals: waiting.into_iter().map(approval).collect() }))
}

/// Approves what somebody else wants to do. It is done when that person asks again.
#[utoipa::path(post, path = "/api/v1/approvals/{number}", tag = "access", operation_id = "approve", params(("number" = u64, Path)), responses((status = 204, description = "Approved")))]
async fn approve(State(app): State<App>, NumberPath(number): NumberPath) -> Result<StatusCode, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let approve = audited(app.caller()?.name(), Command::Approve(Approve { number }));
    match app.backend.change_access(approve).await? {
        Reply::Refused(Refusal::NotFound) => {
            let detail = format!("nothing waits under number {number}, or its time is over");
            Err(Problem::new(&codes::APPROVAL_IMPOSSIBLE, detail))
        }
        Reply::Refused(refusal) => Err(Problem::new(barred(refusal), refusal.to_string())),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}

/// Who did what. Each deed has a hash over itself and the one before.
#[utoipa::path(get, path = "/api/v1/audit", tag = "access", operation_id = "listDeeds", params(AuditQuery), responses((status = 200, body = AuditEventList)))]
async fn audit(
    State(app): State<App>,
    Params(query): Params<AuditQuery>,
) -> Result<JsonBody<AuditEventList>, Problem> {
    app.allow(Action::Secure, Resource::Node)?;
    let (after, limit) = (query.after.unwrap_or(0), page_size(query.limit)?);
    if i64::try_from(after).is_err() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, format!("after: {after} is out of range")));
    }
    let page = app.node()?.deeds(after, limit).await?;
    // Names are a help: the log is shown without them too.
    let layout = app.backend.layout().await.unwrap_or_default();
    let events = page.deeds.iter().map(|view| audit::to_event(view, &layout)).collect();
    Ok(JsonBody(AuditEventList { schema: SCHEMA, events, last: audit::to_checkpoint(&page.last) }))
}

fn role(name: RoleName) -> Role {
    match name {
        RoleName::Viewer => Role::Viewer,
        RoleName::Worker => Role::Worker,
        RoleName::Client => Role::Client,
        RoleName::Operator => Role::Operator,
        RoleName::RecoveryAdmin => Role::RecoveryAdmin,
        RoleName::SecurityAdmin => Role::SecurityAdmin,
    }
}

fn credential(view: &CredentialView) -> Credential {
    let has = |role: &Role| view.roles.contains(role);
    Credential {
        name: view.name.clone(),
        proof: if view.secret_hash.is_empty() { "certificate" } else { "token" }.to_owned(),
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
    fn who_finds_no_room_for_a_credential_is_told_how_to_make_some() {
        let told = |count| refused(Refusal::Invalid, "ann", count).detail().to_owned();
        assert!(told(1_000).starts_with("there are 1000 credentials, and no more are kept; make room"));
        assert_eq!(told(999), "\"ann\" cannot be created so");
    }
}
