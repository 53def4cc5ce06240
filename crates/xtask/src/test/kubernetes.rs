//! `cargo xtask kubernetes`: runs the Helm chart under a real API server and controller manager.
//!
//! It takes minutes, so it is not part of the gate. Everything runs in namespaces with only a loopback network.

use anyhow::{Context, Result};

use super::namespaces::UNSHARE;
use super::{build, conda, sdks};
use crate::process::program;
use crate::repository::in_target;

const PACKAGES: &str = "kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd";
const SCENARIO: &str = "crates/outlast/tests/sdk/python/chart_operations.py";

pub(crate) fn run() -> Result<()> {
    let tools = in_target("tools/kubernetes")?;
    if !tools.join("bin/kube-apiserver").exists() {
        conda::install(PACKAGES, &tools)?;
    }
    let binary = if let Some(path) = std::env::var_os("OUTLAST_BIN") {
        std::fs::canonicalize(path).context("find OUTLAST_BIN")?
    } else {
        build::workspace("build").args(&["--bin", "outlast"]).succeed()?;
        build::binary("outlast")?
    };
    program("unshare")
        .args(UNSHARE)
        .args(&["--pid", "--kill-child", "--mount-proc", "sh", "-c", "ip link set lo up && \"$0\" \"$@\""])
        .args(&[sdks::python()?])
        .args(&["-Bu", SCENARIO])
        .args(&[binary, tools.join("bin")])
        .succeed()
        .context("run the scenario; it needs Linux with user namespaces, ip and openssl")
}
