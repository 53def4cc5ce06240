//! Instance filters as a form, an API query and command-line options.

use api::InstanceQuery;
use maud::{Markup, html};

use crate::context::Context;
use crate::params::{Params, trim};
use crate::shell::CommandLine;
use crate::view::{self, zone};

/// Parameter names and labels.
const TEXTS: [(&str, &str); 6] = [
    ("id_contains", "ID contains"),
    ("name", "Name"),
    ("version", "Version"),
    ("tag", "Tag (name=value)"),
    ("custom_status", "Custom status contains"),
    ("where", "Where (such as input.eur > 500)"),
];
const TIMES: [(&str, &str); 4] = [
    ("created_from", "Created from"),
    ("created_before", "Created before"),
    ("updated_from", "Updated from"),
    ("updated_before", "Updated before"),
];

/// The zone of the time filters. It is in the URL, so that a link selects the same instances for everyone.
fn zone_of(params: &Params) -> &str {
    view::format::or(params.get("zone"), "UTC")
}

fn time(params: &Params, name: &str) -> Option<String> {
    params.optional(name).map(|text| zone::resolve(&text, zone_of(params)).unwrap_or(text))
}

pub(super) fn query(params: &Params) -> InstanceQuery {
    InstanceQuery {
        status: params.optional("status"),
        prefix: params.optional("prefix"),
        id_contains: params.typed("id_contains"),
        name: params.typed("name"),
        version: params.typed("version"),
        tag: params.all("tag").iter().map(|it| trim(it)).collect(),
        expression: params.optional("where"),
        roots: params.has("roots").then_some(true),
        custom_status: params.typed("custom_status"),
        created_from: time(params, "created_from"),
        created_before: time(params, "created_before"),
        updated_from: time(params, "updated_from"),
        updated_before: time(params, "updated_before"),
        cause: params.optional("cause"),
        cursor: params.optional("cursor"),
        ..InstanceQuery::default()
    }
}

/// Whether any filter other than the status is set.
pub(super) fn is_narrowed(params: &Params) -> bool {
    params.has("roots")
        || params.has("cause")
        || params.has("prefix")
        || TEXTS.iter().chain(&TIMES).any(|(name, _)| params.has(name))
}

pub(super) fn command(verb: &str, params: &Params) -> CommandLine {
    let mut line = CommandLine::new(&format!("instance {verb}"));
    for name in ["hub", "status", "cause", "prefix"].into_iter().chain(TEXTS.map(|it| it.0)) {
        for value in params.all(name) {
            line = line.option(&name.replace('_', "-"), &if name == "prefix" { value } else { trim(&value) });
        }
    }
    for (name, _) in TIMES {
        line = line.option(&name.replace('_', "-"), &time(params, name).unwrap_or_default());
    }
    line.flag("roots", params.has("roots"))
}

pub(super) fn form(ctx: &Context<'_>, page: &str) -> Markup {
    let params = &ctx.params;
    let has_times = TIMES.iter().any(|(name, _)| params.has(name));
    let zone = if has_times { zone_of(params).to_owned() } else { zone::name() };
    let kept = ["hub", "status", "cause", "sort"].map(|name| (name, params.get(name)));
    html! {
        details.fold open[is_narrowed(params)] { summary.button { "Filters" } }
        form.card action={ "./" (page) } {
            (view::hidden(&Params::default().with(&kept).with(&[("zone", &zone)])))
            div.fields {
                @for (name, label) in TEXTS { label { (label) input name=(name) value=(params.get(name)); } }
                @for tag in params.all("tag").iter().skip(1) {
                    label { "And tag" input name="tag" value=(tag); }
                }
                button.button.accent { "Search" }
                @if is_narrowed(params) { a.button href=(ctx.url(page, &[])) { "Clear" } }
            }
            details open[params.has("prefix") || params.has("roots") || has_times] {
                summary { "More filters" }
                div.fields {
                    @for (name, label) in TIMES {
                        label { (label) input type="datetime-local" name=(name) value=(params.get(name)); }
                    }
                    label { "ID prefix" input name="prefix" value=(params.get("prefix")); }
                    label.check { input type="checkbox" name="roots" checked[params.has("roots")]; "Roots only" }
                }
                p.muted { "Times are in " (view::format::clip(&zone, 40)) "." }
            }
        }
    }
}

/// Says for how many an expression had no result.
pub(super) fn unevaluated(scan: Option<&api::Scan>) -> Markup {
    html! {
        @if let Some(warning) = scan.and_then(api::Scan::warning) {
            (view::notice(view::Tone::Warning, "Some were left out", &view::format::sentence(&warning)))
        }
    }
}
