//! The variables of an instance and of an entity.

use std::collections::HashMap;

use api::Status;
use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelTimestamp, CelUInt,
};
use cel::common::value::Val;
use engine::partition::StatusName;
use engine::partition::view::{EntityView, InstanceView};
use engine::time::Timestamp;
use serde_json::Value;

pub(super) const NOW: &str = "now";

/// What an expression is evaluated for.
pub trait Subject {
    /// The names that an expression may use.
    const VARIABLES: &'static [&'static str];
    /// The id of the instance or entity.
    fn id(&self) -> &str;
    /// `None` if it has no such value, such as the end time of a running instance.
    fn variable(&self, name: &str) -> Option<Box<dyn Val + '_>>;
}

impl Subject for InstanceView {
    const VARIABLES: &'static [&'static str] = &[
        "input",
        "output",
        "custom_status",
        "tags",
        "id",
        "name",
        "version",
        "status",
        "created",
        "updated",
        "completed",
        "status_changed",
        NOW,
    ];

    fn id(&self) -> &str {
        self.instance.as_str()
    }

    fn variable(&self, name: &str) -> Option<Box<dyn Val + '_>> {
        match name {
            "input" => Some(payload(self.input.as_deref())),
            "output" => Some(payload(self.output.as_deref())),
            "custom_status" => Some(payload(self.custom_status.as_deref())),
            "tags" => Some(map(self.tags.iter().map(|(key, value)| (key.as_str().into(), text(value))))),
            "id" => Some(text(self.id())),
            "name" => Some(text(&self.name)),
            "version" => Some(text(self.version.as_deref().unwrap_or_default())),
            "status" => Some(text(status(self.status).as_str())),
            "created" => time(self.created),
            "updated" => time(self.completed.unwrap_or(self.updated)),
            "completed" => time(self.completed?),
            "status_changed" => time(self.status_changed?),
            _ => None,
        }
    }
}

impl Subject for EntityView {
    const VARIABLES: &'static [&'static str] = &["state", "id", "name", "key", "updated", NOW];

    fn id(&self) -> &str {
        self.entity.as_str()
    }

    fn variable(&self, name: &str) -> Option<Box<dyn Val + '_>> {
        match name {
            "state" => Some(payload(self.state.as_deref())),
            "id" => Some(text(self.id())),
            "name" => Some(text(self.entity.name())),
            "key" => Some(text(self.entity.key())),
            "updated" => time(self.modified),
            _ => None,
        }
    }
}

/// The status as the API names it.
pub fn status(name: StatusName) -> Status {
    match name {
        StatusName::Pending => Status::Pending,
        StatusName::Running => Status::Running,
        StatusName::Suspended => Status::Suspended,
        StatusName::Completed => Status::Completed,
        StatusName::Failed => Status::Failed,
        StatusName::Terminated => Status::Terminated,
    }
}

pub(super) fn time<'a>(at: Timestamp) -> Option<Box<dyn Val + 'a>> {
    let time = chrono::DateTime::from_timestamp(at.seconds(), at.nanos().cast_unsigned())?;
    Some(Box::new(CelTimestamp::from(time.fixed_offset())))
}

fn text(text: &str) -> Box<dyn Val + '_> {
    Box::new(CelString::from(text))
}

fn map<'a>(entries: impl Iterator<Item = (CelMapKey<'a>, Box<dyn Val + 'a>)>) -> Box<dyn Val + 'a> {
    Box::new(CelMap::from(HashMap::from_iter(entries)))
}

/// As in the HTTP API, a payload that is not JSON is a string.
fn payload(stored: Option<&str>) -> Box<dyn Val + '_> {
    let Some(stored) = stored else { return Box::new(CelNull) };
    serde_json::from_str(stored).map_or_else(|_| text(stored), json)
}

/// Whole numbers stay integers, so that long ids keep their digits.
fn json<'a>(value: Value) -> Box<dyn Val + 'a> {
    match value {
        Value::Null => Box::new(CelNull),
        Value::Bool(it) => Box::new(CelBool::from(it)),
        Value::Number(it) => match (it.as_i64(), it.as_u64()) {
            (Some(signed), _) => Box::new(CelInt::from(signed)),
            (None, Some(unsigned)) => Box::new(CelUInt::from(unsigned)),
            (None, None) => Box::new(CelDouble::from(it.as_f64().unwrap_or(f64::NAN))),
        },
        Value::String(it) => Box::new(CelString::from(it)),
        Value::Array(items) => Box::new(CelList::from(Vec::from_iter(items.into_iter().map(json)))),
        Value::Object(fields) => map(fields.into_iter().map(|(key, value)| (key.into(), json(value)))),
    }
}
