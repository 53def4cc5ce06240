//! Settings and the mapping of claims. The `oidc` integration test covers signatures with a real provider.

use std::sync::Arc;

use engine::catalog::{CredentialView, is_node_name};
use engine::time::Timestamp;
use serde_json::{Value, json};

use super::{TokenError, claims};
use crate::auth::{Action, Principal, Resource, authorize};
use crate::config::{Loader, Profile};

const SETTINGS: &str = "tls = { certificate = '/a.pem', key = '/a.key' }
[oidc]
issuer = 'https://localhost'
audience = 'outlast'
app_claim = 'azp'
role_claims = ['groups', 'scope', 'realm_access.roles', 'https://shop.example/roles']
roles = ['staff=viewer', 'shop=Operator@orders']";

fn loader() -> Loader {
    Loader::new(Profile::Serve).file("o.toml", SETTINGS)
}

fn credential(mut token: Value) -> Result<CredentialView, TokenError> {
    token["exp"] = 2_000.into();
    claims::credential(&token, &loader().load().unwrap().config.oidc, Timestamp::new(1_000, 0))
}

#[test]
fn a_role_on_one_hub_is_not_widened_by_a_role_on_all() {
    let ann =
        Principal::Known(Arc::new(credential(json!({"sub": "ann", "groups": ["staff", "shop"]})).unwrap()));
    let may = |action| {
        [Resource::Hub("orders"), Resource::Hub("mail"), Resource::Node]
            .map(|on| authorize(&ann, action, on).is_ok())
    };
    assert_eq!(may(Action::Read), [true, true, true]);
    assert_eq!(may(Action::Administer), [true, false, false]);
}

#[test]
fn roles_come_from_lists_scopes_and_nested_claims() {
    for (claim, value) in [
        ("groups", json!("shop")),
        ("scope", json!("openid shop")),
        ("realm_access", json!({"roles": [1, "shop"]})),
        ("https://shop.example/roles", json!(["shop"])),
    ] {
        let found = credential(json!({"sub": "ann", "azp": "blue", claim: value})).unwrap();
        assert_eq!((found.hubs, found.app.as_str()), (vec!["orders".to_owned()], "blue"), "{claim}");
    }
    for (token, error) in [
        (json!({"sub": "ann", "groups": "former staff"}), TokenError::NoRole),
        (json!({"sub": "ann", "groups": ["Staff", "operator"]}), TokenError::NoRole),
        (json!({"sub": "", "groups": "staff"}), TokenError::MissingClaim),
        (json!({"sub": "ann", "groups": "staff", "nbf": 1_061}), TokenError::NotYetValid),
    ] {
        assert_eq!(credential(token), Err(error));
    }
}

#[test]
fn different_subjects_get_different_valid_names() {
    let subjects = ["a_b", "a@b", "a|b", &"é".repeat(99), &"é".repeat(100)];
    let names = subjects.map(|sub| credential(json!({"sub": sub, "groups": "staff"})).unwrap().name);
    assert!(names.iter().all(|name| is_node_name(name)), "{names:?}");
    assert_eq!(std::collections::BTreeSet::from(names).len(), subjects.len());
}

#[test]
fn incomplete_or_unsafe_settings_are_rejected() {
    for (key, value, reason) in [
        ("oidc.issuer", "http://login.example", "use https"),
        ("oidc.issuer", "none", "oidc.issuer: is required"),
        ("tls.certificate", "none", "only TLS listeners"),
        ("oidc.audience", "", "oidc.audience: is required"),
        ("oidc.roles", "sre=admin", "VALUE=ROLE"),
        ("oidc.roles", "sre=operator@", "VALUE=ROLE"),
        ("oidc.explorer_client_id", "explorer", "sso-callback"),
    ] {
        let error = loader().flag("test", key, value).load().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
