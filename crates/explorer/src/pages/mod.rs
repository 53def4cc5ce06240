//! The pages, and the cluster data that several of them share (`topology`, `exposure`).

pub(crate) mod audit;
pub(crate) mod backups;
pub(crate) mod bulk;
pub(crate) mod collections;
pub(crate) mod download;
pub(crate) mod drills;
pub(crate) mod entities;
mod exposure;
mod filters;
pub(crate) mod handover;
pub(crate) mod history;
pub(crate) mod instance;
pub(crate) mod instances;
pub(crate) mod links;
pub(crate) mod map;
pub(crate) mod node;
pub(crate) mod overview;
pub(crate) mod partition;
pub(crate) mod recovery;
pub(crate) mod restore;
pub(crate) mod schedules;
pub(crate) mod services;
pub(crate) mod sites;
mod topology;
pub(crate) mod upgrades;
pub(crate) mod workers;
