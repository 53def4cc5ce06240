//! Scheduling priority of background threads.

/// Lets the threads of everybody else go first from now on, where the system tells one thread from another.
pub fn give_way() {
    // Who may not say so is no worse off than before.
    #[cfg(target_os = "linux")]
    let _refused = rustix::process::setpriority_process(None, 10);
}
