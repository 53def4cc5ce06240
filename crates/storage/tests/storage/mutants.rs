//! Each bug in `storage::mutants` fails a check that otherwise passes. Built only with debug assertions.

use std::panic::{AssertUnwindSafe, catch_unwind};

use storage::mutants;

use crate::{log_crash, log_fault, log_files, log_rot, log_salvage, tables_copy, tables_rot};

/// Whether any of the checks fails while the bug is switched on.
fn is_found(name: &'static str, checks: &[fn()]) -> bool {
    mutants::set(Some(name));
    let found = checks.iter().any(|check| catch_unwind(AssertUnwindSafe(check)).is_err());
    mutants::set(None);
    found
}

#[test]
fn every_seeded_bug_is_found() {
    let crash: fn() = log_crash::a_crash_at_any_io_of_many_seeds_keeps_what_was_synced;
    let recycling: fn() = log_crash::a_crash_at_any_io_while_recycling_keeps_what_was_synced;
    for name in mutants::ALL {
        let checks: &[fn()] = match *name {
            "ack-before-fsync" => &[crash],
            "skip-directory-fsync" => &[crash, recycling],
            "moved-log-acknowledged" => &[log_files::sync_fails_if_the_segment_was_moved],
            "mid-log-corruption-taken-for-tail" => &[log_rot::bit_flip_in_an_idle_log_is_detected],
            "fsync-retried-after-error" => &[log_fault::failed_sync_poisons_the_log_permanently],
            "recycling-loses-a-vote" => &[log_fault::the_vote_of_an_idle_group_outlives_every_segment],
            "stale-frame-of-recycled-segment-accepted" => {
                &[log_fault::stale_frames_of_a_recycled_segment_are_never_replayed]
            }
            "applied-index-outside-the-transaction" => {
                &[tables_rot::crash_at_any_io_leaves_rows_consistent_with_their_position]
            }
            "cut-tail-forgotten" => &[log_rot::truncation_is_reported_until_the_group_rewrites_its_state],
            "cut-taken-for-a-compaction" => {
                &[log_rot::compaction_survives_recycling_despite_a_truncation_in_a_later_segment]
            }
            "vouched-without-sync" => {
                &[log_rot::corruption_covered_by_a_marker_is_not_mistaken_for_a_torn_write]
            }
            "table-named-before-its-sync" => &[tables_rot::file_creation_is_atomic_and_takes_one_sync],
            "copy-left-at-start" => &[tables_copy::interrupted_snapshot_adoption_is_completed_on_open],
            "salvaged-without-its-end" | "salvaged-without-its-state" => {
                &[log_salvage::salvaged_logs_match_the_written_records]
            }
            "replaced-record-carried-forward" => {
                &[log_rot::superseded_record_is_not_carried_forward_if_its_replacement_is_corrupt]
            }
            "explained-loss-clears-earlier-ones" => {
                &[log_rot::explaining_a_gap_does_not_resolve_an_earlier_one]
            }
            unknown => panic!("no check is known to find {unknown}"),
        };
        assert!(is_found(name, checks), "{name} is found");
    }
}
