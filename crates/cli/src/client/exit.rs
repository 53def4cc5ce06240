//! Maps a server's error response to an exit code.
//!
//! The exit codes are defined in `failed`.

use http::StatusCode;
use runtime::observe::codes;

use crate::failed::Exit;

pub(super) fn exit_of(status: StatusCode, code: &str) -> Exit {
    if [
        codes::CONFIRMATION_MISSING.id,
        codes::APPROVAL_MISSING.id,
        codes::BACKUP_UNENCRYPTED.id,
        codes::BACKUP_INCOMPLETE.id,
        codes::REWIND_REPEATS_WORK.id,
        codes::FIRST_INPUT_GONE.id,
        codes::PREVIEW_OUTDATED.id,
        codes::RESTORE_PLAN_OUTDATED.id,
        codes::FAULT_UNSAFE.id,
        codes::DRILL_REFUSED.id,
        codes::UPGRADE_AMBIGUOUS.id,
        codes::STOP_ERASES_HUB.id,
    ]
    .contains(&code)
    {
        return Exit::RefusedForSafety;
    }
    match status {
        StatusCode::UNAUTHORIZED => Exit::NotAuthenticated,
        StatusCode::NOT_FOUND | StatusCode::GONE => Exit::NotFound,
        StatusCode::BAD_REQUEST
        | StatusCode::UNPROCESSABLE_ENTITY
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNSUPPORTED_MEDIA_TYPE => Exit::Usage,
        StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::INSUFFICIENT_STORAGE
        | StatusCode::REQUEST_TIMEOUT
        | StatusCode::TOO_MANY_REQUESTS => Exit::Unavailable,
        StatusCode::GATEWAY_TIMEOUT => Exit::OutcomeUnknown,
        _ => Exit::Failure,
    }
}
