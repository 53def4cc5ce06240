//! Webhook requests: the body ([`envelope`]), its [`signature`] and the HTTP client (`post`).
//!
//! Used for lifecycle events (`events`) and for the readiness probe before a failback.

pub mod cluster;
pub mod envelope;
pub mod post;
pub mod signature;
