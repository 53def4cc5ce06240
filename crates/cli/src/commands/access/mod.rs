//! Access control commands: credentials, two-person approval and the audit log.
//!
//! The CLI's own authentication is in `client`.

pub(crate) mod approval;
pub(crate) mod audit;
pub(crate) mod credential;

use runtime::auth::{ROLES, role_name};

use crate::output::cell;

/// Formats an audit event's detail. Roles are stored as numbers, which are part of the event's hash.
fn detail(verb: &str, detail: &str) -> String {
    let written = cell::plain(&detail);
    let granted = written.strip_prefix("roles ").and_then(|rest| rest.split_once(' '));
    let Some((roles, rest)) = granted.filter(|_| verb == "create-credential") else { return written };
    let role = |number: &str| ROLES.into_iter().find(|role| number.parse() == Ok(i32::from(*role)));
    let names: Vec<&str> =
        roles.split(',').map(|number| role(number).map_or(number, |it| role_name(it))).collect();
    format!("roles {} {rest}", names.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_approval_shows_roles_by_name() {
        let describe = |verb| detail(verb, "roles 1,5,99 hubs a,b");
        assert_eq!(describe("create-credential"), "roles viewer,recovery-admin,99 hubs a,b");
        assert_eq!(describe("break-lock"), "roles 1,5,99 hubs a,b", "a reason is shown as it was given");
    }
}
