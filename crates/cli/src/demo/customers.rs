//! The demo's clients: they start orders, raise `packed`, and wait for receipts.
//!
//! A call with an unknown outcome is retried in the next region. Each order has a fixed id, so "already
//! exists" on a retry means that the first attempt succeeded. Only acknowledged calls count as done.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use outlast_sdk::{Client, Error, Instance, Step};

use super::book::Book;
use super::doors::ClientEndpoints;
use crate::shop::order::{self, Order};
use crate::shop::verify::Outcome;

/// Timeout of one call before it is retried.
const CALL_MAX: Duration = Duration::from_secs(5);
/// How long after [`Market::close`] an order may take before it counts as unfinished.
const LAST_ORDERS: Duration = Duration::from_secs(60);
/// Delay before a retry.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the warehouse takes.
const PACKING: Duration = Duration::from_millis(250);
/// Number of nonexistent instances, spread over the partitions, that are read to probe availability.
const PROBE_INSTANCES: u32 = 16;

/// The clients and deadline that all customers share.
#[derive(Debug)]
pub(super) struct Market {
    /// One for each region.
    clients: Vec<Client>,
    book: Arc<Book>,
    closed: OnceLock<Instant>,
}

/// A customer, which also plays the warehouse that packs its orders.
#[derive(Debug)]
pub(super) struct Customer {
    market: Arc<Market>,
    /// Index of the client in use.
    at: AtomicUsize,
    came: Instant,
}

impl Market {
    pub(super) fn new(proxies: &ClientEndpoints, book: &Arc<Book>) -> Result<Arc<Self>, Error> {
        let clients = proxies.regions.iter().map(|address| {
            let client = Client::new(address)?.deadline(CALL_MAX);
            Ok(proxies.access().into_iter().fold(client, Client::access))
        });
        let clients = clients.collect::<Result<_, Error>>()?;
        Ok(Arc::new(Self { clients, book: Arc::clone(book), closed: OnceLock::new() }))
    }

    /// Starts the deadline for the remaining orders.
    pub(super) fn close(&self) {
        // Only the first call sets the deadline.
        let _ = self.closed.set(Instant::now());
    }
}

impl Customer {
    /// Creates a customer in one of the regions.
    pub(super) fn new(market: &Arc<Market>, number: u32) -> Self {
        let at = usize::try_from(number).unwrap_or(0);
        Self { market: Arc::clone(market), at: at.into(), came: Instant::now() }
    }

    /// Runs an order to its end and records the outcome.
    pub(super) async fn order(&self, order: &Order) {
        let book = &self.market.book;
        let outcome = match self.start(order).await {
            Err(error) => Outcome::NotAccepted(error.to_string()),
            Ok(()) => {
                book.write(|page| {
                    page.accepted += 1;
                    page.in_flight.insert(order.number);
                });
                match self.receive(order).await {
                    Ok((instance, history)) => Outcome::Ended(Box::new(instance), history),
                    Err(error) => Outcome::Lost(error.to_string()),
                }
            }
        };
        book.write(|page| {
            page.in_flight.remove(&order.number);
            if let Outcome::Ended(..) = outcome {
                page.finished(Instant::now());
                page.ended.push(order.number);
            }
            page.findings.add(order, &outcome);
        });
    }

    /// Reads a finished order again, to check that no later fault lost it or rolled it back.
    pub(super) async fn recheck(&self, order: &Order) {
        let found = self.insist(|client| async move { client.get(&order.id()).await }).await;
        self.market.book.write(|page| page.findings.add_again(order, found));
    }

    async fn start(&self, order: &Order) -> Result<(), Error> {
        let mut times = 0;
        let started = self.ask(|client| {
            times += 1;
            let order = order.clone();
            async move { client.start(order::fulfil, &order).id(order.id()).await.map(drop) }
        });
        match started.await {
            // Only a call with an unknown outcome is retried, so an earlier attempt succeeded.
            Err(Error::AlreadyExists(_)) if times > 1 => Ok(()),
            started => started,
        }
    }

    async fn receive(&self, order: &Order) -> Result<(Instance, Vec<Step>), Error> {
        let number = order.number;
        if order.is_packed() {
            // Every second order is packed before the orchestration waits for it.
            if number.is_multiple_of(2) {
                tokio::time::sleep(PACKING).await;
            }
            let id = order.id();
            self.ask(|client| {
                let id = id.clone();
                async move { client.raise(&id, order::PACKED, order::packer(number)).await }
            })
            .await?;
        }
        let id = order.id();
        let instance = self.insist(|client| {
            let id = id.clone();
            async move { client.wait(&id, CALL_MAX).await }
        });
        let instance = instance.await?;
        let history = self.insist(|client| {
            let id = id.clone();
            async move { client.history(&id).await }
        });
        Ok((instance, history.await?))
    }

    /// Retries until there is a response, and records how long that took.
    async fn ask<T, F>(&self, call: impl FnMut(Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let sent_at = Instant::now();
        let answer = self.insist(call).await;
        if !answer.as_ref().is_err_and(Error::is_outcome_unknown) {
            self.market.book.answered(sent_at);
        }
        answer
    }

    /// Retries a call in successive regions until it gets a response.
    async fn insist<T, F>(&self, mut call: impl FnMut(Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            let clients = &self.market.clients;
            let client = clients[self.at.load(Ordering::Relaxed) % clients.len()].clone();
            let answer = call(client).await;
            if !answer.as_ref().is_err_and(Error::is_outcome_unknown) || self.is_late() {
                return answer;
            }
            self.at.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Whether the retry deadline has passed.
    fn is_late(&self) -> bool {
        let closed = self.market.closed.get();
        closed.is_some_and(|closed| self.came.max(*closed).elapsed() > LAST_ORDERS)
    }

    /// Probes continuously, so that an outage is measured even when no order is waiting.
    pub(super) async fn keep_asking(&self) {
        for number in (0..PROBE_INSTANCES).cycle() {
            let ask = |client: Client| async move { client.get(&format!("nobody-{number}")).await };
            // A "not found" response also proves availability.
            drop(self.ask(ask).await);
            tokio::time::sleep(PAUSE).await;
        }
    }
}
