//! Cluster health and reports from external watchdogs.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;
use crate::json::whole_number;
use crate::keyword::keywords;

operations! {
    /// Returns the health of the cluster and its components.
    fn show_health() -> ClusterHealth = GET "/api/v1/health", query: HealthQuery;
    /// Stores a health report.
    fn report_health() -> () = PUT "/api/v1/health/report", query: HealthReportQuery, body: NewHealthReport;
    /// Withdraws a health report.
    fn withdraw_report() -> () = DELETE "/api/v1/health/report", query: HealthReportQuery;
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct HealthQuery {
    /// Treat warnings as errors.
    pub warning_is_error: bool,
    /// Percentage of nodes that may be in error.
    #[param(maximum = 100)]
    pub unhealthy_nodes: u8,
    /// Percentage of task hubs that may be in error.
    #[param(maximum = 100)]
    pub unhealthy_hubs: u8,
    /// Percentage of each task hub's partitions that may be in error.
    #[param(maximum = 100)]
    pub unhealthy_partitions: u8,
}

/// Identifies a health report.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct HealthReportQuery {
    /// `cluster`, `catalog`, `node/NAME`, `hub/NAME` or `hub/NAME/PARTITION`.
    pub subject: String,
    /// The reporter: any name except `outlast`.
    pub source: String,
    /// The aspect concerned, such as `disk`.
    pub property: String,
}

/// A health report from a watchdog.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewReport)]
pub struct NewHealthReport {
    /// Severity.
    pub health: HealthState,
    /// Time to live, such as `5m`. At most 30 days.
    pub ttl: String,
    /// One line of human-readable explanation.
    #[serde(default)]
    pub description: String,
    /// Remove the report when it expires. By default an expired report becomes an error.
    #[serde(default)]
    pub remove_when_expired: bool,
    /// Orders reports: one with a lower number than the stored report is rejected.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub sequence: Option<u32>,
}
