//! Repairs invalid UTF-8 in failure details.
//!
//! JavaScript can split a string inside a character, and its SDK sends the fragment unchanged. Rejecting the
//! response would rerun the activity forever. Values and names are never altered.

use super::message_limit::{DEPTH_MAX, answer_of, first_field, within};
use crate::grpc::rpc::Rpc;

const FAILURE: &str = ".TaskFailureDetails";
/// The only `StringValue` field that is repaired.
const STACK_TRACE: &str = "stack trace";

/// Replaces invalid bytes with `?` in failure types, messages and stack traces. `None` if the message is not
/// a worker response or not protobuf.
pub(in crate::grpc) fn sanitized(message: &[u8], rpc: Rpc) -> Option<Vec<u8>> {
    let (name, mut message) = (answer_of(rpc)?, message.to_vec());
    sanitize(&mut message, name, DEPTH_MAX).map(|()| message)
}

fn sanitize(mut bytes: &mut [u8], name: &str, depth: usize) -> Option<()> {
    while !bytes.is_empty() {
        let (tag, content) = first_field(bytes)?;
        let (field, after) = bytes.split_at_mut_checked(content.end)?;
        let content = &mut field[content];
        match (name, tag, within(name, tag)) {
            (FAILURE, 1 | 2, _) | (STACK_TRACE, 1, _) => sanitize_text(content),
            (FAILURE, 3, _) => sanitize(content, STACK_TRACE, depth)?,
            (_, _, Some(inner)) => sanitize(content, inner, depth.checked_sub(1)?)?,
            (_, _, None) => {}
        }
        bytes = after;
    }
    Some(())
}

fn sanitize_text(mut text: &mut [u8]) {
    while let Err(error) = std::str::from_utf8(text) {
        text = &mut text[error.valid_up_to()..];
        text[0] = b'?';
    }
}

#[cfg(test)]
mod tests {
    use outlast_proto::durable_task::{ActivityResponse, TaskFailureDetails};
    use prost::Message as _;

    use super::*;

    /// A response in which each `~` becomes an invalid UTF-8 byte.
    fn answer(result: &str, words: &str) -> Vec<u8> {
        let failure = |cause: Option<_>| TaskFailureDetails {
            error_type: words.into(),
            error_message: words.into(),
            stack_trace: Some(words.into()),
            inner_failure: cause.map(Box::new),
            ..Default::default()
        };
        let (result, failure_details) = (Some(result.into()), Some(failure(Some(failure(None)))));
        let answer = ActivityResponse { task_id: -1, result, failure_details, ..Default::default() };
        answer.encode_to_vec().into_iter().map(|byte| if byte == b'~' { 0xed } else { byte }).collect()
    }

    #[test]
    fn failure_texts_and_causes_are_repaired_but_results_are_not() {
        assert_eq!(sanitized(&answer("a~", "~ü~~"), Rpc::CompleteActivityTask), Some(answer("a~", "?ü??")));
    }
}
