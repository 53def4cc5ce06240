//! Wall clock and monotonic clock.
//!
//! The wall clock may jump in either direction, so safety must not depend on it. Measure intervals with
//! `monotonic`. Replicated time is `engine::Timestamp`.

use std::time::Duration;

/// A source of wall and monotonic time.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Time since 1970-01-01T00:00:00Z by the wall clock; may jump in both directions.
    fn wall(&self) -> Duration;
    /// Time since some fixed moment of this process; never goes back.
    fn monotonic(&self) -> Duration;
}
