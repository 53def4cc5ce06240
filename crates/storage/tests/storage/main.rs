//! Black-box tests of the WAL and the tables: contract suites on both kinds of disk, crashes
//! at every I/O, bit flips at every byte, full disks, golden files.

#![expect(clippy::unwrap_used, reason = "tests: a failure is a failed test")]

mod contract;
mod erasure;
mod golden;
mod log_crash;
mod log_fault;
mod log_files;
mod log_rot;
mod log_salvage;
mod log_tail;
#[cfg(debug_assertions)]
mod mutants;
mod sparse;
mod tables_copy;
mod tables_packing;
mod tables_pieces;
mod tables_rot;
mod tables_shrink;
