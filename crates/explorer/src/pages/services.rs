//! Hosted services: the list, and one service with its instances, versions and output.

use api::{Service, ServiceInstance, ServiceInstanceState as State, ServiceLogs};
use maud::{Markup, html};

use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, label, relative};
use crate::view::{self, Page, Tone, fact};

const OUTPUT_LINES: u16 = 30;

pub(crate) async fn list(ctx: &Context<'_>) -> Result<Page> {
    let services = ctx.api.call(api::list_services()).await?.services;
    let rows = html! {
        @for service in &services {
            tr {
                td { (badge(service)) }
                td { a href=(ctx.url("service", &[("id", &service.name)])) { (service.name) } }
                td data-label="Ready" { (readiness(service)) }
                td data-label="Version" { (service.version) }
                td data-label="Command" { @if let Some(version) = service.current() { code { (clip(&version.command_line(), 80)) } } }
            }
        }
    };
    let body = html! {
        section.card {
            @if services.is_empty() {
                (view::empty("No services", "Nodes with hosting enabled can run and restart your workers. For example:"))
                (view::command("outlast service create worker --instances -1 -- python3 worker.py"))
            } @else { (view::table(&["Health", "Service", "Ready", "Version", "Command"], &rows)) }
        }
    };
    Ok(Page::live("Services", body))
}

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let name = ctx.params.required("id")?;
    let query = api::ServiceLogQuery { tail: Some(OUTPUT_LINES), ..api::ServiceLogQuery::default() };
    let (service, logs) =
        tokio::join!(ctx.api.call(api::show_service(name)), ctx.api.call(api::service_logs(name, &query)));
    let service = service?;
    let instances = html! { @for instance in &service.instances { (instance_row(ctx, name, instance)) } };
    let body = html! {
        @for warning in &service.warnings { (view::warning(Tone::Warning, warning)) }
        section.card {
            dl.facts {
                (fact("Ready", &readiness(&service)))
                (fact("Version", &service.version))
                @for (key, value) in &service.labels { (fact("Required label", &format!("{key}={value}"))) }
                @if let Some(at) = &service.deleted_at { (fact("Deleted", &relative(at, ctx.now))) }
            }
        }
        @if !service.instances.is_empty() {
            @let columns = ["State", "Node", "Version", "Address", "Started", "Restarts", "Actions"];
            (view::card("Instances", &view::table(&columns, &instances)))
        }
        (view::card("Versions", &versions(ctx, &service)))
        @if !logs.as_ref().is_err_and(|it| it.status == 403) {
            (view::card("Recent output", &logs.map_or_else(|problem| view::problem(&problem), |logs| output(&logs))))
        }
    };
    let verbs: &[&str] = if service.deleted_at.is_some() {
        &["service undelete"]
    } else {
        &["service scale", "service delete"]
    };
    let buttons = html! { @for verb in verbs { (actions::button(ctx, verb, name)) } };
    Ok(Page { badge: badge(&service), buttons, ..Page::live(name, body) })
}

fn badge(service: &Service) -> Markup {
    if service.deleted_at.is_some() {
        view::badge(Tone::Neutral, "Deleted")
    } else {
        view::health(Some(service.health))
    }
}

fn readiness(service: &Service) -> String {
    let every_node = if service.instance_count < 0 { " (every eligible node)" } else { "" };
    format!("{} of {}{every_node}", service.ready, service.desired)
}

fn instance_row(ctx: &Context<'_>, service: &str, instance: &ServiceInstance) -> Markup {
    let tone = match instance.state {
        State::Ready => Tone::Good,
        State::Pending | State::Starting | State::Stopping => Tone::Active,
        State::Unhealthy => Tone::Warning,
        State::Backoff => Tone::Bad,
        State::Unknown => Tone::Unknown,
    };
    html! {
        tr {
            td { (view::badge(tone, &label(instance.state.as_str()))) }
            td data-label="Node" { a href=(ctx.url("node", &[("id", &instance.node_id.to_string())])) { (instance.node) } }
            td data-label="Version" { @if instance.version > 0 { (instance.version) } }
            td data-label="Address" { @if let Some(address) = &instance.address { code { (address) } } }
            td data-label="Started" { @if let Some(at) = &instance.started_at { (relative(at, ctx.now)) } }
            td data-label="Restarts" { (instance.restarts) @if let Some(why) = &instance.last_failure { p.muted { (clip(why, 60)) } } }
            td { (actions::button_with(ctx, "service restart", "", &[("id", service), ("node", &instance.node)])) }
        }
    }
}

fn versions(ctx: &Context<'_>, service: &Service) -> Markup {
    let rows = html! {
        @for version in service.versions.iter().rev() {
            tr {
                td data-label="Version" { (version.version) }
                td data-label="Command" { code { (clip(&version.command_line(), 120)) } }
                td data-label="Task hub" { (version.hub) }
                td data-label="Probe" { (clip(&version.probe, 40)) }
                td data-label="Artifact" { (clip(version.artifact.as_deref().unwrap_or("none"), 80)) }
                td data-label="Created" { (relative(&version.created_at, ctx.now)) }
            }
        }
    };
    view::table(&["Version", "Command", "Task hub", "Probe", "Artifact", "Created"], &rows)
}

fn output(logs: &ServiceLogs) -> Markup {
    html! {
        @for node in &logs.unreachable { p.muted { "Node " (node) " did not respond." } }
        @if logs.lines.is_empty() { p.muted { "No output." } } @else {
            pre tabindex="0" { @for line in &logs.lines { (line.node) " | " (clip(&line.text, 500)) "\n" } }
        }
    }
}
