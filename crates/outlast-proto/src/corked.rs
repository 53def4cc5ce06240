//! Coalesces a connection's output from one polling round (see `rounds`) into one write.
//!
//! HTTP/2 flushes after each message above 256 bytes, which is almost every message. Each flush costs a system call
//! here and a wake-up at the peer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// The size of a frame and of a TLS record. Larger writes are not copied.
const HELD_BYTES_MAX: usize = 16 << 10;

/// A stream that is flushed only by [`Self::uncork`] and by shutdown. Clones share the stream.
#[derive(Debug)]
pub struct Corked<S>(Arc<Inner<S>>);

#[derive(Debug)]
struct Inner<S> {
    stream: Mutex<BufWriter<S>>,
    has_read: AtomicBool,
}

impl<S> Clone for Corked<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> Corked<S> {
    /// Corks a stream.
    pub fn new(stream: S) -> Self {
        let stream = Mutex::new(BufWriter::with_capacity(HELD_BYTES_MAX, stream));
        Self(Arc::new(Inner { stream, has_read: AtomicBool::new(false) }))
    }

    /// Whether written bytes are waiting for [`Self::uncork`].
    pub fn has_output(&self) -> bool {
        !self.stream().buffer().is_empty()
    }

    /// Whether a read has completed since the last call.
    pub fn take_has_read(&self) -> bool {
        self.0.has_read.swap(false, Ordering::Relaxed)
    }

    /// Sends the buffered bytes; call it at the end of each round. After a partial write, the task is woken to send the
    /// rest. An error comes from the stream, which is then unusable.
    pub fn uncork(&self, context: &mut Context<'_>) -> io::Result<()> {
        match self.stream().as_mut().poll_flush(context) {
            Poll::Ready(flushed) => flushed,
            Poll::Pending => Ok(()),
        }
    }

    fn stream(&self) -> Pin<MutexGuard<'_, BufWriter<S>>> {
        Pin::new(self.0.stream.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.stream().as_mut().poll_read(context, into);
        if read.is_ready() {
            self.0.has_read.store(true, Ordering::Relaxed);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.stream().as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().as_mut().poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().as_mut().poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn nothing_is_sent_before_uncork_or_shutdown() {
        let mut corked = Corked::new(Vec::new());
        corked.write_all(b"one ").await.unwrap();
        corked.flush().await.unwrap();
        assert_eq!(corked.stream().get_ref(), b"");
        poll_fn(|context| Poll::Ready(corked.uncork(context))).await.unwrap();
        corked.write_all(b"two").await.unwrap();
        assert_eq!(corked.stream().get_ref(), b"one ");
        corked.shutdown().await.unwrap();
        assert_eq!(corked.stream().get_ref(), b"one two");
    }

    #[tokio::test]
    async fn partial_write_wakes_the_task_to_send_the_rest() {
        let (near, mut far) = tokio::io::duplex(3);
        let mut corked = Corked::new(near);
        corked.write_all(b"more than three").await.unwrap();
        tokio::spawn(poll_fn(move |context| {
            corked.uncork(context).map_or_else(Poll::Ready, |()| Poll::Pending)
        }));
        let mut read = [0; 15];
        far.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"more than three");
    }
}
