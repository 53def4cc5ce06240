//! Reduces a failure, or the reason for a hold, to what it has in common with others of its kind.
//!
//! Nodes exchange the id of a cause, so a change to these rules needs a cluster version.

use crate::event::FailureDetails;
use crate::id::{fmix64, fnv1a64};
use crate::partition::StatusName;
use crate::partition::view::{InstanceView, Waiting};

/// Characters of a message that are read.
const MESSAGE_CHARS: usize = 1_024;
/// Characters of a pattern. It is shorter, so that ids of different lengths do not move its end.
const PATTERN_CHARS: usize = 400;
/// The number after one of these words tells errors apart.
const CODE_WORDS: [&str; 5] = ["http", "status", "code", "error", "errno"];
/// So does an HTTP status after one of these. Other numbers after them are counts.
const STATUS_VERBS: [&str; 4] = ["returned", "returns", "responded", "answered"];

/// The rules that reduce a message to its pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grouping {
    /// Those that a node at cluster version 6 knows.
    Version6 = 0,
    /// Also keeps the status after a verb, and drops the repeated clauses of an aggregated error.
    Version7 = 7,
}

impl Grouping {
    /// The newest that every node of a cluster knows.
    pub fn of(cluster_version: u32) -> Self {
        if cluster_version >= 7 { Self::Version7 } else { Self::Version6 }
    }
}

/// Why an instance has failed or cannot run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    /// `failed`, `held` or `stuck`.
    pub state: &'static str,
    /// The orchestration's name.
    pub name: String,
    /// Empty unless it has failed.
    pub error_type: String,
    /// The start of the message, with `*` for ids, numbers and addresses.
    pub pattern: String,
    grouping: Grouping,
}

impl Cause {
    /// `None` unless the instance is failed, held or stuck. The view must include its failure.
    pub fn of(view: &InstanceView, grouping: Grouping) -> Option<Self> {
        let (state, error_type, message) = if let Waiting::Held { reason } = &view.waiting {
            ("held", "", reason.rsplit_once(" [worker ").map_or(reason.as_str(), |it| it.0))
        } else if let Waiting::Stuck { reason } = &view.waiting {
            ("stuck", "", reason.as_str())
        } else if view.status == StatusName::Failed {
            let failure = view.failure.as_ref();
            ("failed", failure.map_or("", |it| &it.error_type), failure.map_or("", |it| &it.error_message))
        } else {
            return None;
        };
        let pattern = pattern(&start(message), view.instance.as_str(), grouping);
        Some(Self { state, name: view.name.clone(), error_type: start(error_type), pattern, grouping })
    }

    /// What [`Self::pattern`] would be for this message about an instance.
    pub fn pattern_of(message: &str, instance: &str) -> String {
        pattern(&start(message), instance, Grouping::Version7)
    }

    /// Equal for equal causes under the same rules.
    pub fn id(&self) -> u64 {
        let parts: [&str; 4] = [self.state, &self.name, &self.error_type, &self.pattern];
        parts.iter().fold(self.grouping as u64, |hash, part| fmix64(hash ^ fnv1a64(part.as_bytes())))
    }
}

/// The part of a failure that determines its cause.
pub(super) fn summary(failure: &FailureDetails) -> FailureDetails {
    FailureDetails::new(&start(&failure.error_type), start(&failure.error_message))
}

fn start(text: &str) -> String {
    text.chars().take(MESSAGE_CHARS).collect()
}

fn pattern(message: &str, id: &str, grouping: Grouping) -> String {
    let is_word = |it: char| it.is_ascii_alphanumeric() || "-_@".contains(it);
    // Such an id may occur in the text by chance. SDKs put a colon after a real mention.
    let is_short_word = id.len() < 3 && id.bytes().all(|it| it.is_ascii_alphabetic());
    let ends_id =
        |after: &str| if is_short_word { after.starts_with(':') } else { !after.starts_with(is_word) };
    let (mut pattern, mut rest, mut previous) = (String::new(), message, "");
    while let Some(first) = rest.chars().next() {
        let is_id = rest.strip_prefix(id).is_some_and(ends_id);
        let length = if is_id { id.len() } else { rest.find(|it| !is_word(it)).unwrap_or(rest.len()) };
        let (word, after) = rest.split_at(length.max(first.len_utf8()));
        let follows = |words: &[&str]| words.iter().any(|it| it.eq_ignore_ascii_case(previous));
        let is_status =
            |it| grouping == Grouping::Version7 && (100..600).contains(&it) && follows(&STATUS_VERBS);
        let is_code = word.parse::<i16>().is_ok_and(|it| follows(&CODE_WORDS) || is_status(it));
        if !is_code && (is_id || word.contains(|it: char| it.is_ascii_digit() || it == '@')) {
            // One `*` stands for all of `1.5`, `10:30` or `1,000`.
            if ["*.", "*:", "*,"].iter().any(|end| pattern.ends_with(end)) {
                pattern.pop();
            } else {
                pattern.push('*');
            }
        } else {
            pattern.push_str(word);
        }
        if length > 0 {
            previous = word;
        }
        rest = after;
    }
    if grouping == Grouping::Version7 {
        pattern = without_repeats(&pattern);
    }
    pattern.chars().take(PATTERN_CHARS).collect()
}

/// Leaves out each clause that the earlier ones contain, so that the number of failed tasks does not matter.
fn without_repeats(pattern: &str) -> String {
    let mut clauses = pattern.split("; ");
    let first = clauses.next().unwrap_or_default().to_owned();
    clauses
        .fold(first, |kept, it| if kept.contains(it.trim_end_matches(';')) { kept } else { kept + "; " + it })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_hides_ids_and_numbers_but_not_error_codes() {
        for (message, expected) in [
            ("a/b: task #12 failed for a/bc", "*: task #* failed for a/bc"),
            ("HTTP 503 for order-17 after 1.5 s", "HTTP 503 for * after * s"),
            ("API returned 402 and returned 17 rows", "API returned 402 and returned * rows"),
            ("3 of 9 failed: #1: no; #2: late; #5: no; #6: la", "* of * failed: #*: no; #*: late"),
            ("注文17が失敗: ann@example.com", "注文*が失敗: *.com"),
        ] {
            assert_eq!(pattern(message, "a/b", Grouping::Version7), expected);
        }
        assert_eq!(pattern("a: not a card", "a", Grouping::Version7), "*: not a card");
        assert_eq!(pattern("returned 402; returned 503", "a", Grouping::Version6), "returned *; returned *");
    }
}
