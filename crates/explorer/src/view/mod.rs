//! The page type and the components that pages share. `maud` escapes every value; nothing here bypasses it.

pub(crate) mod chart;
pub(crate) mod format;
pub(crate) mod frame;
pub(crate) mod value;
pub(crate) mod zone;

use api::{AsOf, HealthState, ProblemBody, Status, Warning};
use maud::{Markup, html};

use crate::context::Context;
use crate::params::Params;

/// The response to an operation that has filed a request for two-person approval.
const APPROVAL_REQUESTED: &str = "OL-2083";

pub(crate) struct Page {
    pub(crate) title: String,
    /// Shown beside the title.
    pub(crate) badge: Markup,
    pub(crate) buttons: Markup,
    pub(crate) body: Markup,
    pub(crate) refresh: Refresh,
    pub(crate) status: u16,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refresh {
    /// Forms and previews must not change under the user.
    Never,
    Live,
    /// Refreshes faster, and also without JavaScript.
    Progress,
}

impl Page {
    pub(crate) fn live(title: &str, body: Markup) -> Self {
        let (badge, buttons) = Default::default();
        Self { title: title.to_owned(), badge, buttons, body, refresh: Refresh::Live, status: 200 }
    }

    pub(crate) fn fixed(title: &str, body: Markup) -> Self {
        Self { refresh: Refresh::Never, ..Self::live(title, body) }
    }

    pub(crate) fn progress(title: &str, body: Markup) -> Self {
        Self { refresh: Refresh::Progress, ..Self::live(title, body) }
    }

    pub(crate) fn failed(error: &ProblemBody) -> Self {
        let page = match error.status {
            _ if error.code == APPROVAL_REQUESTED => Self::fixed("Approval", problem(error)),
            403 => Self::fixed("Not permitted", problem(error)),
            404 => Self::live("Not found", problem(error)),
            500.. => Self::live("Unavailable", problem(error)),
            _ => Self::fixed("Request refused", problem(error)),
        };
        Self { status: error.status, ..page }
    }
}

/// A colour with a shape of its own, so that colour is never the only signal. Renders as a CSS class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Good,
    Active,
    Neutral,
    Unknown,
    Warning,
    Bad,
}

impl maud::Render for Tone {
    fn render_to(&self, buffer: &mut String) {
        buffer.push_str(match self {
            Self::Good => "good",
            Self::Active => "active",
            Self::Neutral => "neutral",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Bad => "bad",
        });
    }
}

impl From<Status> for Tone {
    fn from(status: Status) -> Self {
        match status {
            Status::Pending | Status::Terminated => Self::Neutral,
            Status::Running => Self::Active,
            Status::Suspended => Self::Warning,
            Status::Completed => Self::Good,
            Status::Failed => Self::Bad,
        }
    }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    html! { span.badge.(tone) { (text) } }
}

pub(crate) fn unknown() -> Markup {
    badge(Tone::Unknown, "Unknown")
}

pub(crate) fn count(value: Option<u64>) -> Markup {
    value.map_or_else(unknown, |value| html! { (format::number(value)) })
}

pub(crate) fn health(state: Option<HealthState>) -> Markup {
    match state {
        Some(HealthState::Ok) => badge(Tone::Good, "Healthy"),
        Some(HealthState::Warning) => badge(Tone::Warning, "Warning"),
        Some(HealthState::Error) => badge(Tone::Bad, "Error"),
        None => unknown(),
    }
}

pub(crate) fn status(status: Status) -> Markup {
    badge(status.into(), &format::label(status.as_str()))
}

pub(crate) fn card(title: &str, body: &Markup) -> Markup {
    html! { section.card { h2 { (title) } (body) } }
}

pub(crate) fn stat(label: &str, value: &Markup, note: &str) -> Markup {
    html! { div.stat { span { (label) } strong { (value) } small { (note) } } }
}

pub(crate) fn table(columns: &[&str], rows: &Markup) -> Markup {
    html! {
        div.scroll tabindex="0" { table {
            thead { tr { @for column in columns { th scope="col" { (column) } } } }
            tbody { (rows) }
        } }
    }
}

/// One entry of a `dl.facts`.
pub(crate) fn fact(name: &str, value: &dyn maud::Render) -> Markup {
    html! { div { dt { (name) } dd { (value.render()) } } }
}

/// An empty state: what is missing, and how to get it.
pub(crate) fn empty(title: &str, advice: &str) -> Markup {
    html! { div.empty { strong { (title) } p { (prose(advice)) } } }
}

pub(crate) fn notice(tone: Tone, title: &str, text: &str) -> Markup {
    html! { div.notice.(tone) { strong { (title) } @if !text.is_empty() { p { (prose(text)) } } } }
}

