//! What must hold after every step, once the store works again.
//!
//! An operation that discards writes checks its own plan or receipt before it starts a branch without them.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::client::{items, text, time};
use super::history::Ids;
use super::world::{RivalKind, World};
use crate::until::until_with_backoff;

const DIFF: &str = "hubs/orders/backup/diff";

/// A time within a listed range.
#[derive(Debug, Clone)]
pub(super) struct Point {
    archive: String,
    at: Timestamp,
    /// Whether it is the first or last time of the range.
    is_bound: bool,
}

impl World {
    pub(super) fn check(&mut self) {
        self.check_one_writer();
        let state = self.owner.client().instances("orders");
        self.history.live().assert_state("the live hub", &state, Timestamp::MAX, Timestamp::MAX);
        self.check_rpo(&state);
        self.check_listed(&state);
        self.check_standby();
    }

    /// The status may rely on an earlier look at the store, so it gets time to notice a lost object. The list gets none.
    pub(super) fn check_after_damage(&mut self) {
        let (client, state) = (self.owner.client(), self.owner.client().instances("orders"));
        until_with_backoff(|| {
            let Some(claimed) = self.reported_as_backed_up() else { return Ok(()) };
            let task = client
                .task(DIFF, &json!({"samples": 1000}))
                .map_err(|it| format!("the status reports an RPO despite {it}"))?;
            let missing =
                &self.history.live().acknowledged_by(claimed) - &undo(&task["result"]["diff"], &state);
            missing.is_empty().then_some(()).ok_or_else(|| format!("the RPO ignores the loss of {missing:?}"))
        });
        self.check_listed(&state);
    }

    fn check_listed(&mut self, state: &Ids) {
        self.list_points();
        let index = self.pick(self.listed.len());
        if let Some(point) = self.listed.get(index) {
            self.check_point(point, state);
        }
    }

    /// Each step samples the listed points. The end of a seed checks both bounds of every range.
    pub(super) fn check_finally(&mut self) {
        self.note("Final check".to_owned());
        self.write();
        let state = self.owner.client().instances("orders");
        self.listed.iter().filter(|it| it.is_bound).for_each(|point| self.check_point(point, &state));
        for path in std::fs::read_dir(self.scratch.join("")).unwrap().map(|it| it.unwrap().path()) {
            let log = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(!log.contains("panicked"), "{} reports a panic", path.display());
        }
    }

    /// A running rival refuses writes once it has read the store. It is then killed, to save CPU.
    fn check_one_writer(&mut self) {
        let is_prompted = self.pick(3) > 0;
        let Some(rival) = &mut self.rival else { return };
        if rival.kind == RivalKind::DeadMajority {
            // An expelled node keeps running, but refuses to start again.
            let is_running = until_with_backoff(|| {
                if !rival.cluster.has_quorum() {
                    return Ok(false);
                }
                let (Ok(status) | Err(status)) = rival.cluster.client().send("GET status", &Value::Null);
                status
                    .to_string()
                    .contains("OL-5017")
                    .then_some(true)
                    .ok_or_else(|| format!("a node that was declared dead is not expelled: {status}"))
            });
            assert!(!(is_running && self.write_to_rival()), "two writers: an expelled node accepts writes");
        } else if rival.cluster.has_quorum() {
            let (client, kind, branch) = (rival.cluster.client(), rival.kind, rival.branch);
            if !is_prompted {
                until_with_backoff(|| match client.send("GET hubs/orders/backup", &Value::Null) {
                    Ok(it) if items(&it["hubs"][0]["freezes"]).contains(&json!("superseded")) => Ok(()),
                    // A link has retired its hub.
                    Err(it) if it["status"] == 404 || it["code"] == "OL-6030" => Ok(()),
                    Ok(it) | Err(it) => Err(format!("the {kind:?} is not superseded: {it}")),
                });
            }
            client.read_store();
            // Without the attestation, a thaw must not take the hub over.
            drop(client.send("POST hubs/orders/thaw", &Value::Null));
            self.assert_refuses(&client, &format!("the {kind:?}"));
            if kind == RivalKind::FormerOwner {
                let (branch, state) = (&self.history.branches[branch], client.instances("orders"));
                branch.assert_state("the former owner", &state, Timestamp::MAX, Timestamp::MAX);
            }
        }
        self.rival.as_mut().unwrap().cluster.kill();
    }

    /// The time up to which the RPO declares all writes restorable.
    fn reported_as_backed_up(&self) -> Option<Timestamp> {
        let (asked, status) = (Timestamp::now(), self.owner.client().get("hubs/orders/backup"));
        Some(asked - Duration::from_millis(status["hubs"][0]["rpo_ms"].as_u64()?))
    }

