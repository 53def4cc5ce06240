//! What a worker keeps when its stream ends while its connection stays open.

use super::*;

/// Runs an activity and a turn on a stream with this header, closes it, and returns the activity's token.
async fn close_while_running(bench: &Bench, header: &'static str) -> String {
    let mut request = Request::new(everything());
    request.metadata_mut().insert(header, "192.0.2.1".parse().expect("a header"));
    let mut client = bench.client.clone();
    let items = client.get_work_items(request).await.expect("a stream").into_inner();
    let mut worker = Worker { client, items };
    bench.start("a", "order").await;
    bench.start("b", "order").await;
    let ((_, first), _) = (worker.turn().await, worker.turn().await);
    worker.answer(&first, vec![task("charge")]).await.expect("accepted");
    loop {
        // A ping may come first.
        if let (Work::ActivityRequest(_), token) = worker.next().await {
            return token;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_stream_keeps_its_activity_unless_a_proxy_hides_the_worker() {
    for (header, redelivered) in [("x-unrelated", 1), ("x-forwarded-for", 2)] {
        let bench = Bench::new().await;
        let token = close_while_running(&bench, header).await;
        let mut next = bench.worker(everything()).await;
        next.next().await;
        let load = bench.node.hub("default").await.expect("the hub").dispatch().load();
        assert_eq!((load.redelivered, load.workers), (redelivered, 1), "{header}");
        next.answer_activity(&token, "1").await.expect("accepted");
        drop(next);
        bench.stop().await;
    }
}