pub(crate) fn problem(problem: &ProblemBody) -> Markup {
    if problem.code == APPROVAL_REQUESTED {
        return html! {
            div.notice.active role="status" {
                strong { "Approval requested " (code(&problem.code)) }
                p {
                    "Nothing has changed yet. Keep this page open. Once another recovery-admin has approved it "
                    "under Approvals, submit the form below. You have 15 minutes. "
                    a href="./approvals" target="_blank" { "See or withdraw the request" }
                }
            }
        };
    }
    html! {
        div.notice.(if problem.status >= 500 { Tone::Unknown } else { Tone::Bad }) role="alert" {
            strong { (format::sentence(&problem.title)) " " (code(&problem.code)) }
            p { (prose(&problem.detail)) }
            p.muted { (prose(&problem.next)) }
        }
    }
}

pub(crate) fn warning(tone: Tone, warning: &Warning) -> Markup {
    html! {
        div.notice.(tone) {
            strong { (prose(&warning.detail)) " " (code(&warning.code)) }
            p { (prose(&warning.next)) }
        }
    }
}

/// Links an error code to its explanation.
pub(crate) fn code(code: &str) -> Markup {
    html! {
        @if !code.is_empty() { a.code href={ "../api/v1/errors/" (api::percent_encode(code)) } { (code) } }
    }
}

/// Text in which backticks mark code.
pub(crate) fn prose(text: &str) -> Markup {
    html! {
        @for (index, part) in format::clip(text, 2_000).split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

pub(crate) fn command(line: &str) -> Markup {
    html! { div.command { code { (line) } button.scripted type="button" data-copy { "Copy" } } }
}

pub(crate) fn hidden(params: &Params) -> Markup {
    html! { @for (name, value) in params.pairs() { input type="hidden" name=(name) value=(value); } }
}

pub(crate) fn tab(href: &str, is_current: bool, label: &dyn maud::Render) -> Markup {
    html! { a href=(href) aria-current=[is_current.then_some("true")] { (label.render()) } }
}

/// A form with one filter, which keeps the page's other parameters.
pub(crate) fn search(ctx: &Context<'_>, page: &str, name: &str, label: &str) -> Markup {
    html! {
        form.card action={ "./" (page) } {
            (hidden(&ctx.params.with(&[(name, ""), ("cursor", "")])))
            div.fields {
                label { (label) input name=(name) value=(ctx.params.get(name)); }
                button.button.accent { "Search" }
            }
        }
    }
}

pub(crate) fn is_entity(id: &str) -> bool {
    id.strip_prefix('@').is_some_and(|rest| rest.contains('@'))
}

pub(crate) fn instance_link(ctx: &Context<'_>, id: &str) -> Markup {
    html! { a.id href=(ctx.url(if is_entity(id) { "entity" } else { "instance" }, &[("id", id)])) { (id) } }
}

/// A node's name, as a link if the user may open it.
pub(crate) fn node_link(ctx: &Context<'_>, id: &str, name: &str) -> Markup {
    html! { @if ctx.may_read_cluster() { a href=(ctx.url("node", &[("id", id)])) { (name) } } @else { (name) } }
}

/// Links to the first and next page of a list with cursors.
pub(crate) fn pager(ctx: &Context<'_>, page: &str, next: Option<&str>) -> Markup {
    html! {
        div.pager {
            @if ctx.params.has("cursor") {
                a.button href=(ctx.url_with(page, &[("cursor", "")])) { "First page" }
            }
            @if let Some(next) = next {
                a.button href=(ctx.url_with(page, &[("cursor", next)])) { "Next page" }
            }
        }
    }
}

/// Warns that data came from a local replica.
pub(crate) fn staleness(as_of: Option<&AsOf>) -> Markup {
    let Some(as_of) = as_of else { return Markup::default() };
    let mut text = match as_of.age_ms {
        Some(age) => format!("No leader answered. This data is up to {} old.", format::millis(age)),
        None => format!(
            "No leader has confirmed this data. Its last write was at {}.",
            format::exact(&as_of.written_at)
        ),
    };
    if !as_of.missing.is_empty() {
        text += &format!(" Partitions {:?} have no replica here and are left out.", as_of.missing);
    }
    notice(Tone::Warning, "Read from this node's replicas", &text)
}

/// Warns that an answer lacks the share of some nodes.
pub(crate) fn missing_nodes(names: &[String]) -> Markup {
    let text = format!("These nodes did not respond and are left out: {}.", names.join(", "));
    html! { @if !names.is_empty() { (notice(Tone::Unknown, "Incomplete", &text)) } }
}

/// Says why the selected hub is frozen, if it is.
pub(crate) fn frozen(ctx: &Context<'_>, reasons: &[String]) -> Markup {
    html! {
        @if !reasons.is_empty() {
            div.notice.warning {
                strong { "This task hub is frozen (" (reasons.join(", ")) ")" }
                p {
                    "No work runs until it is resumed. "
                    @if ctx.may_read_cluster() { a href=(ctx.url("recovery", &[])) { "See the next step" } }
                }
            }
        }
    }
}

pub(crate) fn not_serving(ctx: &Context<'_>) -> Markup {
    html! {
        @if !ctx.session.serving {
            div.notice.bad {
                strong { "This node is not serving" }
                p { "It shows what it last knew. " a href=(ctx.url("recovery", &[])) { "See how to recover" } }
            }
        }
    }
}
