//! The sender of a gRPC call: its metadata, its connection, and the SDK that they reveal.

use std::sync::Arc;

use runtime::observe::codes;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::peer::Peer;
use super::status;

/// Placeholder for metadata that is not ASCII.
pub(super) const UNREADABLE: &str = "\u{fffd}";

/// The first value of a lower-case key. A call has so few entries that comparing them costs less than
/// validating and hashing the key.
pub(super) fn metadata_value<'a>(metadata: &'a MetadataMap, key: &str) -> Option<&'a http::HeaderValue> {
    let headers: &http::HeaderMap = metadata.as_ref();
    headers.iter().find(|(name, _)| name.as_str() == key).map(|(_, value)| value)
}

/// The part of a call that needs no node.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) metadata: MetadataMap,
    /// Shared by the calls of one connection.
    pub(super) peer: Arc<Peer>,
}

impl Origin {
    /// An unreadable value becomes an invalid placeholder, because `None` would select a default.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        Some(metadata_value(&self.metadata, key)?.to_str().unwrap_or(UNREADABLE))
    }

    /// The caller's user agent.
    pub(super) fn agent(&self) -> Option<&str> {
        self.text("user-agent")
    }

    /// The caller's address and SDK, for diagnostics.
    pub(super) fn describe_worker(&self) -> String {
        let agent = self.text("x-user-agent").or(self.agent()).unwrap_or("unknown SDK");
        let address = self.peer.address.map(|address| format!("{address}, ")).unwrap_or_default();
        format!("{address}{agent:.100}")
    }

    /// Whether an SDK in Go is calling.
    pub(super) fn is_go(&self) -> bool {
        self.agent().is_some_and(|agent| agent.contains("grpc-go/"))
    }

    /// Whether the caller may be a Go SDK before 1.0, which never names itself. A worker is known by its request instead.
    pub(super) fn may_be_early_go(&self) -> bool {
        self.is_go() && self.text("x-user-agent").is_none()
    }

    /// Whether an SDK in Python is calling.
    pub(super) fn is_python(&self) -> bool {
        self.agent().is_some_and(|agent| agent.contains("grpc-python"))
    }

    /// Whether the storage provider for Durable Functions is calling.
    pub(super) fn is_functions_provider(&self) -> bool {
        self.text("outlast-history") == Some("native")
    }

    /// Whether histories must be adapted to the .NET SDK. Other users of its two gRPC libraries can opt out.
    pub(super) fn needs_dotnet_history(&self) -> Result<bool, Status> {
        let agent = self.agent().unwrap_or_default();
        match self.text("outlast-history") {
            None => Ok(["grpc-dotnet/", "grpc-csharp/"].iter().any(|library| agent.starts_with(library))),
            Some("native") => Ok(false),
            Some(_) => Err(status::invalid(
                &codes::METADATA_INVALID,
                "\"outlast-history\" must be `native` or omitted",
            )),
        }
    }
}
