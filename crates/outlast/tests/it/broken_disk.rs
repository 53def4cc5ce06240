//! Tests disk corruption.
//!
//! The real server on a real file system must report the problem and preserve its data. `namespaces` covers full disks,
//! and the simulator covers power cuts and torn writes at scale.

use std::fs::OpenOptions;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crate::cluster::Cluster;
use crate::operator::REFUSED_FOR_SAFETY;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, UNAVAILABLE, dev, outlast};
use crate::until::until_it_is;

pub(crate) const ANY_PORT: &str = "127.0.0.1:0";

/// Flips one bit of a file.
fn flip(path: &Path, position: u64) {
    let mut file = OpenOptions::new().read(true).write(true).open(path).expect("the log can be opened");
    let mut byte = [0];
    file.seek(SeekFrom::Start(position)).expect("the log can be read");
    file.read_exact(&mut byte).expect("the position is inside the file");
    file.seek(SeekFrom::Start(position)).expect("the log can be written");
    file.write_all(&[byte[0] ^ 1]).expect("the log can be written");
}

/// The fullest WAL segment and the offset of its last non-zero byte. Segments are preallocated, so the rest is
/// unwritten.
fn fullest_segment(data: &Path) -> (PathBuf, u64) {
    let mut fullest = (PathBuf::new(), 0);
    for entry in std::fs::read_dir(data.join("log")).expect("there is a log") {
        let path = entry.expect("the log's folder can be listed").path();
        let bytes = std::fs::read(&path).expect("a segment can be read");
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default() as u64;
        if used > fullest.1 {
            fullest = (path, used);
        }
    }
    fullest
}

pub(crate) fn start_and_finish_some(server: &Server) {
    Program::start(python("scenarios.py").args([server.grpc().as_str(), "sequence"])).succeeded();
}

#[test]
fn a_flipped_bit_in_the_log_is_refused_with_file_and_position() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let server = Server::start(&data);
    start_and_finish_some(&server);
    server.kill();
    let (segment, used) = fullest_segment(&data);
    // Zeros may be padding between frames, which no checksum covers.
    let bytes = std::fs::read(&segment).unwrap();
    let middle = (used / 2..).find(|at| bytes[usize::try_from(*at).unwrap()] != 0).unwrap();
    flip(&segment, middle);
    let name = segment.file_name().expect("a segment has a name").to_string_lossy().into_owned();
    let output = Program::start(&mut dev(&data, ANY_PORT, ANY_PORT)).failed_with(1);
    assert!(output.contains(&name) && output.contains("outlast doctor"), "{output}");
    let advice = Program::start(outlast().args(["doctor", "--data"]).arg(&data)).failed_with(NOT_PASSED);
    assert!(advice.contains(&name) && advice.contains("position"), "{advice}");
    assert!(advice.contains("outlast cluster restore"), "{advice}");
    // Inspection changed nothing, so flipping the bit back repairs the WAL.
    flip(&segment, middle);
    Server::start(&data).run_json(&["status"]);
}

#[test]
fn node_whose_wal_was_removed_stops_acknowledging_and_reports_why() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let server = Server::start_with(&data, &[("OUTLAST_HUBS__PARTITIONS", "1")]);
    server.run_json(&["instance", "start", "order"]);
    std::fs::remove_dir_all(data.join("log")).expect("the files can be removed");
    let start = || server.outlast(&["instance", "start", "order"]);
    assert!(!start().ended().success());
    until_it_is(|| server.get("/readyz"), |output| output.contains(" 503 ") && output.contains("OL-S001"));
    let output = start().failed_with(UNAVAILABLE);
    assert!(output.contains("OL-4005") && output.contains("WAL segment was moved"), "{output}");
    assert!(server.outlast(&["status"]).failed_with(UNAVAILABLE).contains("NOT READY"));
}

#[test]
fn a_node_whose_directory_is_swapped_for_a_copy_acknowledges_nothing_that_the_copy_lacks() {
    let scratch = Scratch::new();
    let (data, moved_path) = (scratch.join("data"), scratch.join("data.old"));
    let mut server = Server::start_with(&data, &[("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1h")]);
    server.run_json(&["instance", "start", "order", "--id", "before"]);
    server.signal("STOP");
    std::fs::rename(&data, &moved_path).expect("the data can be moved");
    Program::start(std::process::Command::new("cp").arg("-a").args([&moved_path, &data])).succeeded();
    server.signal("CONT");
    assert!(!server.outlast(&["instance", "start", "order"]).ended().success());
    until_it_is(|| server.log(), |log| log.contains("was moved, replaced or removed"));
    server.kill_and_restart();
    server.run_json(&["instance", "show", "before"]);
}

