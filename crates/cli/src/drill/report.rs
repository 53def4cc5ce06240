//! Pass marks, the timeline, and the verdict that follows from the measurements.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::{Duration, Instant};

use api::{DrillCheck, DrillEvent, DrillKind, DrillReport, DrillSpan, DrillVerdict};

use super::workload::{Audit, Entry, Loss};
use crate::output::cell;

pub(super) const FINDINGS_MAX: usize = 20;
/// The time for a step of the setup, for healing, and for a recovery that misses its RTO.
pub(super) const GRACE: Duration = Duration::from_secs(90);

/// The limits that a drill must stay within.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Marks {
    pub(crate) rto: Duration,
    /// Zero if no write may be lost.
    pub(crate) rpo: Duration,
}

impl Marks {
    pub(crate) fn of(kind: DrillKind) -> Self {
        let (rto, rpo) = match kind {
            DrillKind::NodeLoss
            | DrillKind::ZoneLoss
            | DrillKind::SiteLoss
            | DrillKind::AppLoss
            | DrillKind::Switchover => (30, 0),
            DrillKind::QuorumLoss => (120, 5),
            DrillKind::DataLoss | DrillKind::Restore => (120, 30),
        };
        Self { rto: Duration::from_secs(rto), rpo: Duration::from_secs(rpo) }
    }
}

/// The steps so far, and the deadline of the current one.
pub(super) struct Timeline<'a> {
    began: Instant,
    started_at: jiff::Timestamp,
    deadline: Cell<Instant>,
    events: RefCell<Vec<DrillEvent>>,
    report: &'a dyn Fn(&str),
}

impl<'a> Timeline<'a> {
    pub(super) fn new(report: &'a dyn Fn(&str)) -> Self {
        let (began, started_at) = (Instant::now(), jiff::Timestamp::now());
        Self { began, started_at, deadline: Cell::new(began + GRACE), events: RefCell::default(), report }
    }

    /// Moves the deadline to `time` and [`GRACE`] from now.
    pub(super) fn allow(&self, time: Duration) {
        self.deadline.set(Instant::now() + time + GRACE);
    }

    pub(super) async fn until_overdue(&self) {
        while Instant::now() < self.deadline.get() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Shows progress that the report omits.
    pub(super) fn show(&self, text: &str) {
        (self.report)(text);
    }

    pub(super) fn add(&self, text: &str) {
        (self.report)(text);
        self.events
            .borrow_mut()
            .push(DrillEvent { at_ms: millis(self.began.elapsed()), text: format!("{text:.400}") });
    }

    pub(super) fn stage(&self) -> String {
        self.events.borrow().last().map(|it| it.text.clone()).unwrap_or_default()
    }

    /// Joins periods that are close together, which bounds their number.
    fn spans(&self, kind: &str, mut periods: Vec<Range<Instant>>) -> Vec<DrillSpan> {
        let (gap, mut spans) = (millis(self.began.elapsed()) / 100, Vec::<DrillSpan>::new());
        periods.sort_by_key(|it| it.start);
        for period in periods {
            let (from_ms, to_ms) = (millis(period.start - self.began), millis(period.end - self.began));
            match spans.last_mut() {
                Some(last) if from_ms <= last.to_ms + gap => last.to_ms = last.to_ms.max(to_ms),
                _ => spans.push(DrillSpan { kind: kind.to_owned(), from_ms, to_ms }),
            }
        }
        spans
    }
}

/// Everything that the verdict depends on.
#[derive(Debug, Default)]
pub(super) struct Measurements {
    /// When each fault began, and when the service was back.
    pub(super) outages: Vec<(Instant, Option<Instant>)>,
    /// From the last time that all writes were known to be safe until the data was destroyed.
    pub(super) exposure: Option<Range<Instant>>,
    /// The greatest age of a write that the backup lacked, if the recovery depends on the backup.
    pub(super) backup_lag: Option<Duration>,
    /// Whether the recovery's receipt lists lost or repeated messages between partitions.
    pub(super) has_broken_messages: bool,
    pub(super) entries: Vec<Entry>,
    pub(super) audit: Option<Audit>,
    pub(super) charged_twice: usize,
    pub(super) repeated: u32,
    /// Steps that failed, and errors that health showed afterwards.
    pub(super) errors: Vec<String>,
    pub(super) not_tested: Vec<String>,
}

impl Measurements {
    fn rto(&self) -> Option<Duration> {
        let each: Option<Vec<Duration>> =
            self.outages.iter().map(|(began, ended)| ended.map(|it| it - *began)).collect();
        each?.into_iter().max()
    }

