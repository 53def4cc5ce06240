//! Starts orchestrations on a schedule.
//!
//! [`cron`] computes ticks, [`plan`] decides what to do with a due tick, `ticker` waits for it and `tick`
//! proposes it. The engine applies each tick once, however often it is proposed
//! (`engine::partition::schedules`). `hub::tick_problems` records the ticks that have not run.

pub mod cron;
mod cron_field;
pub mod plan;
#[cfg(test)]
mod tests;
mod tick;
mod ticker;

pub(crate) use self::tick::Scheduler;
pub(crate) use self::ticker::spawn;
