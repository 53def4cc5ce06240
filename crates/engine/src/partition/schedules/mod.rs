//! Recurring starts, by cron expression or interval.
//!
//! A schedule has one row, plus a due-time index row while it has a next tick. The leader evaluates
//! calendars and time zones in `node::schedules` and proposes [`command::FireSchedule`]. `apply`
//! only checks that the tick is the expected one, is due and has not fired. An outbox message
//! starts the run, exactly once, in its instance's partition.

pub(crate) mod apply;
pub mod command;
pub(crate) mod invariants;
pub(crate) mod rows;
mod view;

pub use view::{ScheduleView, due, schedule, schedules};
