//! Scheduling priority of background threads.

/// Lowers the calling thread's priority, on systems with per-thread priorities.
pub fn lower_priority() {
    // On failure the current priority stays.
    #[cfg(target_os = "linux")]
    let _refused = rustix::process::setpriority_process(None, 10);
}
