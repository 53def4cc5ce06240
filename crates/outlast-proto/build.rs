//! Compiles the protobuf files in `proto/` into Rust.
//!
//! No `protoc` is needed, and nothing generated is in the tree. Not here: what the messages mean.

use std::path::PathBuf;

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(["orchestrator_service.proto", "outlast/v1/worker.proto"], ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("services.bin"), files.encode_to_vec())?;
    let builder = tonic_prost_build::configure().codec_path("crate::codec::Codec");
    // A history has one of these at most, and each of its events would take twice the room for them.
    let large = ["executionStarted", "historyState", "executionRewound"];
    let large = large.map(|event| format!(".HistoryEvent.eventType.{event}"));
    large.iter().fold(builder, tonic_prost_build::Builder::boxed).compile_fds(files)?;
    Ok(())
}
