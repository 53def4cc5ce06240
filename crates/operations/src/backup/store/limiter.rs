//! Bounds the concurrency and the duration of one store's requests.

use std::time::Duration;

use archive::Error;
use tokio::sync::Semaphore;

/// Concurrent requests per store. A directory takes a thread for each.
const REQUESTS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct RequestLimiter {
    requests: Semaphore,
    /// Longer than an HTTP request with its retries; it ends waits for a hung file system.
    deadline: Duration,
}

impl RequestLimiter {
    pub(super) fn new(request_timeout: Duration) -> Self {
        Self { requests: Semaphore::new(REQUESTS_MAX), deadline: request_timeout * 3 }
    }

    pub(super) async fn run<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let limited = async {
            let _permit = self.requests.acquire().await;
            request.await
        };
        let late = |_| Error::Unavailable(format!("no response within {:?}", self.deadline));
        tokio::time::timeout(self.deadline, limited).await.map_err(late)?
    }
}
