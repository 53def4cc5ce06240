//! Health reports: one row per subject, source and property, replaced by the next report.
//!
//! There is no timer: obsolete rows are deleted when a new report arrives. `verdict` interprets
//! expired reports.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Health, Kind, Subject};
use crate::catalog::replicas::find_hub;
use crate::catalog::{Refusal, Reply, State, is_node_name, rows};
use crate::mutants;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// The source name of the cluster's own reports, which the API reserves.
pub const SOURCE_OWN: &str = "outlast";
/// Maximum time to live of a report.
pub const TTL_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);
/// External reports are refused from this count on, because one reply carries all reports.
const REPORTS_MAX: usize = 1_000;
/// Bytes of a description.
const DESCRIPTION_BYTES_MAX: usize = 1_024;

/// Identifies a report.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReportKey {
    /// The subject of the report.
    #[prost(message, required, tag = "1")]
    pub subject: Subject,
    /// The reporter's name; see [`is_node_name`].
    #[prost(string, tag = "2")]
    pub source: String,
    /// The reported aspect, such as `disk`; see [`is_node_name`].
    #[prost(string, tag = "3")]
    pub property: String,
}

/// A health report, as both command and row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// The report's key.
    #[prost(message, required, tag = "1")]
    pub key: ReportKey,
    /// The reported state.
    #[prost(enumeration = "Health", tag = "2")]
    pub health: i32,
    /// One line, for display.
    #[prost(string, tag = "3")]
    pub description: String,
    /// Time to live, 1 to [`TTL_MAX`].
    #[prost(uint64, tag = "4")]
    pub ttl_seconds: u64,
    /// Removes the report on expiry. Otherwise it becomes an error, because its source failed to renew it.
    #[prost(bool, tag = "5")]
    pub remove_when_expired: bool,
    /// The source's sequence number, if it has one. A report below the stored number is stale.
    #[prost(uint64, tag = "6")]
    pub sequence: u64,
    /// When the catalog stored it. Ignored in a command.
    #[prost(message, required, tag = "7")]
    pub at: StoredTimestamp,
}

impl Row for Report {}

impl Report {
    /// The end of its time to live.
    pub fn expires(&self) -> Timestamp {
        Timestamp::from(self.at).plus(Duration::from_secs(self.ttl_seconds))
    }

    /// Whether it has expired and is due for removal.
    pub fn is_forgotten(&self, now: Timestamp) -> bool {
        self.remove_when_expired && self.expires() <= now
    }

    /// The report's health at `now`: an error once expired, unless it is removed on expiry.
    pub fn health_at(&self, now: Timestamp) -> Health {
        match (self.expires() <= now, self.remove_when_expired) {
            (false, _) => self.health(),
            (true, false) => Health::Error,
            (true, true) => Health::Ok,
        }
    }

    fn is_allowed(&self) -> bool {
        is_node_name(&self.key.source)
            && is_node_name(&self.key.property)
            && Health::try_from(self.health).is_ok()
            && (1..=TTL_MAX.as_secs()).contains(&self.ttl_seconds)
            && self.description.len() <= DESCRIPTION_BYTES_MAX
            && !self.description.chars().any(char::is_control)
    }
}

impl ReportKey {
    fn to_key(&self) -> Key {
        let Subject { hub, partition, node } = self.subject;
        let subject =
            KeyBuilder::table(rows::REPORT).small(hub).small(partition.unwrap_or(u32::MAX)).number(node);
        subject.bounded_text(&self.source).text(&self.property).key()
    }
}

impl State<'_> {
    pub(in crate::catalog) fn report(&mut self, report: &Report) -> Loaded<Reply> {
        if !report.is_allowed() {
            return Ok(Reply::Refused(Refusal::ReportInvalid));
        }
        if !self.has(report.key.subject)? {
            return Ok(Reply::Refused(Refusal::NotFound));
        }
        let key = report.key.to_key();
        let refusal = match self.tx.get::<Report>(&key)?.filter(|last| !last.is_forgotten(self.at)) {
            Some(_) if mutants::active(mutants::OVERTAKEN_REPORT_COUNTS) => None,
            Some(last) => (report.sequence < last.sequence).then_some(Refusal::ReportOutdated),
            None => {
                let is_full = self.clear_reports()? >= REPORTS_MAX && report.key.source != SOURCE_OWN;
                is_full.then_some(Refusal::ReportsFull)
            }
        };
        if let Some(refusal) = refusal {
            return Ok(Reply::Refused(refusal));
        }
        self.tx.put(key, &Report { at: self.at.into(), ..report.clone() })?;
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn withdraw_report(&mut self, key: &ReportKey) -> Loaded<Reply> {
        if self.tx.bytes(&key.to_key())?.is_none() {
            return Ok(Reply::Refused(Refusal::NotFound));
        }
        self.tx.remove(key.to_key())?;
        Ok(Reply::Noted)
    }

    /// Deletes reports that are due for removal or whose subject was removed. Returns how many remain.
    fn clear_reports(&mut self) -> Loaded<usize> {
        let (mut left, mut there) = (0, BTreeSet::new());
        for report in all(&self.tx)? {
            let subject = report.key.subject;
            if !report.is_forgotten(self.at) && (there.contains(&subject) || self.has(subject)?) {
                there.insert(subject);
                left += 1;
            } else {
                self.tx.remove(report.key.to_key())?;
            }
        }
        Ok(left)
    }

    fn has(&self, subject: Subject) -> Loaded<bool> {
        Ok(match subject.kind() {
            Kind::Cluster | Kind::Catalog => true,
            Kind::Node(node) => self.known(node.0)?.is_ok(),
            Kind::Hub(hub) => find_hub(&self.tx, hub)?.is_some(),
            Kind::Partition(hub, partition) => {
                find_hub(&self.tx, hub)?.is_some_and(|hub| partition.0 < hub.partitions)
            }
        })
    }
}

fn all(tx: &Transaction) -> Loaded<Vec<Report>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::REPORT), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

/// All reports, including obsolete ones that have not been deleted yet.
pub fn reports(rows: &WorkingSet) -> Result<Vec<Report>, Needs> {
    all(&Transaction::new(rows))
}
