//! A watchdog sends numbered health reports that outlive the run.
//!
//! ReportsNeverGoBack: after accepting a report, the catalog never shows a lower number.

use engine::catalog;
use engine::catalog::health::{Kind, Report, ReportKey, TTL_MAX};
use partition::messages::{Query, Request};

use super::Call;
use crate::cluster::World;
use crate::cluster::process::CATALOG;
use crate::violation::{Violation, require};

/// Checks a read issued after report `noted` was accepted.
pub(super) fn check_read(shown: &[Report], noted: u64) -> Result<(), Violation> {
    let number = shown.first().map_or(0, |report| report.sequence);
    require(number >= noted, "ReportsNeverGoBack", || format!("report {number} is shown after {noted}"))
}

impl World {
    /// Submits a report and reads the reports back.
    pub(super) fn report(&mut self) {
        self.auxiliary_query(CATALOG, Query::Reports, Call::Reports(self.auxiliary.noted));
        let (source, property) = ("watcher".to_owned(), "links".to_owned());
        let key = ReportKey { subject: Kind::Cluster.into(), source, property };
        let sequence = self.auxiliary.number();
        let report = Report { key, sequence, ttl_seconds: TTL_MAX.as_secs(), ..Report::default() };
        let request = Request::Catalog(catalog::Command::ReportHealth(report));
        self.auxiliary_request(CATALOG, &request, Some(Call::Report(sequence)));
    }

    /// Handles the catalog's acceptance or rejection of a report.
    pub(super) fn reported(&mut self, number: u64, is_taken: bool) {
        if number < self.auxiliary.noted {
            self.marks.reach("report of health overtaken");
        } else if is_taken {
            self.auxiliary.noted = number;
        }
    }
}
