//! Webhook requests: the body ([`envelope`]), its [`signature`] and its delivery ([`post`]).
//!
//! Used for lifecycle events (`events`) and for the readiness probe before a failback.

pub mod cluster;
pub mod envelope;
pub mod post;
pub mod secrets;
pub mod signature;
