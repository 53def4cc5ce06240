//! Submits orders at a steady rate until told to stop.
//!
//! Each order runs in a task of its own (`customers`).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::customers::{Customer, Market};
use crate::shop::order::Order;

/// Maximum orders in flight.
const IN_FLIGHT_MAX: usize = 64;

/// The rate and number of orders.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// Orders per second.
    pub(super) rate: u32,
    /// Minimum number of orders, even if told to stop earlier.
    pub(super) at_least: u32,
}

/// Returns once it has been told to stop and all orders have ended.
pub(super) async fn trickle(market: Arc<Market>, pace: Pace, mut enough: watch::Receiver<bool>) {
    let places = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let mut customers = JoinSet::new();
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / pace.rate);
    // After an outage, resume at the same rate instead of in a burst.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 1.. {
        ticks.tick().await;
        let place = tokio::select! {
            biased;
            _ = enough.wait_for(|enough| *enough), if number > pace.at_least => break,
            place = Arc::clone(&places).acquire_owned() => place,
        };
        let market = Arc::clone(&market);
        customers.spawn(async move {
            Customer::new(&market, number).order(&Order::new(number)).await;
            drop(place);
        });
        while customers.try_join_next().is_some() {}
    }
    customers.join_all().await;
}
