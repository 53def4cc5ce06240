//! A server connection and its per-request metadata.
//!
//! `transport` manages the connection itself.

use std::time::Duration;

use http::{HeaderMap, header};
use outlast_proto::durable_task as pb;
use pb::task_hub_sidecar_service_client::TaskHubSidecarServiceClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Status};

use super::access::{Access, Bearer};
use super::transport::{Deadline, Opening, Transport};
use super::unary;
use crate::error::Error;

/// Default deadline of a call.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(30);
/// Far above any valid message; protects against a misbehaving server.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;

pub(crate) type Stub = TaskHubSidecarServiceClient<Transport>;

/// A connection and its per-request metadata.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(super) transport: Transport,
    /// Whether the address has an explicit scheme.
    has_scheme: bool,
    stub: Stub,
    proof: Option<Bearer>,
    pub(super) hub: Option<AsciiMetadataValue>,
    worker: Option<AsciiMetadataValue>,
    pub(crate) deadline: Duration,
    /// Headers sent with each call.
    pub(super) headers: HeaderMap,
}

fn stub(transport: &Transport) -> Stub {
    TaskHubSidecarServiceClient::new(transport.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl Link {
    pub(crate) fn new(address: &str, hub: Option<&str>, worker: Option<&str>) -> Result<Self, Error> {
        let has_scheme = address.contains("://");
        let uri = if has_scheme { address.to_owned() } else { format!("http://{address}") };
        let transport = Transport::new(&uri).ok_or_else(|| Error::Address(address.to_owned()))?;
        let stub = stub(&transport);
        let header = |text: Option<&str>| {
            text.map(AsciiMetadataValue::try_from)
                .transpose()
                .map_err(|_| Error::Invalid("hub name".to_owned()))
        };
        let mut link = Self {
            transport,
            has_scheme,
            stub,
            proof: None,
            hub: header(hub)?,
            worker: header(worker)?,
            deadline: DEADLINE_DEFAULT,
            headers: HeaderMap::new(),
        };
        link.describe();
        Ok(link)
    }

    /// Adds credentials. They cross a network unencrypted only if the address has an explicit `http://`.
    pub(crate) fn access(mut self, access: &Access) -> Self {
        if self.transport.is_encrypted() || !(self.has_scheme || self.transport.is_here()) {
            self.transport = self.transport.encrypted(access.authorities.as_ref());
        }
        self.stub = stub(&self.transport);
        self.proof = Some(access.proof.clone());
        self.describe();
        self
    }

    /// Rebuilds the headers from the hub and deadline.
    pub(super) fn describe(&mut self) {
        self.headers = unary::headers(self.deadline);
        self.headers.extend(self.request(()).into_parts().0.into_headers());
    }

    pub(crate) fn stub(&self) -> Stub {
        self.stub.clone()
    }

    /// A client for calls that bring their own codec.
    pub(crate) fn grpc(&self) -> tonic::client::Grpc<Transport> {
        tonic::client::Grpc::new(self.transport.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Sets the current token.
    pub(super) fn authorize(&self, headers: &mut HeaderMap) {
        if let Some(bearer) = &self.proof {
            headers.insert(header::AUTHORIZATION, bearer.header());
        }
    }

    /// Whether a rejected token is likely to be replaced.
    pub(crate) fn renews_token(&self) -> bool {
        self.proof.as_ref().is_some_and(Bearer::was_renewed)
    }

    /// Builds a request with the task hub's metadata.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        self.authorize(metadata.as_mut());
        if let Some(hub) = &self.hub {
            metadata.insert("taskhub", hub.clone());
        }
        if let Some(worker) = &self.worker {
            metadata.insert("workerid", worker.clone());
        }
        let agent = concat!("outlast-sdk-rust/", env!("CARGO_PKG_VERSION"));
        metadata.insert("x-user-agent", AsciiMetadataValue::from_static(agent));
        request
    }

    /// Builds the request that opens a worker stream. It asks for the entity batch format that has trace
    /// contexts, and promises a response to each activity and batch even if the server ends the stream. Servers other
    /// than Outlast ignore both.
    pub(crate) fn opening<T>(&self, message: T) -> Request<T> {
        let mut request = self.request(message);
        request.metadata_mut().insert("outlast-entity-request", AsciiMetadataValue::from_static("v1"));
        request.metadata_mut().insert("outlast-keeps-work", AsciiMetadataValue::from_static("v1"));
        request.extensions_mut().insert(Opening);
        request
    }

    pub(crate) fn request_within<T>(&self, message: T, deadline: Duration) -> Request<T> {
        let mut request = self.request(message);
        request.set_timeout(deadline.min(unary::TIMEOUT_MAX));
        request.extensions_mut().insert(Deadline(deadline));
        request
    }

    pub(crate) fn unary<T>(&self, message: T) -> Request<T> {
        self.request_within(message, self.deadline)
    }

    pub(crate) fn error(&self, status: &Status) -> Error {
        Error::from_status(status, self.deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_token_reaches_existing_links_and_an_invalid_one_does_not() {
        let access = Access::token("first").unwrap();
        let link = Link::new("localhost:1", None, None).unwrap().access(&access);
        access.renew("second\n").unwrap();
        assert!(access.renew("a\nb").is_err());
        assert_eq!(link.request(()).metadata().get("authorization").unwrap(), "Bearer second");
        assert!(!format!("{link:?}").contains("second"));
    }

    #[test]
    fn remote_token_uses_tls_unless_the_address_has_an_http_scheme() {
        let access = Access::token("olt_secret").unwrap();
        for (address, is_encrypted) in [
            ("orders.example:4001", true),
            ("https://localhost:4001", true),
            ("http://orders.example:4001", false),
            ("localhost:4001", false),
            ("[::1]:4001", false),
        ] {
            let link = Link::new(address, None, None).unwrap().access(&access);
            assert_eq!(link.transport.is_encrypted(), is_encrypted, "{address}");
        }
    }
}
