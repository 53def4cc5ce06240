//! Three nodes: transactions through leader kills, then a volatile hub through restarts of one, two and all nodes.

use outlast_sdk::state::{Dictionary, Partition, Store};
use outlast_sdk::{Context, Failure, Worker, orchestration};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::bank::Bank;
use crate::backup::words;
use crate::cluster::Cluster;
use crate::server::Settings;

const SETTINGS: Settings = &[("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h")];
const SESSIONS: Dictionary<String, u32> = Dictionary::new("sessions");

#[orchestration]
async fn on_data_loss(ctx: Context, receipt: Value) -> Result<String, Failure> {
    ctx.set_custom_status(&receipt["data_loss"]);
    ctx.wait_event::<String>("decision").await
}

#[test]
fn transactions_survive_leader_kills_and_a_volatile_hub_recovers_after_restarts() {
    let (mut cluster, runtime) = (Cluster::of_each(&[SETTINGS; 3]), Runtime::new().unwrap());
    cluster.run_json(0, &words("hub create bank --partitions 1"));
    cluster.run_json(0, &words("hub create cache --partitions 1 --volatile"));
    cluster.run_json(0, &words("recovery policy cache --handler bank/on_data_loss"));
    let cache = store(&cluster, "cache");
    runtime.block_on(put(&cache.partition(0), "first"));
    let keys = || {
        let entries = runtime.block_on(SESSIONS.scan(&cache.partition(0), "")).unwrap();
        Vec::from_iter(entries.into_iter().map(|(key, _)| key))
    };

    for _ in 0..2 {
        let before = settled(&cluster, "cache", |_| true);
        let leader = settled(&cluster, "bank", |_| true)["leader"].clone();
        let bank = Bank::open(&runtime, store(&cluster, "bank").partition(0));
        let node = usize::try_from(leader.as_u64().unwrap()).unwrap() - 1;
        bank.advance();
        cluster.kill(node);
        bank.advance();
        runtime.block_on(bank.close());
        assert_eq!(keys(), ["first"]);
        cluster.start_again(node);
        let old = replicas(&before).iter().find(|it| it["node"] == leader).unwrap();
        settled(&cluster, "cache", |it| it["replica"] != old["replica"]);
    }
    cluster
        .poll_json(0, &words("recovery list"), |it| it["recoveries"].as_array().is_some_and(Vec::is_empty));

    restart_together(&mut cluster, &[1, 2]);
    let handler = Worker::new(cluster.grpc(0)).task_hub("bank").orchestration(on_data_loss);
    let handler = runtime.block_on(async { handler.start() }).unwrap();
    cluster.poll_json(0, &words("--hub bank instance list --custom-status possible"), |it| {
        it["instances"][0]["id"] == "recovery-1"
    });
    runtime.block_on(put(&cache.clone().repairing(1).partition(0), "repaired"));
    cluster.run_json(0, &words("--hub bank instance raise recovery-1 decision --data \"keep\""));
    let receipt = finished_recovery(&cluster, 1);
    assert_eq!([&receipt["trigger"], &receipt["decided_by"]], ["volatile_hub", "data_loss_handler"]);
    assert_eq!(keys(), ["first", "repaired"]);
    runtime.block_on(handler.stop());

    cluster.run_json(0, &words("recovery policy cache --handler none"));
    restart_together(&mut cluster, &[0, 1, 2]);
    assert_eq!(finished_recovery(&cluster, 2)["data_loss"], "certain");
    runtime.block_on(put(&cache.partition(0), "fresh"));
    assert_eq!(keys(), ["fresh"]);
    let halted = cluster.metrics().into_iter().filter(|it| it.starts_with("outlast_partitions_halted "));
    assert_eq!(Vec::from_iter(halted), ["outlast_partitions_halted 0"; 3]);
}

fn store(cluster: &Cluster, hub: &str) -> Store {
    let first = super::store(cluster.nodes[0].server(), hub);
    cluster.nodes[1..]
        .iter()
        .fold(first, |it, node| it.fallback(&node.server().http()).expect("a valid address"))
}

async fn put(partition: &Partition, key: &str) {
    partition.transact(|tx| async move { SESSIONS.put(&tx, key, &1) }).await.expect("the write commits");
}

fn replicas(partition: &Value) -> &[Value] {
    partition["replicas"].as_array().map_or(&[], Vec::as_slice)
}

/// Waits until the hub's partition has a leader and three current voters, all of which are `accepted`.
fn settled(cluster: &Cluster, hub: &str, accepted: impl Fn(&Value) -> bool) -> Value {
    cluster.poll_json(0, &["partition", "show", hub, "0"], |partition| {
        let voters = partition["voters"].as_array().cloned().unwrap_or_default();
        let is_ready = |it: &&Value| voters.contains(&it["replica"]) && it["lag"] == 0 && accepted(it);
        partition["leader"].is_u64()
            && voters.len() == 3
            && replicas(partition).iter().filter(is_ready).count() == 3
    })
}

fn restart_together(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| cluster.kill(*node));
    nodes.iter().for_each(|node| cluster.start_again(*node));
}

fn finished_recovery(cluster: &Cluster, id: u32) -> Value {
    let find = |list: &Value| {
        list["recoveries"].as_array()?.iter().find(|it| it["id"] == id && it["stage"] == "done").cloned()
    };
    find(&cluster.poll_json(0, &words("recovery list"), |list| find(list).is_some())).expect("it was found")
}
