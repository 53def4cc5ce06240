//! Ties the life of a future to something other than its caller.

use peers::fail_fast;
use peers::route::Route;

/// Runs to completion even if the caller leaves, because on a single node nothing else would close
/// a deleted hub.
pub(crate) async fn run_detached<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    match tokio::spawn(fail_fast::inherit(work)).await {
        Ok(done) => done,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and will drop this future.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Starts `task` whenever this node gains a partition's leadership, and drops it when leadership ends. Returns when the
/// task completes.
pub(crate) async fn while_led_here<T: Future<Output = ()>>(route: Route, mut task: impl FnMut() -> T) {
    loop {
        route.until_here(true).await;
        tokio::select! {
            biased;
            () = route.until_here(false) => {}
            // Boxed, so that it uses no memory on followers.
            () = Box::pin(task()) => return,
        }
    }
}
