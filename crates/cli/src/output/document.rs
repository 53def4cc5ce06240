//! A typed value together with the JSON that `-o json` prints for it.
//!
//! Commands and tables read the typed value. JSON output is the server's own, so fields that a newer server
//! adds reach scripts, and numbers in payloads keep their digits.

use std::ops::Deref;

use serde::Serialize;
use serde_json::Value;

#[derive(Debug, Clone)]
pub(crate) struct Document<T> {
    pub(crate) value: T,
    pub(crate) json: Value,
}

impl<T: Serialize> Document<T> {
    /// A document that the CLI itself produces.
    pub(crate) fn new(value: T) -> Self {
        Self { json: super::tolerant::to_value(&value).expect("output types serialize to JSON"), value }
    }
}

impl<T> Document<T> {
    /// Pairs a field of the typed value with the JSON field `name`.
    pub(crate) fn field<F: Clone>(&self, name: &str, value: &F) -> Document<F> {
        debug_assert!(self.json.get(name).is_some(), "the response has no field {name}");
        Document { value: value.clone(), json: self.json[name].clone() }
    }

    /// Pairs a list in the typed value with the elements of the JSON array `name`.
    pub(crate) fn items<I: Clone>(&self, name: &str, items: &[I]) -> Vec<Document<I>> {
        debug_assert!(self.json[name].is_array(), "the response has no array {name}");
        let pair = |(index, value)| Document { value, json: self.json[name][index].clone() };
        items.iter().cloned().enumerate().map(pair).collect()
    }

    /// Converts the typed value and keeps the JSON.
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Document<U> {
        Document { value: convert(self.value), json: self.json }
    }

    /// Adds or replaces a field of the JSON output.
    pub(crate) fn annotate(&mut self, name: &str, value: impl Into<Value>) {
        if let Some(fields) = self.json.as_object_mut() {
            fields.insert(name.to_owned(), value.into());
        }
    }
}

impl<T> Document<Vec<Document<T>>> {
    /// Wraps items as `{"schema": 1, "<name>": [...]}`.
    pub(crate) fn list(name: &str, items: Vec<Document<T>>) -> Self {
        let elements: Vec<&Value> = items.iter().map(|item| &item.json).collect();
        Self { json: serde_json::json!({ "schema": api::SCHEMA, name: elements }), value: items }
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
