//! The client-facing protocols, which translate requests into commands and queries.
//!
//! [`serve`] starts a node and its listeners, [`auth`] authenticates clients, and [`grpc`] and [`http`] serve
//! them. The `server` crate executes the commands and does not depend on this one.

use std::time::Duration;

use engine::partition::command::{RequestId, StartOrchestration};
use engine::partition::view::InstanceView;
use tokio::runtime::{Builder, Runtime};

pub mod auth;
pub mod bind;
mod bootstrap;
mod calls;
mod excerpt;
pub mod grpc;
pub mod http;
mod membership;
pub mod serve;
#[cfg(test)]
mod suites;
mod unread;

/// A runtime to serve on, which goes on when the host gives it no more threads.
///
/// tokio panics where it cannot start a thread for work that blocks, unless it has one to wait for. So the first is
/// started here, and none ends for being idle.
pub fn runtime(builder: &mut Builder) -> std::io::Result<Runtime> {
    let runtime = builder.enable_all().thread_keep_alive(Duration::MAX).build()?;
    drop(runtime.spawn_blocking(|| ()));
    Ok(runtime)
}

/// By what a repeat of a request is known: the caller's key, for this call and what it is about. The same key with
/// anything else is another request.
fn request_id(about: &str, key: &str) -> RequestId {
    let whole = format!("{about}\n{key}");
    RequestId::of_key(key, &blake3::hash(whole.as_bytes()).to_hex())
}

/// The start of another instance with what this one was begun with; its ids are the caller's to give.
fn start_like(InstanceView { name, version, input, tags, .. }: InstanceView) -> StartOrchestration {
    StartOrchestration { name, version, input, tags, ..StartOrchestration::default() }
}

/// A reason is never held apart, so it must not pass for the reference to what is.
fn as_reason(mut text: String) -> String {
    engine::payload::without_references(&mut text);
    text
}
