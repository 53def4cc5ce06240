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
pub(super) const HELP: &str = "  k kill a node   f a fault domain   r a region   c isolate   h hand over   b restore\n  d destroy a hub   u lose a quorum   q verdict   ? help";
const MORE_HELP: &[&str] = &[
    "k   kill the node that leads the most partitions; it stays down until you press b",
    "f   isolate a fault domain and kill its node, as in a power failure",
    "r   isolate the region that owns the hub, and kill its nodes and its worker",
    "c   isolate a fault domain from the network and leave its node running",
    "h   hand the hub over to the next region, whose worker continues the orders",
    "b   heal the network and restart all nodes; the hub returns to a region that lost it",
    "    the cluster tolerates failures in one region at a time: each partition has a replica in every region",
    "d   destroy a second task hub, and restore it from its backup",
    "u   destroy most replicas of a second task hub, and recover it from the last one",
    "●   up    ◌ starting    ⊘ isolated    ✗ killed",
];

pub(super) async fn play(plan: Plan, dir: &Path, story: Arc<Story>) -> Result<Verdict, Failed> {
    let terminal = Terminal::single_keys();
    let mut scene = Scene::set(dir, plan.nodes, Ports::Usual, Arc::clone(&story)).await?;
    let stop = watch::Sender::new(false);
    let screen = Screen::of(&scene, dir);
    let drawing = match story.reader() {
        Reader::Screen => Some(tokio::spawn(screen.keep_drawing(stop.subscribe()))),
        Reader::Lines | Reader::Nobody => {
            story.tell(&format!("SDKs: {:?}, API: http://{}", scene.doors.grpc, scene.doors.http));
            story.tell(&format!("explorer: http://{}/ui/", scene.doors.http));
            None
        }
    };
    let played = listen(&mut scene, dir).await;
    let verdict = match played {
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
    scene.story.tell("starting");
    let mut keys = pressed_keys();
    scene.begin(Pace { rate: RATE, at_least: 0 }).await?;
    while let Some(key) = keys.recv().await {
        match wish(key) {
            Some(Wish::Strike(fault)) => drop(scene.strike(fault).await?),
            Some(Wish::HandOver) => scene.hand_over().await,
            Some(Wish::BringBack) => scene.bring_back().await?,
            Some(Wish::Drill(kind)) => Box::pin(scene.drill(kind, dir)).await?,
            Some(Wish::Verdict) => break,
            Some(Wish::Help) => MORE_HELP.iter().for_each(|line| scene.story.explain(line)),
            None => {}
        }
    }
    Ok(())
}

/// The action bound to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wish {
    Strike(Fault),
    HandOver,
    BringBack,
    Drill(DrillKind),
    Verdict,
    Help,
}

fn wish(key: char) -> Option<Wish> {
    match key {
        'k' => Some(Wish::Strike(Fault::Node)),
        'f' => Some(Wish::Strike(Fault::Domain)),
        'r' => Some(Wish::Strike(Fault::Region)),
        'c' => Some(Wish::Strike(Fault::Cut)),
        'h' => Some(Wish::HandOver),
        'b' => Some(Wish::BringBack),
        'd' => Some(Wish::Drill(DrillKind::Restore)),
        'u' => Some(Wish::Drill(DrillKind::QuorumLoss)),
        'q' => Some(Wish::Verdict),
        '?' => Some(Wish::Help),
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
            .flat_map(|line| line.trim().split("   "))
            .map(|offer| offer.split_once(' ').unwrap())
            .collect();
        let wishes: Vec<_> =
            offered.iter().map(|(key, what)| (*what, wish(key.parse().unwrap()).unwrap())).collect();
        assert_eq!(
            wishes,
            [
                ("kill a node", Wish::Strike(Fault::Node)),
                ("a fault domain", Wish::Strike(Fault::Domain)),
                ("a region", Wish::Strike(Fault::Region)),
                ("isolate", Wish::Strike(Fault::Cut)),
                ("hand over", Wish::HandOver),
                ("restore", Wish::BringBack),
                ("destroy a hub", Wish::Drill(DrillKind::Restore)),
                ("lose a quorum", Wish::Drill(DrillKind::QuorumLoss)),
                ("verdict", Wish::Verdict),
                ("help", Wish::Help),
            ]
        );
        assert_eq!((0..=u8::MAX).map(char::from).filter_map(wish).count(), wishes.len());
    }
}
