//! Warnings about active faults, and about failed and overdue drills.

use api::{DrillKind, Warning};
use engine::catalog::drills::{DrillState, Drills};
use engine::catalog::health::{Finding, Health};
use engine::time::Timestamp;
use node::Node;
use partition::messages::Unavailable;
use runtime::config;
use runtime::observe::codes;

use super::convert::time;
use super::warnings::warning;

/// The cluster's health findings.
pub(super) async fn findings(node: &Node) -> Result<Vec<Finding>, Unavailable> {
    let is_unused =
        node.gateway().is_clustered() && node.catalog().cached().cluster_settings.drills_version == 0;
    let all = if is_unused { Drills::default() } else { node.catalog().drills(None).await? };
    let now = node.time().now();
    let active = all.faults.iter().filter(|it| it.is_active(now)).map(|it| {
        warning(
            &codes::FAULT_ACTIVE,
            format!("fault {} by {}: {} of {}, until {}", it.id, it.by, it.kind, it.target, time(it.ends())),
        )
    });
    Ok(active
        .chain(warnings(node, &all))
        .map(|it| Finding::own(&it.code, Health::Warning, it.detail))
        .collect())
}

/// One warning for each kind of drill that has failed or is overdue.
pub fn warnings(node: &Node, all: &Drills) -> Vec<Warning> {
    let now = node.time().now();
    let founded = node.catalog().cached().nodes.iter().map(|it| it.joined).min();
    evaluate(all, &node.config().faults, founded.unwrap_or(now), now)
}

/// The id of the latest drill of a kind, if it has failed. Aborted drills do not count.
pub fn last_failure(all: &Drills, kind: &str) -> Option<u64> {
    let last = |state| all.last(kind, state).map(|it| it.id);
    last(DrillState::Failed).filter(|failed| Some(*failed) > last(DrillState::Passed))
}

fn evaluate(all: &Drills, settings: &config::Faults, founded: Timestamp, now: Timestamp) -> Vec<Warning> {
    let is_overdue = |since: Timestamp| now.since(since) > settings.drill_interval;
    let has_verdict =
        all.drills.iter().any(|it| matches!(it.progress.state(), DrillState::Passed | DrillState::Failed));
    if !has_verdict && settings.enabled && is_overdue(founded) {
        return vec![warning(
            &codes::DRILL_OVERDUE,
            "no drill has been run; see `outlast drill run --help`".to_owned(),
        )];
    }
    let of_kind = |kind: DrillKind| {
        if let Some(id) = last_failure(all, kind.as_str()) {
            return Some(warning(
                &codes::DRILL_FAILED,
                format!("the last {kind} drill failed; see `outlast drill show {id}`"),
            ));
        }
        let passed = Timestamp::from(all.last(kind.as_str(), DrillState::Passed)?.updated);
        let detail =
            format!("the {kind} drill last passed at {}; run `outlast drill run {kind}`", time(passed));
        is_overdue(passed).then(|| warning(&codes::DRILL_OVERDUE, detail))
    };
    DrillKind::ALL.into_iter().filter_map(of_kind).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::drills::DrillState::{Aborted, Failed, Passed};
    use engine::catalog::drills::{Drill, Progress};

    use super::*;

    fn warned(states: &[DrillState], enabled: bool, now: i64) -> String {
        let drill = |(id, state): (u64, &DrillState)| Drill {
            id,
            kind: "restore".to_owned(),
            progress: Progress { state: (*state).into(), ..Progress::default() },
            ..Drill::default()
        };
        let all = Drills { drills: (1..).zip(states).map(drill).collect(), ..Drills::default() };
        let settings = config::Faults {
            enabled,
            retention_speedup: 1,
            drill_interval: Duration::from_secs(10),
            drill_timeout: Duration::ZERO,
        };
        evaluate(&all, &settings, Timestamp::ZERO, Timestamp::new(now, 0))
            .into_iter()
            .map(|it| it.code)
            .collect()
    }

    #[test]
    fn only_a_recent_pass_clears_the_warning() {
        assert_eq!(warned(&[Failed, Passed, Aborted], true, 10), "");
        assert_eq!(warned(&[Passed, Aborted], false, 11), codes::DRILL_OVERDUE.id);
        assert_eq!(warned(&[Passed, Failed, Aborted], true, 1), codes::DRILL_FAILED.id);
    }

    #[test]
    fn a_cluster_without_drills_is_overdue_only_if_it_accepts_faults() {
        assert_eq!(warned(&[], false, 11), "");
        assert_eq!(warned(&[], true, 10), "");
        assert_eq!(warned(&[Aborted], true, 11), codes::DRILL_OVERDUE.id);
    }
}
