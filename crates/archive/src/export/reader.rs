//! Reads an export file, and checks the rules that span lines.

use std::collections::BTreeMap;
use std::io::{BufRead, Read as _};

use engine::event::EventKind;
use engine::partition::transfer::{Body, Header, InstanceRecord, Record};

use super::{Counts, VERSION, parse_line};

const LINE_BYTES_MAX: u64 = 64 << 20;

/// Why a file cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct InvalidLine {
    /// Counted from 1.
    pub line: u64,
    /// What is wrong with it.
    pub why: String,
}

/// Yields the records between the header and the end. It returns `None` only after a complete file.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    header: Header,
    line: u64,
    buffer: Vec<u8>,
    counts: Counts,
    /// The instance or entity that the next line may continue, and the number of its last part.
    open: Option<(String, u32)>,
    steps: Option<Steps>,
}

/// What the parts of an unfinished instance have shown so far.
#[derive(Debug, Default)]
struct Steps {
    line: u64,
    starts: u32,
    /// By task id: times scheduled, minus results and listed activities. Outlast's own files are not checked, because a
    /// rewind leaves steps without a result.
    unaccounted: Option<BTreeMap<i32, i64>>,
}

impl Steps {
    fn add(&mut self, part: &InstanceRecord) {
        let events = part
            .history
            .iter()
            .chain(&part.inbox)
            .filter_map(|it| Some((it.event.event_id, it.event.kind.as_ref()?)));
        let mut count =
            |task, step| self.unaccounted.iter_mut().for_each(|it| *it.entry(task).or_default() += step);
        for (id, kind) in events {
            match kind {
                EventKind::ExecutionStarted(_) => self.starts += 1,
                EventKind::TaskScheduled(_) => count(id, 1),
                EventKind::TaskCompleted(it) => count(it.task_scheduled_id, -1),
                EventKind::TaskFailed(it) => count(it.task_scheduled_id, -1),
                _ => {}
            }
        }
        part.activities.iter().for_each(|it| count(it.task_id, -1));
    }

    fn check(self) -> Result<(), InvalidLine> {
        let why = match self.unaccounted.unwrap_or_default().into_iter().find(|(_, left)| *left != 0) {
            _ if self.starts != 1 => {
                format!("the instance has {} executionStarted events instead of one", self.starts)
            }
            Some((task, 1..)) => {
                format!("activity {task} has no result and is not listed, so the instance would wait forever")
            }
            Some((task, _)) => {
                format!("activity {task} is listed or has a result, but is not open in the history")
            }
            None => return Ok(()),
        };
        Err(InvalidLine { line: self.line, why })
    }
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    pub fn new(input: R) -> Result<Self, InvalidLine> {
        let (header, counts) = (Header::default(), Counts::default());
        let mut reader = Self { input, header, line: 0, buffer: Vec::new(), counts, open: None, steps: None };
        // A later version may have fields that this one would refuse.
        let has_line = reader.read_line()?;
        let version = serde_json::from_slice::<serde_json::Value>(&reader.buffer).ok();
        if let Some(version) =
            version.and_then(|it| it["header"]["version"].as_u64()).filter(|it| *it > VERSION.into())
        {
            return Err(
                reader.invalid(format!("the file has format version {version}; upgrade Outlast to read it"))
            );
        }
        match parse_line(&reader.buffer).map(|it| it.body) {
            Ok(Some(Body::Header(header))) if header.version > 0 => Ok(Self { header, ..reader }),
            _ if !has_line => Err(InvalidLine { line: 1, why: "the file is empty".to_owned() }),
            _ => Err(reader.invalid(
                "this is not the header of an export, which is JSON Lines in UTF-8 without compression",
            )),
        }
    }

    /// The first line.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The number of the line that was read last.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// What it has read.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn invalid(&self, why: impl Into<String>) -> InvalidLine {
        InvalidLine { line: self.line, why: why.into() }
    }

    /// Reads the next line that is not blank. Returns `false` at the end.
    fn read_line(&mut self) -> Result<bool, InvalidLine> {
        loop {
            self.buffer.clear();
            self.line += 1;
            let read = self.input.by_ref().take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut self.buffer);
            if read.map_err(|error| self.invalid(format!("it cannot be read: {error}")))? == 0 {
                return Ok(false);
            }
            if self.buffer.len() as u64 > LINE_BYTES_MAX {
                return Err(self.invalid("it has more than 64 MiB; divide it into parts"));
            }
            if self.line == 1 && self.buffer.starts_with("\u{feff}".as_bytes()) {
                self.buffer.drain(..3);
            }
            if !self.buffer.trim_ascii().is_empty() {
                return Ok(true);
            }
        }
    }

    /// The next record, or part of one.
    pub fn next_record(&mut self) -> Result<Option<Record>, InvalidLine> {
        if !self.read_line()? {
            return Err(self.invalid("the file ends without its `end` line, so it is incomplete"));
        }
        let is_cut = !self.buffer.ends_with(b"\n");
        let record = parse_line(self.buffer.trim_ascii_end()).map_err(|why| {
            self.invalid(if is_cut { format!("the file ends within this line: {why}") } else { why })
        })?;
        self.follow(&record)?;
        let Some(Body::End(end)) = record.body else {
            self.counts.add(&record);
            return Ok(Some(record));
        };
        let found = self.counts.end();
        if end != found {
            return Err(self.invalid(format!(
                "it announces {} lines, {} instances and {} entities, but the file has {}, {} and {}",
                end.lines, end.instances, end.entities, found.lines, found.instances, found.entities
            )));
        }
        if self.read_line()? { Err(self.invalid("it follows the `end` line")) } else { Ok(None) }
    }

    /// Checks the record's place in the file.
    fn follow(&mut self, record: &Record) -> Result<(), InvalidLine> {
        let part = match &record.body {
            Some(Body::Instance(it)) => Some((it.id.clone(), it.part)),
            Some(Body::Entity(it)) => Some((it.id.clone(), it.part)),
            _ => None,
        };
        let before = std::mem::replace(&mut self.open, part);
        match &self.open {
            Some((id, part @ 1..)) if before.is_none_or(|it| (&it.0, it.1) != (id, part - 1)) => {
                return Err(
                    self.invalid(format!("part {part} does not follow part {} of the same id", part - 1))
                );
            }
            Some((_, 1..)) => {}
            _ => self.steps.take().map_or(Ok(()), Steps::check)?,
        }
        match &record.body {
            Some(Body::Message(_) | Body::DetachedActivity(_) | Body::End(_)) => {}
            _ if self.counts.messages > 0 => {
                return Err(self.invalid("it follows a message; messages must come last"));
            }
            Some(Body::Instance(it)) => {
                if it.status_name().is_some_and(|it| !it.is_terminal()) {
                    self.steps = Some(Steps {
                        line: self.line,
                        starts: 0,
                        unaccounted: it.notes.is_none().then(BTreeMap::new),
                    });
                }
                self.steps.iter_mut().for_each(|steps| steps.add(it));
            }
            _ => {}
        }
        Ok(())
    }
}
