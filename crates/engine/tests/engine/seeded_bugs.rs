//! Each seeded bug is seen: with it, some transcript tells another story, some check stops, a lease has
//! two owners or a history that is over goes on, in some order of things.
//!
//! Not here: the bugs (`engine::mutants`), and finding them under faults, which is the simulation's.

use std::panic::{AssertUnwindSafe, catch_unwind};

use engine::mutants;

use crate::scenarios::{tell, transcripts};
use crate::{catalog, models, overlay, recovery};

fn tells_otherwise(text: &str, tell: fn(&str) -> String) -> bool {
    catch_unwind(AssertUnwindSafe(|| tell(text))).ok().as_deref() != Some(text)
}

fn is_seen() -> bool {
    catch_unwind(recovery::basic_rules).is_err()
        || catch_unwind(overlay::basic_rules).is_err()
        || catalog::TRANSCRIPTS.iter().any(|name| tells_otherwise(&catalog::transcript(name), catalog::tell))
        || transcripts().iter().any(|(_, text)| tells_otherwise(text, tell))
        || !matches!(catch_unwind(models::seed_sets::explore), Ok(Ok(_)))
        || !matches!(catch_unwind(models::serving::explore), Ok(Ok(_)))
        || !matches!(catch_unwind(models::lease::explore), Ok(Ok(_)))
}

#[test]
fn every_seeded_bug_is_seen_by_a_transcript() {
    mutants::activate(None).unwrap();
    assert!(!is_seen(), "without a bug every transcript tells its own story");
    for name in mutants::ALL {
        mutants::activate(Some(name)).unwrap();
        assert!(is_seen(), "nobody sees {name}");
    }
    mutants::activate(None).unwrap();
}

#[test]
fn a_seeded_bug_is_known_by_its_name_only() {
    assert!(mutants::activate(Some("no-such-bug")).is_err());
}
