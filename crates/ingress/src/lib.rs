//! The gRPC listener, and what it shares with the HTTP API: binding, TLS, client authentication and memory budgets.

use std::time::Duration;

use engine::id::EntityId;
use engine::partition::command::{RequestId, StartOrchestration};
use engine::partition::view::InstanceView;
use tokio::runtime::{Builder, Runtime};

pub mod arriving;
pub mod auth;
pub mod bind;
pub mod calls;
pub mod excerpt;
pub mod grpc;
pub mod unread;

/// Builds a runtime that keeps working when the OS refuses to create more threads.
///
/// tokio panics if it cannot start a blocking thread and has none to wait for. So the first is started here, and idle
/// ones never exit.
pub fn runtime(builder: &mut Builder) -> std::io::Result<Runtime> {
    let runtime = builder.enable_all().thread_keep_alive(Duration::MAX).build()?;
    drop(runtime.spawn_blocking(|| ()));
    Ok(runtime)
}

/// The id that deduplicates retries: the caller's key, scoped to the operation and its target.
pub fn request_id(about: &str, key: &str) -> RequestId {
    let whole = format!("{about}\n{key}");
    RequestId::of_key(key, &blake3::hash(whole.as_bytes()).to_hex())
}

/// The id of an entity call, the same over gRPC and HTTP.
pub fn call_id(entity: &EntityId, key: &str) -> RequestId {
    request_id(&format!("call {entity}"), key)
}

/// Builds a start with this instance's original parameters. The caller must set the ids.
pub fn start_like(InstanceView { name, version, input, tags, .. }: InstanceView) -> StartOrchestration {
    StartOrchestration { name, version, input, tags, ..StartOrchestration::default() }
}

/// Reasons are always stored inline, so they must not look like payload references.
pub fn as_reason(mut text: String) -> String {
    engine::payload::without_references(&mut text);
    text
}
