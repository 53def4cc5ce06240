//! Errors of service operations.

use procedures::OperationError;
use runtime::observe::codes;

pub(super) fn not_found(name: &str) -> OperationError {
    OperationError::Coded(&codes::SERVICE_NOT_FOUND, format!("there is no service {name:?}"))
}

pub(super) fn conflict(name: &str, condition: &str) -> OperationError {
    OperationError::Coded(&codes::SERVICE_CONFLICT, format!("service {name:?} {condition}"))
}

pub(super) fn invalid(name: &str, rule: &str) -> OperationError {
    OperationError::Coded(&codes::BODY_INVALID, format!("service {name:?}: {rule}"))
}
