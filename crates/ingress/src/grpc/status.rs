//! Maps errors to the gRPC status codes that SDKs act on.
//!
//! All transient errors are UNAVAILABLE, on which workers reconnect with backoff. The stable `OL-` code is
//! sent as metadata, because message texts may change. CANCELLED is never sent: it stops old Python workers
//! permanently.

use engine::limits::REWIND_BYTES_MAX;
use engine::partition::effect::Refusal;
use node::HubError;
use node::catalog::access::barred;
use node::catalog::credentials::AuthError;
use partition::dispatch::Invalid;
use partition::messages::Unavailable;
use runtime::observe::codes;
use runtime::oidc::TokenError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::excerpt::excerpt;

/// Percent-encoding can triple a message, and clients discard a status whose trailers exceed 8 KiB.
const MESSAGE_BYTES_MAX: usize = 2 << 10;
/// The metadata key for the `OL-` code.
pub(super) const CODE: &str = "outlast-code";

/// A status with an `OL-` code.
pub(super) fn coded(kind: &codes::Code, code: Code, message: impl Into<String>) -> Status {
    let mut status = Status::new(code, excerpt(message.into(), MESSAGE_BYTES_MAX));
    status.metadata_mut().insert(CODE, MetadataValue::from_static(kind.id));
    status
}

/// An invalid request.
pub(super) fn invalid(kind: &codes::Code, message: impl Into<String>) -> Status {
    coded(kind, Code::InvalidArgument, message)
}

/// Authentication failed.
pub(super) fn unproved(why: AuthError) -> Status {
    let (kind, code) = match why {
        AuthError::NotReady => (&codes::NOT_READY, Code::Unavailable),
        AuthError::Oidc(TokenError::ProviderUnavailable) => (&codes::OIDC_UNAVAILABLE, Code::Unavailable),
        AuthError::Missing
        | AuthError::Forwarded
        | AuthError::UntrustedUser
        | AuthError::Unknown
        | AuthError::Expired
        | AuthError::Oidc(_) => (&codes::NOT_AUTHENTICATED, Code::Unauthenticated),
    };
    coded(kind, code, why.to_string())
}

/// A partition did not answer.
pub(super) fn unavailable(error: &Unavailable) -> Status {
    let (kind, code) = match error {
        Unavailable::NotLeading => (&codes::UNAVAILABLE, Code::Unavailable),
        Unavailable::NotServing => (&codes::NOT_SERVING, Code::Unavailable),
        Unavailable::Halted(_) => (&codes::PARTITION_HALTED, Code::Unavailable),
        Unavailable::Frozen => (&codes::HUB_FROZEN, Code::Unavailable),
        Unavailable::DiskFull => (&codes::DISK_FULL, Code::Unavailable),
        Unavailable::Overloaded => (&codes::OVERLOADED, Code::Unavailable),
        Unavailable::Unknown => (&codes::OUTCOME_UNKNOWN, Code::Unavailable),
        Unavailable::TooLarge { .. } | Unavailable::Undeliverable { .. } => {
            (&codes::PAYLOAD_TOO_LARGE, Code::InvalidArgument)
        }
    };
    coded(kind, code, error.to_string())
}

/// Adapts the failure of one step among several: "nothing was changed" is true only of that step.
pub(super) fn in_part(failure: Status) -> Status {
    if failure.code() != Code::Unavailable {
        return failure;
    }
    let why = Unavailable::cause_in(failure.message());
    let message = format!(
        "the operation was interrupted and may be partly applied; repeat the call to finish it: {why}"
    );
    coded(&codes::OUTCOME_UNKNOWN, Code::Unavailable, message)
}

/// A hub cannot be used.
pub(super) fn hub(error: &HubError) -> Status {
    let (kind, code) = match error {
        HubError::NotFound(_) => (&codes::HUB_NOT_FOUND, Code::NotFound),
        HubError::Deleted(_) => (&codes::HUB_DELETED, Code::NotFound),
        HubError::Standby(_, owner) => {
            let mut status = coded(&codes::HUB_ON_STANDBY, Code::Unavailable, error.to_string());
            if let Ok(owner) = MetadataValue::try_from(owner.as_str()) {
                status.metadata_mut().insert("outlast-owner", owner);
            }
            return status;
        }
        HubError::Unconfirmed(_) => (&codes::LINK_UNCONFIRMED, Code::Unavailable),
        HubError::Exists(_) => (&codes::HUB_EXISTS, Code::AlreadyExists),
        HubError::BackupIncomplete(_) | HubError::Erasing(_) => {
            (&codes::BACKUP_INCOMPLETE, Code::FailedPrecondition)
        }
        HubError::NotDeleted(_) => (&codes::HUB_NOT_DELETED, Code::FailedPrecondition),
        HubError::InvalidName(_) => (&codes::HUB_NAME_INVALID, Code::InvalidArgument),
        HubError::InvalidPartitions(_) => (&codes::PARAMETER_INVALID, Code::InvalidArgument),
        HubError::NotPlaced(..)
        | HubError::Unplaceable(..)
        | HubError::Descriptors(..)
        | HubError::VolatileMemory(..) => (&codes::HUB_NOT_PLACEABLE, Code::FailedPrecondition),
        HubError::Barred(refusal) | HubError::AfterBackup(_, refusal) => {
            (barred(*refusal), Code::FailedPrecondition)
        }
        HubError::Unavailable(error) => return unavailable(error),
        HubError::Open(..) if error.is_out_of_space() => return unavailable(&Unavailable::DiskFull),
        HubError::Open(..) => (&codes::UNAVAILABLE, Code::Unavailable),
    };
    coded(kind, code, error.to_string())
}

