//! Customers and the warehouse: they start orders, raise `packed`, and wait for receipts.
//!
//! A call that brings no answer is made again, at the next region. A start is made with an id of its own, so
//! that "exists already" after such a call means that the first one had arrived. Nothing here gives up while
//! the demo goes on, and nothing is taken for done that was not acknowledged.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use outlast_sdk::{Client, Error, Instance, Step};

use super::book::Book;
use super::doors::Doors;
use super::order::{self, Order};
use super::verify::Outcome;

/// How long one call may take before it is made again.
const CALL_MAX: Duration = Duration::from_secs(5);
/// How long after closing time an order may take until it counts as not finished.
const LAST_ORDERS: Duration = Duration::from_secs(60);
/// The pause before a call is made again.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the warehouse takes.
const PACKING: Duration = Duration::from_millis(250);
/// Instances that nobody has, spread over the partitions: asking for them shows whether there is an answer.
const QUESTIONS: u32 = 16;

/// Where all customers go, and until when.
#[derive(Debug)]
pub(super) struct Market {
    /// One for each region.
    clients: Vec<Client>,
    book: Arc<Book>,
    closed: OnceLock<Instant>,
}

/// One customer, and the warehouse's people who pack for them.
#[derive(Debug)]
pub(super) struct Customer {
    market: Arc<Market>,
    /// Which client it uses now.
    at: AtomicUsize,
    came: Instant,
}

impl Market {
    pub(super) fn new(doors: &Doors, book: &Arc<Book>) -> Result<Arc<Self>, Error> {
        let clients = doors.regions.iter().map(|address| {
            let client = Client::new(address)?.deadline(CALL_MAX);
            Ok(doors.access().into_iter().fold(client, Client::access))
        });
        let clients = clients.collect::<Result<_, Error>>()?;
        Ok(Arc::new(Self { clients, book: Arc::clone(book), closed: OnceLock::new() }))
    }

    /// From now on customers do not wait for ever.
    pub(super) fn close(&self) {
        // Closed once is closed.
        let _ = self.closed.set(Instant::now());
    }
}

impl Customer {
    /// One of some region.
    pub(super) fn new(market: &Arc<Market>, number: u32) -> Self {
        let at = usize::try_from(number).unwrap_or(0);
        Self { market: Arc::clone(market), at: at.into(), came: Instant::now() }
    }

    /// Takes an order from its start to its end, and writes down what has become of it.
    pub(super) async fn order(&self, order: &Order) {
        let book = &self.market.book;
        let outcome = match self.start(order).await {
            Err(error) => Outcome::NotAccepted(error.to_string()),
            Ok(()) => {
                book.write(|page| {
                    page.accepted += 1;
                    page.under_way.insert(order.number);
                });
                match self.receive(order).await {
                    Ok((instance, history)) => Outcome::Ended(Box::new(instance), history),
                    Err(error) => Outcome::Lost(error.to_string()),
                }
            }
        };
        book.write(|page| {
            page.under_way.remove(&order.number);
            if let Outcome::Ended(..) = outcome {
                page.finished(Instant::now());
                page.ended.push(order.number);
            }
            page.findings.add(order, &outcome);
        });
    }

    /// Looks once more at an order that has ended: no fault since may have taken it away, or back.
    pub(super) async fn look_again(&self, order: &Order) {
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
            // Only a call that may have arrived is made again.
            Err(Error::AlreadyExists(_)) if times > 1 => Ok(()),
            started => started,
        }
    }

    async fn receive(&self, order: &Order) -> Result<(Instance, Vec<Step>), Error> {
        let number = order.number;
        if order.is_packed() {
            // The warehouse packs every other order before anybody asks for it.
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

    /// Asks until there is an answer, and writes down how long that took.
    async fn ask<T, F>(&self, call: impl FnMut(Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let asked = Instant::now();
        let answer = self.insist(call).await;
        if !answer.as_ref().is_err_and(Error::is_outcome_unknown) {
            self.market.book.answered(asked);
        }
        answer
    }

    /// Makes a call until it is answered, each time in another region.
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

    /// Whether it is no use to ask again: it is long after closing time, and after this one came.
    fn is_late(&self) -> bool {
        let closed = self.market.closed.get();
        closed.is_some_and(|closed| self.came.max(*closed).elapsed() > LAST_ORDERS)
    }

    /// Asks over and over, so that an outage is measured even when nobody else has a question.
    pub(super) async fn keep_asking(&self) {
        for number in (0..QUESTIONS).cycle() {
            let ask = |client: Client| async move { client.get(&format!("nobody-{number}")).await };
            // That there is none is an answer, too.
            drop(self.ask(ask).await);
            tokio::time::sleep(PAUSE).await;
        }
    }
}
