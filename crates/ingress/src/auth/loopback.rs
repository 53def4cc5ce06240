//! Decides who may use a loopback listener without a token.
//!
//! A proxy connects from loopback on behalf of anyone, and other users of the machine cannot read the data directory.

use std::sync::Arc;

use http::HeaderMap;
use node::catalog::credentials::AuthError;
use platform::real::{client_user, own_user};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use super::{ClientConnection, Transport, Verifier};

const ROOT: u32 = 0;

/// Whether the request has a header that proxies add.
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    // A request has so few headers that comparing them costs less than hashing these names.
    headers.keys().any(|name| {
        let name = name.as_str();
        name.starts_with("x-forwarded-")
            || matches!(name, "forwarded" | "via" | "x-real-ip" | "l5d-client-id")
    })
}

/// The callers that have full access without a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trusted {
    /// All, even through a proxy.
    Anyone,
    /// All users of this machine.
    LocalUsers,
    /// The users with these ids.
    Users([u32; 2]),
}

impl Trusted {
    /// The users who can read the data directory anyway.
    pub fn own_user_and_root() -> Self {
        Self::Users([own_user(), ROOT])
    }
}

/// Admits the connections of loopback listeners.
#[derive(Debug)]
pub struct LoopbackAuth {
    pub verifier: Arc<Verifier>,
    pub trusted: Trusted,
    /// Held while the kernel's socket table is read, because each reader occupies a thread.
    lookup: Mutex<()>,
}

impl LoopbackAuth {
    pub fn new(verifier: Arc<Verifier>, trusted: Trusted) -> Self {
        Self { verifier, trusted, lookup: Mutex::new(()) }
    }

    /// Determines how far the client is trusted. `None` if it has disconnected.
    pub async fn receive(&self, stream: &TcpStream) -> Option<Arc<ClientConnection>> {
        let (client, server) = (stream.peer_addr().ok()?, stream.local_addr().ok()?);
        let trust = match self.trusted {
            Trusted::Anyone => ClientTrust::Always,
            Trusted::LocalUsers => ClientTrust::UnlessForwarded,
            Trusted::Users(users) => {
                let _turn = self.lookup.lock().await;
                let user = tokio::task::spawn_blocking(move || client_user(client, server)).await.ok()?;
                let is_trusted = user.is_some_and(|user| users.contains(&user));
                if is_trusted { ClientTrust::UnlessForwarded } else { ClientTrust::Never }
            }
        };
        let (verifier, transport) = (Arc::clone(&self.verifier), Transport::Loopback(trust));
        Some(Arc::new(ClientConnection { verifier, address: client.ip(), transport }))
    }
}

/// Whether a connection's requests are served without a token.
#[derive(Debug, Clone, Copy)]
pub(super) enum ClientTrust {
    Always,
    UnlessForwarded,
    Never,
}

impl ClientTrust {
    pub(super) fn check(self, headers: &HeaderMap) -> Result<(), AuthError> {
        match self {
            Self::UnlessForwarded | Self::Never if is_forwarded(headers) => Err(AuthError::Forwarded),
            Self::Always | Self::UnlessForwarded => Ok(()),
            Self::Never => Err(AuthError::UntrustedUser),
        }
    }
}
