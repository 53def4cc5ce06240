//! The context of a gRPC call: caller, task hub and access to it.
//!
//! Every accessor for a hub or instance calls `authorize`, so a handler cannot skip the check.

use std::sync::Arc;

use engine::catalog;
use engine::id::{EntityId, InstanceId};
use engine::partition::command::{Command, RequestId};
use engine::partition::effect::Reply;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use node::catalog::credentials::AuthError;
use node::{HUB_DEFAULT, Hub};
use prost::Message;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::hex;
use runtime::observe::codes;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::compression::InflatedShare;
use super::origin::{Origin, UNREADABLE, metadata_value};
use super::peer::Peer;
use super::rpc::Rpc;
use super::serve::Shared;
use super::unary::{self, Refused};
use super::{check, status};
use crate::auth::ClientConnection;
use crate::request_id;
use crate::unread::Unread;

const KEY_BYTES_MAX: usize = 256;

/// A call before authentication.
#[derive(Debug, Clone)]
pub(super) struct UnauthenticatedCall {
    pub(super) shared: Arc<Shared>,
    pub(super) rpc: Rpc,
    /// `None` on an open listener.
    pub(super) connection: Option<Arc<ClientConnection>>,
    pub(super) peer: Arc<Peer>,
    pub(super) unread: Arc<Unread>,
}

/// The context passed to each handler.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) shared: Arc<Shared>,
    pub(super) rpc: Rpc,
    origin: Origin,
    pub(super) principal: Principal,
    pub(super) unread: Arc<Unread>,
    connection: Option<Arc<ClientConnection>>,
    /// The `taskhub` entry, in the catalog's spelling.
    hub_name: Option<Box<str>>,
}

/// Whether Outlast's Rust SDK sent the request.
pub(super) fn is_rust_sdk(metadata: &MetadataMap) -> bool {
    metadata.get("x-user-agent").is_some_and(|agent| agent.as_bytes().starts_with(b"outlast-sdk-rust/"))
}

impl std::ops::Deref for Call {
    type Target = Origin;

    fn deref(&self) -> &Origin {
        &self.origin
    }
}

impl Call {
    /// Authenticates and authorizes a call before its message is read.
    pub(super) async fn begin(caller: UnauthenticatedCall, metadata: MetadataMap) -> Result<Self, Status> {
        let UnauthenticatedCall { shared, rpc, connection, peer, unread } = caller;
        // Without a credential there is nothing to check again later.
        let connection = connection.filter(|it| !it.is_local(metadata.as_ref()));
        let principal = match &connection {
            None => Principal::Local,
            // Boxed, so that calls without a credential do not pay for the size of this future.
            Some(connection) => Box::pin(connection.identify(metadata.as_ref()))
                .await
                .inspect_err(|_| peer.liveness.on_unauthenticated(rpc))
                .map_err(status::unproved)?,
        };
        let mut call = Self {
            shared,
            rpc,
            origin: Origin { metadata, peer },
            principal,
            unread,
            connection,
            hub_name: None,
        };
        call.hub_name = call.text("taskhub").map(Box::from);
        // Creating and deleting a hub take its exact name.
        if rpc.action() != Action::Administer && call.hub_name.is_some() {
            let name = call.shared.node.hubs().respell(call.hub_name()).await;
            if let Some(name) = name.map_err(|error| status::unavailable(&error))? {
                call.hub_name = Some(name.into());
            }
        }
        if let Err(denied) = call.authorize(Resource::Hub(call.hub_name())) {
            call.audit_denial().await;
            return Err(denied);
        }
        if matches!(rpc, Rpc::QueryInstances | Rpc::ListInstanceIds | Rpc::QueryEntities) {
            call.log_read("");
        }
        Ok(call)
    }

    /// Logs the call if it may return payloads, and the hub asks for that. `id` is empty for a list.
    fn log_read(&self, id: &str) {
        let is_read =
            matches!(self.rpc.action(), Action::Read | Action::Replay) || self.rpc == Rpc::CallEntity;
        if is_read {
            self.shared.node.config().hubs.log_read(&self.principal, self.hub_name(), (self.rpc.name(), id));
        }
    }

