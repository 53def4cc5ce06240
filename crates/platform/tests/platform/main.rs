//! Black-box disk tests: the `platform::testing` contract suite on both disks, and simulated faults.

#![expect(clippy::unwrap_used, reason = "tests: a failure is a failed test")]

mod contract;
mod sim_disk;
