//! Every step, message and field of a command must occur in a transcript, or `editions` cannot freeze its meaning.
//!
//! The schema is read from the `Debug` output of entries, which also names the fields that are not set.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use engine::catalog::Entry as CatalogEntry;
use engine::partition::command::{Entry as PartitionEntry, Message};
use prost::{Message as _, encoding};

use crate::editions::logs;

const DEFAULTS: [&str; 7] = ["None,", "0,", "false,", "\"\",", "b\"\",", "[],", "{},"];
const TAG_MAX: u32 = 300;

/// Whether each `Struct.field` and `Struct::Variant` has been seen with a value.
#[derive(Default)]
pub(crate) struct Parts(BTreeMap<String, bool>);

impl Parts {
    /// Whether the message sets something that no earlier one has.
    pub(crate) fn adds(&mut self, message: &dyn Debug) -> bool {
        let count = |parts: &Self| parts.0.values().filter(|is_set| **is_set).count();
        let before = count(self);
        self.add(message);
        count(self) > before
    }

    fn add(&mut self, message: &dyn Debug) {
        let (text, mut structs) = (format!("{message:#?}"), Vec::new());
        for line in text.lines().map(str::trim) {
            let owner = structs.last().copied().unwrap_or("");
            let (field, value) = line.split_once(": ").unwrap_or(("", line));
            if field.starts_with(char::is_lowercase) {
                *self.0.entry(format!("{owner}.{field}")).or_default() |= !DEFAULTS.contains(&value);
            } else if let Some(variant) = line.strip_suffix('(').filter(|_| owner != "Audited") {
                self.0.insert(format!("{owner}::{variant}"), true);
            }
            if let Some(name) = value.strip_suffix('{') {
                structs.push(name.trim());
            } else if line.starts_with('}') {
                structs.pop();
            }
        }
    }
}

fn field(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encoding::bytes::encode(tag, &content.to_vec(), &mut bytes);
    bytes
}

/// Finds the variants of `M` and of its direct children, by decoding an empty value under each tag.
fn probe<M: prost::Message + Default + PartialEq + Debug>(parts: &mut Parts) {
    let decode = |tag, content: &[u8]| M::decode(&field(tag, content)[..]).ok();
    for outer in 1..TAG_MAX {
        let Some(empty) = decode(outer, &[]).filter(|it| *it != M::default()) else { continue };
        parts.add(&empty);
        for inner in 1..TAG_MAX {
            let mut number = Vec::new();
            encoding::uint64::encode(inner, &0, &mut number);
            let found = [decode(outer, &field(inner, &[])), decode(outer, &number)];
            found.iter().flatten().filter(|it| **it != empty).for_each(|it| parts.add(it));
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the exceptions are a file of the source tree")]
fn every_step_and_field_of_a_command_occurs_in_a_transcript() {
    let mut parts = Parts::default();
    probe::<CatalogEntry>(&mut parts);
    probe::<PartitionEntry>(&mut parts);
    probe::<Message>(&mut parts);
    // `editions` checks the commands themselves.
    parts.0.iter_mut().for_each(|(name, is_set)| *is_set = name.starts_with("Entry::"));
    for (name, log) in logs() {
        for (_, entry) in log {
            if name.starts_with("catalog/") {
                parts.add(&CatalogEntry::decode(entry).unwrap());
            } else {
                parts.add(&PartitionEntry::decode(entry).unwrap());
            }
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/without-transcript.txt");
    let exceptions = std::fs::read_to_string(path).unwrap();
    let exceptions: BTreeSet<&str> =
        exceptions.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace).collect();
    let unset: BTreeSet<&str> =
        parts.0.iter().filter(|(_, is_set)| !**is_set).map(|(name, _)| &name[..]).collect();
    let (missing, stale) = (&unset - &exceptions, &exceptions - &unset);
    assert!(missing.is_empty(), "set these in a transcript in tests/scenarios: {missing:?}");
    assert!(stale.is_empty(), "remove these from {path}: {stale:?}");
}
