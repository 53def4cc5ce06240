//! Predicts what the API lets the user do, so that pages offer only that. The API still checks every request.

use api::{Action, Need, Operation};

use crate::context::Context;

/// The permission that an operation declares.
pub(crate) const fn need<T: Operation>() -> Need {
    T::DECLARATION.need
}

fn grants(role: &str, action: Action) -> bool {
    use Action::{Administer, Deploy, Purge, Read, Recover, Repair, Secure, Write};
    match role {
        "viewer" => action == Read,
        "client" => matches!(action, Read | Write),
        "operator" => matches!(action, Read | Write | Purge | Administer | Repair),
        "recovery-admin" => matches!(action, Read | Repair | Recover),
        "security-admin" => action == Secure,
        "deployer" => matches!(action, Read | Deploy),
        "worker" | "monitor" => false,
        // A role that is missing here must not hide what it allows.
        _ => true,
    }
}

impl Context<'_> {
    /// Whether the user may read the pages about the whole cluster, such as a node or Recovery.
    pub(crate) fn may_read_cluster(&self) -> bool {
        self.may(Need::Node(Action::Read))
    }

    pub(crate) fn may(&self, need: Need) -> bool {
        let (Some(credential), Some(action)) = (&self.session.credential, need.action()) else { return true };
        // An OIDC token may limit only some of its roles to hubs.
        let may_be_unlimited = credential.hubs.is_empty() || credential.proof == "oidc";
        (may_be_unlimited || !matches!(need, Need::Node(_)))
            && credential.roles.iter().any(|role| grants(role, action))
    }
}
