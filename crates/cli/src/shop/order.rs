//! The sample: an order is reserved, charged, packed, shipped parcel by parcel, and announced.
//!
//! Which charges fail at first, which orders are packed late, and what every receipt says follow from the
//! order's number alone, so `verify` can compute the expected result.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use outlast_sdk::{ActivityContext, Context, Event, Failure, Retry, Worker, activity, all, orchestration};
use serde::{Deserialize, Serialize};

/// The event that the warehouse raises, with the packer's name.
pub(crate) const PACKED: Event<String> = Event::new("packed");
/// How long an ordinary order may wait for its packing.
const PACK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Packing timeout of an order that is never packed.
const PACK_TIMEOUT_SHORT: Duration = Duration::from_millis(1500);

/// What a customer orders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) number: u32,
    pub(crate) cents: u64,
    pub(crate) parcels: u32,
}

/// What a customer gets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) order: u32,
    pub(crate) reservation: String,
    pub(crate) payment: Payment,
    pub(crate) packed_by: String,
    pub(crate) parcels: Vec<String>,
    pub(crate) mail: String,
}

/// A charge that the bank has accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) cents: u64,
    pub(crate) attempt: u32,
}

impl Order {
    pub(crate) fn new(number: u32) -> Self {
        Self { number, cents: 1_000 + u64::from(number) * 7, parcels: number % 3 + 1 }
    }

    pub(crate) fn id(&self) -> String {
        format!("order-{:04}", self.number)
    }

    /// The number of failed attempts before the bank accepts the charge.
    pub(crate) fn charge_failures(&self) -> u32 {
        match self.number % 10 {
            3 => 1,
            6 => 2,
            _ => 0,
        }
    }

    /// Whether the warehouse packs it; if not, a timer ends the wait.
    pub(crate) fn is_packed(&self) -> bool {
        self.number % 10 != 9
    }

    /// The expected receipt, regardless of server faults.
    pub(crate) fn receipt(&self) -> Receipt {
        let packed_by = if self.is_packed() { packer(self.number) } else { "nobody in time".to_owned() };
        Receipt {
            order: self.number,
            reservation: reservation(self.number),
            payment: Payment { cents: self.cents, attempt: self.charge_failures() + 1 },
            packed_by,
            parcels: (1..=self.parcels).map(|parcel| label(self.number, parcel)).collect(),
            mail: mail(self.number),
        }
    }
}

/// The packer's name, which is the event's data.
pub(crate) fn packer(number: u32) -> String {
    ["ann", "bob", "cem"][usize::try_from(number % 3).unwrap_or(0)].to_owned()
}

fn reservation(number: u32) -> String {
    format!("shelf-{}", number % 17)
}

fn label(order: u32, parcel: u32) -> String {
    format!("parcel {parcel} of order {order}")
}

fn mail(number: u32) -> String {
    format!("order {number} is on its way")
}

/// Why the bank rejects a charge.
#[derive(Debug, thiserror::Error, Failure)]
pub(crate) enum Bank {
    #[error("the bank is busy: try again, this was attempt {attempt}")]
    Busy { attempt: u32 },
    #[error(transparent)]
    Other(Failure),
}

/// The orchestration. It can be stopped at any line, for any time, on any machine.
#[orchestration(name = "fulfil-order")]
pub(crate) async fn fulfil(ctx: Context, order: Order) -> Result<Receipt, Failure> {
    let reservation = ctx.call(reserve, &order).await?;
    let policy = Retry::new(5, Duration::from_millis(100)).delay_max(Duration::from_secs(1));
    let payment = ctx.call(charge, &order).retry(policy).await?;
    let timeout = if order.is_packed() { PACK_TIMEOUT } else { PACK_TIMEOUT_SHORT };
    let packed_by = match ctx.timeout(timeout, ctx.wait_event(PACKED)).await {
        Ok(name) => name?,
        Err(_elapsed) => "nobody in time".to_owned(),
    };
    let parcels = ctx.sub_orchestration(ship, &order).id(format!("{}-shipping", order.id())).await?;
    let mail = ctx.call(send_mail, &order).await?;
    Ok(Receipt { order: order.number, reservation, payment, packed_by, parcels, mail })
}

/// The sub-orchestration, which ships all parcels in parallel.
#[orchestration(name = "ship-order")]
async fn ship(ctx: Context, order: Order) -> Result<Vec<String>, Failure> {
    let parcels = (1..=order.parcels).map(|parcel| ctx.call(ship_parcel, (order.number, parcel)));
    all(parcels).await.into_iter().collect()
}

