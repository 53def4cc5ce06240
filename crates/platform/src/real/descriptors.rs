//! The process's file descriptor limit. `server::accept` divides it between uses.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Takes all that the process is allowed: most systems begin with 1,024, for the sake of programs that use `select`.
pub fn raise_descriptors_max() {
    let limit = getrlimit(Resource::Nofile);
    // Who may not is no worse off than before.
    let _refused = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// The number that no descriptor reaches.
pub fn descriptors_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
