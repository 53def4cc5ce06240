//! Each seeded bug must be detected: a transcript differs, a check fails, or some interleaving gives a lease two owners
//! or serves an ended lineage.
//!
//! `engine::mutants` defines the bugs. The simulator detects them under faults.

use std::panic::{AssertUnwindSafe, catch_unwind};

use engine::mutants;

use crate::scenarios::{run_transcript, transcripts};
use crate::{catalog, models, overlay, recovery, transfers};

fn transcript_differs(text: &str, transcript_of: fn(&str) -> String) -> bool {
    catch_unwind(AssertUnwindSafe(|| transcript_of(text))).ok().as_deref() != Some(text)
}

fn is_seen() -> bool {
    catch_unwind(recovery::basic_rules).is_err()
        || catch_unwind(overlay::basic_rules).is_err()
        || catalog::TRANSCRIPTS
            .iter()
            .any(|name| transcript_differs(&catalog::transcript(name), catalog::run_transcript))
        || transcripts().iter().any(|(_, text)| transcript_differs(text, run_transcript))
        || catch_unwind(|| transfers::passes_agree(0..6)).is_err()
        || !matches!(catch_unwind(models::seed_sets::explore), Ok(Ok(_)))
        || !matches!(catch_unwind(models::serving::explore), Ok(Ok(_)))
        || !matches!(catch_unwind(models::lease::explore), Ok(Ok(_)))
}

#[test]
fn every_seeded_bug_is_detected() {
    mutants::activate(None).unwrap();
    assert!(!is_seen(), "without a bug every transcript matches");
    for name in mutants::ALL {
        mutants::activate(Some(name)).unwrap();
        assert!(is_seen(), "no test detects {name}");
    }
    mutants::activate(None).unwrap();
}

#[test]
fn an_unknown_seeded_bug_name_is_rejected() {
    assert!(mutants::activate(Some("no-such-bug")).is_err());
}
