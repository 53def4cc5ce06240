//! The page of who may do what, written from the tables that decide it.
//!
//! Not here: that a node keeps to those tables (`serve`).

use std::collections::BTreeMap;

use engine::catalog::Role;
use server::auth::{ROLES, grants, role_name};

use crate::grpc::Rpc;
use crate::http::permits::{Need, PERMITS};

fn access_page() -> String {
    let mut page = "# Who may do what

<!-- Written from `crates/ingress/src/`; do not edit. `UPDATE_DOCS=1 cargo test -p outlast-ingress fresh` writes it again. -->

Where an address asks for a proof, each call and route needs one of these roles. A credential for some task hubs counts there, and for nothing that belongs to no task hub. At loopback addresses everybody may do everything, unless `security.trust_loopback` is off or they are of `grpc.listen_guarded` or `http.listen_guarded`.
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
    page += "\n`CreateTaskHub` with `recreateIfExists` takes recovery-admin too: it removes what was there for good.\n";
    page += "\n## HTTP\n\n| route | roles |\n|---|---|\n";
    for (method, path, need) in PERMITS {
        let roles = match need {
            Need::Nothing => "anybody, without a proof".to_owned(),
            Need::Node(action) => roles(&|role| grants(role).contains(action)) + ", for all task hubs",
            Need::Hub(action) | Need::Somewhere(action) => roles(&|role| grants(role).contains(action)),
            Need::HubOr(one, other) => {
                roles(&|role| grants(role).contains(one))
                    + "; with `final` "
                    + &roles(&|role| grants(role).contains(other))
            }
        };
        page.push_str(&format!("| `{method} {path}` | {roles} |\n"));
    }
    page
}

#[test]
fn the_access_page_is_fresh() {
    server::testing::docs::assert_fresh("docs/reference/roles.md", &access_page());
}
