//! Tests the batched worker stream through its generated client.

use outlast_proto::Keep;
use outlast_proto::worker::worker_stream_client::WorkerStreamClient;
use outlast_proto::worker::{FromWorker, Refusal, ToWorker};
use tokio::sync::mpsc;
use tokio_stream::Stream;

use super::*;

/// A scripted worker on the batched stream.
struct Lister {
    sender: mpsc::Sender<FromWorker>,
    inbound: Streaming<ToWorker>,
    items: Vec<proto::WorkItem>,
    refused: Vec<Refusal>,
    settled: u64,
    number: u64,
}

struct OutgoingStream(mpsc::Receiver<FromWorker>);

impl Stream for OutgoingStream {
    type Item = FromWorker;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<FromWorker>> {
        self.0.poll_recv(context)
    }
}

impl Lister {
    async fn connect(bench: &Bench) -> Self {
        let (sender, receiver) = mpsc::channel(8);
        let capabilities = vec![proto::WorkerCapability::HistoryStreaming as i32];
        let opening = proto::GetWorkItemsRequest { capabilities, ..everything() };
        let opening = FromWorker { opening: Some(opening), keeps: true, ..Default::default() };
        sender.send(opening).await.expect("there is room");
        let responses = WorkerStreamClient::new(bench.channel.clone()).work(OutgoingStream(receiver)).await;
        let responses = responses.expect("a stream").into_inner();
        Self { sender, inbound: responses, items: Vec::new(), refused: Vec::new(), settled: 0, number: 0 }
    }

    async fn receive_messages(&mut self) -> Result<(), Status> {
        let message = self.inbound.message().await?.expect("it has not ended");
        self.items.extend(message.items);
        self.refused.extend(message.refused);
        self.settled = self.settled.max(message.settled);
        Ok(())
    }

    async fn next(&mut self) -> (Work, String) {
        while self.items.is_empty() {
            self.receive_messages().await.expect("the stream is open");
        }
        let item = self.items.remove(0);
        (item.request.expect("a known kind"), item.completion_token)
    }

    async fn send_message(&mut self, message: FromWorker) {
        self.number += 1;
        self.sender.send(FromWorker { number: self.number, ..message }).await.expect("it is read");
    }

    async fn all_settled(&mut self) {
        while self.settled < self.number {
            self.receive_messages().await.expect("the stream is open");
        }
    }
}

fn turn(token: &str, kinds: Vec<Asked>) -> FromWorker {
    let action = |(id, kinds)| proto::OrchestratorAction { id, orchestrator_action_type: Some(kinds) };
    let response = proto::OrchestratorResponse {
        actions: (1..).zip(kinds).map(action).collect(),
        completion_token: token.into(),
        ..Default::default()
    };
    FromWorker { turns: vec![response], ..Default::default() }
}

