//! Builds a [`Value`] from any JSON that the server can return.
//!
//! A payload may hold half of a surrogate pair or nest too deeply for `Value`. That part becomes a string with
//! its JSON text, so nothing is lost and the rest of the response still prints.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

/// How far to descend towards such a part. Payloads begin above this depth in every response.
const DEPTH_MAX: usize = 8;

pub(crate) fn parse(json: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(json)
        .or_else(|_| Ok(convert(serde_json::from_slice::<&RawValue>(json)?, DEPTH_MAX)))
}

pub(super) fn to_value(value: &impl Serialize) -> serde_json::Result<Value> {
    serde_json::to_value(value).or_else(|_| Ok(convert(&to_raw_value(value)?, DEPTH_MAX)))
}

fn convert(raw: &RawValue, depth: usize) -> Value {
    let json = raw.get();
    let by_parts = || -> Option<Value> {
        let depth = depth.checked_sub(1)?;
        if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json) {
            return Some(items.into_iter().map(|item| convert(item, depth)).collect());
        }
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
        Some(Value::Object(members.into_iter().map(|(name, value)| (name, convert(value, depth))).collect()))
    };
    serde_json::from_str::<Value>(json).ok().or_else(by_parts).unwrap_or_else(|| json.into())
}
