//! Links between two clusters that share only a store.
//!
//! A hub's ownership is a sequence of numbered [`Record`]s. Each is written with a create-only put, so of two
//! competing transitions exactly one happens. Both clusters run a [`Controller`], which acts on the newest record.
//! Once a record has moved ownership, [`promotion`] founds the hub.

mod controller;
mod objects;
mod offline;
pub mod promotion;
mod record;
mod relocation;
mod store;

pub use controller::{Controller, Failure, Host, HubState};
pub use objects::{Heartbeat, Loss, LostRequest};
pub use record::{
    Member, Record, Request, StandbyCut, State, Transfer, UNVERIFIED_DISK, freeze_reason, frozen_by,
};
pub use relocation::Moved;
pub use store::{LinkStore, pending_request};
