//! Validates ids, names, values and tags in client requests.
//!
//! Failures return INVALID_ARGUMENT. An orchestration's actions are validated in `workers` instead, because
//! there is no caller who could correct them.

use std::collections::{BTreeMap, HashMap};

use engine::id::{EntityId, InstanceId};
use engine::limits;
use engine::payload::has_mark;
use engine::time::{StoredTimestamp, Timestamp};
use runtime::observe::codes;
use tonic::Status;

use super::status::invalid;

/// An instance id. Ids of the form `@name@key` belong to entities.
pub(super) fn instance_id(text: &str) -> Result<InstanceId, Status> {
    if EntityId::is_meant(text) {
        let message = format!("{text:?} is an entity id, not an orchestration id");
        return Err(invalid(&codes::ID_INVALID, message));
    }
    InstanceId::parse(text)
        .map_err(|problem| invalid(&codes::ID_INVALID, format!("{problem}; got {}", shown(text))))
}

/// Checks the id of an instance that a client starts.
pub(super) fn root_id(text: &str) -> Result<InstanceId, Status> {
    InstanceId::parse_root(text)
        .map_err(|problem| invalid(&codes::ID_INVALID, format!("{problem}; got {}", shown(text))))
}

/// An entity's id.
pub(super) fn entity_id(text: &str) -> Result<EntityId, Status> {
    EntityId::parse(text)
        .map_err(|problem| invalid(&codes::ID_INVALID, format!("{problem}; got {}", shown(text))))
}

fn shown(text: &str) -> String {
    let count = text.chars().count();
    if count <= limits::INSTANCE_ID_CHARS_MAX { format!("{text:?}") } else { format!("{count} characters") }
}

/// A required name.
pub(super) fn name(what: &str, text: String) -> Result<String, Status> {
    if text.is_empty() || text.len() > limits::NAME_BYTES_MAX {
        let message = format!("{what} must have 1 to {} bytes, not {}", limits::NAME_BYTES_MAX, text.len());
        return Err(invalid(&codes::NAME_INVALID, message));
    }
    if has_mark(&text) {
        return Err(invalid(&codes::TEXT_RESERVED, format!("{what} must not contain U+10FFFF")));
    }
    if text.chars().any(char::is_control) {
        return Err(invalid(&codes::NAME_INVALID, format!("{what} must not contain control characters")));
    }
    Ok(text)
}

/// A version, which may be absent or empty.
pub(super) fn version(text: Option<String>) -> Result<Option<String>, Status> {
    text.map(|text| name_or_empty("a version", text)).transpose()
}

pub(super) fn name_or_empty(what: &str, text: String) -> Result<String, Status> {
    if text.is_empty() { Ok(text) } else { name(what, text) }
}

/// An input, output or event payload.
pub(super) fn value(what: &str, text: Option<String>) -> Result<Option<String>, Status> {
    bounded(what, text, limits::VALUE_BYTES_MAX)
}

pub(super) fn note(what: &str, text: Option<String>) -> Result<Option<String>, Status> {
    bounded(what, text, limits::NOTE_BYTES_MAX)
}

/// A reason that is copied often: that of a rewind for each child, that of a suspension with each timer and event.
pub(super) fn short_reason(text: Option<String>) -> Result<Option<String>, Status> {
    Ok(bounded("the reason", text, limits::NAME_BYTES_MAX)?.map(crate::as_reason))
}

fn bounded(what: &str, text: Option<String>, max: usize) -> Result<Option<String>, Status> {
    match &text {
        Some(text) if text.len() > max => {
            let bytes = text.len();
            let message = format!("{what} has {bytes} bytes, exceeding the limit of {max}");
            Err(invalid(&codes::PAYLOAD_TOO_LARGE, message))
        }
        Some(_) | None => Ok(text),
    }
}

/// An instance's tags, sorted.
pub(super) fn tags(tags: HashMap<String, String>) -> Result<BTreeMap<String, String>, Status> {
    if tags.len() > limits::TAGS_MAX {
        let message = format!("{} tags exceed the limit of {}", tags.len(), limits::TAGS_MAX);
        return Err(invalid(&codes::TAGS_INVALID, message));
    }
    let tags: BTreeMap<String, String> = tags.into_iter().collect();
    let is_unfit = |text: &str| text.len() > limits::NAME_BYTES_MAX || has_mark(text);
    match tags.iter().find(|(key, value)| is_unfit(key) || is_unfit(value)) {
        Some((key, _)) => {
            let key = key.chars().take(100).collect::<String>();
            let message = format!(
                "tag {key:?}: key and value must each have at most {} bytes and must not contain U+10FFFF",
                limits::NAME_BYTES_MAX
            );
            Err(invalid(&codes::TAGS_INVALID, message))
        }
        None => Ok(tags),
    }
}

/// A time from the wire.
pub(super) fn time(time: prost_types::Timestamp) -> Timestamp {
    Timestamp::new(time.seconds, time.nanos)
}

/// A start in the future; 1970 is what the JavaScript SDK sends for "none".
pub(super) fn scheduled_start(start: Option<prost_types::Timestamp>) -> Option<StoredTimestamp> {
    start.map(time).filter(|start| start.seconds() > 0).map(StoredTimestamp::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_id_is_rejected_with_its_length() {
        let status = root_id(&"x".repeat(101)).expect_err("too long");
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert!(status.message().contains("length"), "{}", status.message());
    }

    #[test]
    fn entity_id_is_not_a_valid_orchestration_id() {
        assert!(instance_id("@counter@a").is_err());
        assert!(instance_id("@counter").is_ok());
        assert!(instance_id("a@b@c").is_ok());
    }

    #[test]
    fn start_at_the_unix_epoch_is_not_scheduled() {
        let at = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
        assert_eq!(scheduled_start(at(0)), None);
        assert_eq!(scheduled_start(at(9)).map(|moment| moment.seconds), Some(9));
        assert_eq!(scheduled_start(None), None);
    }

    #[test]
    fn names_values_and_tags_have_bounds() {
        assert!(name("a name", String::new()).is_err());
        assert!(name("a name", "a\nb".into()).is_err());
        assert!(name("a name", "x".repeat(1_025)).is_err());
        assert!(value("an input", Some("x".repeat(limits::VALUE_BYTES_MAX))).is_ok());
        assert!(value("an input", Some("x".repeat(limits::VALUE_BYTES_MAX + 1))).is_err());
        assert!(note("a reason", Some("x".repeat((1 << 20) + 1))).is_err());
        assert!(value("an input", Some(String::new())).is_ok());
        assert!(tags((0..65).map(|n| (n.to_string(), String::new())).collect()).is_err());
        assert!(tags([("a".to_owned(), "x".repeat(1_025))].into()).is_err());
        assert_eq!(version(Some(String::new())).expect("empty is allowed").as_deref(), Some(""));
    }
}