#[test]
fn a_table_file_that_is_replaced_under_a_node_stops_its_partition_and_loses_nothing() {
    const SETTINGS: &[(&str, &str)] =
        &[("OUTLAST_HUBS__PARTITIONS", "1"), ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1s")];
    let scratch = Scratch::new();
    let (data, copy) = (scratch.join("data"), scratch.join("copy"));
    let mut server = Server::start_with(&data, SETTINGS);
    server.run_json(&["instance", "start", "order", "--id", "before"]);
    until_it_is(|| server.metrics(), |lines| lines.iter().any(|it| it == "outlast_rows_unstored_bytes 0"));
    let file = data.join("tables").join("hub-1-partition-0.redb");
    std::fs::copy(&file, &copy).and_then(|_| std::fs::rename(&copy, &file)).expect("as rsync does");
    server.run_json(&["instance", "start", "order", "--id", "after"]);
    until_it_is(|| server.log(), |log| log.contains("removed or replaced while in use"));
    server.outlast(&["instance", "start", "order"]).failed_with(UNAVAILABLE);
    server.kill_and_restart();
    server.run_json(&["instance", "show", "after"]);
}

#[test]
fn single_node_resumes_after_salvaging_a_wal_with_only_obsolete_records_corrupt() {
    const SETTINGS: &[(&str, &str)] =
        &[("OUTLAST_HUBS__PARTITIONS", "1"), ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1s")];
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let mut server = Server::start_with(&data, SETTINGS);
    server.run_json(&["instance", "start", "order", "--id", "whose-record-rots"]);
    // Supersede the other records that were written with that start.
    server.run_json(&["hub", "create", "another"]);
    server.run_json(&["instance", "start", "order", "--id", "later"]);
    until_it_is(
        || server.metrics(),
        |lines| lines.iter().any(|line| line == "outlast_rows_unstored_bytes 0"),
    );
    assert!(server.stop().success());
    let (segment, _) = fullest_segment(&data);
    let bytes = std::fs::read(&segment).expect("a segment can be read");
    let record = bytes.windows(12).position(|there| there == b"-record-rots");
    flip(&segment, record.expect("the log has the start") as u64);

    Program::start(&mut dev(&data, ANY_PORT, ANY_PORT)).failed_with(1);
    let doctor = |more: &[&str]| Program::start(outlast().args(["doctor", "--data"]).arg(&data).args(more));
    let advice = doctor(&[]).failed_with(NOT_PASSED);
    assert!(advice.contains("all of them obsolete"), "{advice}");
    let output = doctor(&["--salvage"]).succeeded();
    assert!(output.contains("OL-S012"), "{output}");
    let server = Server::start(&data);
    for id in ["whose-record-rots", "later"] {
        server.run_json(&["instance", "show", id]);
    }
}

#[test]
fn torn_last_write_is_not_corruption() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let server = Server::start(&data);
    start_and_finish_some(&server);
    server.kill();
    let (segment, used) = fullest_segment(&data);
    let file = OpenOptions::new().write(true).open(&segment).expect("the log can be opened");
    let length = file.metadata().expect("a segment has a length").len();
    // Half a frame that was never acknowledged: what a power cut leaves of a write in flight.
    let mut at = &file;
    at.seek(SeekFrom::Start(used + 1)).expect("the log can be written");
    let remaining = usize::try_from(length - used - 1).unwrap_or(usize::MAX);
    at.write_all(&vec![0xa5; remaining.min(100)]).expect("the log can be written");
    drop(file);
    Server::start(&data).run_json(&["status"]);
}

/// Simulates a kill between naming a segment and its first write.
fn begin_a_segment(data: &Path) {
    let files = std::fs::read_dir(data.join("log")).expect("there is a log");
    let ordinals = files.filter_map(|file| file.ok()?.path().file_stem()?.to_str()?.parse::<u64>().ok());
    let next = ordinals.max().expect("a log has a segment") + 1;
    std::fs::write(data.join(format!("log/{next:020}.log")), vec![0; 1 << 20]).expect("there is room");
}

#[test]
fn two_of_three_nodes_resume_once_an_operator_force_ends_recovery_on_one() {
    let mut cluster = Cluster::of_three_with(&[]);
    cluster.is_at_rest();
    cluster.run_json(0, &["instance", "start", "order", "--id", "before"]);
    cluster.kill(2);
    cluster.kill(1);
    let data = cluster.nodes[1].data.clone();
    begin_a_segment(&data);
    cluster.start_again(1);
    until_it_is(|| cluster.nodes[1].log(), |log| log.contains("OL-5005"));
    cluster.poll_json(1, &["status"], |status| status["warnings"].to_string().contains("OL-5005"));
    cluster.kill(1);

    let doctor = |more: &[&str]| Program::start(outlast().args(["doctor", "--data"]).arg(&data).args(more));
    let risk = doctor(&["--force-end-recovery"]).failed_with(REFUSED_FOR_SAFETY);
    assert!(risk.contains("although they were acknowledged") && risk.contains("--yes"), "{risk}");
    assert!(doctor(&[]).succeeded().contains("OL-5005"));
    let receipt = doctor(&["--force-end-recovery", "--yes"]).succeeded();
    assert!(receipt.contains("recovery ended by force"), "{receipt}");
    assert!(!doctor(&[]).succeeded().contains("OL-5005"));

    cluster.start_again(1);
    cluster.poll_json(0, &["instance", "show", "before"], |shown| shown["id"] == "before");
    cluster.run_json(0, &["instance", "start", "order", "--id", "after"]);
}
