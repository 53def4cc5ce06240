//! Compiles the protobuf files in `proto/` into Rust.
//!
//! It needs no `protoc`, and generated code is not checked in.

use std::path::PathBuf;

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(
        [
            "orchestrator_service.proto",
            "outlast/v1/worker.proto",
            "outlast/v1/app.proto",
            "outlast/v1/requests.proto",
        ],
        ["proto"],
    )?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("services.bin"), files.encode_to_vec())?;
    let builder = tonic_prost_build::configure().codec_path("crate::codec::Codec");
    // Boxed: a history has at most one of these, and inline they would double the size of every event.
    let large = ["executionStarted", "historyState", "executionRewound"];
    let large = large.map(|event| format!(".HistoryEvent.eventType.{event}"));
    large.iter().fold(builder, tonic_prost_build::Builder::boxed).compile_fds(files)?;
    Ok(())
}
