//! Bounds the number of partitions that are read at once.

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::Error;

const CONCURRENT_PARTITIONS: usize = 16;

/// Runs one future for each partition, several at a time.
pub(crate) fn for_partitions<'a, T: Send + 'a>(
    work: impl Iterator<Item = impl Future<Output = Result<T, Error>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, Error>> {
    Box::pin(stream::iter(Vec::from_iter(work)).buffered(CONCURRENT_PARTITIONS).try_collect())
}
