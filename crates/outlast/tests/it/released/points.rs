//! Records that list their restore points, and the checks that their tests share.
//!
//! No test writes these records, because the situations depend on a release's own behaviour. Each was made by running
//! that release's binary through the steps in its test's header, with `--keep 3650d` and `backup.interval` at 500 ms.
//! The nodes were then killed and packed like any [`Deployment`].

use serde_json::json;

use super::deployment::Deployment;
use crate::backup::{instances, run, start, words};
use crate::server::Server;

/// A takeover waits 15 of these intervals.
pub(super) const FREQUENT: (&str, &str) = ("OUTLAST_BACKUP__INTERVAL", "500ms");
const POINTS: &str = "points.json";

/// The arguments of `hub restore` that select a restore point, and the instances that the hub had then.
pub(super) type Point = (String, Vec<String>);

/// Unpacks the record of a situation, which consists of standalone nodes and their stores.
pub(super) fn unpack(version: u32, situation: &str) -> (Deployment, Vec<Point>) {
    let archive = super::record(&format!("edition-{version}-{situation}-backup.tar.gz"), |_| ());
    let mut nodes = Deployment::unpack(1, &archive);
    nodes.more = &[FREQUENT];
    let points = std::fs::read(nodes.scratch.join(POINTS)).expect("the record lists its restore points");
    (nodes, serde_json::from_slice(&points).expect("the list is JSON"))
}

pub(super) fn assert_all_restore(server: &Server, points: &[Point]) {
    for (number, (point, expected)) in points.iter().enumerate() {
        run(server, &format!("hub restore {point} --as copy-{number} --no-preview --yes"));
        assert_eq!(&instances(server, &format!("copy-{number}")), expected, "{point}");
    }
}

/// Checks that a hub accepts a new instance, and that its backup then restores all its instances.
pub(super) fn assert_continues(server: &Server, hub: &str, id: &str) {
    start(server, hub, id);
    run(server, &format!("backup create {hub}"));
    assert_eq!(run(server, &format!("backup verify {hub}"))["instances"], instances(server, hub).len());
    assert_eq!(run(server, &format!("backup status {hub}"))["hubs"][0]["freezes"], json!([]));
}

pub(super) fn wait_until_frozen(server: &Server, hub: &str) {
    server.poll_json(&words(&format!("backup status {hub}")), |it| it["hubs"][0]["freezes"][0].is_string());
}
