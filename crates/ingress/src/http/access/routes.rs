//! The handlers about credentials and the audit log.
//!
//! Not here: shapes (`super`). A token is made here, shown once, and kept as a hash alone.

use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::catalog::{
    Approve, CREDENTIALS_MAX, Command, CreateCredential, CredentialView, Refusal, RemoveCredential, Reply,
};
use engine::time::Timestamp;
use http::StatusCode;
use serde::Deserialize;
use server::auth::{Action, ROLES, Resource, authorize_credential};
use server::node::access::{audited, barred};
use server::node::credentials::{TOKEN_PREFIX, token_hash};
use server::observe::{codes, rfc3339};
use utoipa::IntoParams;

use super::super::App;
use super::super::extract::{Json, NamePath, NumberPath, Params};
use super::super::model::SCHEMA;
use super::super::permits::{Need, permit};
use super::super::problem::Problem;
use super::{
    ApprovalList, CredentialCreated, CredentialList, DeedList, DeedMark, NewCredential, Proof, approval,
    credential, deed,
};

/// What the audit log calls callers at loopback, nodes, the cluster itself, and whoever has the token to join.
const NAMES_OF_NOBODY: [&str; 4] = ["local", "node", "outlast", "join-token"];

/// Deeds on a page where the caller does not say, and at most.
const PAGE: usize = 100;
const PAGE_MAX: usize = 1_000;

/// Everybody who may come in. Who has a say on some task hubs sees those who are let in for no others.
#[utoipa::path(get, path = "/api/v1/credentials", tag = "access", operation_id = "listCredentials", responses((status = 200, body = CredentialList)))]
pub(in super::super) async fn list(State(app): State<App>) -> Result<JsonBody<CredentialList>, Problem> {
    let credentials = within_reach(&app).await?;
    Ok(JsonBody(CredentialList { schema: SCHEMA, credentials: credentials.iter().map(credential).collect() }))
}

/// Lets somebody in. The answer has his token, which nobody can be told again.
#[utoipa::path(post, path = "/api/v1/credentials", tag = "access", operation_id = "createCredential", request_body = NewCredential, responses((status = 201, body = CredentialCreated)))]
pub(in super::super) async fn create(
    State(app): State<App>,
    Json(new): Json<NewCredential>,
) -> Result<Response, Problem> {
    // A certificate may have several names, and counts as the first credential that has one: another for it could take
    // from its holder what he may do on other hubs.
    let touched = if new.proof == Proof::Certificate { &[] } else { new.hubs.as_slice() };
    authorize_credential(&app.caller()?, touched)?;
    if new.roles.len() > ROLES.len() {
        return Err(Problem::new(&codes::BODY_INVALID, "a role is named more than once"));
    }
    if NAMES_OF_NOBODY.contains(&new.name.as_str()) {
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
    let token = (new.proof == Proof::Token)
        .then(|| format!("{TOKEN_PREFIX}{}{}", app.backend.fresh_id(), app.backend.fresh_id()));
    let command = Command::CreateCredential(CreateCredential {
        name: new.name.clone(),
        secret_hash: token.as_deref().map(|token| token_hash(token).to_vec()).unwrap_or_default().into(),
        roles: new.roles.into_iter().map(|role| engine::catalog::Role::from(role).into()).collect(),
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
pub(in super::super) async fn revoke(
    State(app): State<App>,
    NamePath(name): NamePath,
) -> Result<StatusCode, Problem> {
    let is_for_all = authorize_credential(&app.caller()?, &[]).is_ok();
    if !is_for_all && within_reach(&app).await?.iter().all(|known| known.name != name) {
        return Err(refused(Refusal::NotFound, &name, 0));
    }
    change(&app, Command::RemoveCredential(RemoveCredential { name: name.clone() }), &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The credentials on which the caller has a say.
async fn within_reach(app: &App) -> Result<Vec<CredentialView>, Problem> {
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
pub(in super::super) async fn approvals(State(app): State<App>) -> Result<JsonBody<ApprovalList>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let now = app.backend.wall();
    let mut waiting = app.backend.approvals().await?;
    waiting.retain(|row| Timestamp::from(row.expires) > now);
    Ok(JsonBody(ApprovalList { schema: SCHEMA, approvals: waiting.into_iter().map(approval).collect() }))
}

/// Approves what somebody else wants to do. It is done when that person asks again.
#[utoipa::path(post, path = "/api/v1/approvals/{number}", tag = "access", operation_id = "approve", params(("number" = u64, Path)), responses((status = 204, description = "Approved")))]
pub(in super::super) async fn approve(
    State(app): State<App>,
    NumberPath(number): NumberPath,
) -> Result<StatusCode, Problem> {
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

/// Which page of the audit log.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Auditing {
    /// Deeds after this number; from the first on where absent.
    after: Option<u64>,
    /// Deeds on the page, 1 to 1000; 100 where absent.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// Who did what. Each deed has a hash over itself and the one before.
#[utoipa::path(get, path = "/api/v1/audit", tag = "access", operation_id = "listDeeds", params(Auditing), responses((status = 200, body = DeedList)))]
pub(in super::super) async fn audit(
    State(app): State<App>,
    Params(auditing): Params<Auditing>,
) -> Result<JsonBody<DeedList>, Problem> {
    app.allow(Action::Secure, Resource::Node)?;
    let (after, limit) = (auditing.after.unwrap_or(0), auditing.limit.unwrap_or(PAGE));
    let wrong = |what: String| Err(Problem::new(&codes::PARAMETER_INVALID, what));
    if !(1..=PAGE_MAX).contains(&limit) {
        return wrong(format!("limit: {limit} is not 1 to {PAGE_MAX}"));
    }
    if i64::try_from(after).is_err() {
        return wrong(format!("after: {after} is no number that a deed could have"));
    }
    let page = app.backend.deeds(after, limit).await?;
    // Names are a help: the log is shown without them too.
    let layout = app.backend.layout().await.unwrap_or_default();
    let deeds = page.deeds.iter().map(|view| deed(view, &layout)).collect();
    Ok(JsonBody(DeedList { schema: SCHEMA, deeds, last: DeedMark::from(&page.last) }))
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
