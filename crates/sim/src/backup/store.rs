//! An object store whose requests are slow or fail, and whose failed writes may take effect much later.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use archive::{Error, ListPage, Listed, Store};
use bytes::Bytes;
use platform::fault::SimEntropy;

use super::tasks::until;
use crate::cluster::queue::{MS, Micros};
use crate::marks::Marks;

/// Small, so that logs span several pages.
const PAGE_OBJECTS: usize = 16;

#[derive(Debug)]
enum Write {
    Put(Bytes),
    Create(Bytes),
    Delete,
}

#[derive(Debug)]
pub(crate) struct Contents {
    random: SimEntropy,
    now: Micros,
    pub(super) objects: BTreeMap<String, Bytes>,
    /// Writes by arrival time and number. They arrive even if their sender has died.
    in_flight: BTreeMap<(Micros, u64), (String, Write)>,
    /// Whether each write that has arrived took effect.
    outcomes: BTreeMap<u64, bool>,
    writes: u64,
    /// Every request fails until then.
    pub(crate) down_until: Micros,
    pub(crate) is_faulty: bool,
    pub(crate) marks: Marks,
}

impl Contents {
    /// Applies the writes that arrive by `now`. Returns the objects that create-only puts have added.
    pub(crate) fn advance(&mut self, now: Micros) -> Vec<(String, Bytes)> {
        self.now = now;
        let mut created = Vec::new();
        while let Some(due) = self.in_flight.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((_, number), (path, write)) = due.remove_entry();
            let collides = matches!(write, Write::Create(_)) && self.objects.contains_key(&path);
            self.outcomes.insert(number, !collides);
            match write {
                Write::Create(_) if collides => self.marks.reach("create-only put found an object"),
                Write::Create(bytes) => {
                    self.objects.insert(path.clone(), bytes.clone());
                    created.push((path, bytes));
                }
                Write::Put(bytes) => drop(self.objects.insert(path, bytes)),
                Write::Delete => drop(self.objects.remove(&path)),
            }
        }
        created
    }

    fn arrival(&self) -> Micros {
        let is_slow = self.is_faulty && self.random.chance(10);
        self.now + if is_slow { self.random.below(80 * MS) } else { self.random.below(2) }
    }

    fn fails(&self, per_mille: u64) -> bool {
        self.is_faulty && (self.now < self.down_until || self.random.chance(per_mille))
    }
}

#[derive(Debug)]
pub(crate) struct SimStore(Mutex<Contents>);

impl SimStore {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Mutex::new(Contents {
            random: SimEntropy::new(seed),
            now: 0,
            objects: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            writes: 0,
            down_until: 0,
            is_faulty: true,
            marks: Marks::default(),
        }))
    }

    pub(crate) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read<T>(&self, read: impl FnOnce(&BTreeMap<String, Bytes>) -> T) -> Result<T, Error> {
        let arrival = self.contents().arrival();
        until(|| (self.contents().now >= arrival).then_some(())).await;
        let contents = self.contents();
        if contents.fails(2) { Err(timed_out()) } else { Ok(read(&contents.objects)) }
    }

    /// Returns the number under which the outcome will appear.
    fn send(&self, path: &str, write: Write) -> Result<u64, Error> {
        let contents = &mut *self.contents();
        let (fails, mut arrival) = (contents.fails(30), contents.arrival());
        if fails {
            if contents.random.chance(400) {
                return Err(timed_out());
            }
            contents.marks.reach("failed write took effect later");
            arrival += contents.random.below(if contents.random.chance(500) { 600 * MS } else { 20 * MS });
        }
        contents.writes += 1;
        contents.in_flight.insert((arrival, contents.writes), (path.to_owned(), write));
        if fails { Err(timed_out()) } else { Ok(contents.writes) }
    }

    async fn write(&self, path: &str, write: Write) -> Result<bool, Error> {
        let number = self.send(path, write)?;
        Ok(until(|| self.contents().outcomes.remove(&number)).await)
    }
}

fn timed_out() -> Error {
    Error::Unavailable("no response".to_owned())
}

#[async_trait::async_trait]
impl Store for SimStore {
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        self.read(|objects| objects.get(path).cloned()).await
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.write(path, Write::Put(bytes)).await.map(drop)
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        self.write(path, Write::Create(bytes)).await
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        let prefix = format!("{folder}/");
        self.read(|objects| {
            let inside = objects.range(prefix.clone()..).map_while(|(path, bytes)| {
                Some(Listed { name: path.strip_prefix(&prefix)?.to_owned(), bytes: bytes.len() as u64 })
            });
            ListPage::first(PAGE_OBJECTS, inside.filter(|object| object.name.as_str() > after))
        })
        .await
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.write(path, Write::Delete).await.map(drop)
    }
}
