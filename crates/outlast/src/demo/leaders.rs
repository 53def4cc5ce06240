//! Who owns the hub, who leads how many of its partitions and who is how far behind, as the cluster says when it is
//! asked; and moving the hub from region to region, as an operator does.
//!
//! Asked once a second over the operator's door, so that it is known whoever lives. Not here: what moves the
//! hub when its region is gone. Nobody has to ask for that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use super::doors::Doors;
use super::places::Place;
use super::story::Story;
use crate::failed::Failed;

const ASK_EVERY: Duration = Duration::from_secs(1);
/// An answer that takes longer is out of date.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// How long a region may take until it can have the hub again: its copies follow, its workers connect.
const HOME_MAX: Duration = Duration::from_secs(60);
/// How long a new cluster may take until its voters are in all regions.
const SPREAD_MAX: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(250);

/// What the cluster has said last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Said {
    /// By node, how many partitions it leads; empty while nobody has said.
    pub(super) leads: Vec<usize>,
    /// By node, how many entries its replicas lack together; empty while nobody has said.
    pub(super) lags: Vec<u64>,
    /// The region that owns the hub, and the epoch; none while nobody has said.
    pub(super) owner: Option<(String, u64)>,
}

pub(super) type Leaders = watch::Receiver<Said>;

/// Keeps asking for as long as somebody listens.
pub(super) fn follow(doors: Doors, places: Vec<Place>) -> Leaders {
    let (told, leaders) = watch::channel(Said::default());
    tokio::spawn(async move {
        while !told.is_closed() {
            let api = doors.api();
            if let Ok(Ok(answer)) = timeout(ANSWER_MAX, api.get("/api/v1/hubs/default/partitions")).await {
                told.send_modify(|said| {
                    (said.leads, said.lags) = (count(&answer, &places), lags(&answer, &places))
                });
            }
            if let Ok(Ok(lease)) = timeout(ANSWER_MAX, api.get("/api/v1/hubs/default/lease")).await {
                told.send_modify(|said| said.owner = owner(&lease));
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    });
    leaders
}

fn owner(lease: &Value) -> Option<(String, u64)> {
    Some((lease["owner"].as_str()?.to_owned(), lease["epoch"].as_u64()?))
}

fn count(answer: &Value, places: &[Place]) -> Vec<usize> {
    let partitions = answer["partitions"].as_array().map_or(&[][..], Vec::as_slice);
    let leader = |partition: &Value| {
        let replicas = partition["replicas"].as_array()?;
        let leads = replicas.iter().find(|replica| replica["node"] == partition["leader"])?;
        Some(leads["node_name"].as_str()?.to_owned())
    };
    let leaders: Vec<String> = partitions.iter().filter_map(leader).collect();
    places.iter().map(|place| leaders.iter().filter(|name| **name == place.name).count()).collect()
}

fn lags(answer: &Value, places: &[Place]) -> Vec<u64> {
    let partitions = answer["partitions"].as_array().into_iter().flatten();
    let replicas: Vec<&Value> =
        partitions.filter_map(|partition| partition["replicas"].as_array()).flatten().collect();
    let lag = |place: &Place| {
        let there = replicas.iter().filter(|replica| replica["node_name"] == place.name[..]);
        there.filter_map(|replica| replica["lag"].as_u64()).sum()
    };
    places.iter().map(lag).collect()
}

/// Waits until the cluster says that any one node, fault domain or region may go. Whether it came to that.
///
/// A new one does not survive that: its catalog begins on the first node and grows by two voters at a time, and a
/// hub begins on the nodes that were heard first.
pub(super) async fn until_spread(doors: &Doors) -> bool {
    let spread = async {
        while !doors.api().get("/api/v1/cluster/plan").await.is_ok_and(|plan| survives_any_loss(&plan)) {
            tokio::time::sleep(AGAIN).await;
        }
    };
    timeout(SPREAD_MAX, spread).await.is_ok()
}

fn survives_any_loss(plan: &Value) -> bool {
    let levels = plan["levels"].as_array().into_iter().flatten();
    let domains: Vec<&Value> = levels.filter_map(|level| level["domains"].as_array()).flatten().collect();
    let is_sure = plan["hubs"].as_array().into_iter().flatten().all(|hub| hub["losses"].as_u64() > Some(1));
    is_sure && !domains.is_empty() && domains.iter().all(|domain| domain["stops"] == 0)
}

/// Gives the hub to a region; what the receipt says.
pub(super) async fn hand_over(doors: &Doors, to: &str) -> Result<String, Failed> {
    let wanted = json!({ "to": to, "by": "demo" });
    let moved = doors.api().post("/api/v1/hubs/default/lease/move", Some(&wanted)).await?;
    Ok(told(&moved["receipt"]))
}

/// Gives the hub back to the region that lost it, as soon as nothing speaks against it. Whether it came to that.
pub(super) async fn come_home(doors: Doors, home: String, story: Arc<Story>) -> bool {
    let began = Instant::now();
    loop {
        let lease = doors.api().get("/api/v1/hubs/default/lease").await;
        // It was back before anybody had taken over.
        if lease.is_ok_and(|lease| lease["owner"] == home[..] && lease["moving"].is_null()) {
            return true;
        }
        let why = match hand_over(&doors, &home).await {
            Ok(receipt) => {
                story.tell(&receipt);
                return true;
            }
            Err(failed) => failed,
        };
        if began.elapsed() > HOME_MAX {
            story.tell(&format!("the hub does not go back to {home}: {}", why.happened()));
            return false;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

fn told(receipt: &Value) -> String {
    let text = |name: &str| receipt[name].as_str().unwrap_or_default();
    let number = |name: &str| receipt[name].as_u64().unwrap_or_default();
    format!(
        "receipt: {} handed the hub over to {}, epoch {} to {}, in {} ms; work paused for {} ms",
        text("from"),
        text("to"),
        number("epoch_before"),
        number("epoch"),
        number("took_ms"),
        number("pause_ms"),
    )
}

#[cfg(test)]
mod tests {
    use super::super::places::places;
    use super::*;

    #[test]
    fn partitions_count_for_the_node_that_leads_them() {
        let replicas = json!([{ "node": 1, "node_name": "west-1" }, { "node": 7, "node_name": "north-1" }]);
        let partition = |leader: Value| json!({ "leader": leader, "replicas": replicas });
        let answer =
            json!({ "partitions": [partition(7.into()), partition(7.into()), partition(Value::Null)] });
        assert_eq!(count(&answer, &places(9)), [0, 0, 0, 2, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn a_node_lags_by_what_all_of_its_replicas_lack() {
        let partition = |lag: Value| json!({ "replicas": [{ "node_name": "west-2", "lag": lag }] });
        let answer =
            json!({ "partitions": [partition(3.into()), partition(4.into()), partition(Value::Null)] });
        assert_eq!(lags(&answer, &places(9)), [0, 7, 0, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn a_cluster_is_not_ready_for_faults_while_one_region_would_stop_something() {
        let level = |stops: u32| json!({ "domains": [{ "stops": 0 }, { "stops": stops }] });
        let is_ready = |stops| survives_any_loss(&json!({ "levels": [level(0), level(stops)] }));
        assert!(is_ready(0) && !is_ready(1));
        assert!(!survives_any_loss(&json!({ "levels": [] })));
        assert!(!survives_any_loss(&json!({ "levels": [level(0)], "hubs": [{ "losses": 1 }] })));
    }

    #[test]
    fn a_receipt_is_one_line() {
        let receipt = json!({ "from": "north", "to": "west", "epoch_before": 2, "epoch": 3, "took_ms": 310, "pause_ms": 90 });
        let line =
            "receipt: north handed the hub over to west, epoch 2 to 3, in 310 ms; work paused for 90 ms";
        assert_eq!(told(&receipt), line);
    }
}
