//! The verdict: measurements against their targets, as a table or as JSON lines.
//!
//! The targets are fixed before any fault is injected. A run without orders fails.

use std::time::Duration;

use serde_json::{Value, json};

use super::book::Outage;
use super::drills::Drilled;
use crate::args::Form;
use crate::failed::Exit;
use crate::shop::verify::Findings;

/// Longest acceptable wait for a response after a fault.
const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// Longest acceptable time without a finished order after a fault.
const STANDSTILL_MAX: Duration = Duration::from_secs(30);

/// The measurements behind the verdict.
#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) findings: Findings,
    pub(super) charged_twice: usize,
    pub(super) repeated: u32,
    pub(super) outages: Vec<Outage>,
    pub(super) failbacks: Failbacks,
    pub(super) drills: Vec<Drilled>,
    pub(super) took: Duration,
}

/// Counts of successful (`home`) and failed (`away`) failbacks.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Failbacks {
    pub(super) home: usize,
    pub(super) away: usize,
}

/// One line of the verdict.
#[derive(Debug)]
struct Mark {
    /// Identifies the check in JSON output. Scripts match on it, so it never changes.
    name: String,
    /// Describes the check in the table.
    label: String,
    target: String,
    measured: String,
    number: Value,
    /// `None` for a measurement without a target.
    passed: Option<bool>,
}

fn recovered((name, report): &Drilled) -> Mark {
    let rto = report.as_ref().and_then(|it| it.checks.first()).cloned().unwrap_or_default();
    Mark {
        name: (*name).to_owned(),
        label: (*name).to_owned(),
        target: format!("≤ {}", rto.target.replace(".00", "")),
        measured: rto.measured,
        number: report.as_ref().and_then(|it| it.rto_ms).into(),
        passed: Some(report.as_ref().is_some_and(|it| it.verdict == api::DrillVerdict::Pass)),
    }
}

impl Verdict {
    pub(super) fn exit(&self) -> Exit {
        let passed = self.marks().iter().all(|mark| mark.passed != Some(false));
        if passed { Exit::Done } else { Exit::NotPassed }
    }

    pub(super) fn text(&self, form: Form) -> String {
        match form {
            Form::Table | Form::Wide | Form::Csv => self.table(),
            Form::Json | Form::Jsonl => self.lines(),
            Form::Ids => self.findings.all().map(|what| format!("{what}\n")).collect(),
        }
    }

    fn marks(&self) -> Vec<Mark> {
        let Findings { orders, finished, lost, not_accepted, wrong, charge_not_once } = &self.findings;
        let none = |name: &str, label: &str, count: usize| Mark {
            label: label.to_owned(),
            name: name.to_owned(),
            target: "0".to_owned(),
            measured: count.to_string(),
            number: count.into(),
            passed: Some(count == 0),
        };
        let mut marks = vec![
            Mark {
                name: "orders finished".to_owned(),
                label: "orders finished".to_owned(),
                target: orders.to_string(),
                measured: finished.to_string(),
                number: (*finished).into(),
                passed: Some(finished == orders && *orders > 0),
            },
            none("acknowledged orders lost", "acknowledged orders lost", lost.len()),
            none("orders never accepted", "orders never accepted", not_accepted.len()),
            none("results not as they must be", "wrong results", wrong.len()),
            none(
                "charges not once in history",
                "histories without exactly one charge",
                charge_not_once.len(),
            ),
            none("orders charged twice", "orders charged twice", self.charged_twice),
        ];
        marks.extend(self.outages.iter().flat_map(|outage| [waited(outage), stood_still(outage)]));
        let Failbacks { home, away } = self.failbacks;
        if home + away > 0 {
            marks.push(Mark {
                name: "hub handed back to the region that lost it".to_owned(),
                label: "failbacks to the restored region".to_owned(),
                target: (home + away).to_string(),
                measured: home.to_string(),
                number: home.into(),
                passed: Some(away == 0),
            });
        }
        marks.extend(self.drills.iter().map(recovered));
        marks.push(Mark {
            name: "activities run again".to_owned(),
            label: "activities redelivered".to_owned(),
            target: "any".to_owned(),
            measured: self.repeated.to_string(),
            number: self.repeated.into(),
            passed: None,
        });
        marks
    }

    fn table(&self) -> String {
        let mut text = format!("  {:<52}{:>8}{:>11}\n", "check", "target", "measured");
        for Mark { label, target, measured, passed, .. } in self.marks() {
            let word = passed.map_or("", |passed| if passed { "   PASS" } else { "   FAIL" });
            text += &format!("  {label:<52}{target:>8}{measured:>11}{word}\n");
        }
        for what in self.findings.all().take(20) {
            text += &format!("  ! {what}\n");
        }
        let word = if self.exit() == Exit::Done { "PASS" } else { "FAIL" };
        let (faults, took) = (self.outages.len(), self.took.as_secs_f64());
        let faults = if faults == 1 { "1 fault".to_owned() } else { format!("{faults} faults") };
        text += &format!("  verdict: {word} · {faults} in {took:.1} s\n");
        text += "  an activity may run twice but is recorded once: outlast explain AT-LEAST-ONCE\n";
        text
    }