    /// Audits a denied call that would have ended or removed instances, or changed a hub.
    fn audit_denial(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let terminates =
                matches!(self.rpc, Rpc::TerminateInstance | Rpc::SkipGracefulOrchestrationTerminations);
            if terminates || matches!(self.rpc.action(), Action::Purge | Action::Administer) {
                let target = format!("{} {:.64}", self.rpc.name(), self.hub_name());
                let Shared { node, refusals, .. } = &*self.shared;
                refusals.record(node, self.principal.name(), &target, &codes::DENIED).await;
            }
        })
    }

    /// Reads the request, then authenticates again, because the caller controls how long reading takes.
    pub(super) async fn read<In: Message + Default>(
        &self,
        body: Incoming,
    ) -> Result<Result<(In, InflatedShare), Box<Refused>>, Status> {
        let message = unary::read(body, &self.shared, self.rpc).await;
        self.recheck_credential().map(|()| message)
    }

    /// Checks that the call's credential is still valid.
    pub(super) fn recheck_credential(&self) -> Result<(), Status> {
        let Some(connection) = &self.connection else { return Ok(()) };
        let checked = connection.recheck(self.metadata.as_ref()).map(drop);
        checked.inspect_err(|_| self.peer.liveness.on_unauthenticated(self.rpc)).map_err(status::unproved)
    }

    /// Whether the caller's credential is an OIDC token, which can expire but cannot be revoked.
    pub(super) fn has_jwt(&self) -> bool {
        matches!(&self.principal, Principal::Known(known) if !known.oidc_grants.is_empty())
    }

    /// Resolves to an error status when the caller loses access. Used by long-lived calls.
    pub(super) fn until_over(&self) -> impl Future<Output = Status> + Send + 'static {
        let (connection, principal) = (self.connection.clone(), self.principal.clone());
        let is_jwt = self.has_jwt();
        async move {
            match (connection, principal) {
                (Some(connection), Principal::Known(known)) => {
                    Box::pin(connection.verifier.until_over(&known)).await
                }
                _ => std::future::pending().await,
            }
            status::unproved(if is_jwt { AuthError::Expired } else { AuthError::Unknown })
        }
    }

    /// The name of the call's hub.
    pub(super) fn hub_name(&self) -> &str {
        self.hub_name.as_deref().filter(|name| !name.is_empty()).unwrap_or(HUB_DEFAULT)
    }

    /// Authorizes this method's action on `resource`.
    pub(super) fn authorize(&self, resource: Resource<'_>) -> Result<(), Status> {
        self.may(self.rpc.action(), resource)
    }

    /// Authorizes an action that only some calls of this method need.
    pub(super) fn may(&self, action: Action, resource: Resource<'_>) -> Result<(), Status> {
        authorize(&self.principal, action, resource)
            .map_err(|denied| status::coded(&codes::DENIED, Code::PermissionDenied, denied.to_string()))
    }

    /// The call's hub.
    pub(super) async fn hub(&self) -> Result<Arc<Hub>, Status> {
        let name = self.hub_name();
        self.authorize(Resource::Hub(name))?;
        self.shared.node.hubs().get_or_create(name).await.map_err(|error| status::hub(&error))
    }

    /// Parses an instance id and authorizes access to it.
    pub(super) fn instance(&self, id: &str) -> Result<InstanceId, Status> {
        let id = check::instance_id(id)?;
        self.authorize(Resource::Instance(self.hub_name(), &id))?;
        self.log_read(id.as_str());
        Ok(id)
    }

    /// Parses an entity id and authorizes access to it.
    pub(super) fn entity(&self, id: &str) -> Result<EntityId, Status> {
        let id = check::entity_id(id)?;
        self.authorize(Resource::Instance(self.hub_name(), id.as_instance()))?;
        self.log_read(id.as_str());
        Ok(id)
    }

    /// The worker's site: this node's, unless the worker has no credential and declares another.
    pub(super) fn site(&self) -> Result<&str, Status> {
        let label = if self.is_known() { None } else { self.label("outlast-site")? };
        Ok(label.unwrap_or_else(|| self.shared.node.gateway().site()))
    }

    /// The worker's app, from its credential. A worker without one may declare it.
    pub(super) fn app(&self) -> Result<&str, Status> {
        match &self.principal {
            Principal::Known(credential) => Ok(&credential.app),
            Principal::Local | Principal::Node(_) => Ok(self.label("outlast-app")?.unwrap_or_default()),
        }
    }

    fn is_known(&self) -> bool {
        matches!(self.principal, Principal::Known(_))
    }

    fn label(&self, key: &str) -> Result<Option<&str>, Status> {
        let Some(label) = metadata_value(&self.metadata, key) else { return Ok(None) };
        let name = label.to_str().ok().filter(|name| catalog::is_node_name(name));
        let message = || format!("{key:?} must be 1 to 64 letters, digits, `-`, `_` or `.`");
        name.map(Some).ok_or_else(|| status::invalid(&codes::METADATA_INVALID, message()))
    }

    /// The id that deduplicates retries, if the caller sent an idempotency key.
    pub(super) fn request_id(&self, instance: &InstanceId) -> Result<Option<RequestId>, Status> {
        let key = self.idempotency_key()?;
        Ok(key.map(|key| request_id(&format!("{} {instance}", self.rpc.name()), key)))
    }

    pub(super) fn idempotency_key(&self) -> Result<Option<&str>, Status> {
        match self.text("idempotency-key") {
            None => Ok(None),
            Some(key) if key.is_empty() || key == UNREADABLE || key.len() > KEY_BYTES_MAX => {
                let message = format!("an idempotency key must be 1 to {KEY_BYTES_MAX} bytes of ASCII");
                Err(status::invalid(&codes::IDEMPOTENCY_KEY_INVALID, message))
            }
            Some(key) => Ok(Some(key)),
        }
    }

    /// Executes a command on the call's hub.
    pub(super) async fn submit(&self, instance: &InstanceId, command: Command) -> Result<Reply, Status> {
        let hub = self.hub().await?;
        hub.submit(instance, self.principal.sign(command)).await.map_err(|error| status::unavailable(&error))
    }

    /// Generates an instance id. An idempotency key always gives the same id, so that a retry reaches the partition
    /// that has seen the key.
    pub(super) fn new_instance_id(&self) -> Result<String, Status> {
        let key = self.idempotency_key()?;
        Ok(key
            .map_or_else(|| self.shared.node.platform().new_instance_id(), |key| hex::id_of(key.as_bytes())))
    }

    /// A unique id of 32 hex digits.
    pub(super) fn fresh_id(&self) -> String {
        self.shared.node.platform().fresh_id()
    }
}
