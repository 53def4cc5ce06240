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
use super::keys::HELP;
use super::leaders::Leaders;
use super::places::{Place, delay, regions};
use super::scene::Scene;
use super::story::Story;
use crate::shop::order;

const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Event log lines on screen, if the terminal is tall enough.
const STORY_LINES: usize = 16;
/// Columns and rows of a terminal that does not report its size.
const DEFAULT_SIZE: (usize, usize) = (80, 24);
/// Aligns a continuation line with the text after an event's timestamp.
const INDENT: &str = "           ";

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
            let mut lines = self.picture(terminal_size());
            if is_last {
                lines.truncate(lines.len().saturating_sub(HELP.lines().count()));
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

    /// The frame leaves the last row to the cursor, so that the terminal does not scroll.
    fn picture(&self, (columns, rows): (usize, usize)) -> Vec<String> {
        let mut lines = Vec::from_iter(self.head.iter().flat_map(|line| wrap(line, columns)));
        lines.push(String::new());
        lines.push(self.dim(&format!(
            "  {:<8}{:<7}{:<17}{:<7}{:<7}{:<8}{}",
            "REGION", "NODES", "HUB", "LEADS", "LAG", "ORDERS", "ONE-WAY LATENCY"
        )));
        lines.extend((0..regions(self.places.len()).len()).map(|region| self.region(region)));
        lines.extend([self.counts(), self.longest_outage()]);
        let height = rows.saturating_sub(lines.len() + HELP.lines().count() + 1).min(STORY_LINES);
        let mut events = Vec::from_iter(self.story.last(height).iter().flat_map(|line| wrap(line, columns)));
        events.drain(..events.len().saturating_sub(height));
        events.resize(height, String::new());
        lines.extend(events);
        lines.extend(HELP.lines().map(|line| self.paint("1", line)));
        lines.split_off(lines.len().saturating_sub(rows - 1))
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
            Some(_) if state.is_active_active => "ACTIVE".to_owned(),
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
        let padding = " ".repeat(7_usize.saturating_sub(2 * nodes.len() - 1));
        let far = self.dim(&far.join(", "));
        format!(
            "  {:<8}{}{padding}{role:<17}{leads:<7}{lag:<7}{done:<8}{far}",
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
        format!("  {finished} · {under_way} in flight · {lost} · {twice}")
    }

    fn longest_outage(&self) -> String {
        let longest = self.book.read(|page| page.outages.iter().map(|outage| outage.longest).max());
        let outage = longest.map(|longest| format!("  longest outage {:.2} s", longest.as_secs_f64()));
        outage.unwrap_or_default()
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

fn terminal_size() -> (usize, usize) {
    let size =
        rustix::termios::tcgetwinsize(std::io::stderr()).ok().filter(|it| it.ws_col > 0 && it.ws_row > 0);
    size.map_or(DEFAULT_SIZE, |it| (it.ws_col.into(), it.ws_row.into()))
}

/// Breaks a line without colour codes at spaces.
fn wrap(line: &str, columns: usize) -> Vec<String> {
    let (mut lines, mut current) = (Vec::new(), String::new());
    for word in line.split_inclusive(' ') {
        if current.chars().count() + word.trim_end().chars().count() > columns && !current.trim().is_empty() {
            lines.push(std::mem::replace(&mut current, INDENT.to_owned()).trim_end().to_owned());
        }
        current += word;
    }
    lines.push(current);
    lines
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
        format!("outlast {} demo · {what} · {}", env!("CARGO_PKG_VERSION"), dir.display()),
        format!("  SDKs   {}, hub \"default\", on any live node", grpc.join(" and ")),
        format!("  UI     http://{}/ui/", scene.endpoints.http),
        format!("  API    http://{}/api/v1/docs", scene.endpoints.http),
    ];
    if scene.endpoints.access().is_some() {
        lines.push("  TLS    used inside the demo; the addresses above need no TLS or token".to_owned());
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
    use super::super::keys::MORE_HELP;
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
            is_active_active: false,
        };
        assert_eq!(
            screen(states, state).picture(DEFAULT_SIZE)[1..5],
            [
                "  REGION  NODES  HUB              LEADS  LAG    ORDERS  ONE-WAY LATENCY",
                "  west    ● ✗ ⊘  standby          1      8      0       north 9 ms, east 35 ms",
                "  north   ◌ ● ●  OWNER, epoch 2   3      0      0       west 9 ms, east 28 ms",
                "  east    ● ● ●  standby          2      0      0       west 35 ms, north 28 ms",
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
    fn the_frame_fits_80_by_24_with_long_events_and_with_the_whole_help() {
        let screen =
            Screen { head: vec![String::new(); 5], ..screen(vec![State::Up; 9], PollResults::default()) };
        let frame = || {
            let lines = screen.picture((80, 24));
            assert!(lines.len() == 23 && lines.iter().all(|it| it.chars().count() <= 80), "{lines:#?}");
            lines.join("\n")
        };
        assert!(frame().ends_with(HELP));
        (1..=30).for_each(|number| screen.story.report(&format!("{}end-{number}", "word ".repeat(20))));
        assert!(frame().contains("end-30"));
        MORE_HELP.iter().for_each(|line| screen.story.explain(line));
        assert!(MORE_HELP.iter().all(|line| frame().contains(line)));
        assert_eq!(screen.picture((20, 5)).len(), 4);
    }
}
