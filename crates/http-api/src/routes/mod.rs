//! The route table of the admin API, and the handlers for hubs, instances and the node.
//!
//! See docs/contributing/add-an-admin-operation.md.

pub(super) mod actions;
mod activities;
mod bulk;
mod causes;
mod erasures;
mod filter;
pub(super) mod hubs;
pub(super) mod instances;
pub(super) mod limits;
pub(super) mod node;
mod reset_events;
mod retention;
mod rewind;
mod search;
mod steps;
#[cfg(test)]
mod tests;
mod workload;

use std::sync::LazyLock;

use super::route_table::RouteTable;
use super::{
    access, backup, clock, cluster, data_loss, entities, faults, feed, leases, links, queued, recoveries,
    schedules, session, singletons, specification, upgrade,
};

/// The routes of the admin API, one line per handler module.
pub(super) static TABLE: LazyLock<RouteTable> = LazyLock::new(|| {
    RouteTable::new([
        access::routes(),
        backup::routes(),
        clock::routes(),
        cluster::constraints::routes(),
        cluster::diagnosis::routes(),
        cluster::health::routes(),
        cluster::resolve::routes(),
        cluster::replicas::routes(),
        cluster::routes::routes(),
        super::collections::routes(),
        entities::calls::routes(),
        entities::routes::routes(),
        entities::signals::routes(),
        faults::routes(),
        feed::routes::routes(),
        leases::routes::routes(),
        links::routes(),
        queued::routes(),
        recoveries::routes(),
        data_loss::routes(),
        actions::routes(),
        activities::routes(),
        causes::routes(),
        erasures::routes(),
        hubs::routes(),
        instances::routes(),
        limits::routes(),
        node::endpoints(),
        node::routes(),
        retention::routes(),
        rewind::routes(),
        schedules::routes::routes(),
        search::routes(),
        super::services::routes(),
        session::routes(),
        singletons::routes(),
        specification::routes(),
        steps::routes(),
        upgrade::routes(),
        workload::routes(),
    ])
});
