//! Maps the claims of a verified token to a credential.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::{CredentialView, is_node_name};
use engine::time::Timestamp;
use serde_json::Value;

use super::TokenError;
use super::names::caller_name;
use crate::auth::ROLES;
use crate::config::Oidc;

/// How far the provider's clock may be ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// The caller must still check the expiry.
pub(super) fn credential(
    claims: &Value,
    config: &Oidc,
    now: Timestamp,
) -> Result<CredentialView, TokenError> {
    let time =
        |name: &str| Some(Timestamp::ZERO.plus(Duration::try_from_secs_f64(claims[name].as_f64()?).ok()?));
    if claims.get("nbf").is_some() && time("nbf").is_none_or(|start| start > now.plus(CLOCK_SKEW)) {
        return Err(TokenError::NotYetValid);
    }
    let text = |path: &str| find(claims, path).as_str().filter(|text| !text.is_empty());
    let subject = text(&config.name_claim).ok_or(TokenError::MissingClaim)?;
    let object = object_id(claims).filter(|_| config.name_claim == "sub");
    let name = caller_name(&config.section, object.unwrap_or(subject));
    let app = match config.app_claim.as_deref().and_then(text) {
        Some(app) if is_node_name(app) => app.to_owned(),
        app => caller_name(&config.section, app.unwrap_or(subject)),
    };
    let held: Vec<&str> = config.role_claims.iter().flat_map(|path| values(claims, path)).collect();
    let rules = config.rules().filter(|rule| held.contains(&rule.value));
    let grants: Vec<_> = rules.map(|rule| (rule.role, rule.hub.map(str::to_owned))).collect();
    if grants.is_empty() {
        return Err(TokenError::NoRole);
    }
    let hubs: Option<BTreeSet<String>> = grants.iter().map(|(_, hub)| hub.clone()).collect();
    Ok(CredentialView {
        name,
        secret_hash: Bytes::new(),
        roles: ROLES.into_iter().filter(|role| grants.iter().any(|grant| grant.0 == *role)).collect(),
        hubs: hubs.into_iter().flatten().collect(),
        created: time("iat").unwrap_or(now),
        expires: Some(time("exp").ok_or(TokenError::MissingClaim)?),
        app,
        oidc_grants: grants,
    })
}

/// Entra ID's name for a person, whose `sub` differs in each application.
pub(super) fn object_id(claims: &Value) -> Option<&str> {
    claims["oid"].as_str().filter(|it| !it.is_empty() && claims["tid"].is_string())
}

/// A claim by its dotted path. The names in the path may contain dots too, as URLs and `kubernetes.io` do.
fn find<'a>(claims: &'a Value, path: &str) -> &'a Value {
    let mut nested = path.match_indices('.').filter_map(|(at, _)| {
        let (name, rest) = path.split_at(at);
        Some(find(claims.get(name)?, rest.strip_prefix('.')?))
    });
    claims.get(path).or_else(|| nested.find(|it| !it.is_null())).unwrap_or(&Value::Null)
}

fn values<'a>(claims: &'a Value, path: &str) -> Vec<&'a str> {
    match find(claims, path) {
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        Value::String(scopes) if ["scope", "scp"].contains(&path) => scopes.split(' ').collect(),
        other => other.as_str().into_iter().collect(),
    }
}

/// Whether the discovery document says that a person's name will differ between the accepted applications.
pub(super) fn has_pairwise_names(document: &Value, config: &Oidc) -> bool {
    let is_entra = values(document, "claims_supported").contains(&"tid");
    let audiences: BTreeSet<_> = config.audience.iter().chain(&config.client_id).collect();
    audiences.len() > 1
        && config.name_claim == "sub"
        && values(document, "subject_types_supported") == ["pairwise"]
        && !is_entra
}
