//! Settings and the mapping of claims. The `oidc` integration test covers signatures with a real provider.

use std::sync::Arc;

use engine::catalog::{CredentialView, is_node_name};
use engine::time::Timestamp;
use serde_json::{Value, json};

use super::names::{caller_name, section};
use super::{TokenError, claims, person};
use crate::auth::{Action, Principal, Resource, authorize};
use crate::config::{Loader, Profile};

const SETTINGS: &str = "tls = { certificate = '/a.pem', key = '/a.key' }
[oidc]
issuer = 'https://localhost'
audience = 'outlast'
app_claim = 'azp'
role_claims = ['groups', 'scope', 'realm_access.roles', 'https://shop.example/roles']
roles = ['staff=viewer', 'shop=Operator@orders']
[oidc.pods]
issuer = 'https://localhost:6443'
audience = 'outlast'
role_claims = ['groups', 'kubernetes.io.namespace']
roles = ['billing=worker']";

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
        ("oidc.pods.issuer", "https://localhost", "an issuer of its own"),
        ("oidc.pods.audience", "", "oidc.pods.audience: is required"),
        ("oidc.pods.explorer_client_id", "explorer", "unknown setting"),
    ] {
        let error = loader().flag("test", key, value).load().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_person_has_one_name_in_all_entra_applications_and_workers_keep_their_app() {
    for sub in ["Kq3", "Zr7"] {
        let ann = credential(json!({"sub": sub, "oid": "1-2", "tid": "9", "groups": "staff"})).unwrap();
        assert_eq!((ann.name.as_str(), ann.app), ("oidc.1-2", format!("oidc.{sub}")));
    }
    let config = loader().flag("test", "oidc.audience", "api,web").load().unwrap().config.oidc;
    let is_pairwise = |types: &[&str], claim: &str| {
        claims::has_pairwise_names(
            &json!({"subject_types_supported": types, "claims_supported": [claim]}),
            &config,
        )
    };
    assert!(is_pairwise(&["pairwise"], "email"));
    assert!(!is_pairwise(&["pairwise"], "tid") && !is_pairwise(&["public", "pairwise"], "email"));
}

#[test]
fn another_provider_has_its_own_roles_and_names_but_the_same_people() {
    let config = loader().load().unwrap().config;
    let pod = |token: Value| claims::credential(&token, &config.named_oidc[0], Timestamp::ZERO);
    assert_eq!(pod(json!({"sub": "ann", "exp": 9, "groups": "staff"})), Err(TokenError::NoRole));
    assert!(pod(json!({"sub": "ann", "exp": 9, "kubernetes.io": {"namespace": "billing"}})).is_ok());
    for claim in ["ann", "ann@shop.example", &"a".repeat(99)] {
        let (first, second) = (caller_name("", claim), caller_name("pods", claim));
        assert!(first != second && is_node_name(&second), "{second}");
        assert_eq!(person(&first).unwrap(), person(&second).unwrap());
        assert_eq!((section(&first), section(&second)), ("", "pods"));
        assert_ne!(person(&first), person("oidc.bob"));
    }
    assert_eq!(person("oidc-test-client"), None);
}