/// A client's command was refused.
///
/// Go and Dapr programs match on "no such instance exists" and "orchestration instance already exists".
pub(super) fn refusal(refusal: Refusal, instance: &str) -> Status {
    match refusal {
        Refusal::InstanceNotFound => {
            let message = format!("an instance with id {instance:?} was not found (no such instance exists)");
            coded(&codes::INSTANCE_NOT_FOUND, Code::NotFound, message)
        }
        Refusal::InstanceExists => {
            let message = format!(
                "an instance with id {instance:?} already exists (orchestration instance already exists)"
            );
            coded(&codes::INSTANCE_EXISTS, Code::AlreadyExists, message)
        }
        Refusal::InboxFull => {
            let message = format!("the inbox of instance {instance:?} is full; the event was rejected");
            coded(&codes::INBOX_FULL, Code::ResourceExhausted, message)
        }
        Refusal::MailboxFull => {
            let message = format!("the mailbox of entity {instance:?} is full; the signal was rejected");
            coded(&codes::MAILBOX_FULL, Code::ResourceExhausted, message)
        }
        Refusal::TooManySchedules => {
            coded(&codes::SCHEDULES_FULL, Code::ResourceExhausted, "there are too many schedules")
        }
        Refusal::ScheduleChanged => {
            coded(&codes::SCHEDULE_CHANGED, Code::Aborted, "it was modified concurrently")
        }
        Refusal::Conflict => coded(&codes::TRANSACTION_CONFLICT, Code::Aborted, "a version has changed"),
        Refusal::Fenced => coded(&codes::PROCESS_FENCED, Code::FailedPrecondition, "the fence is stale"),
        Refusal::KeyReused => {
            let message = format!(
                "this idempotency key was already used with a different name or input for {instance:?}"
            );
            coded(&codes::IDEMPOTENCY_KEY_REUSED, Code::InvalidArgument, message)
        }
        Refusal::StaleWorkItem => stale(),
        Refusal::EpochOver => coded(
            &codes::UNAVAILABLE,
            Code::Unavailable,
            "the partition's leader or owner has changed; try again",
        ),
        Refusal::NotEnded => {
            not_allowed(&codes::INSTANCE_RUNNING, instance, "is still running", "restart under its own id")
        }
        Refusal::NotFailed => not_allowed(&codes::INSTANCE_NOT_FAILED, instance, "has not failed", "rewind"),
        Refusal::UsedEntities => not_allowed(
            &codes::REWIND_IMPOSSIBLE,
            instance,
            "held locks on entities in its last turn, or waited for one",
            "rewind",
        ),
        Refusal::PayloadMissing => invalid(&codes::TEXT_RESERVED, text_reserved()),
        Refusal::InvalidResetPoint => {
            not_allowed(&codes::RESET_POINT_INVALID, instance, "has no such reset point", "rewind")
        }
        Refusal::HistoryTooLarge => {
            let why = format!("has a history of more than {REWIND_BYTES_MAX} bytes, or too many children");
            not_allowed(&codes::REWIND_IMPOSSIBLE, instance, &why, "rewind")
        }
    }
}

/// The error text for a command that references a large payload that was never uploaded.
pub(super) fn text_reserved() -> String {
    "a name, reason, status or failure contains U+10FFFF followed by 72 digits, which is reserved for large \
     payload references; nothing was changed"
        .to_owned()
}

/// The JavaScript SDK matches on this wording.
fn not_allowed(kind: &codes::Code, instance: &str, why: &str, what: &str) -> Status {
    let message = format!("instance {instance:?} {why}: a {what} is not allowed; nothing was changed");
    coded(kind, Code::FailedPrecondition, message)
}

/// Whether the status came from [`stale`].
pub(super) fn is_stale(status: &Status) -> bool {
    status.message() == stale().message()
}

/// The work item is no longer assigned to the responding worker.
pub(super) fn stale() -> Status {
    coded(
        &codes::STALE_WORK_ITEM,
        Code::NotFound,
        "this worker no longer holds the work item: it was completed, redelivered or removed",
    )
}

/// A completion token is invalid for this hub.
pub(super) fn token(invalid: Invalid) -> Status {
    let code = match invalid {
        Invalid::Missing | Invalid::Malformed | Invalid::WrongSignature => Code::InvalidArgument,
        // A token of another hub, or of this one before it was recreated.
        Invalid::WrongKey(_) | Invalid::WrongHub(_) => Code::NotFound,
    };
    coded(&codes::TOKEN_INVALID, code, invalid.to_string())
}

/// A reply has the wrong type for its request, which is a server bug.
pub(super) fn unexpected(what: &impl std::fmt::Debug) -> Status {
    debug_assert!(false, "unexpected answer: {what:?}");
    defect(format!("internal server error: unexpected reply {what:?}"))
}

/// An internal invariant was violated.
pub(super) fn defect(message: String) -> Status {
    coded(&codes::INTERNAL, Code::Internal, message)
}

/// A status code's name, as metrics show it.
pub(super) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
