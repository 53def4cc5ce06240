//! Derives the node's current health conditions from its settings and gauges.
//!
//! `outlast status` shows them. Readiness is reported separately, by the node.

use std::time::Duration;

use crate::config::Config;
use crate::observe::codes::{self, Code};
use crate::observe::metrics::{Certificate, Metrics};
use crate::observe::rfc3339;

/// An ongoing condition that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// The error code.
    pub code: &'static Code,
    /// Names the affected resource.
    pub detail: String,
}

/// All current conditions, most severe first.
pub fn standing(config: &Config, metrics: &Metrics) -> Vec<Condition> {
    let mut found = Vec::new();
    let mut add = |code, detail: String| found.push(Condition { code, detail });
    let directory = config.node.data_dir.display();
    if metrics.log.poisoned.get() != 0 {
        add(&codes::LOG_POISONED, format!("the WAL in {directory} accepts no more writes"));
    }
    if metrics.log.stalled.get() != 0 {
        add(&codes::STALLED, format!("the node is stalled, probably by the disk of {directory}"));
    }
    let halted = metrics.partitions.halted.get();
    if halted > 0 {
        add(&codes::PARTITION_HALTED, format!("{halted} partitions on this node have halted"));
    }
    if metrics.partitions.catalog_older.get() != 0 {
        add(&codes::CATALOG_OLDER, "the catalog was rolled back, so this node is ignoring it".to_owned());
    }
    let mismatched = metrics.partitions.state_mismatches.get();
    if mismatched > 0 {
        add(
            &codes::ROWS_DISPUTED,
            format!("{mismatched} replicas on this node have a state mismatch; see its log"),
        );
    }
    let full = metrics.partitions.witnesses_full.get();
    if full > 0 {
        add(&codes::WITNESS_FULL, format!("the witness log of {full} partitions is full or nearly full"));
    }
    if metrics.log.disk_full.get() != 0 {
        add(&codes::DISK_FULL, format!("the disk of {directory} is too full to accept new work"));
    }
    for (code, detail) in metrics.backups.findings() {
        add(code, detail);
    }
    let corrupted = metrics.log.corrupted.get();
    if corrupted > 0 {
        add(&codes::ROWS_ROTTED, format!("{corrupted} table files in {directory} are corrupt; see the log"));
    }
    if let Some(open) = open_to_others(config) {
        add(&codes::INSECURE, format!("listening on {open} without TLS or authentication"));
    }
    found
}

/// Certificates that have expired or expire soon.
pub fn ending(metrics: &Metrics, now: Duration) -> Vec<Condition> {
    let describe = |(certificate, at): (Certificate, Duration)| {
        let how = if at <= now { "has expired" } else { "expires" };
        let detail = format!("{} {how}: {}", certificate.place(), rfc3339::since_1970(at));
        Condition { code: &codes::CERTIFICATE_ENDS, detail }
    };
    metrics.certificates.soon(now).into_iter().map(describe).collect()
}

/// Addresses exposed without authentication, if any.
pub fn open_to_others(config: &Config) -> Option<String> {
    let listens = config.grpc.listen.iter().chain(&config.grpc.listen_if_free).chain(&config.http.listen);
    let open: Vec<String> =
        listens.filter(|address| config.is_exposed(address)).map(ToString::to_string).collect();
    (!open.is_empty()).then(|| open.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Loader, Profile};

    #[test]
    fn certificate_warns_a_month_before_expiry() {
        let metrics = Metrics::new("0.1.0", Duration::ZERO);
        let day = |day: u64| Duration::from_secs(86_400 * day);
        metrics.certificates.ends(Certificate::Node, Some(day(1_000)));
        metrics.certificates.ends(Certificate::Clients, Some(day(969)));
        let warnings_of =
            |now| ending(&metrics, day(now)).into_iter().map(|it| it.detail).collect::<Vec<_>>();
        assert_eq!(warnings_of(938), Vec::<String>::new());
        let clients = "the certificate for clients and workers (tls.certificate)";
        assert_eq!(warnings_of(939), [format!("{clients} expires: 1972-08-27T00:00:00.000Z")]);
        assert_eq!(warnings_of(970).len(), 2);
        assert!(warnings_of(970)[1].starts_with(&format!("{clients} has expired")), "{:?}", warnings_of(970));
        let line = "outlast_certificate_ends_timestamp_seconds{certificate=\"clients\"} 83721600";
        assert!(metrics.classic().lines().any(|found| found == line), "{}", metrics.classic());
    }

    #[test]
    fn conditions_are_reported_for_a_poisoned_exposed_node_but_not_a_healthy_one() {
        let metrics = Metrics::new("0.1.0", Duration::ZERO);
        let safe = Loader::new(Profile::Serve).load().expect("defaults load").config;
        assert_eq!(standing(&safe, &metrics), []);
        let open = Loader::new(Profile::Serve)
            .flag("--grpc", "grpc.listen", "0.0.0.0:4001")
            .flag("--insecure", "security.insecure", "true")
            .load()
            .expect("it is allowed")
            .config;
        metrics.log.poisoned.set(1);
        let codes: Vec<&str> = standing(&open, &metrics).iter().map(|standing| standing.code.id).collect();
        assert_eq!(codes, [codes::LOG_POISONED.id, codes::INSECURE.id]);
    }
}
