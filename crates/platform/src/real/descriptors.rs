//! The process's file descriptor limit. `runtime::accept` divides it between uses.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to the hard limit. Most systems default to 1,024 for programs that use `select`.
pub fn raise_descriptors_max() {
    let limit = getrlimit(Resource::Nofile);
    // On failure the current limit stays.
    let _refused = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// The soft limit: an exclusive upper bound on descriptor numbers.
pub fn descriptors_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
