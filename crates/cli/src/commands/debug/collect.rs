//! Fetches the files of a debug bundle from a fixed list of routes.
//!
//! No route here may return instances, entities, events, schedules, collections, service definitions or credentials.

use std::collections::BTreeMap;

use hyper::body::Bytes;
use serde_json::Value;
use tokio::task::JoinSet;

use super::redact;
use crate::args::Global;
use crate::client::Client;
use crate::failed::Failed;

/// Below `/api/v1/`.
const CLUSTER_ROUTES: [&str; 10] = [
    "status",
    "health",
    "nodes",
    "hubs",
    "cluster/plan",
    "upgrade",
    "backup",
    "restores",
    "recovery",
    "recoveries",
];
/// Below `/api/v1/hubs/HUB/`.
const HUB_ROUTES: [&str; 5] = ["partitions", "lease", "lease/changes", "limits", "recovery-policy"];
/// Without a quorum, many requests end only by timing out.
const CONCURRENT_MAX: usize = 16;

/// Redacted contents and failures, by file name.
#[derive(Default)]
pub(super) struct Collected {
    pub(super) files: BTreeMap<String, String>,
    pub(super) failures: BTreeMap<String, Failed>,
}

impl Collected {
    pub(super) async fn from_server(global: &Global) -> Self {
        let (client, mut collected) = (Client::of(global), Self::default());
        let request = |route: &str| (format!("{route}.json"), format!("/api/v1/{route}"));
        global.hint("collecting the state of the cluster");
        let mut requests = Vec::from(CLUSTER_ROUTES.map(request));
        requests.push(("metrics.txt".to_owned(), "/metrics".to_owned()));
        collected.fetch(&client, requests).await;
        let hubs = if global.is_hub_typed { vec![global.hub.clone()] } else { collected.hub_names() };
        let mut requests = Vec::new();
        for hub in &hubs {
            // A dot would let the name climb out of its directory in the archive.
            let hub = if hub.starts_with('.') {
                api::percent_encode(hub).replace('.', "%2E")
            } else {
                api::percent_encode(hub)
            };
            requests.extend(HUB_ROUTES.map(|route| request(&format!("hubs/{hub}/{route}"))));
        }
        if !hubs.is_empty() {
            global.hint(&format!("collecting the state of task hubs ({})", hubs.len()));
        }
        collected.fetch(&client, requests).await;
        collected
    }

    /// The node's status also lists hubs while the catalog is down.
    fn hub_names(&self) -> Vec<String> {
        let text = self.files.get("hubs.json").or_else(|| self.files.get("status.json"));
        let list: Value = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let hubs = list["hubs"].as_array().into_iter().flatten().filter(|hub| hub["deleted_at"].is_null());
        hubs.filter_map(|hub| hub["name"].as_str().map(str::to_owned)).collect()
    }

    async fn fetch(&mut self, client: &Client, requests: Vec<(String, String)>) {
        let mut running: JoinSet<(String, Result<Bytes, Failed>)> = JoinSet::new();
        let mut waiting = requests.into_iter();
        loop {
            for (file, path) in waiting.by_ref().take(CONCURRENT_MAX - running.len()) {
                let client = client.clone();
                running.spawn(async move { (file, client.get(&path).await) });
            }
            let Some(done) = running.join_next().await else { return };
            let (file, body) = done.expect("a request neither panics nor is cancelled");
            let contents = body.and_then(|body| redacted(&file, &body));
            self.add(file, contents);
        }
    }

    pub(super) fn add(&mut self, file: String, contents: Result<String, Failed>) {
        match contents {
            Ok(text) => drop(self.files.insert(file, text)),
            Err(failed) => drop(self.failures.insert(file, failed)),
        }
    }
}

fn redacted(file: &str, body: &[u8]) -> Result<String, Failed> {
    if file == "metrics.txt" {
        return Ok(String::from_utf8_lossy(body).into_owned());
    }
    let mut json: Value =
        serde_json::from_slice(body).map_err(|_| Failed::local("the response is not JSON"))?;
    redact::json("", &mut json);
    Ok(format!("{json:#}\n"))
}
