//! Routes a gRPC call to its handler.
//!
//! This replaces a generated service so that work items and history can be written as stored, and so that a
//! call costs one allocation for its future and none for its bodies.

use std::convert::Infallible;
use std::future::{Future, ready};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use http::{Method, Request as HttpRequest, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use prost::Message;
use runtime::observe::codes;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::codec::{EncodeBody, SingleMessageCompressionOverride};
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};
use tonic::service::Routes;
use tonic::{Code, Status};

use super::call::{Call, UnauthenticatedCall};
use super::codec::Copy;
use super::peer::Peer;
use super::rpc::Rpc;
use super::serve::Shared;
use super::unary::{self, AnswerBody};
use super::workers::{answers, batch, batched, dapr, standby, token_recovery};
use super::{
    app_lease, deadline, entities, history, hubs, instances, query, queued, requests, rerun, site_claim,
    stale_reads, status,
};
use crate::auth::ClientConnection;
use crate::unread::Unread;

/// The paths of the Durable Task protocol begin with this.
const PREFIX: &str = "/TaskHubSidecarService/";
/// Load balancers call this without credentials.
const HEALTH: &str = "/grpc.health.v1.Health/";
const HEALTH_BYTES_MAX: usize = 512;

type Answer = Pin<Box<dyn Future<Output = Result<http::Response<AnswerBody>, Infallible>> + Send>>;

/// The task hub service; everything else goes to `others` (health, reflection).
#[derive(Debug, Clone)]
pub(super) struct TaskHubService {
    pub(super) shared: Arc<Shared>,
    pub(super) others: Routes,
    /// The client's authentication state; `None` on an open listener.
    pub(super) connection: Option<Arc<ClientConnection>>,
    /// Shared by the calls of this connection.
    pub(super) peer: Arc<Peer>,
    pub(super) unread: Arc<Unread>,
}

impl hyper::service::Service<HttpRequest<Incoming>> for TaskHubService {
    type Response = http::Response<AnswerBody>;
    type Error = Infallible;
    type Future = Answer;

    fn call(&self, request: HttpRequest<Incoming>) -> Answer {
        if let Some(http_status) = not_grpc(&request) {
            return refuse_not_grpc(http_status);
        }
        let path = request.uri().path();
        if path == batched::PATH {
            // Equivalent to `GetWorkItems`, so it requires the same permission.
            return self
                .caller(Rpc::GetWorkItems, request)
                .streamed_by(|call, incoming| batched::work(call, incoming).map_ok(body));
        }
        match Rpc::parse(path) {
            Some(rpc) => route(self.caller(rpc, request)),
            None if path.starts_with(PREFIX) => self.route_dapr(request),
            None if path.starts_with(HEALTH) => Box::pin(self.clone().health(request)),
            None if path.split(['/', '.']).any(|name| name == "BackendService") => refuse(
                &codes::BACKEND_SERVICE,
                Code::Unimplemented,
                "Outlast does not serve BackendService; use the storage provider Outlast.DurableFunctions \
                 or a standalone Durable Task SDK (OL-2110)",
            ),
            None if !self.connection.as_ref().is_some_and(|it| it.is_encrypted()) => {
                Box::pin(self.clone().other(request.map(Body::new)))
            }
            None => refuse(
                &codes::DENIED,
                Code::PermissionDenied,
                "this call is served only on a loopback address",
            ),
        }
    }
}

/// The HTTP status for a request that is not a gRPC call. Its sender would take the usual 200 for success.
fn not_grpc(request: &HttpRequest<Incoming>) -> Option<StatusCode> {
    const GRPC: &[u8] = b"application/grpc";
    let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.as_bytes().get(..GRPC.len()));
    if !kind.is_some_and(|kind| kind.eq_ignore_ascii_case(GRPC)) {
        return Some(StatusCode::UNSUPPORTED_MEDIA_TYPE);
    }
    (request.method() != Method::POST).then_some(StatusCode::METHOD_NOT_ALLOWED)
}

