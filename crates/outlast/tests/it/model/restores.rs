//! Restores of the hub within a cluster, and from one cluster to another.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::client::{Client, Reply, ids, items, text};
use super::history::Ids;
use super::nodes::Cluster;
use super::store::Fault;
use super::world::{Rival, RivalKind, World};
use crate::until::until_with_backoff;

const THAW: &str = "POST hubs/orders/thaw?accept_single_copy=true&attest_source_dead=true";
const HUBS_LEFT_OUT: &str = "OL-6261";
const SOURCE_MAY_RUN: &str = "OL-6050";

/// Plans a restore of one hub, runs it, and returns that hub's plan.
fn restore(client: &Client, kind: &str, request: &Value) -> Reply {
    let path = format!("restore-plans/{kind}");
    let task = match client.task(&path, request) {
        // Which copies the catalog of that time lists depends on when it was uploaded.
        Err(problem) if problem["code"] == HUBS_LEFT_OUT => {
            let mut request = request.clone();
            request["skip"] = text(&problem["detail"]).split(" --skip ").skip(1).collect();
            client.task(&path, &request)
        }
        reply => reply,
    }?;
    let plan = &task["result"]["plan"];
    let hub = items(&plan["hubs"]).first().ok_or_else(|| plan.clone())?;
    let started = client.call("POST restores", &json!({"plan": task["id"]}))?;
    let path = format!("restores/{}", started["restores"][0]["id"]);
    let receipt = client.wait_for(&path, &|it| it["state"] == "done" || it["state"] == "failed");
    if receipt["state"] == "done" { Ok(hub.clone()) } else { Err(receipt["error"].clone()) }
}

impl World {
    /// Runs a restore and checks the result. Returns the plan and the restored instances.
    fn restore(&mut self, kind: &str, request: &Value, source: &Value) -> (Value, Ids) {
        self.note(format!("  {} restores {request}", self.owner.name));
        let plan = self.must("the restore", &|it| restore(it, kind, request));
        let (client, hub) = (self.owner.client(), text(&plan["hub"]));
        // Data routes learn of a replacement a moment late. This request brings the node up to date.
        client.wait_for(&format!("hubs/{hub}/backup"), &|it| {
            items(&it["hubs"][0]["freezes"]).contains(&json!("restored"))
        });
        let state = client.instances(hub);
        self.check_restored(source, &plan["point"], &state);
        (plan, state)
    }

    pub(super) fn replace_from(&mut self, source: &Value) -> (Value, Ids) {
        self.restore("hubs", &json!({"hubs": [{"hub": "orders", "replace": true}], "source": source}), source)
    }

    /// A listed point, or sometimes the latest one.
    fn pick_source(&mut self) -> Value {
        let index = self.pick(self.listed.len() * 5 / 4 + 1);
        self.listed.get(index).map_or_else(|| json!({}), |point| self.source_of(point))
    }

    /// Thaws the hub, which starts a branch.
    pub(super) fn thaw(&mut self, state: Ids) {
        self.try_thaw(state).unwrap_or_else(|problem| panic!("hub thaw failed: {problem}"));
    }

    /// Uses force if the previous owner may be running, and then waits until that must have read the register.
    pub(super) fn try_thaw(&mut self, state: Ids) -> Reply {
        let forced = format!("{THAW}&force=true");
        let receipt = self.attempt("hub thaw", &|client| match client.send(THAW, &Value::Null) {
            Err(problem) if problem["code"] == SOURCE_MAY_RUN => {
                until_with_backoff(|| match client.send(&forced, &Value::Null) {
                    Err(problem) if problem["code"] == SOURCE_MAY_RUN => Err(problem.to_string()),
                    reply => Ok(reply),
                })
            }
            reply => reply,
        })?;
        self.history.branch(state);
        self.note(format!("  rolled back {:?}", self.history.rolled_back));
        Ok(receipt)
    }

    pub(super) fn replace(&mut self) {
        let source = self.pick_source();
        self.replace_and_thaw(&source);
    }

