//! Tables of services and their instances.

use api::{Service, ServiceInstance, ServiceVersion};

use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

pub(super) const SERVICES: &[Column<Service>] = &[
    column("SERVICE", |it, _| cell::plain(&it.name)),
    column(
        "HEALTH",
        |it, _| if it.deleted_at.is_some() { "deleted".to_owned() } else { cell::plain(&it.health) },
    ),
    column("READY", |it, _| format!("{}/{}", it.ready, it.desired)),
    column("INSTANCES", |it, _| {
        if it.instance_count < 0 { "every node".to_owned() } else { it.instance_count.to_string() }
    }),
    column("VERSION", |it, _| cell::plain(&it.version)),
    column("HUB", |it, _| cell::plain(&it.current().map(|it| &it.hub))),
    column("COMMAND", |it, _| cell::short(&it.current().map(ServiceVersion::command_line), 80)),
    wide("LABELS", |it, _| cell::pairs(&it.labels)),
    wide("MEMORY", |it, _| cell::plain(&it.current().map(|it| &it.memory))),
    wide("PROBE", |it, _| cell::plain(&it.current().map(|it| &it.probe))),
    wide("ARTIFACT", |it, _| cell::plain(&it.current().map(|it| &it.artifact))),
];

const INSTANCES: &[Column<ServiceInstance>] = &[
    column("NODE", |it, _| cell::plain(&it.node)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("VERSION", |it, _| cell::plain(&(it.version > 0).then_some(it.version))),
    column("PID", |it, _| cell::plain(&it.pid)),
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    column("RESTARTS", |it, _| cell::plain(&it.restarts)),
    wide("ADDRESS", |it, _| cell::plain(&it.address)),
    column("LAST FAILURE", |it, _| cell::short(&it.last_failure, 120)),
];

pub(super) const ENDPOINTS: &[Column<ServiceInstance>] = &[
    column("ADDRESS", |it, _| cell::plain(&it.address)),
    column("NODE", |it, _| cell::plain(&it.node)),
    column("VERSION", |it, _| cell::plain(&it.version)),
];

pub(super) fn show(service: &Document<Service>, global: &Global) -> Result<Exit, Failed> {
    output::show(service, SERVICES, global)?;
    if global.is_table() && !service.instances.is_empty() {
        output::print("\n")?;
        output::show_list(service, "instances", &service.instances, INSTANCES, global)?;
    }
    for api::Warning { code, detail, next } in &service.warnings {
        global.hint(&format!("{} {code}: {}\n  {next}", super::severity(code), cell::plain(detail)));
    }
    Ok(Exit::Done)
}