#[activity(name = "reserve-stock")]
async fn reserve(ctx: ActivityContext, order: Order) -> Result<String, Failure> {
    visit(&ctx).await;
    Ok(reservation(order.number))
}

/// The activity that must not happen twice.
#[activity(name = "charge-card")]
pub(crate) async fn charge(ctx: ActivityContext, order: Order) -> Result<Payment, Bank> {
    visit(&ctx).await;
    let attempt = ctx.attempt().unwrap_or(1);
    if attempt <= order.charge_failures() {
        return Err(Bank::Busy { attempt });
    }
    let world = ctx.resource::<Shared>();
    let mut world = world.lock().unwrap_or_else(PoisonError::into_inner);
    world.booked.insert(ctx.idempotency_key(), order.number);
    Ok(Payment { cents: order.cents, attempt })
}

#[activity(name = "ship-parcel")]
async fn ship_parcel(ctx: ActivityContext, order: u32, parcel: u32) -> Result<String, Failure> {
    visit(&ctx).await;
    Ok(label(order, parcel))
}

#[activity(name = "send-mail")]
async fn send_mail(ctx: ActivityContext, order: Order) -> Result<String, Failure> {
    visit(&ctx).await;
    let region = ctx.resource::<Region>().0;
    let world = ctx.resource::<Shared>();
    world.lock().unwrap_or_else(PoisonError::into_inner).mailed.insert(order.number, region);
    Ok(mail(order.number))
}

/// Records the activity run. Like real work, it takes time, during which a server can die.
async fn visit(ctx: &ActivityContext) {
    ctx.resource::<Shared>().lock().unwrap_or_else(PoisonError::into_inner).visit(ctx);
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// The simulated external systems, which record the actual side effects.
#[derive(Debug, Default)]
pub(crate) struct World {
    /// Charges booked by the bank, deduplicated by idempotency key.
    booked: BTreeMap<String, u32>,
    /// Activity runs whose idempotency key was seen before.
    repeated: u32,
    seen: BTreeMap<(String, i32), ()>,
    /// The region that ran each order's last step.
    mailed: BTreeMap<u32, usize>,
}

/// A worker's region.
#[derive(Debug)]
struct Region(usize);

/// The world, shared by all activities.
pub(crate) type Shared = Arc<Mutex<World>>;

impl World {
    /// Orders that the bank has booked more than once.
    pub(crate) fn charged_twice(&self) -> usize {
        let mut books: BTreeMap<u32, u32> = BTreeMap::new();
        for order in self.booked.values() {
            *books.entry(*order).or_default() += 1;
        }
        books.values().filter(|count| **count > 1).count()
    }

    /// The number of orders that a region has finished.
    pub(crate) fn mailed_from(&self, region: usize) -> usize {
        self.mailed.values().filter(|from| **from == region).count()
    }

    /// The number of repeated activity runs.
    pub(crate) fn repeated(&self) -> u32 {
        self.repeated
    }

    fn visit(&mut self, ctx: &ActivityContext) {
        let step = (format!("{}:{}", ctx.instance_id, ctx.execution_id), ctx.task_id);
        if self.seen.insert(step, ()).is_some() {
            self.repeated += 1;
        }
    }
}

/// A worker in `region` with the sample registered.
pub(crate) fn worker(address: &str, region: usize, world: &Shared) -> Worker {
    Worker::new(address)
        .activities_max(64)
        .resource(Arc::clone(world))
        .resource(Region(region))
        .orchestration(fulfil)
        .orchestration(ship)
        .activity(reserve)
        .activity(charge)
        .activity(ship_parcel)
        .activity(send_mail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_idempotency_key_charges_once() {
        let mut world = World::default();
        world.booked.insert("a:1".to_owned(), 1);
        world.booked.insert("a:1".to_owned(), 1);
        assert_eq!(world.charged_twice(), 0);
        world.booked.insert("a:2".to_owned(), 1);
        assert_eq!(world.charged_twice(), 1);
    }

    #[test]
    fn hundred_orders_cover_every_case() {
        let orders: Vec<Order> = (1..=100).map(Order::new).collect();
        for failures in 0..=2 {
            assert!(orders.iter().any(|order| order.charge_failures() == failures));
        }
        assert!(orders.iter().any(|order| !order.is_packed()));
        assert!(orders.iter().any(|order| order.parcels == 3));
    }
}
