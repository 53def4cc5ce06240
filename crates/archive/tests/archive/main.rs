//! The archive's writer and reader against a store in memory. Crashes and races are the simulator's job.

#![cfg(test)]

mod chains;
mod damage;
mod formats;
mod frontiers;
mod fuzz;
mod history;
mod link_fences;
mod link_records;
mod moves;
mod restore_points;
mod standby;
mod support;
mod writers;
