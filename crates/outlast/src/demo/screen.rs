//! The live picture on a terminal: regions, orders, and what happened last, drawn again in place.
//!
//! Not here: keys (`keys`), and the plain lines of a run without a terminal (`story`).

use std::iter::Sum;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use super::book::Book;
use super::cluster::State;
use super::leaders::Leaders;
use super::order;
use super::places::{Place, delay, regions};
use super::scene::Scene;
use super::story::Story;

const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Lines of the story that are shown.
const STORY_LINES: usize = 8;

/// Looks on without being in the way of anybody.
#[derive(Debug)]
pub(super) struct Screen {
    head: Vec<String>,
    places: Vec<Place>,
    states: watch::Receiver<Vec<State>>,
    leaders: Leaders,
    book: Arc<Book>,
    world: order::Shared,
    story: Arc<Story>,
    is_coloured: bool,
}

impl Screen {
    pub(super) fn of(scene: &Scene, dir: &Path) -> Self {
        Self {
            head: head(scene, dir),
            places: scene.cluster.places.clone(),
            states: scene.cluster.states(),
            leaders: scene.leaders.clone(),
            book: Arc::clone(&scene.book),
            world: Arc::clone(&scene.world),
            story: Arc::clone(&scene.story),
            is_coloured: std::env::var_os("NO_COLOR").is_none(),
        }
    }

    /// Draws until `stop`, and a last time then.
    pub(super) async fn keep_drawing(self, mut stop: watch::Receiver<bool>) {
        let mut height = 0;
        loop {
            let is_last = *stop.borrow();
            let mut lines = self.picture();
            if !is_last {
                lines.push(super::keys::HELP.to_owned());
            }
            draw(&lines, height);
            height = lines.len();
            if is_last {
                return;
            }
            // Whoever has gone without a word wants no more pictures either.
            drop(tokio::time::timeout(DRAW_EVERY, stop.changed()).await);
        }
    }

    fn picture(&self) -> Vec<String> {
        let mut lines = self.head.clone();
        lines.push(String::new());
        lines.push(self.dim(&format!(
            "  {:<9}{:<10}{:<16}{:<7}{:<7}{:<13}{}",
            "REGION", "NODES", "HUB", "LEADS", "LAG", "ORDERS DONE", "ONE WAY TO"
        )));
        lines.extend((0..regions(self.places.len()).len()).map(|region| self.region(region)));
        lines.extend([String::new(), self.counts(), String::new()]);
        let mut story = self.story.last(STORY_LINES);
        story.resize(STORY_LINES, String::new());
        lines.extend(story);
        lines.push(String::new());
        lines
    }

    fn region(&self, region: usize) -> String {
        let names = regions(self.places.len());
        let nodes: Vec<usize> =
            (0..self.places.len()).filter(|node| self.places[*node].region == region).collect();
        let states = self.states.borrow();
        let marks: Vec<String> = nodes.iter().map(|node| self.mark(states[*node])).collect();
        let said = self.leaders.borrow().clone();
        let (leads, lag) = (together(&said.leads, &nodes), together(&said.lags, &nodes));
        let role = match said.owner {
            None => "-".to_owned(),
            Some((owner, epoch)) if owner == names[region] || names.len() == 1 => {
                format!("OWNER, epoch {epoch}")
            }
            Some(_) => "stands by".to_owned(),
        };
        let done = self.world.lock().unwrap_or_else(PoisonError::into_inner).mailed_from(region);
        let others = (0..names.len()).filter(|other| *other != region);
        let far: Vec<String> =
            others.map(|other| format!("{} {} ms", names[other], delay(region, other).as_millis())).collect();
        // Marks may have colours, which take no place.
        let room = " ".repeat(10_usize.saturating_sub(2 * nodes.len() - 1));
        let far = self.dim(&far.join(", "));
        format!("  {:<9}{}{room}{role:<16}{leads:<7}{lag:<7}{done:<13}{far}", names[region], marks.join(" "))
    }

    fn counts(&self) -> String {
        let (finished, under_way, lost) =
            self.book.read(|page| (page.findings.finished, page.under_way.len(), page.findings.lost.len()));
        let twice = self.world.lock().unwrap_or_else(PoisonError::into_inner).charged_twice();
        let bad = |count: usize, what: &str| {
            let text = format!("{count} {what}");
            if count == 0 { text } else { self.paint("31;1", &text) }
        };
        let (lost, twice) = (bad(lost, "lost"), bad(twice, "charged twice"));
        let finished = self.paint("1", &format!("{finished} orders finished"));
        let longest = self.book.read(|page| page.outages.iter().map(|outage| outage.longest).max());
        let outage = longest.map(|longest| format!(" · longest outage {:.2} s", longest.as_secs_f64()));
        format!("  {finished} · {under_way} in flight · {lost} · {twice}{}", outage.unwrap_or_default())
    }

    fn mark(&self, state: State) -> String {
        match state {
            State::Up => self.paint("32", "●"),
            State::Starting => self.paint("33", "◌"),
            State::CutOff => self.paint("31;1", "⊘"),
            State::Down => self.paint("31;1", "✗"),
        }
    }

    fn dim(&self, text: &str) -> String {
        self.paint("2", text)
    }

    fn paint(&self, colour: &str, text: &str) -> String {
        if self.is_coloured { format!("\x1b[{colour}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// The sum of what is said of these nodes, if anything is.
fn together<T: Copy + Sum + ToString>(said: &[T], nodes: &[usize]) -> String {
    let sum: Option<T> = nodes.iter().map(|node| said.get(*node).copied()).sum();
    sum.map_or_else(|| "-".to_owned(), |sum| sum.to_string())
}

fn head(scene: &Scene, dir: &Path) -> Vec<String> {
    let nodes = scene.cluster.places.len();
    let what = match regions(nodes).len() {
        1 => "one node".to_owned(),
        regions => format!("{nodes} nodes in {regions} regions"),
    };
    let grpc: Vec<String> = scene.doors.grpc.iter().map(ToString::to_string).collect();
    vec![
        format!("outlast {} demo · {what} · data in {}", env!("CARGO_PKG_VERSION"), dir.display()),
        String::new(),
        format!("  SDKs   {}, hub \"default\": whichever node lives answers", grpc.join(" and ")),
        format!("  API    http://{}/api/v1/docs", scene.doors.http),
    ]
}

/// Draws over the last picture, `height` lines up. Long lines are cut, because one that goes on below would
/// move the others.
fn draw(lines: &[String], height: usize) {
    use std::io::Write;
    let up = if height == 0 { String::new() } else { format!("\x1b[{height}F") };
    let lines: String = lines.iter().map(|line| format!("{line}\x1b[K\n")).collect();
    // A terminal that is gone needs no picture.
    drop(std::io::stderr().lock().write_all(format!("{up}\x1b[?7l{lines}\x1b[J\x1b[?7h").as_bytes()));
}