fn refuse_not_grpc(http_status: StatusCode) -> Answer {
    let detail = "this port serves gRPC: send a POST with the content type application/grpc";
    let mut response: http::Response<AnswerBody> = status::invalid(&codes::CONTENT_TYPE, detail).into_http();
    *response.status_mut() = http_status;
    response.headers_mut().insert(header::ALLOW, http::HeaderValue::from_static("POST"));
    Box::pin(ready(Ok(response)))
}

fn refuse(kind: &codes::Code, code: Code, message: &str) -> Answer {
    Box::pin(ready(Ok(status::coded(kind, code, message).into_http())))
}

impl TaskHubService {
    /// Clones the service for a new connection.
    pub(super) fn of_connection(&self, address: Option<SocketAddr>) -> Self {
        let peer = Arc::new(Peer { address, ..Peer::default() });
        Self { peer, unread: self.shared.budget.share(), ..self.clone() }
    }

    /// Routes the methods that only Dapr has. Each takes the permission and metrics of its counterpart.
    fn route_dapr(&self, request: HttpRequest<Incoming>) -> Answer {
        match request.uri().path().strip_prefix(PREFIX).unwrap_or_default() {
            "CompleteWorkflowTask" => route(self.caller(Rpc::CompleteOrchestratorTask, request)),
            "ListInstanceIDs" => self.caller(Rpc::QueryInstances, request).reading(dapr::calls::list),
            "GetInstanceHistory" => {
                self.caller(Rpc::StreamInstanceHistory, request).reading(dapr::calls::history)
            }
            "RerunWorkflowFromEvent" => refuse(
                &codes::DAPR_UNSUPPORTED,
                Code::Unimplemented,
                "rerunning from an event is not supported; use `outlast instance rewind` or `restart`",
            ),
            _ => refuse(&codes::UNSUPPORTED, Code::Unimplemented, "unknown method"),
        }
    }

    /// Unauthenticated, so the request must arrive promptly and be no larger than a service name.
    async fn health(self, request: HttpRequest<Incoming>) -> Result<http::Response<AnswerBody>, Infallible> {
        let (head, body) = request.into_parts();
        let whole =
            unary::in_time(Limited::new(body, HEALTH_BYTES_MAX).collect(), &self.shared.options).await;
        match whole {
            Ok(Ok(whole)) => {
                self.other(HttpRequest::from_parts(head, Body::new(Full::new(whole.to_bytes())))).await
            }
            Ok(Err(_)) => {
                let message = "invalid service name";
                Ok(status::coded(&codes::PAYLOAD_TOO_LARGE, Code::OutOfRange, message).into_http())
            }
            Err(late) => Ok(late.into_http()),
        }
    }

    async fn other(mut self, request: HttpRequest<Body>) -> Result<http::Response<AnswerBody>, Infallible> {
        let answer = tonic::codegen::Service::call(&mut self.others, request).await;
        answer.map(|answer| answer.map(AnswerBody::Other))
    }

    fn caller(&self, rpc: Rpc, request: HttpRequest<Incoming>) -> Caller {
        let (shared, peer) = (Arc::clone(&self.shared), Arc::clone(&self.peer));
        let caller = UnauthenticatedCall {
            shared,
            rpc,
            connection: self.connection.clone(),
            peer,
            unread: Arc::clone(&self.unread),
        };
        Caller { requester: caller, request }
    }
}

struct Caller {
    requester: UnauthenticatedCall,
    request: HttpRequest<Incoming>,
}

