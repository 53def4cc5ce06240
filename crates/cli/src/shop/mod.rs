//! The sample workload of the demo and of drills: `order` runs an order, and `verify` checks its result.

pub(crate) mod order;
pub(crate) mod verify;
