//! Bounds the concurrency and the duration of one store's requests.

use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use runtime::tasks::propagate_panic;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

#[derive(Debug, Clone)]
pub(super) struct RequestLimiter {
    requests: Arc<Semaphore>,
    /// Longer than an HTTP request with its retries; it ends waits for a hung file system.
    deadline: Duration,
}

impl RequestLimiter {
    pub(super) fn new(requests_max: usize, request_timeout: Duration) -> Self {
        Self { requests: Arc::new(Semaphore::new(requests_max)), deadline: request_timeout * 3 }
    }

    pub(super) async fn run<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let limited = async {
            let _permit = self.requests.acquire().await;
            request.await
        };
        let late = |_| Error::Unavailable(format!("no response within {:?}", self.deadline));
        tokio::time::timeout(self.deadline, limited).await.map_err(late)?
    }

    /// Runs the request as a task, which finishes and frees its slot while the caller is busy. Dropping cancels it.
    pub(super) async fn run_detached<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let (limiter, mut task) = (self.clone(), JoinSet::new());
        task.spawn(async move { limiter.run(request).await });
        let outcome = task.join_next().await.and_then(propagate_panic);
        outcome.unwrap_or_else(|| Err(Error::Unavailable("the node is stopping".to_owned())))
    }
}
