//! Decides which versions of the busiest rows stay unencoded until a checkpoint: see [`Row::plain_len`].
//!
//! Every string of a row must be examined here, or a payload reference in it would not be counted. Debug builds check
//! that at each write.

use std::collections::BTreeMap;

use crate::event::TraceContext;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::status::Status;
use crate::rows::{Row, plain_len};

/// Approximate encoded size of a row's numbers and timestamps.
const FIXED_BYTES: usize = 96;

impl Row for MetaRow {
    fn plain_len(&self) -> Option<usize> {
        Some(
            FIXED_BYTES
                + plain_len([self.owner.as_str(), self.app.as_str()])?
                + plain_len(self.indexed_upto.as_deref())?
                + plain_len(self.tags_indexed_upto.as_deref())?,
        )
    }
}

impl Row for InstanceRow {
    fn plain_len(&self) -> Option<usize> {
        // A held or finished instance is unlikely to change again, and is smaller encoded.
        let is_active = matches!(self.status, Some(Status::Pending(_) | Status::Running(_)));
        if !is_active || self.hold.is_some() || self.section.is_some() || !self.deferred_activities.is_empty()
        {
            return None;
        }
        let mut length = FIXED_BYTES + plain_len([self.name.as_str(), self.execution.as_str()])?;
        length += plain_len(self.version.as_deref())? + plain_len(self.first_execution.as_deref())?;
        length += plain_len(self.answered.as_ref().map(|turn| turn.execution.as_str()))?;
        length += plain_len(self.span.as_ref().and_then(|span| span.span_id.as_deref()))?;
        if let Some(parent) = &self.parent {
            length += plain_len([&parent.instance, &parent.execution, &parent.name].map(String::as_str))?;
            length += plain_len(parent.version.as_deref())?;
        }
        Some(length + context_len(&self.tags, self.trace.as_deref())?)
    }
}

impl Row for ActivityRow {
    fn plain_len(&self) -> Option<usize> {
        let names = [&self.instance, &self.execution, &self.name, &self.offered_version];
        let mut length = plain_len(names.map(|text| text.as_str()))?;
        length += plain_len(self.version.as_deref())? + plain_len(self.input.as_deref())?;
        length += plain_len(self.cancellation.as_deref())?;
        Some(length + context_len(&self.tags, self.trace.as_ref())?)
    }
}

fn context_len(tags: &BTreeMap<String, String>, trace: Option<&TraceContext>) -> Option<usize> {
    let mut length = 0;
    for (key, value) in tags {
        length += size_of::<String>() + plain_len([key.as_str(), value.as_str()])?;
    }
    if let Some(TraceContext { trace_parent, span_id, trace_state }) = trace {
        length += plain_len([trace_parent.as_str(), span_id.as_str()])? + plain_len(trace_state.as_deref())?;
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::payload::{PayloadHash, Reference, has_reference};
    use crate::wire;

    /// Tries a reference in every field and subfield, so that a string added later is covered too. Returns how many
    /// fields took it.
    fn count_checked_fields<R: Row>(base: &R) -> usize {
        assert!(base.plain_len().is_some());
        let mut level = vec![Reference { hash: PayloadHash([7; 32]), bytes: 9 }.to_text().into_bytes()];
        let wrap = |field: u32, body: &[u8]| {
            let mut out = Vec::new();
            wire::put_bytes(&mut out, field, body);
            out
        };
        let mut count = 0;
        for _depth in 0..3 {
            for (field, body) in (1..256).flat_map(|field| level.iter().map(move |body| (field, body))) {
                let mut row = base.clone();
                if row.merge(wrap(field, body).as_slice()).is_ok() && has_reference(&row.encode_to_vec()) {
                    assert_eq!(row.plain_len(), None, "field {field}: {body:?}");
                    count += 1;
                }
            }
            level = level.iter().flat_map(|body| (1..10).map(move |field| wrap(field, body))).collect();
        }
        count
    }

    #[test]
    fn a_reference_in_any_string_forces_encoding() {
        let instance = InstanceRow { status: Some(Status::start(None)), ..InstanceRow::default() };
        assert!(count_checked_fields(&instance) >= 15);
        assert!(count_checked_fields(&ActivityRow::default()) >= 11);
        assert!(count_checked_fields(&MetaRow::default()) >= 2);
    }
}
