//! The conditions of a search. The types are also their encoding between nodes.

use super::{Cause, Grouping, INDEX_SINCE, Position, SEARCH_SINCE};
use crate::partition::StatusName;
use crate::partition::view::{InstanceView, InstancesFilter, Waiting};
use crate::time::{StoredTimestamp, Timestamp};

/// A half-open range of time. An absent bound does not restrict.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Period {
    /// Inclusive.
    #[prost(message, optional, tag = "1")]
    pub from: Option<StoredTimestamp>,
    /// Exclusive.
    #[prost(message, optional, tag = "2")]
    pub before: Option<StoredTimestamp>,
}

impl Period {
    /// The range between two optional bounds.
    pub fn new(from: Option<Timestamp>, before: Option<Timestamp>) -> Self {
        Self { from: from.map(Into::into), before: before.map(Into::into) }
    }

    pub(super) fn contains(self, at: Timestamp) -> bool {
        self.from.is_none_or(|from| at >= Timestamp::from(from))
            && self.before.is_none_or(|before| at < Timestamp::from(before))
    }
}

/// The conditions that an [`InstancesFilter`] lacks. The default matches everything.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Attributes {
    /// Text anywhere in the id.
    #[prost(string, tag = "1")]
    pub id_contains: String,
    /// Exact orchestration name.
    #[prost(string, optional, tag = "2")]
    pub name: Option<String>,
    /// Exact version. Empty matches instances without one.
    #[prost(string, optional, tag = "3")]
    pub version: Option<String>,
    /// Each is `key` or `key=value`, and all must match.
    #[prost(string, repeated, tag = "4")]
    pub tags: Vec<String>,
    /// Text anywhere in the custom status.
    #[prost(string, optional, tag = "5")]
    pub custom_status: Option<String>,
    /// End time of a finished instance, otherwise the time of the last change.
    #[prost(message, required, tag = "6")]
    pub updated: Period,
}

/// Some of the values of an instance.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Values {
    /// The input.
    #[prost(bool, tag = "1")]
    pub input: bool,
    /// The output, if the instance has ended.
    #[prost(bool, tag = "2")]
    pub output: bool,
    /// The custom status.
    #[prost(bool, tag = "3")]
    pub custom_status: bool,
    /// The whole failure.
    #[prost(bool, tag = "4")]
    pub failure: bool,
}

impl Values {
    /// The first cluster version whose nodes all include them.
    pub const SINCE: u32 = 7;
    /// Every value.
    pub const ALL: Self = Self { input: true, output: true, custom_status: true, failure: true };
}

/// Selects instances. Statuses are explicit, so the default matches nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Search {
    /// Wire numbers of the statuses that match an instance that is neither stuck nor held.
    #[prost(int32, repeated, tag = "1")]
    pub statuses: Vec<i32>,
    /// The same for a stuck instance.
    #[prost(int32, repeated, tag = "2")]
    pub stuck_statuses: Vec<i32>,
    /// The same for a held instance.
    #[prost(int32, repeated, tag = "20")]
    pub held_statuses: Vec<i32>,
    /// Id prefix.
    #[prost(string, tag = "3")]
    pub prefix: String,
    /// Creation time.
    #[prost(message, required, tag = "4")]
    pub created: Period,
    /// The remaining conditions.
    #[prost(message, required, tag = "5")]
    pub attributes: Attributes,
    /// Only instances without a parent.
    #[prost(bool, tag = "6")]
    pub roots: bool,
    /// Only instances with this [`Cause::id`].
    #[prost(fixed64, optional, tag = "7")]
    pub cause: Option<u64>,
    /// Each match includes enough of its failure for [`Cause::of`].
    #[prost(bool, tag = "8")]
    pub with_failures: bool,
    /// Lists the matches after this position, newest first, instead of by id.
    #[prost(message, optional, tag = "9")]
    pub newest_after: Option<Position>,
    /// The most work for which a newest-first query may [ask for a scan](super::Matches::needs_scan), in rows.
    #[prost(uint32, tag = "10")]
    pub scan_work_max: u32,
    /// The values that each match includes. From cluster version [`Values::SINCE`].
    #[prost(message, optional, tag = "11")]
    pub values: Option<Values>,
}

impl Search {
    /// The first cluster version whose nodes all give the right answer.
    pub fn since(&self) -> u32 {
        let may_be_escaped = |text: &str| text.contains(|it: char| !it.is_ascii_alphanumeric() && it != ' ');
        let is_recent = self.roots
            || self.reads_failures()
            || self.newest_after.is_some()
            || self.attributes.custom_status.as_deref().is_some_and(may_be_escaped);
        if is_recent { INDEX_SINCE } else { SEARCH_SINCE }
    }

