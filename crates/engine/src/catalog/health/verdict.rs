//! Computes a subject's health: the worst of its own findings and its children's policy-aggregated
//! health.

use std::collections::BTreeMap;

use super::{Health, Kind, Report, SOURCE_OWN, Subject};
use crate::time::Timestamp;

/// Error tolerances. Each is the percentage of children, rounded up, that may be in error while their parent has only a
/// warning. An error of the catalog is never tolerated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Policy {
    /// Warning findings count as errors.
    pub warning_is_error: bool,
    /// Tolerance for the cluster's nodes.
    pub nodes_percent: u8,
    /// Tolerance for the cluster's hubs.
    pub hubs_percent: u8,
    /// Tolerance for each hub's partitions.
    pub partitions_percent: u8,
}

/// A current observation or report about a subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The reporter's name.
    pub source: String,
    /// The aspect of the subject that it concerns.
    pub property: String,
    /// The effective health state.
    pub health: Health,
    /// For display.
    pub description: String,
    /// The report's expiry time, possibly past; `None` for a live observation.
    pub expires: Option<Timestamp>,
}

impl Finding {
    /// A finding of the cluster itself.
    pub fn own(property: &str, health: Health, description: String) -> Self {
        Self {
            source: SOURCE_OWN.to_owned(),
            property: property.to_owned(),
            health,
            description,
            expires: None,
        }
    }

    fn of(report: Report, now: Timestamp) -> Self {
        let (expires, health) = (report.expires(), report.health_at(now));
        let description = match expires <= now {
            true => format!("report not renewed within {} s", report.ttl_seconds),
            false => report.description,
        };
        let (source, property) = (report.key.source, report.key.property);
        Self { source, property, health, description, expires: Some(expires) }
    }
}

/// A subject's evaluated health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Includes its children.
    pub health: Health,
    /// Findings on the subject itself, excluding its children.
    pub findings: Vec<Finding>,
}

/// Evaluates the subjects of `found` from their findings and reports. A finding is newer than a report with the same
/// source and property, and overrides it.
pub fn judge(
    mut found: BTreeMap<Subject, Vec<Finding>>,
    reports: Vec<Report>,
    policy: Policy,
    now: Timestamp,
) -> BTreeMap<Subject, Verdict> {
    for report in reports.into_iter().filter(|report| !report.is_forgotten(now)) {
        let Some(findings) = found.get_mut(&report.key.subject) else { continue };
        if !findings.iter().any(|it| it.source == report.key.source && it.property == report.key.property) {
            findings.push(Finding::of(report, now));
        }
    }
    let (mut verdicts, mut parts) = (BTreeMap::new(), BTreeMap::<Subject, Parts>::new());
    // Reverse order visits children before their parent.
    for (subject, findings) in found.into_iter().rev() {
        let own = findings.iter().map(|finding| finding.health).max().unwrap_or_default();
        let own = if policy.warning_is_error && own == Health::Warning { Health::Error } else { own };
        let health = own.max(parts.remove(&subject).unwrap_or_default().health(policy));
        if let Some(parent) = subject.parent() {
            parts.entry(parent).or_default().add(subject, health);
        }
        verdicts.insert(subject, Verdict { health, findings });
    }
    verdicts
}

/// The health of one subject's children, by kind.
#[derive(Debug, Default)]
struct Parts {
    nodes: Vec<Health>,
    hubs: Vec<Health>,
    partitions: Vec<Health>,
    catalog: Health,
}

impl Parts {
    fn add(&mut self, part: Subject, health: Health) {
        match part.kind() {
            Kind::Node(_) => self.nodes.push(health),
            Kind::Hub(_) => self.hubs.push(health),
            Kind::Partition(..) => self.partitions.push(health),
            Kind::Catalog => self.catalog = health,
            Kind::Cluster => {}
        }
    }

    fn health(&self, policy: Policy) -> Health {
        together(&self.nodes, policy.nodes_percent)
            .max(together(&self.hubs, policy.hubs_percent))
            .max(together(&self.partitions, policy.partitions_percent))
            .max(self.catalog)
    }
}

fn together(parts: &[Health], percent: u8) -> Health {
    let errors = parts.iter().filter(|health| **health == Health::Error).count();
    let worst = parts.iter().copied().max().unwrap_or_default();
    if errors > (parts.len() * usize::from(percent)).div_ceil(100) {
        worst
    } else {
        worst.min(Health::Warning)
    }
}
