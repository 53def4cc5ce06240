//! Spawns threads outside the async runtime.

use std::thread::JoinHandle;

use partition::runner::handle::or_abort;

/// Spawns an essential thread. A panic ends the process, which would otherwise stall while reporting itself ready.
pub(crate) fn spawn_essential(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).stack_size(2 << 20).spawn(|| or_abort(work))
}

/// Runs `work` on a temporary thread, or inline if none can be spawned. The allocator keeps pages per thread, so these
/// allocations do not interleave with the caller's, and freeing them releases whole pages.
pub(crate) fn on_temporary_thread<T: Send>(work: impl Fn() -> T + Sync) -> T {
    std::thread::scope(|scope| match std::thread::Builder::new().spawn_scoped(scope, &work) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => work(),
    })
}
