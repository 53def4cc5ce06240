//! The `--once` run: injects each fault in turn while orders arrive, and restores the cluster after each.
//!
//! Faults are triggered by progress, not by time, so each meets orders in flight on any machine. A step that
//! times out does not stop the script; the verdict reports it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::DrillKind;
use tokio::time::timeout;

use super::Plan;
use super::doors::Ports;
use super::faults::Fault;
use super::scene::Scene;
use super::story::Story;
use super::trickle::Pace;
use super::verdict::Verdict;
use crate::failed::Failed;

/// Minimum orders per second. Runs with many orders use a higher rate.
const RATE_MIN: u32 = 10;
/// Timeout of a step, generous for busy machines.
const STEP_MAX: Duration = Duration::from_secs(60);
/// Orders that must be in flight when a fault hits.
const IN_FLIGHT: usize = 3;
/// The faults injected into a cluster. The last repeats the one before it in active-active mode.
const FAULTS: [Fault; 5] = [Fault::Workers, Fault::Node, Fault::Domain, Fault::Region, Fault::Region];

pub(super) async fn play(plan: Plan, dir: &Path, event_log: Arc<Story>) -> Result<Verdict, Failed> {
    let faults: &[Fault] = if plan.nodes == 1 { &[Fault::Node; 2] } else { &FAULTS };
    let mut scene = Scene::set(dir, plan.nodes, Ports::Any, event_log).await?;
    scene.begin(Pace { rate: RATE_MIN.max(plan.orders / 10), at_least: plan.orders }).await?;
    let steps = u32::try_from(faults.len()).unwrap_or(0) + 1;
    let step = usize::try_from(plan.orders / steps).unwrap_or(0);
    let mut wanted = step;
    for (number, fault) in (1..).zip(faults) {
        if number == FAULTS.len() {
            scene.switch_mode().await;
        }
        let is_busy =
            scene.book.until(|page| page.findings.finished >= wanted && page.in_flight.len() >= IN_FLIGHT);
        drop(timeout(STEP_MAX, is_busy).await);
        if *fault == Fault::Workers {
            drop(timeout(STEP_MAX, scene.leaders.wait_for(|polled| polled.owner.is_some())).await);
        }
        let Some(hit) = scene.strike(*fault).await? else { continue };
        let is_over = scene.book.until(|page| {
            hit.iter().all(|order| !page.in_flight.contains(order))
                && page.outages.last().is_some_and(|outage| outage.is_over)
        });
        drop(timeout(STEP_MAX, is_over).await);
        scene.heal_all().await?;
        scene.fail_back().await;
        wanted = scene.book.read(|page| page.findings.finished) + step;
    }
    let drills: &[DrillKind] =
        if plan.nodes == 1 { &[DrillKind::Restore] } else { &[DrillKind::Restore, DrillKind::QuorumLoss] };
    scene.end(drills, dir).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scripted_fault_kills_and_only_power_loss_drops_packets() {
        let does = FAULTS.map(|fault| (fault.kills(), fault.silences()));
        assert_eq!(does, [(true, false), (true, false), (true, true), (true, true), (true, true)]);
    }
}
