//! Areas of the product, for `cargo xtask test AREA`. Every crate and every black-box test belongs to one.

/// The tests that a change in one part of the product is most likely to break.
#[derive(Debug)]
pub(super) struct Area {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// Folders in `crates/`, whose unit and integration tests run.
    pub(super) crates: &'static [&'static str],
    /// Modules of `crates/outlast/tests/it`.
    pub(super) modules: &'static [&'static str],
}

pub(super) const AREAS: &[Area] = &[
    Area {
        name: "engine",
        about: "orchestrations, entities, schedules, rewind and search",
        crates: &["engine"],
        modules: &[
            "callers",
            "check_code",
            "entities",
            "expressions",
            "holding",
            "payloads",
            "replies",
            "rewind",
            "schedules",
            "search",
        ],
    },
    Area {
        name: "storage",
        about: "the WAL, tables, crashes, damaged disks and released formats",
        crates: &["platform", "storage"],
        modules: &["broken_disk", "costs", "crash", "released"],
    },
    Area {
        name: "cluster",
        about: "replication, membership, placement and routing",
        crates: &["control", "node", "peers", "replication"],
        modules: &["cluster", "control", "links", "planned", "seeds", "stateful", "task_panics"],
    },
    Area {
        name: "workers",
        about: "dispatch, the gRPC protocol and the published SDKs",
        crates: &["ingress", "outlast-proto", "partition"],
        modules: &[
            "batched_results",
            "dialects",
            "isolation",
            "javascript",
            "python",
            "running_work",
            "scenarios",
        ],
    },
    Area {
        name: "rust-sdk",
        about: "the Rust SDK and the samples",
        crates: &["outlast-sdk", "outlast-sdk-macros"],
        modules: &["rust", "samples"],
    },
    Area {
        name: "backup",
        about: "backup, restore, replay and linked clusters",
        crates: &["archive", "operations", "procedures"],
        modules: &["backup", "stores"],
    },
    Area {
        name: "recovery",
        about: "quorum loss, and the model of backup and recovery",
        crates: &["procedures"],
        modules: &["model", "recovery"],
    },
    Area {
        name: "sites",
        about: "app leases, failover and drills",
        crates: &[],
        modules: &["drills", "sites"],
    },
    Area {
        name: "hosting",
        about: "hosted services, rolling upgrades and the Helm chart",
        crates: &["operations"],
        modules: &["deploy", "rolling", "services"],
    },
    Area {
        name: "admin",
        about: "the admin API, settings and access control",
        crates: &["api", "http-api", "runtime", "server"],
        modules: &["api", "guards", "many_hubs", "open", "operator"],
    },
    Area {
        name: "cli",
        about: "commands, the demo and the commands in the manual",
        crates: &["cli", "outlast"],
        modules: &["command_line", "conventions", "demo", "guides", "tour"],
    },
    Area {
        name: "explorer",
        about: "the explorer, also in a browser",
        crates: &["explorer"],
        modules: &["explorer"],
    },
    Area { name: "tooling", about: "the simulator and xtask", crates: &["sim", "xtask"], modules: &[] },
];

impl Area {
    pub(super) fn packages(&self) -> impl Iterator<Item = String> {
        self.crates.iter().map(|&folder| {
            let is_prefixed = folder.starts_with("outlast") || folder == "xtask";
            if is_prefixed { folder.to_owned() } else { format!("outlast-{folder}") }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::blackbox::ELSEWHERE;
    use super::*;
    use crate::repository::{root, walk};

    #[test]
    fn every_crate_is_in_an_area() {
        let name = |path: &String| {
            let manifest: toml::Table = std::fs::read_to_string(root().join(path)).unwrap().parse().unwrap();
            manifest["package"]["name"].as_str().unwrap().to_owned()
        };
        let files = walk("crates/").unwrap();
        let manifests =
            files.iter().filter(|path| path.ends_with("/Cargo.toml") && path.split('/').count() == 3);
        assert_eq!(BTreeSet::from_iter(manifests.map(name)), AREAS.iter().flat_map(Area::packages).collect());
    }

    #[test]
    fn every_black_box_test_is_in_an_area() {
        let folder = "crates/outlast/tests/it/";
        let mut files = walk(folder).unwrap();
        let has_tests = |text: String| text.contains("#[test]") || text.contains("\nscenarios!");
        files.retain(|path| std::fs::read_to_string(root().join(path)).is_ok_and(has_tests));
        let modules = files.iter().filter_map(|path| path[folder.len()..].split(['/', '.']).next());
        let listed = AREAS.iter().flat_map(|area| area.modules).chain(&ELSEWHERE).copied();
        assert_eq!(BTreeSet::from_iter(modules), listed.collect());
    }
}
