//! Runs the black-box tests that need network namespaces.

use anyhow::Result;

use super::blackbox::{self, Provider};
use super::tally::Tally;
use super::tools::Tool;

/// The options of `unshare` that make the caller root with a private network and private mounts.
pub(super) const UNSHARE: &[&str] = &["--map-root-user", "--net", "--mount"];
/// Succeeds in such a namespace if the tests can run there.
pub(super) const PROBE: &str = "exec 3<>/dev/net/tun && ip link set lo up";
const PROVIDERS: &[Provider] = &[
    blackbox::PYTHON,
    ("OUTLAST_FAKETIME", || Ok(Tool::Faketime.find()?)),
    ("OUTLAST_STRACE", || Ok(Tool::Strace.find()?)),
];

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    Tool::Namespaces.find()?;
    let runner = [&["unshare"], UNSHARE, &["sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]].concat();
    let tests = blackbox::tests(&runner)?.args(&["namespaces::", "--test-threads=2"]);
    blackbox::run(tally, tests, PROVIDERS)
}
