//! Checks each order: its result must be the expected one, and its history must hold exactly one charge.
//!
//! Charges are also counted independently of the server, in `order::World`.

use outlast_sdk::{Error, Instance, Signature, Status, Step};

use super::order::{Order, Receipt, charge};

/// An order's outcome, as its customer sees it.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The start was never acknowledged.
    NotAccepted(String),
    /// It was acknowledged, but did not end in time.
    Lost(String),
    /// It has ended, with this history.
    Ended(Box<Instance>, Vec<Step>),
}

/// The check results for all orders.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    pub(crate) orders: usize,
    pub(crate) finished: usize,
    /// Acknowledged but not finished.
    pub(crate) lost: Vec<String>,
    /// Never acknowledged.
    pub(crate) not_accepted: Vec<String>,
    /// Finished with a wrong result.
    pub(crate) wrong: Vec<String>,
    /// With more or fewer than one completed charge in history.
    pub(crate) charge_not_once: Vec<String>,
}

impl Findings {
    /// Checks one order.
    pub(crate) fn add(&mut self, order: &Order, outcome: &Outcome) {
        self.orders += 1;
        let id = order.id();
        match outcome {
            Outcome::NotAccepted(why) => self.not_accepted.push(format!("{id}: {why}")),
            Outcome::Lost(why) => self.lost.push(format!("{id}: {why}")),
            Outcome::Ended(instance, history) => {
                self.finished += 1;
                if let Err(what) = check_result(order, instance) {
                    self.wrong.push(format!("{id}: {what}"));
                }
                let completed = completed(history, charge.name());
                if completed != 1 {
                    self.charge_not_once.push(format!("{id}: charged {completed} times in its history"));
                }
            }
        }
    }

    /// Rechecks a finished order after all faults have ended.
    pub(crate) fn add_again(&mut self, order: &Order, found: Result<Option<Instance>, Error>) {
        let why = match found {
            Ok(Some(instance)) if instance.status.is_final() => return,
            Ok(Some(instance)) => format!("is {:?} again", instance.status),
            Ok(None) => "is gone".to_owned(),
            Err(error) => format!("cannot be read: {error}"),
        };
        self.finished -= 1;
        self.lost.push(format!("{}: had ended, and {why}", order.id()));
    }

    /// All violations.
    pub(crate) fn all(&self) -> impl Iterator<Item = &String> {
        self.lost.iter().chain(&self.not_accepted).chain(&self.wrong).chain(&self.charge_not_once)
    }
}

fn check_result(order: &Order, instance: &Instance) -> Result<(), String> {
    if instance.status != Status::Completed {
        let why = instance.failure.as_ref().map(ToString::to_string).unwrap_or_default();
        return Err(format!("{:?} {why}", instance.status));
    }
    match instance.output::<Receipt>() {
        Ok(receipt) if receipt == order.receipt() => Ok(()),
        Ok(receipt) => Err(format!("result is {receipt:?}, not {:?}", order.receipt())),
        Err(error) => Err(format!("result cannot be read: {error}")),
    }
}

/// The number of completed tasks with this name in the history.
fn completed(history: &[Step], name: &str) -> usize {
    let scheduled =
        history.iter().filter(|step| step.kind == "TaskScheduled" && step.name.as_deref() == Some(name));
    let tasks: Vec<i32> = scheduled.filter_map(|step| step.task_id).collect();
    let results = history.iter().filter(|step| step.kind == "TaskCompleted");
    results.filter(|step| step.task_id.is_some_and(|task| tasks.contains(&task))).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finished_order_that_disappears_counts_as_lost() {
        let mut findings = Findings { orders: 1, finished: 1, ..Findings::default() };
        findings.add_again(&Order::new(7), Ok(None));
        assert_eq!(
            (findings.finished, findings.lost),
            (0, vec!["order-0007: had ended, and is gone".to_owned()])
        );
    }
}
