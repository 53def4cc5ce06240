//! Scheduling priority of background threads.

/// Lowers the calling thread's priority, on systems with per-thread priorities.
pub fn give_way() {
    // On failure the current priority stays.
    #[cfg(target_os = "linux")]
    let _refused = rustix::process::setpriority_process(None, 10);
}