    /// The latest restore point has every write that is older than the reported RPO, or than the last `backup create`.
    fn check_rpo(&mut self, state: &Ids) {
        let claimed = self.reported_as_backed_up();
        let live = self.history.live_mut();
        live.backed_up = live.backed_up.max(claimed.unwrap_or(Timestamp::MIN));
        if live.backed_up > Timestamp::MIN {
            self.check_source(&json!({}), state);
        }
    }

    /// Collects the bounds of each range and the times of the writes in it. Every created backup must be in a range.
    fn list_points(&mut self) {
        let list = self.must("backup list", &|it| it.send("GET hubs/orders/backup/archives", &Value::Null));
        self.listed.clear();
        for archive in items(&list["archives"]).iter().filter(|it| !items(&it["ranges"]).is_empty()) {
            self.history.recognize(text(&archive["archive"]));
        }
        for branch in self.history.all() {
            let archives = items(&list["archives"]).iter().filter(|it| it["archive"] == branch.archive);
            let ranges: Vec<_> = archives
                .flat_map(|it| items(&it["ranges"]))
                .map(|it| time(&it["from"])..=time(&it["to"]))
                .collect();
            let is_listed = |at: &Timestamp| ranges.iter().any(|range| range.contains(at));
            for at in &branch.created {
                assert!(
                    is_listed(at),
                    "the backup of {at} in archive {} is not listed: {list}",
                    branch.archive
                );
            }
            let point = |at, is_bound| Point { archive: branch.archive.clone(), at, is_bound };
            let writes = branch.writes.values().filter_map(|it| it.acknowledged).filter(is_listed);
            self.listed.extend(writes.map(|at| point(at, false)));
            self.listed
                .extend(ranges.iter().flat_map(|it| [point(*it.start(), true), point(*it.end(), true)]));
        }
    }

    /// Selects a point by its time alone, unless another branch may have been live then.
    pub(super) fn source_of(&self, Point { archive, at, .. }: &Point) -> Value {
        json!({"at": at.to_string(), "archive": (!self.history.of(archive).live.contains(at)).then_some(archive)})
    }

    /// Any listed time restores. Where ranges overlap, or after its branch was replaced, the archive's id selects the other branch.
    fn check_point(&self, point: &Point, live: &Ids) {
        let at = point.at.to_string();
        let is_shadowed =
            self.history.branches.iter().any(|it| it.archive != point.archive && it.live.contains(&point.at));
        let is_fork = self.history.forks.iter().any(|it| it.archive == point.archive);
        // A later branch may have been live already, and no other archive stands in for a damaged one.
        let later = || self.history.branches.iter().skip_while(|it| it.archive != point.archive).skip(1);
        let may_be_damaged =
            point.at >= self.history.of(&point.archive).live.end && later().any(|it| it.is_disturbed);
        if is_shadowed
            || later().any(|it| it.live.start <= point.at)
            || is_fork
            || may_be_damaged
            || self.check_source(&json!({"at": at}), live) != point.archive
        {
            self.check_source(&json!({"at": at, "archive": point.archive}), live);
        }
    }

    /// Reads a point with `backup diff`, which stages it as a restore does but creates no hub. Returns its archive.
    fn check_source(&self, source: &Value, live: &Ids) -> String {
        let request = json!({"source": source, "samples": 1000});
        let task = self.must(&format!("reading the point {source}"), &|it| it.task(DIFF, &request));
        let diff = &task["result"]["diff"];
        self.check_restored(source, &diff["point"], &undo(diff, live));
        text(&diff["point"]["archive"]).to_owned()
    }

    /// Checks that `source` resolved to the right branch, and that `state` is the model's state at that point.
    pub(super) fn check_restored(&self, source: &Value, point: &Value, state: &Ids) {
        let (branch, what) = (self.history.of(text(&point["archive"])), format!("the point {source}"));
        let retreat = Duration::from_millis(point["retreat_ms"].as_u64().unwrap());
        let (expected, complete, end) = if source["at"].is_null() {
            (Some(self.history.live()), branch.backed_up.max(time(&point["at"]) - retreat), Timestamp::MAX)
        } else {
            let at = time(&source["at"]);
            let named = source["archive"].as_str().map(|it| self.history.of(it));
            (named.or(self.history.branches.iter().find(|it| it.live.contains(&at))), at - retreat, at)
        };
        assert_eq!(
            expected.unwrap_or(branch).archive,
            branch.archive,
            "{what} resolves to the wrong archive"
        );
        let erased = &branch.erased & &branch.acknowledged_by(complete);
        branch.assert_state(&what, &(state | &erased), complete, end);
    }
}

/// The instances of the restore point that `diff` compares with the live hub.
fn undo(diff: &Value, live: &Ids) -> Ids {
    let mut state = live.clone();
    for difference in items(&diff["instances"]["samples"]) {
        match difference["before"].is_null() {
            true => state.remove(text(&difference["id"])),
            false => state.insert(text(&difference["id"]).to_owned()),
        };
    }
    state
}
