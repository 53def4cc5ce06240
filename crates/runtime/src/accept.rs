//! Accepts connections up to a limit; the rest wait in the kernel's backlog.
//!
//! The last file descriptors are reserved, because a WAL that cannot open its next segment stops permanently.

use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long sent data may stay undelivered, so that a client that stops reading loses its connection slot.
#[cfg(target_os = "linux")]
const READ_WAIT: Duration = Duration::from_secs(60);
/// How long accepting pauses when the system has no descriptors or memory for a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The kind of listener. When descriptors run short, each leaves a reserve for the next, and the last for files.
#[derive(Debug, Clone, Copy)]
pub enum ListenerKind {
    /// Workers and clients.
    Grpc,
    /// HTTP clients, including operators.
    Http,
    /// Other nodes.
    Peers,
}

impl ListenerKind {
    /// The kernel assigns the lowest free descriptor, so rejecting high numbers keeps them in reserve.
    fn admit(self, stream: TcpStream) -> io::Result<TcpStream> {
        let max = platform::real::descriptors_max();
        let left = match self {
            Self::Grpc => max / 5,
            Self::Http => max / 6,
            Self::Peers => max / 8,
        };
        if u64::try_from(stream.as_raw_fd()).is_ok_and(|number| number < max - left) {
            return Ok(stream);
        }
        Err(io::Error::other(format!(
            "the last {left} of {max} file descriptors are reserved for internal use"
        )))
    }
}

/// Accepts the next connection. Hold its permit for the connection's lifetime.
pub async fn accept(
    listener: &TcpListener,
    permits: &Arc<Semaphore>,
    listener_kind: ListenerKind,
) -> (TcpStream, OwnedSemaphorePermit) {
    let permit = Arc::clone(permits).acquire_owned().await.expect("the semaphore is never closed");
    loop {
        match listener.accept().await.and_then(|(stream, _)| listener_kind.admit(stream)) {
            Ok(stream) => {
                // Do not delay small responses. Failing to set the option costs only latency.
                let _unset = stream.set_nodelay(true);
                #[cfg(target_os = "linux")]
                let _unset = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(READ_WAIT));
                return (stream, permit);
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                let code = crate::observe::codes::ACCEPT_FAILED.id;
                tracing::warn!(code, %error, "temporarily cannot accept connections");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Whether only the connection being accepted is broken.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}
