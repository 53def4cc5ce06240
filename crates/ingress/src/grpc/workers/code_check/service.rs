//! Serves the calls with which a worker receives and answers orchestration turns, and refuses all others.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use engine::limits::ENTRY_BYTES_MAX;
use http::{Request, Response, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use outlast_proto::durable_task as proto;
use tokio::net::TcpListener;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};

use super::CodeCheck;
use super::candidate::Candidate;
use crate::grpc::origin::Origin;
use crate::grpc::peer::Peer;
use crate::grpc::rpc::Rpc;
use crate::grpc::service::body;
use crate::grpc::unary::decode;
use crate::grpc::workers::dapr;

/// Accepts connections until the listener fails.
pub(super) async fn serve(check: Arc<CodeCheck>, listener: TcpListener) {
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => continue,
            Err(error) => return drop(check.stop(format!("the listener failed: {error}"))),
        };
        _ = stream.set_nodelay(true);
        let check = Arc::clone(&check);
        let service = service_fn(move |request| respond(Arc::clone(&check), address, request));
        tokio::spawn(
            http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(
    check: Arc<CodeCheck>,
    address: SocketAddr,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    Ok(handle(&check, address, request).await.map_or_else(Status::into_http, |body| {
        let mut response = Response::new(body);
        response.headers_mut().insert(header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
        response
    }))
}

async fn handle(check: &CodeCheck, address: SocketAddr, request: Request<Incoming>) -> Result<Body, Status> {
    let unserved = || Status::unimplemented("`outlast instance check-code` only replays orchestrations");
    let (head, incoming) = request.into_parts();
    let rpc = if head.uri.path() == dapr::COMPLETE_TURN_PATH {
        Some(Rpc::CompleteOrchestratorTask)
    } else {
        Rpc::parse(head.uri.path())
    };
    let (rpc, message) = (rpc.ok_or_else(unserved)?, read(incoming).await?);
    if rpc == Rpc::GetWorkItems {
        let peer = Arc::new(Peer { address: Some(address), ..Peer::default() });
        let origin = Origin { metadata: MetadataMap::from_headers(head.headers), peer };
        let (candidate, mut items) = Candidate::new(origin, decode(&message, rpc)?)?;
        let is_first = check.candidate.send_if_modified(|current| {
            current.take_if(|it| it.items.is_closed());
            current.is_none() && current.replace(Arc::new(candidate)).is_none()
        });
        let items = body(futures_util::stream::poll_fn(move |context| items.poll_recv(context)));
        return if is_first {
            Ok(items)
        } else {
            Err(Status::unavailable("another worker is being checked"))
        };
    }
    let mut responses = vec![Bytes::new()];
    if rpc == Rpc::CompleteOrchestratorTask {
        check.on_answer(decode(&message, rpc)?);
    } else if rpc == Rpc::AbandonTaskOrchestratorWorkItem {
        check
            .on_abandoned(&decode::<proto::AbandonOrchestrationTaskRequest>(&message, rpc)?.completion_token);
    } else if rpc == Rpc::StreamInstanceHistory {
        let id = decode::<proto::StreamInstanceHistoryRequest>(&message, rpc)?.instance_id;
        let chunks = check.replays().get(&id).map(|it| it.chunks.clone());
        responses = chunks.ok_or_else(|| Status::not_found("this instance is not being replayed"))?;
    } else if rpc != Rpc::Hello {
        return Err(unserved());
    }
    Ok(body(futures_util::stream::iter(responses.into_iter().map(Ok))))
}

/// The one message of a request.
async fn read(incoming: Incoming) -> Result<Bytes, Status> {
    let whole = Limited::new(incoming, ENTRY_BYTES_MAX).collect().await;
    let whole =
        whole.map_err(|error| Status::out_of_range(format!("cannot read the request: {error}")))?.to_bytes();
    match whole.first_chunk::<5>() {
        Some(prefix @ [0, ..]) => Ok(whole.slice(prefix.len()..)),
        Some(_) | None => Err(Status::unimplemented("send one message, without compression")),
    }
}
