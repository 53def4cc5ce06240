//! A rejection between two nodes. It carries an error code, so that both sides log the same one.

use runtime::observe::codes::{self, Code};

/// Why one node rejects another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {text}", .code.id)]
pub struct Refusal {
    /// The error code.
    pub code: &'static Code,
    /// The error message, including the specific values.
    pub text: String,
}

/// Maximum characters retained of a peer's message.
const TEXT_MAX: usize = 300;

impl Refusal {
    /// Creates a refusal with this code and message.
    pub fn new(code: &'static Code, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    /// A refusal received from a peer. An unknown code, or a message that is not one line of text, is sanitised for
    /// logging.
    pub(super) fn from_peer(code: &str, text: &str) -> Self {
        let known = codes::find(code).filter(|known| known.id == code);
        let plain = text.chars().filter(|character| !character.is_control()).take(TEXT_MAX).collect();
        Self { code: known.unwrap_or(&codes::PEER_NONSENSE), text: plain }
    }
}

impl From<storage::Error> for Refusal {
    fn from(error: storage::Error) -> Self {
        Self::new(codes::find(error.code()).unwrap_or(&codes::DATA_DIR_UNUSABLE), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peers_refusal_is_sanitised_for_logging() {
        let refusal = Refusal::from_peer("OL-5012", &format!("a\nb{}", "x".repeat(1_000)));
        assert_eq!(refusal.code, &codes::PEER_OTHER_CLUSTER);
        assert_eq!(refusal.text.len(), TEXT_MAX);
        assert!(refusal.text.starts_with("abx"));
        assert_eq!(Refusal::from_peer("5012", "").code, &codes::PEER_NONSENSE);
    }
}