    fn lines(&self) -> String {
        let marks = self.marks();
        let mut lines: Vec<Value> = marks
            .iter()
            .map(|mark| {
                json!({ "schema": 1, "mark": mark.name, "target": mark.target, "measured": mark.number,
                        "shown": mark.measured, "passed": mark.passed })
            })
            .collect();
        let milliseconds = |time: &Duration| (time.as_secs_f64() * 1000.0).round();
        lines.push(json!({
            "schema": 1,
            "verdict": if self.exit() == Exit::Done { "pass" } else { "fail" },
            "orders": self.findings.orders,
            "finished": self.findings.finished,
            "lost": self.findings.lost.len(),
            "duplicated": self.charged_twice.max(self.findings.charge_not_once.len()),
            "wrong": self.findings.wrong.len(),
            "faults": self.outages.iter().map(|outage| &outage.fault).collect::<Vec<_>>(),
            "outage_ms": self.outages.iter().map(|outage| milliseconds(&outage.longest)).collect::<Vec<_>>(),
            "activities_repeated": self.repeated,
            "took_ms": milliseconds(&self.took),
            "problems": self.findings.all().take(100).collect::<Vec<_>>(),
        }));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }
}

/// The longest wait after a fault. Fails if no later request got a response.
fn waited(outage: &Outage) -> Mark {
    let Outage { fault, longest, is_over, is_judged, began: _, standstill: _ } = outage;
    let passed = *is_over && *longest <= OUTAGE_MAX;
    Mark {
        name: format!("longest wait, {fault}"),
        label: format!("longest wait, {fault}"),
        target: if *is_judged { format!("≤ {} s", OUTAGE_MAX.as_secs()) } else { "any".to_owned() },
        measured: if *is_over { format!("{:.2} s", longest.as_secs_f64()) } else { "no answer".to_owned() },
        number: (longest.as_secs_f64() * 1000.0).round().into(),
        passed: is_judged.then_some(passed),
    }
}

fn stood_still(outage: &Outage) -> Mark {
    let Outage { fault, standstill, is_judged, .. } = outage;
    Mark {
        name: format!("no order finished for, {fault}"),
        label: format!("longest stall, {fault}"),
        target: if *is_judged { format!("≤ {} s", STANDSTILL_MAX.as_secs()) } else { "any".to_owned() },
        measured: format!("{:.2} s", standstill.as_secs_f64()),
        number: (standstill.as_secs_f64() * 1000.0).round().into(),
        passed: is_judged.then_some(*standstill <= STANDSTILL_MAX),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn outage(fault: &str, longest: u64) -> Outage {
        Outage {
            fault: fault.to_owned(),
            began: Instant::now(),
            longest: Duration::from_millis(longest),
            standstill: Duration::from_millis(longest),
            is_over: true,
            is_judged: true,
        }
    }

    fn verdict() -> Verdict {
        Verdict {
            findings: Findings { orders: 100, finished: 100, ..Findings::default() },
            charged_twice: 0,
            repeated: 3,
            outages: vec![outage("west-1 killed", 410), outage("region west lost", 3_380)],
            failbacks: Failbacks { home: 1, away: 0 },
            drills: Vec::new(),
            took: Duration::from_millis(12_300),
        }
    }

    #[test]
    fn run_passes_if_every_order_finished_exactly_once() {
        assert_eq!(verdict().exit(), Exit::Done);
        let table = verdict().text(Form::Table);
        assert!(
            table
                .contains("orders finished                                          100        100   PASS\n"),
            "{table}"
        );
        assert!(
            table
                .contains("longest wait, west-1 killed                           ≤ 15 s     0.41 s   PASS\n"),
            "{table}"
        );
        assert!(table.contains("verdict: PASS"));
    }

    #[test]
    fn one_lost_order_does_not_pass_and_is_named() {
        let mut verdict = verdict();
        verdict.findings.finished = 99;
        verdict.findings.lost.push("order-0007: no answer".to_owned());
        assert_eq!(verdict.exit(), Exit::NotPassed);
        assert!(verdict.text(Form::Table).contains("! order-0007: no answer"));
    }

    #[test]
    fn a_run_without_orders_or_with_an_endless_outage_does_not_pass() {
        let nothing = Verdict { findings: Findings::default(), ..verdict() };
        assert_eq!(nothing.exit(), Exit::NotPassed);
        let dead = Outage { is_over: false, ..outage("region west lost", 0) };
        let ends = |outage| Verdict { outages: vec![outage], ..verdict() }.exit();
        assert_eq!(ends(dead.clone()), Exit::NotPassed);
        assert_eq!(ends(outage("region west lost", 15_001)), Exit::NotPassed);
        assert_eq!(ends(Outage { is_judged: false, ..dead }), Exit::Done);
    }

    #[test]
    fn failed_failback_does_not_pass() {
        let away = Verdict { failbacks: Failbacks { home: 1, away: 1 }, ..verdict() };
        assert_eq!(away.exit(), Exit::NotPassed);
    }

    #[test]
    fn json_is_one_object_a_line_and_ends_with_the_verdict() {
        let text = verdict().text(Form::Json);
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let last = lines.last().unwrap();
        assert_eq!(
            (&last["verdict"], &last["lost"], &last["duplicated"]),
            (&json!("pass"), &json!(0), &json!(0))
        );
        assert_eq!(last["outage_ms"], json!([410.0, 3380.0]));
        assert!(lines.len() > 5);
    }
}