    /// Whether the search needs the failure of each candidate.
    pub fn reads_failures(&self) -> bool {
        self.with_failures || self.cause.is_some()
    }

    /// Whether [`Self::matches`] needs a view with values.
    pub fn reads_values(&self) -> bool {
        self.cause.is_some() || self.attributes.custom_status.is_some()
    }

    /// Matches the instances for which `is_wanted(status, is_stuck)` holds. Held instances count as stuck.
    pub fn by_status(is_wanted: impl Fn(StatusName, bool) -> bool) -> Self {
        let select = |all: &[StatusName], is_stuck| -> Vec<i32> {
            all.iter().filter(|status| is_wanted(**status, is_stuck)).map(|status| status.wire()).collect()
        };
        Self {
            statuses: select(&StatusName::ALL, false),
            held_statuses: select(&[StatusName::Pending, StatusName::Running], true),
            stuck_statuses: select(&[StatusName::Pending, StatusName::Running], true),
            ..Self::default()
        }
    }

    /// A filter that selects at least the matches, and that every cluster version understands.
    pub fn superset(&self) -> InstancesFilter {
        let is_wanted = |status: &StatusName| {
            [&self.statuses, &self.stuck_statuses, &self.held_statuses]
                .iter()
                .any(|it| it.contains(&status.wire()))
        };
        InstancesFilter {
            statuses: StatusName::ALL.into_iter().filter(is_wanted).collect(),
            created_from: self.created.from.map(Into::into),
            created_to: self.created.before.map(Into::into),
            prefix: self.prefix.clone(),
        }
    }

    /// Checks all conditions against a view that includes its custom status and failure.
    pub fn matches(&self, view: &InstanceView) -> bool {
        self.matches_row(view)
            && self.matches_custom_status(view.custom_status.as_deref())
            && self.matches_cause(view)
    }

    /// Checks all conditions except the custom status and the cause, which need other rows.
    pub fn matches_row(&self, view: &InstanceView) -> bool {
        let Attributes { id_contains, name, version, tags, custom_status: _, updated } = &self.attributes;
        let statuses = match view.waiting {
            Waiting::Stuck { .. } => &self.stuck_statuses,
            Waiting::Held { .. } => &self.held_statuses,
            Waiting::Nothing
            | Waiting::Start(_)
            | Waiting::Worker
            | Waiting::Resume { .. }
            | Waiting::Tasks(_) => &self.statuses,
        };
        statuses.contains(&view.status.wire())
            && view.instance.as_str().starts_with(&self.prefix)
            && view.instance.as_str().contains(id_contains)
            && !(self.roots && view.parent.is_some())
            && self.created.contains(view.created)
            && updated.contains(view.completed.unwrap_or(view.updated))
            && name.as_ref().is_none_or(|name| *name == view.name)
            && version.as_deref().is_none_or(|version| version == view.version.as_deref().unwrap_or(""))
            && tags.iter().all(|wanted| view.tags.iter().any(|(key, value)| is_tag(wanted, key, value)))
    }

    pub(super) fn matches_custom_status(&self, text: Option<&str>) -> bool {
        let wanted = self.attributes.custom_status.as_deref();
        wanted.is_none_or(|wanted| {
            text.is_some_and(|text| {
                text.contains(wanted) || (text.contains('\\') && unescape(text).contains(wanted))
            })
        })
    }

    pub(super) fn matches_cause(&self, view: &InstanceView) -> bool {
        let id = |grouping| Cause::of(view, grouping).map(|it| it.id());
        self.cause.is_none() || id(Grouping::Version7) == self.cause || id(Grouping::Version6) == self.cause
    }
}

/// Replaces the escapes in JSON text with the characters that they stand for.
fn unescape(json: &str) -> String {
    let (mut units, mut letters) = (Vec::with_capacity(json.len()), json.chars());
    while let Some(first) = letters.next() {
        let letter = match (first == '\\').then(|| letters.next()).flatten() {
            Some('u') => {
                units.extend(u16::from_str_radix(&letters.by_ref().take(4).collect::<String>(), 16).ok());
                continue;
            }
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            other => other.unwrap_or(first),
        };
        units.extend_from_slice(letter.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

/// Compares without splitting `wanted`, because both keys and values may contain `=`.
fn is_tag(wanted: &str, key: &str, value: &str) -> bool {
    wanted.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.strip_prefix('=') == Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_status_matches_as_stored_or_decoded() {
        let finds = |wanted: &str| {
            let mut search = Search::default();
            search.attributes.custom_status = Some(wanted.to_owned());
            search.matches_custom_status(Some(r#""Pr\u00FCfung \ud83d\ude00 \"a\u002Bb\" \\u00e4""#))
        };
        assert_eq!(["Prüfung 😀", r"Pr\u00FC", "\"a+b\"", "ä"].map(finds), [true, true, true, false]);
    }
}