    /// Restores a bound of a range in a former location.
    pub(super) fn replace_from_former(&mut self) {
        let index = self.pick(self.former_urls.len());
        let (url, mut sources) = (self.former_urls[index].clone(), Vec::new());
        let request = format!("GET hubs/orders/backup/archives?from={url}");
        let list = self.must("backup list --from", &|it| it.send(&request, &Value::Null));
        for listed in items(&list["archives"]) {
            if self.history.branches.iter().any(|it| it.archive == listed["archive"]) {
                let bounds = items(&listed["ranges"]).iter().flat_map(|it| [&it["from"], &it["to"]]);
                sources.extend(bounds.map(|at| json!({"from": url, "archive": listed["archive"], "at": at})));
            }
        }
        let index = self.pick(sources.len());
        self.replace_and_thaw(sources.get(index).unwrap_or(&json!({})));
    }

    fn replace_and_thaw(&mut self, source: &Value) {
        self.history.may_lack_log |= self.fault.is_some_and(|it| it != Fault::LostReplies);
        let (plan, state) = self.replace_from(source);
        self.thaw(state);
        let (preview, lost) = (&plan["preview"], &self.history.rolled_back);
        let changes = &preview["instances"];
        let is_reported = match changes["added"].as_u64() {
            Some(count) => count >= lost.len() as u64,
            None => !items(&preview["incomplete"]).is_empty(),
        };
        assert!(is_reported, "the preview understates the loss of {lost:?}: {:?}", ids(&changes["samples"]));
    }

    pub(super) fn restore_copy(&mut self) {
        let (source, name) = (self.pick_source(), self.new_name("copy"));
        let request =
            json!({"hubs": [{"hub": "orders", "new_name": name}], "source": source, "no_preview": true});
        self.restore("hubs", &request, &source);
        self.remove_hub(&name);
    }

    /// Makes `cluster` the owner, and the owner its rival.
    fn move_to(&mut self, cluster: Cluster) {
        let cluster = std::mem::replace(&mut self.owner, cluster);
        self.rival = Some(Rival { cluster, kind: RivalKind::FormerOwner, branch: self.history.index() });
        self.history.may_lack_log = true;
        self.owner.start();
    }

    /// Restores into a new cluster. Sometimes the operator then chooses another point before the thaw.
    fn restore_elsewhere(&mut self) -> Ids {
        let (cluster, mut source) = (self.new_cluster(), self.pick_source());
        self.move_to(cluster);
        // `cluster restore` cannot name an archive.
        if self.pick(2) == 0 || !source["archive"].is_null() {
            source = json!({});
        }
        let (_, state) = self.restore("cluster", &json!({"from": self.url(), "at": source["at"]}), &source);
        let source = self.pick_source();
        if self.pick(3) == 0 { self.replace_from(&source).1 } else { state }
    }

    pub(super) fn restore_cluster(&mut self) {
        self.owner.kill();
        let state = self.restore_elsewhere();
        self.thaw(state);
        self.abandon_standby();
    }

    /// The source accepts a write after the restore. If it has uploaded that, the thaw must need `force`.
    pub(super) fn take_over(&mut self) {
        let source = self.owner.client();
        self.store.set_fault_of(&self.owner.name, self.fault);
        let state = self.restore_elsewhere();
        let (is_written, began) = (self.write_to_rival(), Timestamp::now());
        if is_written
            && self.fault.is_none()
            && source.task("hubs/orders/backup/create", &Value::Null).is_ok()
        {
            self.history.live_mut().backed_up = began;
            let reply = self.owner.client().call(THAW, &Value::Null);
            let is_refused = reply.as_ref().is_err_and(|it| it["code"] == SOURCE_MAY_RUN);
            assert!(is_refused, "a thaw must stop if the source has uploaded since the restore: {reply:?}");
            let plan =
                self.must("hub thaw --dry-run", &|it| it.send(&format!("{THAW}&dry_run=true"), &Value::Null));
            assert!(
                plan["blocker_ends_in_ms"].is_null(),
                "waiting must not excuse the source's upload: {plan}"
            );
        }
        self.thaw(state);
        let is_accepted = self.write_to_rival();
        assert!(
            !is_accepted || self.fault.is_some(),
            "two writers: the source accepts a write after the thaw"
        );
    }

    pub(super) fn fail_back(&mut self) {
        let former = self.rival.take().unwrap();
        self.move_to(former.cluster);
        let (_, state) = self.replace_from(&json!({}));
        self.thaw(state);
    }
}
