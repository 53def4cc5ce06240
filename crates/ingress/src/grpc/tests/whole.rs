//! Tests server-level calls: recreating a hub, health and reflection.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hubs_are_isolated_and_can_be_recreated() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    let start =
        proto::CreateInstanceRequest { instance_id: "a".into(), name: "n".into(), ..Default::default() };
    client.start_instance(on_hub("one", start.clone())).await.expect("it starts");
    client.start_instance(on_hub("two", start)).await.expect("the same id on another hub");
    assert!(bench.get("a").await.is_none());
    let wipe = proto::CreateTaskHubRequest { recreate_if_exists: true };
    client.create_task_hub(on_hub("one", wipe)).await.expect("wiped");
    let get = proto::GetInstanceRequest { instance_id: "a".into(), get_inputs_and_outputs: false };
    assert!(!client.get_instance(on_hub("one", get.clone())).await.expect("an answer").into_inner().exists);
    assert!(client.get_instance(on_hub("two", get.clone())).await.expect("an answer").into_inner().exists);
    client.delete_task_hub(on_hub("two", proto::DeleteTaskHubRequest {})).await.expect("deleted");
    assert_eq!(Bench::refusal(client.get_instance(on_hub("two", get.clone()))).await.code(), Code::NotFound);
    assert_eq!(Bench::refusal(client.get_instance(on_hub("-", get))).await.code(), Code::InvalidArgument);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_recreation_leaves_the_hub_unchanged() {
    use engine::catalog::{ApplyPlan, Approve, Audited, Command, Lock, Reply, SetClusterSettings};
    use node::catalog::access::audited;

    let bench = Bench::new().await;
    let node = Arc::clone(&bench.node);
    let set_cluster_settings = async |lock: Lock| {
        let set = Command::SetClusterSettings(SetClusterSettings { lock: lock.into(), needs_approval: true });
        let Command::Audited(step) = audited("ann", set) else { panic!("it has a name") };
        let step: &Audited = &step;
        let version = node.catalog().cluster_settings().await.expect("an answer").version;
        let plan = ApplyPlan {
            token: version.to_string().into(),
            version,
            steps: vec![step.clone()],
            request: None,
        };
        assert_eq!(node.hub_admin().apply_plan(plan).await.expect("an answer"), Reply::Noted);
    };
    let wipe = async || {
        let wipe = proto::CreateTaskHubRequest { recreate_if_exists: true };
        bench.client.clone().create_task_hub(wipe).await.map(drop).map_err(|status| status.code())
    };
    bench.start("a", "n").await;
    set_cluster_settings(Lock::Open).await;
    assert_eq!(wipe().await, Err(Code::FailedPrecondition));
    assert!(bench.get("a").await.is_some(), "it works while approval is pending");
    let approve = audited("bob", Command::Approve(Approve { number: 1 }));
    assert_eq!(node.catalog().propose(approve).await.expect("an answer"), Reply::Noted);
    assert_eq!(wipe().await, Ok(()));
    assert!(bench.get("a").await.is_none());

    node.hub_admin().delete("default", "ann").await.expect("it is deleted");
    set_cluster_settings(Lock::Locked).await;
    assert_eq!(wipe().await, Err(Code::FailedPrecondition));
    assert_eq!(node.catalog().approvals().await.expect("an answer"), [], "its removal was not tried");
    drop(node);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_reports_shutdown_and_reflection_lists_the_service() {
    use tonic_health::pb as health;
    use tonic_reflection::pb::v1 as reflection;

    let bench = Bench::new().await;
    let mut client = reflection::server_reflection_client::ServerReflectionClient::new(bench.channel.clone());
    let list = reflection::server_reflection_request::MessageRequest::ListServices(String::new());
    let list = reflection::ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut answers =
        client.server_reflection_info(tokio_stream::iter([list])).await.expect("a stream").into_inner();
    let named = format!("{:?}", answers.message().await.expect("an answer"));
    assert!(named.contains("TaskHubSidecarService"), "{named}");

    let mut balancer = health::health_client::HealthClient::new(bench.channel.clone());
    let service = health::HealthCheckRequest { service: "TaskHubSidecarService".into() };
    let mut updates = balancer.watch(service).await.expect("a stream").into_inner();
    let mut next = async || updates.message().await.expect("it is alive").expect("it has not ended").status();
    assert_eq!(next().await, health::health_check_response::ServingStatus::Serving);
    bench.phase.send_replace(Phase::Draining);
    assert_eq!(next().await, health::health_check_response::ServingStatus::NotServing);
    drop((client, answers, balancer, updates));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_satisfies_any_staleness_bound() {
    let bench = Bench::new().await;
    bench.start("a", "n").await;
    for age_max in ["any", "30s", "0ms"] {
        let mut get =
            Request::new(proto::GetInstanceRequest { instance_id: "a".into(), ..Default::default() });
        get.metadata_mut().insert("outlast-age-max", age_max.parse().expect("a value"));
        let answer = bench.client.clone().get_instance(get).await.expect(age_max);
        assert!(answer.get_ref().exists);
        assert_eq!(answer.metadata().get("outlast-age-ms").expect("an age"), "0");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_filters_stay_within_the_hubs_memory_budget() {
    let bench = Bench::new().await;
    let connect = async |name: String| {
        let entities = vec![proto::EntityFilter { name }];
        let filters = proto::WorkItemFilters { entities, ..Default::default() };
        let request = proto::GetWorkItemsRequest { work_item_filters: Some(filters), ..Default::default() };
        bench.client.clone().get_work_items(request).await.map_err(|status| status.code())
    };
    assert_eq!(
        connect("x".repeat(engine::limits::NAME_BYTES_MAX + 1)).await.err(),
        Some(Code::InvalidArgument)
    );
    let hub = bench.node.hubs().get_or_create("default").await.expect("it is there");
    let others = hub.reserve_filter_memory((128 << 20) - 2_000).expect("the budget is unused");
    let first = connect("x".repeat(engine::limits::NAME_BYTES_MAX)).await.expect("one fits the budget");
    assert_eq!(
        connect("y".repeat(engine::limits::NAME_BYTES_MAX)).await.err(),
        Some(Code::ResourceExhausted)
    );
    drop((others, first, hub));
    bench.stop().await;
}
