//! Encodes an error as one line of text, which replicated state, stores and link steps carry.

use archive::link::Failure;
use runtime::observe::codes;

use crate::OperationError;

/// Longest error text that is replicated or reported. Health reports allow 1,024 bytes.
const BRIEF_BYTES_MAX: usize = 700;

impl OperationError {
    /// The code and the message as one bounded line, for replicated state and the store.
    pub fn record(&self) -> String {
        let line = format!("{} {self}", self.code()).replace(char::is_control, " ");
        line.char_indices().take_while(|(at, _)| *at < BRIEF_BYTES_MAX).map(|(_, it)| it).collect()
    }

    /// The inverse of [`Self::record`]; `None` for an empty text.
    pub fn recorded(text: &str) -> Option<Self> {
        let (code, message) = text.split_once(' ')?;
        Some(Self::Coded(codes::find(code).unwrap_or(&codes::RESTORE_FAILED), message.to_owned()))
    }
}

impl From<OperationError> for Failure {
    fn from(error: OperationError) -> Self {
        Self::Host(error.record())
    }
}

impl From<Failure> for OperationError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Store(error) => error.into(),
            Failure::Host(text) => Self::recorded(&text).unwrap_or(Self::Coded(&codes::LINK_REFUSED, text)),
        }
    }
}
