//! Peer sessions over TCP with mutual TLS: one per pair of nodes, reconnected on failure.
//!
//! - [`sessions`]: the public API and the listener. `table`: the current sessions.
//! - `dialler`, [`connector`], `relay`, [`probe`]: outbound connections.
//! - `tls`, `handshake`, `clones`: authentication. `wire`: framing and handshake messages.
//! - `session`: reading, writing and timeouts. `lanes`, `fair`: send queues.
//! - `log_throttle`: rate-limited error logging.
//!
//! If two nodes have several connections, the node with the lower id chooses one and rejects the others while
//! it lasts. Join requests arrive on the same listener and go to a [`JoinHandler`].

mod clones;
pub mod connector;
mod dialler;
mod fair;
pub(super) mod handshake;
mod lanes;
mod log_throttle;
pub mod probe;
mod relay;
mod session;
pub mod sessions;
mod table;
pub(super) mod tls;
pub(super) mod wire;

#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod refusals_tests;
#[cfg(test)]
mod sessions_tests;
#[cfg(test)]
pub(super) mod testing;

pub use self::connector::Connector;
pub use self::sessions::{JoinHandler, Sessions, Settings, Start};
pub use self::tls::ValidityClock;
