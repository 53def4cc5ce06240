//! `cargo xtask bench`: runs the `bench` example of the `outlast` crate against a real server.
//!
//! Operation counts are asserted. Times are only reported, so a slow machine does not fail.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::Result;

use crate::process::cargo;

/// Builds the server for speed and runs the benchmarks that `arguments` name; after `--dist`, with the server that
/// is shipped. `sites`: how long hubs stand still when they change their site, which real processes show.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    if arguments == ["sites"] {
        return crate::test::measure_sites();
    }
    let (is_shipped, names) = match arguments {
        [first, names @ ..] if first == "--dist" => (true, names),
        names => (false, names),
    };
    if let Some(unknown) = names.iter().find(|name| name.starts_with('-')) {
        let names = "crates/outlast/examples/bench/workloads/mod.rs";
        anyhow::bail!("nothing was built or run: `{unknown}` is no benchmark; `NAMES` in {names} lists them");
    }
    if is_shipped {
        return measure(&crate::dist::run()?, names);
    }
    cargo(&["build", "--profile", "dist", "--package", "outlast"]).succeed()?;
    measure(&crate::repository::target().join("dist/outlast"), names)
}

/// Runs benchmarks with this server.
pub(crate) fn measure<S: AsRef<OsStr>>(server: &Path, names: &[S]) -> Result<()> {
    cargo(&["run", "--quiet", "--profile", "dist", "--package", "outlast", "--example", "bench", "--"])
        .args(names)
        .env("OUTLAST_BIN", server)
        .succeed()
}
