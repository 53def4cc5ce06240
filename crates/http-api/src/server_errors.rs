//! Converts server errors to problems.

use engine::catalog::CATALOG;
use node::HubError;
use node::catalog::access::barred;
use node::leases::claim::LeaseError;
use operations::admin::AdminError;
use partition::messages::Unavailable;
use peers::fail_fast;
use runtime::observe::codes;

use super::problem::Problem;

#[expect(clippy::needless_pass_by_value, reason = "fits `map_err` as it is")]
pub(super) fn unavailable(error: Unavailable) -> Problem {
    let code = match &error {
        Unavailable::NotLeading => &codes::UNAVAILABLE,
        Unavailable::NotServing => &codes::NOT_SERVING,
        Unavailable::Overloaded => &codes::OVERLOADED,
        Unavailable::Halted(_) => &codes::PARTITION_HALTED,
        Unavailable::Frozen => &codes::HUB_FROZEN,
        Unavailable::DiskFull => &codes::DISK_FULL,
        Unavailable::TooLarge { .. } | Unavailable::Undeliverable { .. } => &codes::PAYLOAD_TOO_LARGE,
        Unavailable::Unknown => &codes::OUTCOME_UNKNOWN,
    };
    // The code stays the same, because callers retry on it.
    if let (Unavailable::NotLeading | Unavailable::NotServing, Some((hub, partition))) =
        (&error, fail_fast::cause())
    {
        let group = if hub == CATALOG { "the catalog".to_owned() } else { format!("partition {partition}") };
        let detail = format!("{group} has lost its quorum ({}); nothing was changed", codes::QUORUM_LOST);
        return Problem::new(code, detail).with_next(codes::QUORUM_LOST.next);
    }
    Problem::new(code, error.to_string())
}

pub(super) fn from_hub(error: &HubError) -> Problem {
    let code = match error {
        HubError::NotFound(_) => &codes::HUB_NOT_FOUND,
        HubError::Deleted(_) => &codes::HUB_DELETED,
        HubError::Standby(..) => &codes::HUB_ON_STANDBY,
        HubError::Unconfirmed(_) => &codes::LINK_UNCONFIRMED,
        HubError::Exists(_) => &codes::HUB_EXISTS,
        HubError::BackupIncomplete(_) | HubError::Erasing(_) => &codes::BACKUP_INCOMPLETE,
        HubError::NotDeleted(_) => &codes::HUB_NOT_DELETED,
        HubError::InvalidName(_) => &codes::HUB_NAME_INVALID,
        HubError::InvalidPartitions(_) => &codes::BODY_INVALID,
        HubError::NotPlaced(..)
        | HubError::Unplaceable(..)
        | HubError::Descriptors(..)
        | HubError::VolatileMemory(..) => &codes::HUB_NOT_PLACEABLE,
        HubError::Barred(refusal) | HubError::AfterBackup(_, refusal) => barred(*refusal),
        HubError::Unavailable(inner) => return unavailable(inner.clone()),
        HubError::Open(..) if error.is_out_of_space() => &codes::DISK_FULL,
        HubError::Open(..) => &codes::PARTITION_HALTED,
    };
    Problem::new(code, error.to_string())
}

impl From<Unavailable> for Problem {
    fn from(error: Unavailable) -> Self {
        unavailable(error)
    }
}

impl From<LeaseError> for Problem {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::Hub(error) => error.into(),
            LeaseError::Coded(code, detail) => Self::new(code, detail),
        }
    }
}

impl From<HubError> for Problem {
    fn from(error: HubError) -> Self {
        from_hub(&error)
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}
