//! Recognises connections from gRPC proxies, which say nothing about whether a worker is alive.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::peer::Peer;

const PREFACE_BYTES: usize = 24;
const FRAME_HEADER_BYTES: usize = 9;
/// Enough for the preface and any real client's settings.
const OPENING_BYTES_MAX: usize = 256;
const HEADER_TABLE_SIZE: u16 = 1;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;

/// Judges a connection by its first HTTP/2 settings, or returns `None` until they are complete.
///
/// By default, neither nginx nor HAProxy adds a header. Unlike gRPC libraries, HAProxy allows the server to open
/// streams, and nginx turns off both header compression and flow control.
fn is_proxy(opening: &[u8]) -> Option<bool> {
    let (header, rest) = opening.get(PREFACE_BYTES..)?.split_first_chunk::<FRAME_HEADER_BYTES>()?;
    let settings = rest.get(..usize::from(u16::from_be_bytes([header[1], header[2]])))?;
    let value = |id: u16| {
        let setting = settings.as_chunks::<6>().0.iter().find(|it| it.starts_with(&id.to_be_bytes()))?;
        setting.last_chunk().copied().map(u32::from_be_bytes)
    };
    let is_nginx = value(HEADER_TABLE_SIZE) == Some(0) && value(INITIAL_WINDOW_SIZE) == Some(u32::MAX / 2);
    Some(is_nginx || value(MAX_CONCURRENT_STREAMS).is_some_and(|streams| streams > 0))
}

/// A connection that tells its [`Peer`] if it comes from a proxy.
pub(super) struct Inspected<S> {
    stream: S,
    /// `None` once it has been judged.
    opening: Option<(Vec<u8>, Arc<Peer>)>,
}

impl<S> Inspected<S> {
    pub(super) fn new(stream: S, peer: Arc<Peer>) -> Self {
        Self { stream, opening: Some((Vec::new(), peer)) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Inspected<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Some((opening, peer)) = &mut self.opening {
            opening.extend(buffer.filled()[before..].iter().take(OPENING_BYTES_MAX));
            let verdict = is_proxy(opening);
            if verdict.is_some() || opening.len() >= OPENING_BYTES_MAX {
                peer.liveness.set_proxy(verdict == Some(true));
                self.opening = None;
            }
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Inspected<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_told_from_grpc_libraries_by_their_settings() {
        let clients: [(&[(u16, u32)], bool); 4] = [
            (&[(1, 0), (2, 0), (4, 0x7fff_ffff)], true),
            (&[(2, 0), (3, 100)], true),
            (&[(2, 0), (3, 0), (4, 4 << 20), (0xfe03, 1)], false),
            (&[], false),
        ];
        for (settings, expected) in clients {
            let mut opening = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
            opening.extend([0, 0, u8::try_from(6 * settings.len()).unwrap(), 4, 0, 0, 0, 0, 0]);
            for (id, value) in settings {
                opening.extend(id.to_be_bytes().into_iter().chain(value.to_be_bytes()));
            }
            assert_eq!(is_proxy(&opening), Some(expected), "{settings:?}");
            assert!((0..opening.len()).all(|length| is_proxy(&opening[..length]).is_none()));
        }
    }
}