fn route(caller: Caller) -> Answer {
    match caller.requester.rpc {
        Rpc::Hello => caller.unary(hubs::hello),
        Rpc::StartInstance => caller.unary(instances::start),
        Rpc::GetInstance => caller.reading(instances::get),
        Rpc::WaitForInstanceStart => caller.reading(instances::wait_for_start),
        Rpc::WaitForInstanceCompletion => caller.reading(instances::wait_for_completion),
        Rpc::RaiseEvent => caller.unary(instances::raise_event),
        Rpc::TerminateInstance => caller.unary(instances::terminate),
        Rpc::SuspendInstance => caller.unary(instances::suspend),
        Rpc::ResumeInstance => caller.unary(instances::resume),
        Rpc::SkipGracefulOrchestrationTerminations => caller.unary(instances::skip_graceful_terminations),
        Rpc::PurgeInstances => caller.unary(query::purge),
        Rpc::QueryInstances => caller.reading(query::query),
        Rpc::ListInstanceIds => caller.reading(query::list_ids),
        Rpc::CompleteActivityTask => caller.unary(answers::complete_activity),
        Rpc::CompleteOrchestratorTask => caller.unary(answers::complete_turn),
        Rpc::AbandonTaskActivityWorkItem => caller.unary(answers::abandon_activity),
        Rpc::AbandonTaskOrchestratorWorkItem => caller.unary(answers::abandon_turn),
        Rpc::CreateTaskHub => caller.unary(hubs::create),
        Rpc::DeleteTaskHub => caller.unary(hubs::delete),
        Rpc::GetWorkItems => {
            caller.streaming(|call, request| standby::get_work_items(call, request).map_ok(body))
        }
        Rpc::StreamInstanceHistory => caller.streaming(history::stream),
        Rpc::RestartInstance => caller.unary(rerun::restart),
        Rpc::RewindInstance => caller.unary(rerun::rewind),
        Rpc::SignalEntity => caller.unary(entities::signal),
        Rpc::GetEntity => caller.reading(entities::get),
        Rpc::QueryEntities => caller.reading(entities::query),
        Rpc::CleanEntityStorage => caller.unary(entities::clean_storage),
        Rpc::CompleteEntityTask => caller.unary(batch::complete),
        Rpc::AbandonTaskEntityWorkItem => caller.unary(batch::abandon),
        Rpc::MakePrimary => caller.unary(app_lease::make_primary),
        Rpc::WatchLease => caller.streaming(|call, request| app_lease::watch(call, request).map_ok(body)),
        Rpc::GetBacklog => caller.unary(app_lease::backlog),
        Rpc::ClaimSite => caller.unary(site_claim::claim),
        Rpc::CallEntity => caller.unary(requests::call_entity),
        Rpc::RaiseOrStart => caller.unary(requests::raise_or_start),
    }
}

impl Caller {
    fn unary<In, Out, Answering>(self, handler: fn(Call, In) -> Answering) -> Answer
    where
        In: Message + Default + 'static,
        Out: Message + 'static,
        Answering: Future<Output = Result<Out, Status>> + Send + 'static,
    {
        self.answered_by(move |call, message| handler(call, message).map_ok(|answer| unary::framed(&answer)))
    }

    /// Serves a read-only call whose response may be large.
    fn reading<In, Out, Answering>(self, handler: fn(Arc<Call>, In) -> Answering) -> Answer
    where
        In: Message + Default + Clone + 'static,
        Out: Message + 'static,
        Answering: Future<Output = Result<Out, Status>> + Send + 'static,
    {
        self.answered_by(move |call, message: In| {
            let call = Arc::new(call);
            async move {
                let read = || {
                    handler(Arc::clone(&call), message.clone()).map_ok(|answer| (unary::framed(&answer), ()))
                };
                let (answer, ()) = call.unread.answer(read).await?;
                // The credential may have become invalid during the wait for response budget.
                call.recheck_credential().map(|()| answer)
            }
        })
    }

