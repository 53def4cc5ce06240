//! A whole catalog in memory, outside any Raft group.

use bytes::Bytes;
use control::Layout;
use engine::catalog::{self, CATALOG, Command, Effect, Entry, Reply};
use engine::id::LogId;
use engine::rows::{Key, Needs, WorkingSet};
use engine::time::Timestamp;
use peers::Refusal;
use prost::Message as _;
use replication::CommittedEntry;
use runtime::observe::codes;

/// The rows and logged commands of a catalog replica.
#[derive(Clone, prost::Message)]
pub(super) struct CatalogCopy {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    keys: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    values: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    commands: Vec<LoggedCommand>,
}

#[derive(Clone, prost::Message)]
struct LoggedCommand {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    entry: Bytes,
}

impl CatalogCopy {
    pub(super) fn new(rows: Vec<(Bytes, Bytes)>, entries: Vec<CommittedEntry>) -> Self {
        let (keys, values) = rows.into_iter().unzip();
        let commands = entries.into_iter().filter(|it| !it.data.is_empty());
        let commands =
            commands.map(|it| LoggedCommand { term: it.id.term, index: it.id.index, entry: it.data });
        Self { keys, values, commands: commands.collect() }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.keys.iter().cloned().zip(self.values.iter().cloned())
    }
}

/// Holds every row, so any row that the engine asks for is absent.
#[derive(Default)]
pub(super) struct Catalog(WorkingSet);

pub(super) fn unusable(why: impl std::fmt::Display) -> Refusal {
    Refusal::new(&codes::SURVIVORS_INSUFFICIENT, format!("cannot rebuild the catalog: {why}"))
}

impl Catalog {
    pub(super) fn load(copy: &CatalogCopy) -> Result<Self, Refusal> {
        let mut set = WorkingSet::new();
        copy.rows()
            .try_for_each(|(key, value)| set.load(Key::from_bytes(key), Some(value)))
            .map_err(unusable)?;
        Ok(Self(set))
    }

    /// Runs a query or a change of the engine.
    pub(super) fn run<T>(
        &mut self,
        step: impl Fn(&mut WorkingSet) -> Result<T, Needs>,
    ) -> Result<T, Refusal> {
        self.0.take_writes();
        loop {
            let needs = match step(&mut self.0) {
                Ok(result) => return Ok(result),
                Err(needs) => needs,
            };
            needs.keys.into_iter().try_for_each(|key| self.0.load(key, None)).map_err(unusable)?;
            needs
                .ranges
                .iter()
                .try_for_each(|range| self.0.load_range(range, Vec::new()))
                .map_err(unusable)?;
        }
    }

    /// Applies the commands of a log that come after index `after`, up to index `through`.
    pub(super) fn replay(&mut self, log: &CatalogCopy, after: u64, through: u64) -> Result<(), Refusal> {
        for command in log.commands.iter().filter(|it| after < it.index && it.index <= through) {
            let entry = Entry::decode(command.entry.clone()).map_err(unusable)?;
            self.run(|rows| {
                catalog::try_apply(rows, LogId { term: command.term, index: command.index }, &entry)
            })?;
        }
        Ok(())
    }

    /// Applies a command as part of the entry `id`.
    pub(super) fn execute(&mut self, id: LogId, at: Timestamp, command: Command) -> Result<(), Refusal> {
        let entry = Entry { at: at.into(), command: Some(command) };
        match self.run(|rows| catalog::try_apply(rows, id, &entry))?.pop() {
            Some(Effect::Reply(Reply::Refused(why))) => Err(unusable(why)),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn layout(&mut self) -> Result<Layout, Refusal> {
        self.run(|rows| {
            let (nodes, hubs) =
                (catalog::nodes(rows, None, usize::MAX)?, catalog::list(rows, None, usize::MAX)?);
            let mut placements = catalog::placements(rows, CATALOG)?;
            for hub in &hubs {
                placements.extend(catalog::placements_by_name(rows, hub.id, &hub.name)?);
            }
            let mut layout = Layout {
                cluster_settings: catalog::cluster_settings(rows)?,
                nodes,
                hubs,
                ..Layout::default()
            };
            layout.add_placements(placements);
            Ok(layout)
        })
    }

    /// Checks the catalog's invariants and returns its rows.
    pub(super) fn finish(self) -> Result<CatalogCopy, Refusal> {
        if let Some(violation) = catalog::invariants::check(&self.0) {
            return Err(unusable(violation));
        }
        let rows = self.0.iter().map(|(key, value)| (key.clone().into_bytes(), value.clone()));
        Ok(CatalogCopy::new(rows.collect(), Vec::new()))
    }
}
