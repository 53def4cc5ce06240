//! Access from outside, on the command line.
//!
//! `credential`: who may come in, for what. `audit`: who did what. Not here: the proof that this command line
//! itself brings along (`api`).

pub(crate) mod approval;
pub(crate) mod audit;
pub(crate) mod credential;

use serde_json::Value;
use server::auth::{ROLES, role_name};

use crate::output::cell;

/// The details of a deed, for a person. Roles are written down by their numbers, which are part of its hash.
fn detail(deed: &Value) -> String {
    let written = cell::plain(&deed["detail"]);
    let granted = written.strip_prefix("roles ").and_then(|rest| rest.split_once(' '));
    let Some((roles, rest)) = granted.filter(|_| deed["verb"] == "create-credential") else { return written };
    let role = |number: &str| ROLES.into_iter().find(|role| number.parse() == Ok(i32::from(*role)));
    let names: Vec<&str> =
        roles.split(',').map(|number| role(number).map_or(number, |it| role_name(it))).collect();
    format!("roles {} {rest}", names.join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn who_approves_a_credential_reads_its_roles_by_name() {
        let told = |verb: &str| detail(&json!({"verb": verb, "detail": "roles 1,5,9 hubs a,b"}));
        assert_eq!(told("create-credential"), "roles viewer,recovery-admin,9 hubs a,b");
        assert_eq!(told("break-lock"), "roles 1,5,9 hubs a,b", "a reason is shown as it was given");
    }
}
