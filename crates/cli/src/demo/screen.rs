//! The live terminal display: regions, order counts and recent events, redrawn in place.
//!
//! Without a terminal, `story` prints the events as plain lines.

use std::iter::Sum;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use super::book::Book;
use super::cluster::State;
use super::leaders::Leaders;
use super::places::{Place, delay, regions};
use super::scene::Scene;
use super::story::Story;
use crate::shop::order;

const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Event log lines on screen.
const STORY_LINES: usize = 8;

/// A read-only view of the running demo.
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

    /// Redraws until `stop`, then once more.
    pub(super) async fn keep_drawing(self, mut stop: watch::Receiver<bool>) {
        let mut height = 0;
        loop {
            let is_last = *stop.borrow();
            let mut lines = self.picture();
            if !is_last {
                lines.extend(super::keys::HELP.lines().map(str::to_owned));
            }
            draw(&lines, height);
            height = lines.len();
            if is_last {
                return;
            }
            // Redraw after the interval, or at once when stopped.
            drop(tokio::time::timeout(DRAW_EVERY, stop.changed()).await);
        }
    }

    fn picture(&self) -> Vec<String> {
        let mut lines = self.head.clone();
        lines.push(String::new());
        lines.push(self.dim(&format!(
            "  {:<9}{:<10}{:<16}{:<7}{:<7}{:<13}{}",
            "REGION", "NODES", "HUB", "LEADS", "LAG", "ORDERS DONE", "ONE-WAY LATENCY"
        )));
        lines.extend((0..regions(self.places.len()).len()).map(|region| self.region(region)));
        lines.extend([String::new(), self.counts(), String::new()]);
        let mut event_log = self.story.last(STORY_LINES);
        event_log.resize(STORY_LINES, String::new());
        lines.extend(event_log);
        lines.push(String::new());
        lines
    }

    fn region(&self, region: usize) -> String {
        let names = regions(self.places.len());
        let nodes: Vec<usize> =
            (0..self.places.len()).filter(|node| self.places[*node].region == region).collect();
        let states = self.states.borrow();
        let marks: Vec<String> = nodes.iter().map(|node| self.mark(states[*node])).collect();
        let state = self.leaders.borrow().clone();
        let (leads, lag) = (together(&state.leads, &nodes), together(&state.lags, &nodes));
        let role = match state.owner {
            None => "-".to_owned(),
            Some((owner, epoch)) if owner == names[region] || names.len() == 1 => {
                format!("OWNER, epoch {epoch}")
            }
            Some(_) => "standby".to_owned(),
        };
        let done = self.world.lock().unwrap_or_else(PoisonError::into_inner).mailed_from(region);
        let others = (0..names.len()).filter(|other| *other != region);
        let far: Vec<String> =
            others.map(|other| format!("{} {} ms", names[other], delay(region, other).as_millis())).collect();
        // Marks may contain colour codes, which have no width.
        let padding = " ".repeat(10_usize.saturating_sub(2 * nodes.len() - 1));
        let far = self.dim(&far.join(", "));
        format!(
            "  {:<9}{}{padding}{role:<16}{leads:<7}{lag:<7}{done:<13}{far}",
            names[region],
            marks.join(" ")
        )
    }

    fn counts(&self) -> String {
        let (finished, under_way, lost) =
            self.book.read(|page| (page.findings.finished, page.in_flight.len(), page.findings.lost.len()));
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

/// The sum of these nodes' values, or `-` if they are unknown.
fn together<T: Copy + Sum + ToString>(values: &[T], nodes: &[usize]) -> String {
    let sum: Option<T> = nodes.iter().map(|node| values.get(*node).copied()).sum();
    sum.map_or_else(|| "-".to_owned(), |sum| sum.to_string())
}

fn head(scene: &Scene, dir: &Path) -> Vec<String> {
    let nodes = scene.cluster.places.len();
    let what = match regions(nodes).len() {
        1 => "one node".to_owned(),
        regions => format!("{nodes} nodes in {regions} regions"),
    };
    let grpc: Vec<String> = scene.endpoints.grpc.iter().map(ToString::to_string).collect();
    let mut lines = vec![
        format!("outlast {} demo · {what} · data in {}", env!("CARGO_PKG_VERSION"), dir.display()),
        String::new(),
        format!("  SDKs   {}, hub \"default\", served by any live node", grpc.join(" and ")),
        format!("  UI     http://{}/ui/", scene.endpoints.http),
        format!("  API    http://{}/api/v1/docs", scene.endpoints.http),
    ];
    if scene.endpoints.access().is_some() {
        lines.push(
            "  TLS    between nodes and for the demo's own clients; the addresses above need no TLS or token"
                .to_owned(),
        );
    }
    lines
}

/// Draws over the previous frame, `height` lines up. Long lines are truncated, because wrapping would shift the others.
fn draw(lines: &[String], height: usize) {
    use std::io::Write;
    let up = if height == 0 { String::new() } else { format!("\x1b[{height}F") };
    let lines: String = lines.iter().map(|line| format!("{line}\x1b[K\n")).collect();
    // The terminal may have been closed.
    drop(std::io::stderr().lock().write_all(format!("{up}\x1b[?7l{lines}\x1b[J\x1b[?7h").as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::super::leaders::PollResults;
    use super::super::places::places;
    use super::super::story::Reader;
    use super::*;

    fn screen(states: Vec<State>, state: PollResults) -> Screen {
        Screen {
            head: Vec::new(),
            places: places(states.len()),
            states: watch::channel(states).1,
            leaders: watch::channel(state).1,
            book: Arc::default(),
            world: order::Shared::default(),
            story: Arc::new(Story::new(Reader::Screen)),
            is_coloured: false,
        }
    }

    #[test]
    fn a_region_is_one_row_with_its_nodes_its_role_and_their_sums() {
        let mut states = vec![State::Up; 9];
        states[1..4].copy_from_slice(&[State::Down, State::CutOff, State::Starting]);
        let state = PollResults {
            leads: vec![1, 0, 0, 2, 1, 0, 0, 0, 2],
            lags: vec![0, 7, 1, 0, 0, 0, 0, 0, 0],
            owner: Some(("north".to_owned(), 2)),
        };
        assert_eq!(
            screen(states, state).picture()[1..5],
            [
                "  REGION   NODES     HUB             LEADS  LAG    ORDERS DONE  ONE-WAY LATENCY",
                "  west     ● ✗ ⊘     standby         1      8      0            north 9 ms, east 35 ms",
                "  north    ◌ ● ●     OWNER, epoch 2  3      0      0            west 9 ms, east 28 ms",
                "  east     ● ● ●     standby         2      0      0            west 35 ms, north 28 ms",
            ]
        );
    }

    #[test]
    fn unknown_values_are_not_shown_as_zero() {
        let row = screen(vec![State::Starting], PollResults::default()).region(0);
        assert_eq!(row.split_whitespace().collect::<Vec<_>>(), ["here", "◌", "-", "-", "-", "0"]);
    }

    #[test]
    fn losses_are_counted_in_red() {
        let mut screen = screen(vec![State::Up], PollResults::default());
        screen.book.write(|page| {
            page.findings.finished = 5;
            page.findings.lost.push("order-0006".to_owned());
            page.in_flight.extend([7, 8]);
        });
        assert_eq!(screen.counts(), "  5 orders finished · 2 in flight · 1 lost · 0 charged twice");
        screen.is_coloured = true;
        assert!(screen.counts().ends_with("\x1b[31;1m1 lost\x1b[0m · 0 charged twice"));
    }

    #[test]
    fn long_event_log_shows_its_tail_at_a_fixed_height() {
        let screen = screen(vec![State::Up], PollResults::default());
        let height = screen.picture().len();
        (1..=3 * STORY_LINES).for_each(|line| screen.story.explain(&line.to_string()));
        let picture = screen.picture();
        assert_eq!(picture.len(), height);
        assert_eq!(picture[height - 2].trim(), (3 * STORY_LINES).to_string());
    }
}