    fn answered_by<In, Answering>(
        self,
        handler: impl FnOnce(Call, In) -> Answering + Send + 'static,
    ) -> Answer
    where
        In: Message + Default + 'static,
        Answering: Future<Output = Result<Bytes, Status>> + Send + 'static,
    {
        let Self { requester, request } = self;
        let (shared, rpc) = (Arc::clone(&requester.shared), requester.rpc);
        let (head, body) = request.into_parts();
        let metadata = MetadataMap::from_headers(head.headers);
        let deadline = deadline::of(&metadata);
        Box::pin(async move {
            // Pinned, because every async function that takes a future by value reserves space for a copy.
            let answered = pin!(async {
                let call = Call::begin(requester, metadata).await?;
                let (message, _share) = match call.read(body).await? {
                    Ok(message) => message,
                    Err(refused) => {
                        return Ok((Box::pin(token_recovery::settle(call, refused)).await?, None, None));
                    }
                };
                // Boxed, so that ordinary calls to the leader do not pay for the size of these futures.
                if let Some(wish) = call.queue_request()? {
                    let answered = queued::answered(wish, handler(call, message));
                    return Box::pin(answered).await.map(|(answer, number)| (answer, None, number));
                }
                let (answer, seen) = match call.staleness_bound()? {
                    None => (handler(call, message).await?, None),
                    Some(looking) => Box::pin(stale_reads::answered(looking, handler(call, message))).await?,
                };
                Ok((answer, seen, None))
            });
            Ok(match deadline::keep(deadline, answered).await {
                Ok((message, seen, number)) => {
                    shared.handled.of(rpc).inc();
                    let mut answer = unary::answer(message);
                    stale_reads::add_headers(answer.headers_mut(), seen.as_ref());
                    queued::add_headers(answer.headers_mut(), number);
                    answer
                }
                Err(status) => {
                    count_refused(&shared, rpc, status.code());
                    status.into_http()
                }
            })
        })
    }

    fn streaming<In, Answering>(self, handler: fn(Call, In) -> Answering) -> Answer
    where
        In: Message + Default + 'static,
        Answering: Future<Output = Result<Body, Status>> + Send + 'static,
    {
        self.streamed_by(move |call, body| async move {
            let (message, _share) = call.read(body).await?.map_err(|refused| refused.status)?;
            handler(call, message).await
        })
    }

    fn streamed_by<Answering>(
        self,
        handler: impl FnOnce(Call, Incoming) -> Answering + Send + 'static,
    ) -> Answer
    where
        Answering: Future<Output = Result<Body, Status>> + Send + 'static,
    {
        let Self { requester, request } = self;
        let (counting, rpc) = (Arc::clone(&requester.shared), requester.rpc);
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let metadata = MetadataMap::from_headers(head.headers);
            let deadline = deadline::of_stream(&metadata);
            // As for unary calls, authorization precedes reading, and a partial message times out.
            let begun = async { handler(Call::begin(requester, metadata).await?, body).await };
            let answer = deadline::keep_streaming(deadline, Box::pin(begun)).await.map_or_else(
                Status::into_http,
                |body| {
                    let mut answer = http::Response::new(body);
                    answer.headers_mut().insert(header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
                    answer
                },
            );
            Ok(counted(&counting, rpc, answer).map(AnswerBody::Other))
        })
    }
}

/// A response body that streams encoded messages.
pub(super) fn body(messages: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Body {
    Body::new(EncodeBody::new_server(Copy, messages, None, SingleMessageCompressionOverride::default(), None))
}

/// Counts a response by its initial status, even if its stream fails later.
fn counted(shared: &Shared, rpc: Rpc, answer: http::Response<Body>) -> http::Response<Body> {
    match answer.headers().get("grpc-status").and_then(|code| code.to_str().ok()) {
        None | Some("0") => shared.handled.of(rpc).inc(),
        Some(code) => {
            count_refused(shared, rpc, Code::from_bytes(code.as_bytes()));
            0
        }
    };
    answer
}

fn count_refused(shared: &Shared, rpc: Rpc, code: Code) {
    shared.node.metrics().requests.grpc_handled(rpc.name(), status::code_name(code)).inc();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call's future is copied into its box.
    const FUTURE_BYTES_MAX: usize = 2_048;

    fn future_bytes<C, In, Answering>(_handler: fn(C, In) -> Answering) -> usize {
        size_of::<Answering>()
    }

    #[test]
    fn completion_and_wait_futures_are_small() {
        let sizes = [
            future_bytes(answers::complete_turn),
            future_bytes(answers::complete_activity),
            future_bytes(instances::wait_for_completion),
        ];
        assert!(sizes.iter().all(|size| *size <= FUTURE_BYTES_MAX), "{sizes:?} bytes");
    }
}
