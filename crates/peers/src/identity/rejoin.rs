//! Checks for a member that starts on an empty data directory, as when its volume is not mounted.
//!
//! It must not start standalone, because it would accept writes that its cluster never sees. It may rejoin under its
//! name as a new node.

use engine::catalog::NodeView;
use runtime::config::Config;
use runtime::observe::codes;

use super::admission::{AdmissionRequest, JoinCredential};
use super::files::Files;
use crate::Refusal;

/// Refuses to create a standalone node from settings that only make sense in a cluster.
pub fn check_standalone(files: &Files, config: &Config) -> Result<(), Refusal> {
    let Config { location, peers, node, .. } = config;
    let settings = [
        ("location.site", !location.site.is_empty()),
        ("location.fault_domain", !location.fault_domain.is_empty()),
        ("location.upgrade_domain", !location.upgrade_domain.is_empty()),
        ("node.witness", node.witness),
        ("peers.listen", peers.listen.iter().any(|address| address.port() != 0)),
        ("peers.advertise", peers.advertise.is_some()),
        ("peers.moved", !peers.moved().is_empty()),
    ];
    let set: Vec<_> = settings.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| key).collect();
    if set.is_empty() || !config.bootstrap.peers.is_empty() || files.read()?.is_some() || files.has_data()? {
        return Ok(());
    }
    let text = format!("the data directory is empty, but the node has cluster settings ({})", set.join(", "));
    Err(Refusal::new(&codes::MEMBER_WITHOUT_DATA, text))
}

/// Checks that a joining node may replace `old`, the member of the same name.
pub fn check_replacement(
    old: &NodeView,
    is_unresponsive: bool,
    request: &AdmissionRequest,
) -> Result<(), Refusal> {
    let name = &old.name;
    let location = [
        ("--site", &old.site, &request.site),
        ("--fault-domain", &old.fault_domain, &request.fault_domain),
        ("--upgrade-domain", &old.upgrade_domain, &request.upgrade_domain),
    ];
    let omitted = location.into_iter().filter(|(_, before, now)| now.is_empty() && !before.is_empty());
    let mut flags: Vec<_> = omitted.map(|(flag, before, _)| format!("{flag}={before}")).collect();
    flags.extend((old.witness && !request.witness).then(|| "--witness".to_owned()));
    let text = if !is_unresponsive {
        format!("node {name} is still running; stop it before another takes its place")
    } else if request.credential == JoinCredential::BootstrapSecret && request.address != old.address {
        format!(
            "node {name} has another address, {}; to replace it, use `outlast cluster token --rejoin {name}`",
            old.address
        )
    } else if flags.is_empty() {
        return Ok(());
    } else {
        format!("node {name} had settings that this one lacks; add {}", flags.join(" "))
    };
    Err(Refusal::new(&codes::JOIN_REFUSED, text))
}