fn result(token: &str) -> proto::ActivityResponse {
    proto::ActivityResponse { result: Some("1".into()), completion_token: token.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_responses_complete_an_orchestration() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, first) = worker.next().await;
    worker.send_message(turn(&first, vec![task("x"), task("y")])).await;
    let (_, x) = worker.next().await;
    let (_, y) = worker.next().await;
    worker.send_message(FromWorker { activities: vec![result(&x), result(&y)], ..Default::default() }).await;
    let mut last = worker.next().await;
    worker.all_settled().await;
    if let Work::OrchestratorRequest(request) = &last.0
        && request.new_events.len() == 2
    {
        // The results arrived separately, so each gets its own turn.
        worker.send_message(turn(&last.1, Vec::new())).await;
        last = worker.next().await;
    }
    worker.send_message(turn(&last.1, vec![done("2")])).await;
    assert_eq!(bench.wait("a").await.orchestration_status, Shown::Completed as i32);
    worker.all_settled().await;
    assert_eq!(worker.refused, [], "all of them counted");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_response_is_reported_and_the_rest_of_its_batch_applies() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.next().await;
    let mut list = turn(&token, vec![done("1")]);
    list.activities.push(result("nonsense"));
    worker.send_message(list).await;
    worker.all_settled().await;
    let refused: Vec<_> =
        worker.refused.iter().map(|refusal| (refusal.completion_token.as_str(), refusal.code)).collect();
    assert_eq!(refused, [("nonsense", Code::InvalidArgument as i32)]);
    assert_eq!(bench.wait("a").await.orchestration_status, Shown::Completed as i32);
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_may_mix_small_large_and_stale_turns() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("purged", "hello").await;
    let (_, stale) = worker.next().await;
    let mut message = turn(&stale, vec![done("0")]);
    worker.send_message(message.clone()).await;
    worker.all_settled().await;
    let request = Some(proto::purge_instances_request::Request::InstanceId("purged".into()));
    let purge = proto::PurgeInstancesRequest { request, ..Default::default() };
    bench.client.clone().purge_instances(purge).await.expect("it has ended");

    let like_a_reference = format!("\u{10FFFF}{}", "0".repeat(72));
    let outputs: Vec<String> =
        (0..6).map(|number| number.to_string()).chain(["x".repeat(100_000), like_a_reference]).collect();
    for (id, output) in outputs.iter().enumerate() {
        bench.start(&id.to_string(), "hello").await;
        message.turns.extend(turn(&worker.next().await.1, vec![done(output)]).turns);
    }
    message.turns.rotate_right(4);
    worker.send_message(message).await;
    worker.all_settled().await;

    let refused: Vec<_> = worker.refused.iter().map(|it| (&it.completion_token, it.code)).collect();
    assert_eq!(refused, [(&stale, Code::NotFound as i32)]);
    for (id, output) in outputs.into_iter().enumerate() {
        assert_eq!(bench.wait(&id.to_string()).await.output, Some(output));
    }
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_stream_redelivers_its_turn_and_invalid_stream_gets_an_error() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, late) = worker.next().await;
    drop(worker);
    let mut other = Lister::connect(&bench).await;
    let (_, token) = other.next().await;
    assert_ne!(late, token);
    other.send_message(FromWorker { returned: vec![token.clone()], ..Default::default() }).await;
    let (_, again) = other.next().await;
    assert_ne!(token, again, "it was abandoned and is redelivered");
    other.send_message(turn(&again, vec![done("1")])).await;
    other.all_settled().await;
    other.number = 0;
    other.send_message(turn(&again, vec![done("1")])).await;
    let status = loop {
        if let Err(status) = other.receive_messages().await {
            break status;
        }
    };
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    drop(other);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_worker_keeps_its_items_and_the_next_worker_gets_the_rest() {
    let bench = Bench::new().await;
    let mut leaving = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, has) = leaving.next().await;
    // A settled response shows that the earlier messages were received.
    leaving.send_message(FromWorker { ends: true, ..turn("nonsense", Vec::new()) }).await;
    leaving.all_settled().await;
    bench.start("b", "hello").await;
    let mut other = Lister::connect(&bench).await;
    let (item, token) = other.next().await;
    let Work::OrchestratorRequest(request) = item else { panic!("not a turn") };
    assert_eq!(request.instance_id, "b");
    other.send_message(turn(&token, vec![done("1")])).await;
    leaving.send_message(turn(&has, vec![done("1")])).await;
    for id in ["a", "b"] {
        assert_eq!(bench.wait(id).await.orchestration_status, Shown::Completed as i32);
    }
    assert!(leaving.items.is_empty());
    drop((leaving, other));
    bench.stop().await;
}

