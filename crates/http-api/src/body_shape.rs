//! Rejects a JSON array where a request's OpenAPI schema has a nested object.
//!
//! serde would read the array as the object's fields in declaration order. The schema drives the check, so it
//! covers new routes and leaves free-form values such as inputs alone.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::extract::{MatchedPath, Request};
use http::Method;
use runtime::observe::codes;
use serde_json::Value;
use serde_json::value::RawValue;

use super::problem::Problem;

static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(super::document()).expect("the OpenAPI document is JSON"));

/// Identifies the schema of a request's body.
pub(super) struct BodyShape {
    method: Method,
    route: Option<MatchedPath>,
}

impl BodyShape {
    pub(super) fn of(request: &Request) -> Self {
        Self { method: request.method().clone(), route: request.extensions().get().cloned() }
    }

    /// Call this after decoding the body, which bounds its depth.
    pub(super) fn check(&self, body: &[u8]) -> Result<(), Problem> {
        let route = self.route.as_ref().map_or("", MatchedPath::as_str);
        if !body.contains(&b'[') {
            return Ok(());
        }
        let operation = &DOCUMENT["paths"][route][self.method.as_str().to_ascii_lowercase()];
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        let body = serde_json::from_slice::<&RawValue>(body).ok();
        match body.and_then(|body| misplaced_array(schema, body.get())) {
            Some(path) => Err(Problem::new(
                &codes::BODY_INVALID,
                format!("body{path} must be a JSON object, not an array"),
            )),
            None => Ok(()),
        }
    }
}

/// The path of the first array in `json` that stands for an object. It descends only as far as the schema.
fn misplaced_array(schema: &Value, json: &str) -> Option<String> {
    if !json.starts_with(['[', '{']) {
        return None;
    }
    if let Some(reference) = schema["$ref"].as_str() {
        return misplaced_array(DOCUMENT.pointer(reference.strip_prefix('#')?)?, json);
    }
    if let Some(parts) = ["oneOf", "anyOf", "allOf"].into_iter().find_map(|key| schema[key].as_array()) {
        let array = parts.iter().find(|part| json.starts_with('[') && part.get("items").is_some());
        return match array {
            Some(array) => misplaced_array(array, json),
            None => parts.iter().find_map(|part| misplaced_array(part, json)),
        };
    }
    let properties = schema.get("properties");
    if json.starts_with('[') {
        let Some(item_schema) = schema.get("items") else { return properties.map(|_| String::new()) };
        let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        return items.into_iter().enumerate().find_map(|(index, item)| {
            Some(format!("[{index}]{}", misplaced_array(item_schema, item.get())?))
        });
    }
    let others = schema.get("additionalProperties");
    properties.or(others)?;
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
    members.into_iter().find_map(|(name, value)| {
        let member_schema = properties.and_then(|all| all.get(&name)).or(others)?;
        Some(format!(".{name}{}", misplaced_array(member_schema, value.get())?))
    })
}
