//! Checks a candidate against its own rows. Most are rejected before they are decoded.

use bytes::Bytes;
use prost::Message;

use super::{Attributes, Period, Search, Step, Store, cause, corrupt, id_of, key_suffix};
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::values::{Value, ValueRow};
use crate::partition::view::{InstanceView, bare};
use crate::payload::{Reference, packed};
use crate::rows::Key;
use crate::time::StoredTimestamp;

/// Work of decoding an instance row.
const DECODE_WORK: usize = 3;

/// Texts that the encoded row of every match contains.
pub(super) fn texts(search: &Search) -> Vec<&str> {
    let Attributes { name, version, tags, .. } = &search.attributes;
    let tags = tags.iter().filter_map(|tag| tag.rsplit('=').next());
    tags.chain(name.as_deref()).chain(version.as_deref()).collect()
}

/// The times of an `InstanceRow`, which decode without allocating.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Times {
    #[prost(message, required, tag = "6")]
    pub(super) created: StoredTimestamp,
    #[prost(message, required, tag = "7")]
    updated: StoredTimestamp,
}

impl<S: Store> Step<'_, S> {
    /// Returns the candidate if it matches. Without `row`, it is looked up.
    pub(super) fn check(&mut self, key: &Key, row: Option<&Bytes>) -> Result<Option<InstanceView>, S::Error> {
        self.charge(row.map_or(0, Bytes::len) / 1_024);
        let id = key_suffix(key, 1);
        if !id.starts_with(self.search.prefix.as_bytes())
            || !contains(id, &self.search.attributes.id_contains)
        {
            return Ok(None);
        }
        let fetched = if row.is_none() { self.get(key)? } else { None };
        let Some(row) = row.or(fetched.as_ref()).filter(|row| self.may_match(row)) else { return Ok(None) };
        // Decoding takes longer than reading, so it shortens the step.
        self.work += DECODE_WORK;
        let row = InstanceRow::checked(row).map_err(|reason| corrupt(key, &reason))?;
        let instance = Instance::from_row(id_of(key)?, row.into());
        let mut view = bare(&instance);
        if !self.search.matches_row(&view) {
            return Ok(None);
        }
        if self.search.attributes.custom_status.is_some() {
            let status = self.value(&instance, Value::CustomStatus)?.text;
            if !self.search.matches_custom_status(status.as_deref()) {
                return Ok(None);
            }
        }
        if self.search.reads_failures() {
            view.failure = self.value(&instance, Value::Failure)?.failure.as_ref().map(cause::summary);
        }
        if !self.search.matches_cause(&view) {
            return Ok(None);
        }
        let values = self.search.values.unwrap_or_default();
        for (is_wanted, value, text) in [
            (values.input, Value::Input, &mut view.input),
            (values.output && instance.is_ended(), Value::Output, &mut view.output),
            (values.custom_status, Value::CustomStatus, &mut view.custom_status),
        ] {
            if is_wanted {
                *text = self.value(&instance, value)?.text.map(|text| self.expand(text)).transpose()?;
            }
        }
        if values.failure {
            view.failure = self.value(&instance, Value::Failure)?.failure;
        }
        Ok(Some(view))
    }

    /// The value of a stored text, which may be packed or refer to a large payload.
    fn expand(&mut self, mut text: String) -> Result<String, S::Error> {
        let Some(reference) = Reference::parse(&text) else {
            packed::unpack(&mut text);
            return Ok(text);
        };
        let (mut whole, mut parts) = (Vec::new(), 0);
        while let Some(part) = self.get(&keys::payload_part(reference.hash, parts))? {
            whole.extend_from_slice(&packed::plain_part(part));
            parts += 1;
        }
        Ok(String::from_utf8(whole).map_err(|error| corrupt(&keys::payload(reference.hash), &error))?)
    }

    /// A cheap test of an encoded row that never rejects a match.
    fn may_match(&self, row: &[u8]) -> bool {
        // A row can be updated after its instance has finished, so only the lower bound applies here.
        let (created, updated) =
            (self.search.created, Period { before: None, ..self.search.attributes.updated });
        let is_within =
            |it: Times| created.contains(it.created.into()) && updated.contains(it.updated.into());
        self.texts.iter().all(|text| contains(row, text))
            && ([created, updated] == [Period::default(); 2] || Times::decode(row).ok().is_none_or(is_within))
    }

    fn value(&mut self, instance: &Instance, value: Value) -> Result<ValueRow, S::Error> {
        let key = instance.row.value_key(value);
        let before = self.work;
        let row = if instance.row.has_value(value) { self.get(&key)? } else { None };
        self.progress.value_work += self.work - before;
        Ok(ValueRow::decode(row.unwrap_or_default()).map_err(|error| corrupt(&key, &error))?)
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    let text = text.as_bytes();
    text.is_empty()
        || bytes.windows(text.len()).any(|window| window.first() == text.first() && window == text)
}