    fn rpo(&self) -> Option<Duration> {
        let fault = self.exposure.as_ref().map(|it| it.end).or(self.outages.first().map(|it| it.0))?;
        let ages = self
            .audit
            .as_ref()?
            .lost
            .iter()
            .map(|it| (fault - it.acknowledged).max(Duration::from_millis(10)));
        Some(ages.max().unwrap_or_default())
    }

    /// Whether the write was too recent to be safe from the disaster.
    fn is_exposed(&self, loss: &Loss) -> bool {
        self.exposure.as_ref().is_some_and(|it| it.contains(&loss.sent))
    }

    fn checks(&self, marks: Marks) -> Vec<DrillCheck> {
        let check = |name: &str, target: String, measured: Option<String>, passed| DrillCheck {
            name: name.to_owned(),
            target,
            measured: measured.unwrap_or_else(|| "unknown".to_owned()),
            passed,
        };
        let within = |name: &str, limit: Duration, time: Option<Duration>| {
            check(name, seconds(limit), time.map(seconds), time.is_some_and(|it| it <= limit))
        };
        let none = |name: &str, count: Option<usize>| {
            check(name, "0".to_owned(), count.map(|it| it.to_string()), count == Some(0))
        };
        let audit = self.audit.as_ref();
        let mut checks = vec![
            within("recovery time (RTO)", marks.rto, self.rto()),
            within("age of the oldest lost write (RPO)", marks.rpo, self.rpo()),
            none(
                "writes lost that had to survive",
                audit.map(|it| it.lost.iter().filter(|it| !self.is_exposed(it)).count()),
            ),
            none("wrong results or histories", audit.map(|it| it.findings.all().count())),
            none("failed steps and health errors", Some(self.errors.len())),
        ];
        checks.extend(self.backup_lag.map(|it| within("longest backup lag (RPO)", marks.rpo, Some(it))));
        // Work that was rolled back legitimately runs again.
        checks
            .extend(self.exposure.is_none().then(|| none("orders charged twice", Some(self.charged_twice))));
        checks
    }

