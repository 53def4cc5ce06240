//! Node configuration from a file, environment variables and flags.
//!
//! `settings` declares the settings, `value` parses values, `file` parses TOML, `load` applies precedence,
//! and `reference` generates `docs/reference/configuration.md`. The result is a [`Config`].
//!
//! The binary reads the file and the environment and passes them in as text. Limits that all replicas must agree on are
//! in `engine::limits`.

mod backup;
mod bootstrap;
mod faults;
mod file;
mod guarded;
mod hosting;
mod hubs;
mod link;
mod load;
mod location;
mod oidc;
mod peers;
mod problem;
mod reference;
mod settings;
mod subscriptions;
mod traces;
mod typed;
mod value;

pub use backup::Backup;
pub use bootstrap::{Bootstrap, BootstrapPeer};
pub use faults::Faults;
pub use guarded::Guarded;
pub use hosting::Hosting;
pub use hubs::{Hubs, IdReusePolicy, Retention};
pub use link::Link;
pub use load::{Loaded, Loader, Origin, Shown};
pub use location::Location;
pub use oidc::Oidc;
pub use peers::is_unspecified;
pub use peers::{Peers, host_of, is_this_machine};
pub use problem::{Problem, Problems};
pub use reference::reference_page;
pub use settings::{Profile, SETTINGS, Setting};
pub use subscriptions::Subscription;
pub use subscriptions::parse_url as parse_receiver;
pub use traces::{OtlpProtocol, Tracing};
pub use typed::{
    Config, Events, Grpc, Http, Lease, Loopback, Node, Placement, Runner, Serving, Storage, Tls, Upgrade,
    Work,
};
pub use value::{Kind, Value};

pub use crate::observe::log_settings::{Color, Format, Log};

/// Path of the reference page, relative to the repository root.
pub const REFERENCE_PATH: &str = "docs/reference/configuration.md";
