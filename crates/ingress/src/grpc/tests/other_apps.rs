//! Tests workers of non-owner apps after a hub is handed over to an app.

use engine::catalog::{Command, Lease, LeasePolicy, MoveLease, OtherApps, SetLeasePolicy};
use node::Hub;
use runtime::observe::codes;

use super::*;

/// Connects a worker that declares `app`, or no app.
async fn come(bench: &Bench, app: &str) -> Result<Worker, Status> {
    let mut request = Request::new(everything());
    if !app.is_empty() {
        request.metadata_mut().insert("outlast-app", app.parse().expect("it is text"));
    }
    let items = bench.client.clone().get_work_items(request).await?.into_inner();
    Ok(Worker { client: bench.client.clone(), items })
}

async fn wait_for_lease(hub: &Hub, is: impl Fn(&Lease) -> bool) -> Lease {
    let mut lease = hub.lease();
    let updated = lease.wait_for(|lease| lease.as_ref().is_some_and(&is)).await.expect("the hub is open");
    updated.clone().expect("the update arrives")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_of_another_app_is_refused_and_both_are_named() {
    let bench = Bench::new().await;
    node::lifecycle::background::spawn_standalone(&bench.node);
    let hub = bench.node.hubs().get_or_create("default").await.expect("a hub");
    let mut unnamed = come(&bench, "").await.expect("no app is set");
    bench.start("a", "hello").await;
    let (_, early) = unnamed.turn().await;

    let Lease { version, .. } = wait_for_lease(&hub, |_| true).await;
    let app = Some("shop".to_owned());
    let hand_over =
        MoveLease { hub: hub.id().0, version, app, cause: 1, seconds_max: 30, ..MoveLease::default() };
    bench.node.catalog().change_lease(Command::MoveLease(hand_over)).await.expect("the catalog answers");
    let lease = wait_for_lease(&hub, |lease| lease.app == "shop").await;

    let refused = come(&bench, "laptop").await.err().expect("the hub is another app's");
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let reported = r#"task hub "default" is owned by shop, but this worker belongs to laptop"#;
    assert_eq!(refused.message(), reported);
    let code = refused.metadata().get("outlast-code").expect("a code");
    assert_eq!(code, codes::WORKER_OF_ANOTHER_APP.id);
    assert!(come(&bench, "").await.is_err(), "a worker without an app is rejected too");
    assert_eq!(come(&bench, "my shop").await.err().expect("no name").code(), Code::InvalidArgument);
    assert_eq!(hub.other_app_workers().lately(bench.node.platform().clock.monotonic()).len(), 2);

    // The non-owner's delivery is void, and the item goes to the owner.
    let mut own = come(&bench, "shop").await.expect("it is the app's");
    let (_, token) = own.turn().await;
    assert!(unnamed.answer(&early, vec![done("\"stolen\"")]).await.is_err());
    own.answer(&token, vec![done("\"out\"")]).await.expect("accepted");
    // The earlier worker now holds no items, so it is disconnected with the reason.
    let ended = tokio::time::timeout(Duration::from_secs(60), unnamed.items.message()).await.expect("soon");
    let reported = ended.expect_err("it is no longer admitted");
    assert_eq!(reported.code(), Code::FailedPrecondition);
    assert_eq!(reported.message(), r#"task hub "default" is owned by shop, but this worker names no app"#);
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("\"out\""));

    let policy = LeasePolicy { other_apps: OtherApps::StandBy.into(), ..lease.policy };
    let command = SetLeasePolicy { hub: hub.id().0, version: lease.version, policy, keeps_sites: false };
    bench.node.catalog().change_lease(Command::SetLeasePolicy(command)).await.expect("the catalog answers");
    wait_for_lease(&hub, |lease| lease.policy.other_apps() == OtherApps::StandBy).await;
    let waits = come(&bench, "laptop").await.expect("it may wait");
    drop((own, unnamed, waits, hub));
    bench.stop().await;
}
