//! Bars on a time axis. Positions are SVG attributes, because the content security policy forbids inline styles.

use maud::{Markup, html};

use super::{Tone, format, zone};

/// The visible interval, in Unix milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Scale {
    pub(crate) from: i64,
    pub(crate) to: i64,
}

impl Scale {
    pub(crate) fn length(self) -> i64 {
        (self.to - self.from).max(1)
    }

    pub(crate) fn overlaps(self, from: i64, to: i64) -> bool {
        from <= self.to && to >= self.from
    }

    fn percent(self, at: i64) -> f64 {
        ((at - self.from) as f64 * 100.0 / self.length() as f64).clamp(0.0, 100.0)
    }

    fn x(self, at: i64) -> String {
        format!("{:.2}%", self.percent(at))
    }

    pub(crate) fn bar(self, from: i64, to: i64, tone: Tone, title: &str) -> Markup {
        let width = format!("{:.2}%", (self.percent(to) - self.percent(from)).max(0.5));
        html! {
            @if self.overlaps(from, to) {
                rect.(tone) x=(self.x(from)) y="10" width=(width) height="14" rx="3" { title { (title) } }
            }
        }
    }

    pub(crate) fn point(self, at: i64, tone: Tone) -> Markup {
        html! { circle.(tone) cx=(self.x(at)) cy="17" r="5" {} }
    }

    /// A vertical line across a lane.
    pub(crate) fn marker(self, at: i64) -> Markup {
        html! { @if self.overlaps(at, at) { line x1=(self.x(at)) x2=(self.x(at)) y2="100%" {} } }
    }

    /// Labels the grid lines of the lanes.
    pub(crate) fn axis(self, label: &dyn Fn(i64) -> String) -> Markup {
        html! { div.axis { @for step in 0..=4 { span { (label(self.from + self.length() * step / 4)) } } } }
    }

    /// An axis with dates or times of day.
    pub(crate) fn clock_axis(self) -> Markup {
        let pattern = if self.length() > 86_400_000 { "%m-%d %H:%M" } else { "%T" };
        self.axis(&|at| zone::show(&format::rfc3339(at), pattern))
    }
}

/// One row of a chart. The page must give the same facts as text.
pub(crate) fn lane(shapes: &Markup) -> Markup {
    html! { svg.lane aria-hidden="true" { (shapes) } }
}
