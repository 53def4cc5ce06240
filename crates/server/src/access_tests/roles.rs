//! An independent list of the roles allowed to run cluster-wide and irreversible operations.
//!
//! The matrix test derives its expectations from the server's own tables, so it cannot catch a wrong entry there. It
//! does cover hub-scoped credentials.

use super::*;

const READERS: &[Role] = &[Role::Viewer, Role::Client, Role::Operator, Role::RecoveryAdmin, Role::Deployer];
const MONITORS: &[Role] =
    &[Role::Viewer, Role::Client, Role::Operator, Role::RecoveryAdmin, Role::Deployer, Role::Monitor];
const OPERATOR: &[Role] = &[Role::Operator];
const ON_CALL: &[Role] = &[Role::Operator, Role::RecoveryAdmin];
const RECOVERY: &[Role] = &[Role::RecoveryAdmin];
const DEPLOYER: &[Role] = &[Role::Deployer];
const SECURITY: &[Role] = &[Role::SecurityAdmin];

/// Requests, and the roles that may make them with a cluster-wide credential.
const WHO_MAY: &[(&str, &str, &[Role])] = &[
    ("GET", "/metrics", MONITORS),
    ("GET", "/api/v1/status", MONITORS),
    ("GET", "/api/v1/health", MONITORS),
    ("GET", "/api/v1/recovery", READERS),
    ("GET", "/api/v1/hubs", READERS),
    ("GET", "/api/v1/cluster/plan", READERS),
    ("GET", "/api/v1/nodes", READERS),
    ("GET", "/api/v1/nodes/{node}", READERS),
    ("GET", "/api/v1/partitions", READERS),
    ("GET", "/api/v1/faults", READERS),
    ("POST", "/api/v1/faults", OPERATOR),
    ("DELETE", "/api/v1/faults/{number}", ON_CALL),
    ("GET", "/api/v1/drills", READERS),
    ("GET", "/api/v1/drills/{number}", READERS),
    ("POST", "/api/v1/drills", RECOVERY),
    ("PUT", "/api/v1/drills/{number}", RECOVERY),
    ("PUT", "/api/v1/health/report", OPERATOR),
    ("DELETE", "/api/v1/health/report", OPERATOR),
    ("POST", "/api/v1/cluster/apply", OPERATOR),
    ("PUT", "/api/v1/hubs/{hub}/events/subscriptions/{name}", OPERATOR),
    ("POST", "/api/v1/hubs/{hub}/retention", OPERATOR),
    ("DELETE", "/api/v1/nodes/{node}", ON_CALL),
    ("PUT", "/api/v1/nodes/{node}/capacity", OPERATOR),
    ("POST", "/api/v1/nodes/{node}/drain", ON_CALL),
    ("POST", "/api/v1/nodes/{node}/resume", ON_CALL),
    ("POST", "/api/v1/clock/confirm", ON_CALL),
    ("DELETE", "/api/v1/queued/{number}", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/lease/move", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/activities/1/heartbeat", &[Role::Worker]),
    ("DELETE", "/api/v1/hubs/{hub}/instances/{id}", OPERATOR),
    ("DELETE", "/runtime/webhooks/durabletask/instances", OPERATOR),
    ("DELETE", "/api/v1/hubs/{hub}", OPERATOR),
    ("DELETE", "/api/v1/hubs/{hub}?final=true&confirm={hub}", RECOVERY),
    ("POST", "/api/v1/cluster/break-lock", RECOVERY),
    ("GET", "/api/v1/approvals", READERS),
    ("DELETE", "/api/v1/approvals/{number}", READERS),
    ("POST", "/api/v1/approvals/{number}", RECOVERY),
    ("GET", "/api/v1/services", READERS),
    ("POST", "/api/v1/services", DEPLOYER),
    ("GET", "/api/v1/services/{service}", READERS),
    ("DELETE", "/api/v1/services/{service}", DEPLOYER),
    ("GET", "/api/v1/services/{service}/logs", DEPLOYER),
    ("POST", "/api/v1/services/{service}/undelete", DEPLOYER),
    ("POST", "/api/v1/services/{service}/scale", DEPLOYER),
    ("POST", "/api/v1/services/{service}/restart", DEPLOYER),
    ("GET", "/api/v1/backup", READERS),
    ("PUT", "/api/v1/backup", RECOVERY),
    ("GET", "/api/v1/hubs/{hub}/backup", READERS),
    ("PUT", "/api/v1/hubs/{hub}/backup", RECOVERY),
    ("GET", "/api/v1/hubs/{hub}/backup/archives", READERS),
    ("GET", "/api/v1/hubs/{hub}/backup/archives?from=invalid", RECOVERY),
    ("GET", "/api/v1/hubs/{hub}/backup/archives?archive=a", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/backup/create", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/backup/verify", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/backup/diff", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/backup/expire", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/freeze", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/thaw", ON_CALL),
    ("POST", "/api/v1/hubs/{hub}/thaw?attest_source_dead=true", RECOVERY),
    ("POST", "/api/v1/restore-plans/hubs", RECOVERY),
    ("POST", "/api/v1/restore-plans/cluster", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/export", OPERATOR),
    ("GET", "/api/v1/hubs/{hub}/export", OPERATOR),
    ("POST", "/api/v1/hubs/{hub}/import", OPERATOR),
    ("POST", "/api/v1/hubs/{hub}/resize", OPERATOR),
    ("POST", "/api/v1/restores", RECOVERY),
    ("POST", "/api/v1/restores/{number}/cancel", RECOVERY),
    ("GET", "/api/v1/restores", READERS),
    ("GET", "/api/v1/restores/{number}", READERS),
    ("POST", "/api/v1/hubs/{hub}/recovery-plans", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/recoveries", RECOVERY),
    ("POST", "/api/v1/recoveries/{number}/decision", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/recovery-policy", RECOVERY),
    ("GET", "/api/v1/recoveries", READERS),
    ("GET", "/api/v1/links", READERS),
    ("GET", "/api/v1/recoveries/{number}", READERS),
    ("GET", "/api/v1/hubs/{hub}/parked-messages", READERS),
    ("POST", "/api/v1/hubs/{hub}/parked-messages/resolve", RECOVERY),
    ("GET", "/api/v1/hubs/{hub}/purges", READERS),
    ("GET", "/api/v1/hubs/{hub}/erasures", READERS),
    ("POST", "/api/v1/hubs/{hub}/erasures", OPERATOR),
    ("POST", "/api/v1/hubs/{hub}/backup/restore-instance", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/backup/restore-purged", RECOVERY),
    ("PUT", "/api/v1/hubs/{hub}/link", RECOVERY),
    ("DELETE", "/api/v1/hubs/{hub}/link", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/link/failover", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/link/receipts/{number}/attest", RECOVERY),
    ("POST", "/api/v1/hubs/{hub}/backup/replay", RECOVERY),
    ("GET", "/api/v1/upgrade", READERS),
    ("GET", "/api/v1/upgrade/next", READERS),
    ("GET", "/api/v1/upgrades/{number}", READERS),
    ("POST", "/api/v1/cluster/upgrade", OPERATOR),
    ("POST", "/api/v1/upgrade/actions", OPERATOR),
    ("POST", "/api/v1/services/{service}/upgrade", &[Role::Deployer]),
    ("POST", "/api/v1/services/{service}/upgrade/actions", &[Role::Deployer]),
    ("POST", "/api/v1/upgrade/hold", OPERATOR),
    ("POST", "/api/v1/upgrade/finalize", OPERATOR),
    ("GET", "/api/v1/audit", SECURITY),
    ("GET", "/api/v1/credentials", SECURITY),
    ("POST", "/api/v1/credentials", SECURITY),
    ("DELETE", "/api/v1/credentials/{name}", SECURITY),
];

#[test]
fn every_cluster_wide_route_is_listed() {
    for (method, path, need) in PERMITS.iter() {
        let is_here = WHO_MAY.iter().any(|line| (line.0, line.1) == (*method, *path));
        assert!(is_here || !matches!(need, Need::Node(_)), "{method} {path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_wide_credential_is_limited_to_its_role() {
    let guarded = Guarded::start().await;
    for role in ROLES {
        guarded.add_credential(role_name(role), role, &[]).await;
    }
    let mut http = guarded.http().await;
    for (method, path, expected) in WHO_MAY {
        let mut admitted = Vec::new();
        for role in ROLES {
            if submit(&mut http, (method, path), Some(role_name(role)), OWN).await.status() != 403 {
                admitted.push(role);
            }
        }
        assert_eq!(admitted.as_slice(), *expected, "{method} {path}");
    }
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn creating_a_hub_afresh_requires_operator_and_recovery_admin() {
    let guarded = Guarded::start().await;
    let both = Command::CreateCredential(CreateCredential {
        name: "both".to_owned(),
        secret_hash: token_hash("both").to_vec().into(),
        roles: vec![Role::Operator.into(), Role::RecoveryAdmin.into()],
        ..CreateCredential::default()
    });
    guarded.server.node.catalog().propose(both).await.expect("the catalog answers");
    let client = TaskHubSidecarServiceClient::new(guarded.grpc().await);
    let wipe = async |token: &str| {
        let mut request = tonic::Request::new(proto::CreateTaskHubRequest { recreate_if_exists: true });
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("a token"));
        client.clone().create_task_hub(request).await.map(drop).map_err(|status| status.code())
    };
    let hub = async || guarded.server.node.hubs().get_or_create("default").await.expect("it is there").id();
    let before = hub().await;
    for role in ROLES {
        guarded.add_credential(role_name(role), role, &[]).await;
        assert_eq!(wipe(role_name(role)).await, Err(Code::PermissionDenied), "{role:?}");
    }
    assert_eq!(hub().await, before);
    assert_eq!(wipe("both").await, Ok(()));
    assert_ne!(hub().await, before);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_request_cannot_reach_beyond_the_role_through_its_body() {
    let guarded = Guarded::start().await;
    guarded.add_credential("operator", Role::Operator, &[]).await;
    guarded.add_credential("hub-operator", Role::Operator, &[OWN]).await;
    guarded.add_credential("recovery", Role::RecoveryAdmin, &[]).await;
    guarded.add_credential("hub-recovery", Role::RecoveryAdmin, &[OWN]).await;
    let mut http = guarded.http().await;
    let mut post = async |name: &str, path: &str, body: &str| {
        send(&mut http, ("POST", &format!("/api/v1/{path}")), Some(name), body.to_owned()).await
    };
    for (name, path, body, status) in [
        ("recovery", "hubs/own/backup/verify", r#"{"from":"invalid"}"#, 202),
        ("operator", "hubs/own/backup/verify", r#"{"from":"invalid"}"#, 403),
        ("hub-recovery", "hubs/own/backup/verify", r#"{"from":"invalid"}"#, 403),
        ("hub-operator", "hubs/own/backup/diff", r#"{"against_at":"latest"}"#, 202),
        ("hub-operator", "hubs/own/backup/diff", r#"{"against_hub":"other"}"#, 403),
        ("recovery", "restore-plans/cluster", r#"{"from":"invalid"}"#, 202),
        ("recovery", "restore-plans/cluster", r#"{"from":"invalid","with_credentials":true}"#, 403),
    ] {
        assert_eq!(post(name, path, body).await.status(), status, "{name} {path} {body}");
    }
    let mut apply = serde_json::json!({ "specification": { "backup": { "to": "file:///data/backup" } } });
    let planned = post("operator", "cluster/apply", &apply.to_string()).await;
    apply["plan"] = serde_json::from_slice::<api::ChangePlan>(planned.body()).expect("a plan").plan.into();
    assert_eq!(post("operator", "cluster/apply", &apply.to_string()).await.status(), 403);
    guarded.server.stop().await.expect("an orderly stop");
}
