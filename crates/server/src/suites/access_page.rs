//! Generates the roles reference from the permission tables.

use std::collections::BTreeMap;

use api::Need;
use engine::catalog::Role;
use http_api::PERMITS;
use ingress::grpc::Rpc;
use runtime::auth::{ROLES, grants, role_name};

fn access_page() -> String {
    let mut page = "# Roles

<!-- Generated; do not edit. `cargo xtask fix` regenerates it. -->

Each call and route needs one of the listed roles. A credential that is limited to some task hubs is valid only for those hubs, and not for cluster-wide operations. Only [trusted callers on loopback](../operations/tls-and-authentication.md#loopback) may do everything without a credential.
".to_owned();
    let roles = |needs: &dyn Fn(Role) -> bool| {
        let named: Vec<&str> = ROLES.into_iter().filter(|role| needs(*role)).map(role_name).collect();
        named.join(", ")
    };
    let mut by_call: BTreeMap<&str, String> = BTreeMap::new();
    for rpc in Rpc::ALL {
        by_call.insert(rpc.name(), roles(&|role| grants(role).contains(&rpc.action())));
    }
    page += "\n## gRPC\n\n| call | roles |\n|---|---|\n";
    by_call.iter().for_each(|(call, roles)| page.push_str(&format!("| `{call}` | {roles} |\n")));
    page += "\n`CreateTaskHub` with `recreateIfExists` also requires recovery-admin, because it permanently removes the existing hub. `MakePrimary` also requires operator if it takes the hub from another app, or to a site without workers.\n";
    page += "\n## HTTP\n\n| route | roles |\n|---|---|\n";
    for (method, path, need) in PERMITS.iter() {
        let roles = match need {
            Need::Nothing => "no authentication required".to_owned(),
            Need::Authenticated => "any role".to_owned(),
            Need::Node(action) => roles(&|role| grants(role).contains(action)) + ", for all task hubs",
            Need::Hub(action) | Need::Somewhere(action) => roles(&|role| grants(role).contains(action)),
            Need::HubOr(usual, other, case) => {
                let [usual, other] = [usual, other].map(|it| roles(&|role| grants(role).contains(it)));
                format!("{usual}; {case}: {other}")
            }
        };
        page.push_str(&format!("| `{method} {path}` | {roles} |\n"));
    }
    page
}

#[test]
fn the_access_page_is_fresh() {
    runtime::testing::docs::assert_fresh("docs/reference/roles.md", &access_page());
}
