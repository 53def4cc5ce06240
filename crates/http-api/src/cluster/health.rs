//! Handlers for cluster health and watchdog reports. `operations::admin::health` evaluates them.

use api::{ClusterHealth, HealthQuery, HealthReportQuery, HealthState, ShowHealth};
use engine::catalog::health::{self, Health, Kind, Policy, Report, ReportKey, SOURCE_OWN};
use engine::catalog::{Command, Refusal, Reply};
use engine::id::PartitionId;
use futures_util::future::OptionFuture;
use node::catalog::layout::Layout;
use node::replicas::inspector::VotersOf;
use operations::admin::convert::parse_span;
use operations::admin::diagnosis::findings;
use operations::admin::health::{HealthInputs, evaluate_health, of_duplicate};
use operations::admin::lookup::{find_hub, find_node};
use runtime::observe::codes;

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

fn parse_tolerances(query: &HealthQuery) -> Result<Policy, Problem> {
    if query.unhealthy_nodes.max(query.unhealthy_hubs).max(query.unhealthy_partitions) > 100 {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "a percentage must be 0 to 100"));
    }
    Ok(Policy {
        warning_is_error: query.warning_is_error || query.production,
        nodes_percent: query.unhealthy_nodes,
        hubs_percent: query.unhealthy_hubs,
        partitions_percent: query.unhealthy_partitions,
    })
}

pub(crate) fn routes() -> Vec<Route> {
    vec![route(show), route(report), route(withdraw)]
}

async fn show(app: App, ShowHealth { query: policy }: ShowHealth) -> Result<ClusterHealth, Problem> {
    let is_production =
        policy.production || policy.warning_is_error && !app.api.addresses().guarded.is_empty();
    let policy = parse_tolerances(&policy)?;
    let diagnosed = OptionFuture::from(app.node().ok().map(|node| findings::health(node)));
    let work = OptionFuture::from(app.node().ok().map(|node| Box::pin(node.reports().diagnose_work())));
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
        return Ok(health);
    }
    let (layout, received_at) = layout_result?;
    // Without the catalog, health is an error anyway.
    let missing = match is_production && received_at.is_none() {
        true => Some(Box::pin(operations::admin::production::findings(app.node()?)).await?),
        false => None,
    };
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
        diagnosis: diagnosis.into_iter().chain(services).chain(missing).flatten().collect(),
    };
    Ok(evaluate_health(inputs, policy, app.api.now()))
}

fn parse_report_key(query: HealthReportQuery, layout: &Layout) -> Result<ReportKey, Problem> {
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
    Ok(ReportKey { subject: kind.into(), source, property })
}

async fn report(
    app: App,
    api::ReportHealth { query: name, body: new }: api::ReportHealth,
) -> Result<(), Problem> {
    let health = match new.health {
        HealthState::Ok => Health::Ok,
        HealthState::Warning => Health::Warning,
        HealthState::Error => Health::Error,
    };
    let report = Report {
        key: parse_report_key(name, &app.node()?.layouts().read().await?)?,
        health: health.into(),
        description: new.description,
        ttl_seconds: parse_span("ttl", &new.ttl, health::TTL_MAX)?.as_secs(),
        remove_when_expired: new.remove_when_expired,
        sequence: new.sequence.unwrap_or(0).into(),
        ..Report::default()
    };
    change(&app, Command::ReportHealth(report)).await
}

async fn withdraw(app: App, api::WithdrawReport { query: name }: api::WithdrawReport) -> Result<(), Problem> {
    change(&app, Command::WithdrawReport(parse_report_key(name, &app.node()?.layouts().read().await?)?)).await
}

async fn change(app: &App, command: Command) -> Result<(), Problem> {
    let Reply::Refused(refusal) = app.node()?.catalog().propose(command).await? else {
        return Ok(());
    };
    if refusal == Refusal::NotFound {
        return Err(Problem::new(&codes::REPORT_NOT_FOUND, "there is no such partition, or no such report"));
    }
    let code = if refusal == Refusal::NodesOlder { &codes::NODES_OLDER } else { &codes::REPORT_REFUSED };
    Err(Problem::new(code, refusal.to_string()))
}
