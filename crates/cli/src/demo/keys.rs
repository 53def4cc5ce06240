//! The interactive demo: orders keep arriving, keys inject faults, and `q` ends with a verdict.
//!
//! `scene` carries out the faults.

use std::path::Path;
use std::sync::Arc;

use api::DrillKind;
use tokio::sync::watch;

use super::Plan;
use super::doors::Ports;
use super::faults::Fault;
use super::scene::Scene;
use super::screen::Screen;
use super::story::{Reader, Story};
use super::terminal::{Terminal, pressed_keys};
use super::trickle::Pace;
use super::verdict::Verdict;
use crate::failed::Failed;

/// Orders per second.
const RATE: u32 = 10;
pub(super) const HELP: &str = "  k kill a node  f a fault domain  r a region  c isolate  h hand over  ? help\n  a active-active  b restore  d destroy a hub  u lose a quorum  q verdict";
pub(super) const MORE_HELP: &[&str] = &[
    "k   kill the node that leads the most partitions, until you press b",
    "c f isolate a fault domain; f also kills its node, as in a power failure",
    "r   isolate the region that owns the hub, and kill its nodes and its worker",
    "h   hand the hub over to the next region, whose worker continues the orders",
    "a   switch between active-passive, where one region works, and active-active",
    "b   heal and restart everything; only one region may fail at a time",
    "d   destroy a second task hub, and restore it from its backup",
    "u   destroy most replicas of a second hub, and recover it from the last one",
    "●   up    ◌ starting    ⊘ isolated    ✗ killed",
];

pub(super) async fn play(plan: Plan, dir: &Path, event_log: Arc<Story>) -> Result<Verdict, Failed> {
    let terminal = Terminal::single_keys();
    let mut scene = Scene::set(dir, plan.nodes, Ports::Usual, Arc::clone(&event_log)).await?;
    let stop = watch::Sender::new(false);
    let screen = Screen::of(&scene, dir);
    let drawing = match event_log.reader() {
        Reader::Screen => Some(tokio::spawn(screen.keep_drawing(stop.subscribe()))),
        Reader::Lines | Reader::Nobody => {
            event_log
                .report(&format!("SDKs: {:?}, API: http://{}", scene.endpoints.grpc, scene.endpoints.http));
            event_log.report(&format!("explorer: http://{}/ui/", scene.endpoints.http));
            None
        }
    };
    let result = listen(&mut scene, dir).await;
    let verdict = match result {
        Ok(()) => scene.end(&[], dir).await,
        Err(failed) => Err(failed),
    };
    stop.send_replace(true);
    if let Some(drawing) = drawing {
        // Wait for the final frame.
        drop(drawing.await);
    }
    drop(terminal);
    verdict
}

async fn listen(scene: &mut Scene, dir: &Path) -> Result<(), Failed> {
    scene.story.report("starting");
    let mut keys = pressed_keys();
    scene.begin(Pace { rate: RATE, at_least: 0 }).await?;
    while let Some(key) = keys.recv().await {
        match key_action(key) {
            Some(KeyAction::Strike(fault)) => drop(scene.strike(fault).await?),
            Some(KeyAction::HandOver) => scene.hand_over().await,
            Some(KeyAction::SwitchMode) => scene.switch_mode().await,
            Some(KeyAction::Heal) => scene.heal_all().await?,
            Some(KeyAction::Drill(kind)) => Box::pin(scene.drill(kind, dir)).await?,
            Some(KeyAction::Verdict) => break,
            Some(KeyAction::Help) => MORE_HELP.iter().for_each(|line| scene.story.explain(line)),
            None => {}
        }
    }
    Ok(())
}

/// The action bound to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyAction {
    Strike(Fault),
    HandOver,
    SwitchMode,
    Heal,
    Drill(DrillKind),
    Verdict,
    Help,
}

fn key_action(key: char) -> Option<KeyAction> {
    match key {
        'k' => Some(KeyAction::Strike(Fault::Node)),
        'f' => Some(KeyAction::Strike(Fault::Domain)),
        'r' => Some(KeyAction::Strike(Fault::Region)),
        'c' => Some(KeyAction::Strike(Fault::Cut)),
        'h' => Some(KeyAction::HandOver),
        'a' => Some(KeyAction::SwitchMode),
        'b' => Some(KeyAction::Heal),
        'd' => Some(KeyAction::Drill(DrillKind::Restore)),
        'u' => Some(KeyAction::Drill(DrillKind::QuorumLoss)),
        'q' => Some(KeyAction::Verdict),
        '?' => Some(KeyAction::Help),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_in_the_help_have_an_effect() {
        let offered: Vec<_> = HELP
            .lines()
            .flat_map(|line| line.trim().split("  "))
            .map(|offer| offer.split_once(' ').unwrap())
            .collect();
        let actions: Vec<_> =
            offered.iter().map(|(key, what)| (*what, key_action(key.parse().unwrap()).unwrap())).collect();
        assert_eq!(
            actions,
            [
                ("kill a node", KeyAction::Strike(Fault::Node)),
                ("a fault domain", KeyAction::Strike(Fault::Domain)),
                ("a region", KeyAction::Strike(Fault::Region)),
                ("isolate", KeyAction::Strike(Fault::Cut)),
                ("hand over", KeyAction::HandOver),
                ("help", KeyAction::Help),
                ("active-active", KeyAction::SwitchMode),
                ("restore", KeyAction::Heal),
                ("destroy a hub", KeyAction::Drill(DrillKind::Restore)),
                ("lose a quorum", KeyAction::Drill(DrillKind::QuorumLoss)),
                ("verdict", KeyAction::Verdict),
            ]
        );
        assert_eq!((0..=u8::MAX).map(char::from).filter_map(key_action).count(), actions.len());
    }
}
