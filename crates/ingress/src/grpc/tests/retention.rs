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
async fn a_closed_stream_keeps_its_activity_unless_it_is_proxied_and_has_no_grace() {
    let no_grace = || Loader::new(Profile::Dev).flag("test", "work.proxy_grace", "0s");
    for (header, settings, redelivered) in [
        ("x-unrelated", no_grace(), 1),
        ("x-forwarded-for", Loader::new(Profile::Dev), 1),
        ("x-forwarded-for", no_grace(), 2),
    ] {
        let bench = Bench::configured(settings, peers::gateway::Gateway::alone(""), OPTIONS).await;
        let token = close_while_running(&bench, header).await;
        let mut next = bench.worker(everything()).await;
        next.next().await;
        let load = bench.node.hubs().get_or_create("default").await.expect("the hub").dispatch().load();
        assert_eq!((load.redelivered, load.workers), (redelivered, 1), "{header}");
        next.answer_activity(&token, "1").await.expect("accepted");
        drop(next);
        bench.stop().await;
    }
}
