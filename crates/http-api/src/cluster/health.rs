//! Handlers for cluster health and watchdog reports. `operations::admin::health` evaluates them.

use api::{ClusterHealth, HealthQuery, HealthReportQuery, HealthState, NewHealthReport};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::health::{self, About, Health, Kind, Policy, Report, SOURCE_OWN};
use engine::catalog::{Command, Refusal, Reply};
use engine::id::PartitionId;
use futures_util::future::OptionFuture;
use http::StatusCode;
use node::catalog::layout::{Layout, VotersOf};
use operations::admin::convert::parse_span;
use operations::admin::diagnosis::findings;
use operations::admin::health::{HealthInputs, evaluate_health, of_duplicate};
use operations::admin::lookup::{find_hub, find_node};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::extract::{Json, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

fn parse_tolerances(query: &HealthQuery) -> Result<Policy, Problem> {
    if query.unhealthy_nodes.max(query.unhealthy_hubs).max(query.unhealthy_partitions) > 100 {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "a percentage must be 0 to 100"));
    }
    Ok(Policy {
        warning_is_error: query.warning_is_error,
        nodes_percent: query.unhealthy_nodes,
        hubs_percent: query.unhealthy_hubs,
        partitions_percent: query.unhealthy_partitions,
    })
}

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Node(Action::Read),
        report => Need::Node(Action::Administer),
        withdraw => Need::Node(Action::Administer),
    }
}

/// Returns the health of the cluster and its components.
///
/// Any node responds, even without quorum.
#[route(
    get, path = "/api/v1/health",
    tag = "cluster", operation_id = "showHealth",
    params(HealthQuery),
    responses((status = 200, body = ClusterHealth))
)]
async fn show(
    State(app): State<App>,
    Params(policy): Params<HealthQuery>,
) -> Result<JsonBody<ClusterHealth>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let policy = parse_tolerances(&policy)?;
    let diagnosed = OptionFuture::from(app.node().ok().map(|node| findings::health(node)));
    let work = OptionFuture::from(app.node().ok().map(|node| Box::pin(node.diagnose_work())));
    let services =
        OptionFuture::from(app.node().ok().map(|node| Box::pin(operations::hosting::health(node))));
    let (services, layout_result, reports, locks, diagnosis, work) = tokio::join!(
        services,
        app.api.layout_or_cached(VotersOf::All),
        app.api.reports(),
        app.api.locks(),
        diagnosed,
        work
    );
    if let Some(health) = app.node().ok().and_then(|node| of_duplicate(node)) {
        return Ok(JsonBody(health));
    }
    let (layout, received_at) = layout_result?;
    let (locks, leases) = (locks?, app.api.cached_leases()?);
    let (node, node_findings) = app.api.findings()?;
    let inputs = HealthInputs {
        layout,
        cached_at: received_at,
        reports: reports.ok(),
        locks,
        leases,
        work: work.unwrap_or_default(),
        node,
        node_findings,
        diagnosis: diagnosis.into_iter().chain(services).flatten().collect(),
    };
    Ok(JsonBody(evaluate_health(inputs, policy, app.api.now())))
}

fn parse_report_key(query: HealthReportQuery, layout: &Layout) -> Result<About, Problem> {
    let HealthReportQuery { subject, source, property } = query;
    if source.eq_ignore_ascii_case(SOURCE_OWN) {
        return Err(Problem::new(
            &codes::REPORT_REFUSED,
            format!("the source {SOURCE_OWN:?} is reserved for the cluster"),
        ));
    }
    let none = || {
        let message = format!(
            "subject {subject:?} must be one of cluster, catalog, node/NAME, hub/NAME, hub/NAME/PARTITION"
        );
        Problem::new(&codes::REPORT_NOT_FOUND, message)
    };
    let kind = match subject.split('/').collect::<Vec<_>>()[..] {
        ["cluster"] => Kind::Cluster,
        ["catalog"] => Kind::Catalog,
        ["node", node] => Kind::Node(find_node(layout, node)?.id),
        ["hub", hub] => Kind::Hub(find_hub(layout, hub)?.id),
        ["hub", hub, number] => {
            Kind::Partition(find_hub(layout, hub)?.id, PartitionId(number.parse().map_err(|_| none())?))
        }
        _ => return Err(none()),
    };
    Ok(About { subject: kind.into(), source, property })
}

/// Stores a health report.
///
/// It replaces the report with the same subject, source and property.
#[route(
    put, path = "/api/v1/health/report",
    tag = "cluster", operation_id = "reportHealth",
    params(HealthReportQuery),
    request_body = NewHealthReport,
    responses((status = 204, description = "Stored"))
)]
async fn report(
    State(app): State<App>,
    Params(name): Params<HealthReportQuery>,
    Json(new): Json<NewHealthReport>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let health = match new.health {
        HealthState::Ok => Health::Ok,
        HealthState::Warning => Health::Warning,
        HealthState::Error => Health::Error,
    };
    let report = Report {
        about: parse_report_key(name, &app.node()?.layout().await?)?,
        health: health.into(),
        description: new.description,
        ttl_seconds: parse_span("ttl", &new.ttl, health::TTL_MAX)?.as_secs(),
        remove_when_expired: new.remove_when_expired,
        sequence: new.sequence.unwrap_or(0).into(),
        ..Report::default()
    };
    change(&app, Command::ReportHealth(report)).await
}

/// Withdraws a health report.
#[route(
    delete, path = "/api/v1/health/report",
    tag = "cluster", operation_id = "withdrawReport",
    params(HealthReportQuery),
    responses((status = 204, description = "Withdrawn"))
)]
async fn withdraw(
    State(app): State<App>,
    Params(name): Params<HealthReportQuery>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    change(&app, Command::WithdrawReport(parse_report_key(name, &app.node()?.layout().await?)?)).await
}

async fn change(app: &App, command: Command) -> Result<StatusCode, Problem> {
    let Reply::Refused(refusal) = app.node()?.catalog().propose(command).await? else {
        return Ok(StatusCode::NO_CONTENT);
    };
    if refusal == Refusal::NotFound {
        return Err(Problem::new(&codes::REPORT_NOT_FOUND, "there is no such partition, or no such report"));
    }
    let code = if refusal == Refusal::NodesOlder { &codes::NODES_OLDER } else { &codes::REPORT_REFUSED };
    Err(Problem::new(code, refusal.to_string()))
}
