//! Parses `log.level`. Filters that name the modules of release 0.1.0 still select the same code.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The prefix in 0.1.0, today's prefix, and the modules that moved from one to the other.
const MOVED: &[(&str, &str, &str)] = &[
    ("server::", "", "node partition peers"),
    ("server::", "runtime::", "accept auth config health observe oidc transport webhook"),
    ("server::", "partition::", "dispatch"),
    ("server::", "node::", "doctor events lists otlp retention schedules"),
    ("server::", "operations::", "admin backup faults hosting offline recovery unattended upgrade"),
    ("server::backup::", "procedures::", "restore uploader"),
    ("server::", "procedures::", "recovery"),
    ("server::node::cluster::", "partition::", "disk_space registry snapshots"),
    ("server::node::cluster::", "node::", "leases replicas"),
    ("server::node::cluster::", "node::catalog::", "catalog_cache"),
    ("server::node::cluster::", "node::lifecycle::", "location shutdown upgrade"),
    ("server::node::cluster::", "node::replicas::", "corrupt_replicas repair restart scrubber sealing"),
    ("server::node::", "node::catalog::", "access credentials layout"),
    ("server::node::", "node::hub::", "completions maintenance uploads"),
    ("server::node::", "node::lifecycle::", "start threads"),
    ("server::node::", "node::replicas::", "budget founding opening store_writer volatile"),
    ("ingress::", "server::", "bootstrap membership"),
    ("ingress::http", "http_api", ""),
    ("ingress::serve", "server", ""),
];

/// Rejects a bare word that is not a level: it would parse as a module name and suppress all other logs.
pub(super) fn filter(text: &str) -> Option<EnvFilter> {
    let is_meant = |part: &str| part.contains('=') || part.trim().parse::<LevelFilter>().is_ok();
    let directives = text.split(',').filter_map(|part| Some(part.split_at(part.find(['[', '='])?)));
    let mut directives: Vec<_> = directives.collect();
    // Of two directives with one target the later wins, so the more specific origin goes last.
    directives.sort_by_key(|(target, _)| target.len());
    let mut all = Vec::new();
    for (target, rest) in directives.into_iter().filter(|(target, _)| !target.is_empty()) {
        all.extend(current_targets(target.trim()).map(|current| current + rest));
    }
    all.push(text.to_owned());
    EnvFilter::try_new(all.join(",")).ok().filter(|_| text.split(',').all(is_meant))
}

/// Today's names of the moved modules that `target` contains or lies in.
fn current_targets(target: &str) -> impl Iterator<Item = String> {
    let moves = MOVED.iter().flat_map(|(old, new, modules)| {
        modules.split(' ').map(move |module| (format!("{old}{module}"), format!("{new}{module}")))
    });
    moves.filter_map(move |(old, new)| match target.strip_prefix(&old) {
        Some(rest) => Some(new + rest),
        None => old.starts_with(target).then_some(new),
    })
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn released_filters_select_the_moved_modules() {
        for (text, target, is_enabled) in [
            ("info,server::dispatch=debug", "partition::dispatch::shell", true),
            ("info,server::dispatch=debug", "partition::core", false),
            ("info,server::peers::net=debug", "peers::net::dialler", true),
            ("info,server=debug", "operations::backup::archiver", true),
            ("info,server::backup=debug", "procedures::uploader", true),
            ("info,server=debug", "http_api::guard", false),
            ("info,ingress=debug", "http_api::guard", true),
            ("server::peers=warn,server=debug", "peers::net", false),
            ("peers=warn,server=debug", "peers::net", false),
        ] {
            let targets: Targets = filter(text).unwrap().to_string().parse().unwrap();
            assert_eq!(targets.would_enable(target, &Level::DEBUG), is_enabled, "{text} on {target}");
        }
    }
}
