//! What all parts of a node share: settings, logs, metrics, error codes, authorisation, peer frames, background tasks
//! and retries.

pub mod accept;
pub mod auth;
pub mod config;
pub mod crypto;
pub mod health;
pub mod hex;
pub mod http_client;
pub mod observe;
pub mod oidc;
pub mod pem;
pub mod retry;
pub mod secret_file;
pub mod tasks;
#[doc(hidden)]
pub mod testing;
pub mod text;
pub mod transport;
pub mod values;
pub mod webhook;
