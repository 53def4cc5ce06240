//! Maps the claims of a verified token to a credential.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::{CredentialView, is_node_name};
use engine::time::Timestamp;
use serde_json::Value;

use super::TokenError;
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
    let name = caller_name(text(&config.name_claim).ok_or(TokenError::MissingClaim)?);
    let app = match config.app_claim.as_deref().and_then(text) {
        Some(app) if is_node_name(app) => app.to_owned(),
        Some(app) => caller_name(app),
        None => name.clone(),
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

/// A claim by its name, which may be a URL, or else by a dotted path.
fn find<'a>(claims: &'a Value, path: &str) -> &'a Value {
    claims.get(path).unwrap_or_else(|| path.split('.').fold(claims, |value, key| &value[key]))
}

fn values<'a>(claims: &'a Value, path: &str) -> Vec<&'a str> {
    match find(claims, path) {
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        Value::String(scopes) if ["scope", "scp"].contains(&path) => scopes.split(' ').collect(),
        other => other.as_str().into_iter().collect(),
    }
}

/// A name that the audit log accepts. A rewritten name has its own prefix and a hash, so that none collide.
fn caller_name(claim: &str) -> String {
    let name = format!("oidc.{claim}");
    if is_node_name(&name) {
        return name;
    }
    let plain = |letter: char| if letter.is_ascii_alphanumeric() || letter == '.' { letter } else { '_' };
    let readable: String = claim.chars().take(42).map(plain).collect();
    format!("oidc-{readable}-{}", hex::encode(&blake3::hash(claim.as_bytes()).as_bytes()[..8]))
}