/// Receives a turn, with its past events and start time.
async fn next_turn(worker: &mut Lister) -> (proto::OrchestratorRequest, prost_types::Timestamp, String) {
    let (Work::OrchestratorRequest(request), token) = worker.next().await else { panic!("not a turn") };
    let began = request.new_events[0].timestamp.expect("the time of its OrchestratorStarted");
    (request, began, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sticky_worker_gets_only_new_events_unless_it_requests_the_history() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, _, token) = next_turn(&mut worker).await;
    worker.send_message(turn(&token, vec![task("x")])).await;
    let (_, activity) = worker.next().await;
    let large = proto::ActivityResponse {
        result: Some(format!("\"{}\"", "x".repeat(20 << 10))),
        ..result(&activity)
    };
    worker.send_message(FromWorker { activities: vec![large], ..Default::default() }).await;
    let (second, _, token) = next_turn(&mut worker).await;
    assert_eq!(Keep::of(&second), None, "the large result is new");
    worker.send_message(turn(&token, vec![task("y")])).await;
    let (_, activity) = worker.next().await;
    worker.send_message(FromWorker { activities: vec![result(&activity)], ..Default::default() }).await;
    let (third, began, token) = next_turn(&mut worker).await;
    assert_eq!(Keep::of(&third), Some(Keep::FromNow));
    worker.send_message(turn(&token, vec![task("z")])).await;
    let (_, activity) = worker.next().await;
    worker.send_message(FromWorker { activities: vec![result(&activity)], ..Default::default() }).await;
    let (fourth, _, token) = next_turn(&mut worker).await;
    assert_eq!((Keep::of(&fourth), fourth.past_events.len()), (Some(Keep::Since(began)), 0));
    let lost =
        proto::OrchestratorResponse { requires_history: true, completion_token: token, ..Default::default() };
    worker.send_message(FromWorker { turns: vec![lost], ..Default::default() }).await;
    let (again, _, token) = next_turn(&mut worker).await;
    assert_eq!(again.new_events.len(), fourth.new_events.len());
    assert!(again.past_events.len() > third.past_events.len(), "all of it");
    worker.send_message(turn(&token, vec![done("1")])).await;
    assert_eq!(bench.wait("a").await.orchestration_status, Shown::Completed as i32);
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn message_over_the_memory_budget_closes_the_stream_and_redelivers_its_work() {
    let options = Options { arriving_bytes_max: 1 << 20, ..OPTIONS };
    let bench = Bench::with(peers::gateway::Gateway::alone(""), options).await;
    let answer = async |worker: &mut Lister, bytes| {
        let answer =
            proto::ActivityResponse { result: Some("x".repeat(bytes)), ..result(&worker.next().await.1) };
        worker.send_message(FromWorker { activities: vec![answer], ..Default::default() }).await;
    };
    let mut first = Lister::connect(&bench).await;
    bench.start("a", "hello").await;
    let (_, token) = first.next().await;
    first.send_message(turn(&token, vec![task("x")])).await;
    first.all_settled().await;
    answer(&mut first, 3 << 20).await;
    assert_eq!(
        first.receive_messages().await.expect_err("the budget is exhausted").code(),
        Code::Unavailable
    );
    let mut second = Lister::connect(&bench).await;
    answer(&mut second, 1_000_000).await;
    second.all_settled().await;
    assert_eq!(second.refused, [], "the budget is released");
    drop((first, second));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_are_applied_while_the_worker_is_not_reading() {
    let bench = Bench::new().await;
    let mut worker = Lister::connect(&bench).await;
    bench.start("a", "n").await;
    let (_, token) = worker.next().await;
    // Exceeds the worker's flow control window.
    for number in 0..5 {
        let (instance_id, input) = (format!("large-{number}"), Some("x".repeat(1 << 20)));
        let start =
            proto::CreateInstanceRequest { instance_id, name: "n".into(), input, ..Default::default() };
        bench.client.clone().start_instance(start).await.expect("it starts");
    }
    let output = "y".repeat(1 << 20);
    worker.send_message(turn(&token, vec![done(&output)])).await;
    assert_eq!(bench.wait("a").await.output, Some(output));
    worker.all_settled().await;
    assert_eq!(worker.refused, []);
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_stalled_mid_message_is_closed_and_its_work_redelivered() {
    use http_body_util::{BodyExt as _, StreamBody};
    use tokio_stream::StreamExt as _;
    use tonic::client::GrpcService as _;

    let options = Options { message_wait: Duration::from_secs(2), ..OPTIONS };
    let bench = Bench::with(peers::gateway::Gateway::alone(""), options).await;
    let opening = unary::framed(&FromWorker { opening: Some(everything()), ..Default::default() });
    let (sender, mut receiver) = mpsc::channel(2);
    sender.send(opening.clone()).await.expect("there is room");
    let receiver = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let body = StreamBody::new(receiver.map(|bytes| Ok::<_, Status>(hyper::body::Frame::data(bytes))));
    let request = http::Request::post(workers::batched::PATH).header("content-type", "application/grpc");
    let request = request.body(tonic::body::Body::new(body)).expect("a request");
    let mut channel = bench.channel.clone();
    std::future::poll_fn(|context| channel.poll_ready(context)).await.expect("it is connected");
    let mut responses = channel.call(request).await.expect("a stream").into_body();
    bench.start("order-17", "n").await;
    let is_the_turn = |data: &bytes::Bytes| String::from_utf8_lossy(data).contains("order-17");
    while !responses
        .frame()
        .await
        .expect("it continues")
        .expect("it is alive")
        .data_ref()
        .is_some_and(is_the_turn)
    {}

    // Idle for longer than the first stream, but between messages.
    let mut other = Lister::connect(&bench).await;
    sender.send(opening.slice(..opening.len() - 1)).await.expect("it is read");
    let rest = responses.collect().await.expect("it ends cleanly");
    let ended = rest.trailers().and_then(Status::from_header_map).expect("it gives a reason");
    assert_eq!((ended.code(), limits::code_of(&ended)), (Code::DeadlineExceeded, "OL-2034"));
    assert!(
        matches!(other.next().await.0, Work::OrchestratorRequest(turn) if turn.instance_id == "order-17")
    );
    drop((sender, other));
    bench.stop().await;
}
