//! Cluster health and reports from external watchdogs.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::whole_number;
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Returns the health of the cluster and its components.
    ///
    /// Any node responds, even without quorum.
    ShowHealth = GET "/api/v1/health" {
        fn show_health() -> ClusterHealth, query: HealthQuery;
        need: Need::Node(Action::Monitor),
    }

    /// Stores a health report.
    ///
    /// It replaces the report with the same subject, source and property.
    ReportHealth = PUT "/api/v1/health/report" {
        fn report_health() -> (), query: HealthReportQuery, body: NewHealthReport;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::ReportHealth),
        statuses: &[(204, "Stored")],
    }

    /// Withdraws a health report.
    WithdrawReport = DELETE "/api/v1/health/report" {
        fn withdraw_report() -> (), query: HealthReportQuery;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::ReportHealth),
        statuses: &[(204, "Withdrawn")],
    }
}

/// A health level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HealthState {
    /// No known problem.
    #[default]
    Ok,
    /// Working, but needs attention.
    Warning,
    /// Failed or about to fail.
    Error,
}

keywords!(HealthState { Ok: "ok", Warning: "warning", Error: "error" });

/// The health of the cluster and its components.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterHealth {
    /// Version of the response format.
    pub schema: u32,
    /// Aggregate health.
    pub health: HealthState,
    /// The cluster first; each subject directly precedes its children.
    pub subjects: Vec<SubjectHealth>,
    /// Time of the cached list of subjects, if the catalog is unavailable.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// The health of one component.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SubjectHealth {
    /// `cluster`, `catalog`, `node/NAME`, `hub/NAME` or `hub/NAME/PARTITION`.
    pub subject: String,
    /// Aggregate health, including children.
    pub health: HealthState,
    /// Findings about the subject itself.
    pub findings: Vec<HealthFinding>,
}

/// One observation or report about a subject.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HealthFinding {
    /// The reporter. `outlast` is the cluster itself.
    pub source: String,
    /// The aspect concerned, such as `disk`.
    pub property: String,
    /// Severity.
    pub health: HealthState,
    /// Human-readable explanation.
    pub description: String,
    /// Expiry time of the report. Absent for live observations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Tolerances for aggregation. While the share of children in error (rounded up) is tolerated, the parent
/// only has a warning.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct HealthQuery {
    /// Treat warnings as errors.
    #[arg(long)]
    pub warning_is_error: bool,
    /// Also require a backup of every task hub and a recovery-admin credential, and treat warnings as errors. On a node
    /// that serves TLS, `warning_is_error` implies this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub production: bool,
    /// Percentage of nodes (rounded up) that may be in error before the cluster is.
    #[param(maximum = 100)]
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = clap::value_parser!(u8).range(..=100))]
    pub unhealthy_nodes: u8,
    /// Percentage of task hubs that may be in error before the cluster is.
    #[param(maximum = 100)]
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = clap::value_parser!(u8).range(..=100))]
    pub unhealthy_hubs: u8,
    /// Percentage of a task hub's partitions that may be in error before the hub is.
    #[param(maximum = 100)]
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = clap::value_parser!(u8).range(..=100))]
    pub unhealthy_partitions: u8,
}

/// Identifies a health report.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct HealthReportQuery {
    /// `cluster`, `catalog`, `node/NAME`, `hub/NAME` or `hub/NAME/PARTITION`.
    pub subject: String,
    /// The reporter: any name except `outlast`.
    #[arg(long, value_name = "NAME")]
    pub source: String,
    /// The aspect concerned, such as `disk`.
    #[arg(long, value_name = "NAME")]
    pub property: String,
}

/// A health report from a watchdog.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[schema(as = NewReport)]
pub struct NewHealthReport {
    /// Severity.
    #[arg(value_parser = args::choice::<HealthState>(&["ok", "warning", "error"]))]
    pub health: HealthState,
    /// Time to live, such as `5m`. At most 30 days.
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    pub ttl: String,
    /// One line of human-readable explanation.
    #[serde(default)]
    #[arg(default_value = "", hide_default_value = true)]
    pub description: String,
    /// Remove the report when it expires. By default an expired report becomes an error.
    #[serde(default)]
    #[arg(long)]
    pub remove_when_expired: bool,
    /// Orders reports: one with a lower number than the stored report is rejected.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "NUMBER")]
    pub sequence: Option<u32>,
}