    /// The report, without the fields that identify the drill.
    pub(super) fn report(&self, marks: Marks, timeline: &Timeline<'_>) -> DrillReport {
        let (checks, lost) =
            (self.checks(marks), self.audit.as_ref().map_or(&[][..], |it| it.lost.as_slice()));
        let wrong = self.audit.iter().flat_map(|it| it.findings.all());
        let mut findings: Vec<String> =
            self.errors.iter().chain(wrong).map(|it| format!("{it:.400}")).collect();
        findings
            .extend(lost.iter().filter(|it| !self.is_exposed(it)).map(|it| format!("{} was lost", it.what)));
        let exposed: Vec<&Loss> = lost.iter().filter(|it| self.is_exposed(it)).collect();
        if let Some((first, last)) = exposed.first().zip(exposed.last()) {
            findings.push(format!(
                "the surviving data lacked the latest writes, from {} to {}",
                first.what, last.what
            ));
        }
        findings.truncate(FINDINGS_MAX);
        let spans = [
            timeline.spans(
                "outage",
                self.outages
                    .iter()
                    .map(|(began, ended)| *began..ended.unwrap_or_else(Instant::now))
                    .collect(),
            ),
            timeline.spans(
                "completed",
                self.entries.iter().filter_map(|it| it.completed).map(|at| at..at).collect(),
            ),
            timeline
                .spans("failed", self.entries.iter().filter_map(|it| Some(it.sent..it.failed?)).collect()),
            timeline.spans("lost", lost.iter().map(|it| it.acknowledged..it.acknowledged).collect()),
        ];
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        DrillReport {
            schema: api::SCHEMA,
            verdict: if checks.iter().all(|it| it.passed) { DrillVerdict::Pass } else { DrillVerdict::Fail },
            started_at: format!("{:.3}", timeline.started_at),
            rto_ms: self.rto().map(millis),
            rpo_ms: self.rpo().map(|it| millis(it.max(self.backup_lag.unwrap_or_default()))),
            acknowledged: count(self.entries.iter().map(|it| it.acknowledged.len()).sum()),
            lost: self.audit.as_ref().map(|it| count(it.lost.len())),
            repeated: self.repeated,
            checks,
            findings,
            timeline: timeline.events.borrow().clone(),
            spans: spans.concat(),
            not_tested: self.not_tested.clone(),
            ..DrillReport::default()
        }
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

pub(crate) fn seconds(time: Duration) -> String {
    format!("{}.{:02} s", time.as_secs(), time.subsec_millis() / 10)
}

/// The report for a terminal.
pub(crate) fn text(report: &DrillReport) -> String {
    let word = |passed: bool| if passed { "PASS" } else { "FAIL" };
    let mut lines = vec![format!("{:<38}{:>10}{:>11}", "CHECK", "AT MOST", "MEASURED")];
    for DrillCheck { name, target, measured, passed } in &report.checks {
        lines.push(format!(
            "{:<38}{:>10}{:>11}  {}",
            cell::plain(name),
            cell::plain(target),
            cell::plain(measured),
            word(*passed)
        ));
    }
    lines.extend(report.findings.iter().map(|it| format!("! {}", cell::plain(it))));
    lines.push(format!(
        "writes acknowledged: {}, lost: {}; activities repeated: {}",
        report.acknowledged,
        cell::plain(&report.lost),
        report.repeated
    ));
    lines.extend(report.warnings.iter().map(|it| format!("warning: {}", cell::plain(it))));
    lines.extend(report.not_tested.iter().map(|it| format!("not tested: {}", cell::plain(it))));
    lines.push(format!("verdict: {}\n", word(report.verdict == DrillVerdict::Pass)));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The failed checks of a drill whose writes were safe at second 10 and destroyed at 20.
    fn failed(recovered: Option<u64>, lost_at: &[u64]) -> Vec<usize> {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let lost = lost_at
            .iter()
            .map(|it| Loss { what: String::new(), sent: at(*it), acknowledged: at(*it) })
            .collect();
        let measured = Measurements {
            outages: vec![(at(20), recovered.map(at))],
            exposure: Some(at(10)..at(20)),
            audit: Some(Audit { lost, ..Audit::default() }),
            ..Measurements::default()
        };
        measured
            .checks(Marks::of(DrillKind::QuorumLoss))
            .iter()
            .enumerate()
            .filter(|(_, it)| !it.passed)
            .map(|(index, _)| index)
            .collect()
    }

    #[test]
    fn a_loss_passes_only_inside_the_exposure_and_the_rpo() {
        assert!(failed(Some(140), &[15, 19]).is_empty());
        assert_eq!(failed(Some(30), &[14]), [1]);
        assert_eq!(failed(Some(30), &[9]), [1, 2]);
        assert_eq!(failed(Some(30), &[31]), [2]);
    }

    #[test]
    fn a_lagging_backup_fails_although_the_disaster_happened_to_lose_nothing() {
        let now = Instant::now();
        let measured = Measurements {
            outages: vec![(now, Some(now))],
            backup_lag: Some(Duration::from_secs(31)),
            audit: Some(Audit::default()),
            ..Measurements::default()
        };
        let report = measured.report(Marks::of(DrillKind::Restore), &Timeline::new(&|_| {}));
        assert_eq!((report.verdict, report.rpo_ms), (DrillVerdict::Fail, Some(31_000)));
    }

    #[test]
    fn a_late_recovery_and_a_missing_measurement_fail() {
        assert_eq!(failed(Some(141), &[]), [0]);
        assert_eq!(failed(None, &[]), [0]);
        let report = Measurements::default().report(Marks::of(DrillKind::AppLoss), &Timeline::new(&|_| {}));
        assert_eq!((report.verdict, report.lost), (DrillVerdict::Fail, None));
    }
}
