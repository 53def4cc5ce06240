//! Export files: JSON Lines with a header, one line per [`Record`], and counts at the end.
//!
//! `export.proto` gives the JSON names, and a record's protobuf encoding is converted through it. See
//! `docs/reference/export-format.md`.

mod reader;

use std::io::Write;
use std::sync::LazyLock;

use engine::partition::transfer::{Body, End, Header, Record};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde::Deserialize as _;
use serde_json::Value;

pub use reader::{InvalidLine, Reader};

/// The version of the format that this release writes. It reads that and all earlier ones.
pub const VERSION: u32 = 1;

static LINE: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(&include_bytes!(concat!(env!("OUT_DIR"), "/export.bin"))[..]);
    pool.ok()
        .and_then(|it| it.get_message_by_name("outlast.v1.export.Line"))
        .expect("the build script has compiled it")
});

/// The lines of a file so far, without its header.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// All of them.
    pub lines: u64,
    /// Without further parts.
    pub instances: u64,
    /// Those instances that have not finished.
    pub unfinished: u64,
    /// Without further parts.
    pub entities: u64,
    /// Entity operations that are not due yet.
    pub scheduled_operations: u64,
    /// Schedules.
    pub schedules: u64,
    /// Dictionary entries and queue items.
    pub collection_items: u64,
    /// Messages in flight.
    pub messages: u64,
}

impl Counts {
    fn add(&mut self, record: &Record) {
        self.lines += 1;
        match &record.body {
            Some(Body::Instance(it)) if it.part == 0 => {
                self.instances += 1;
                self.unfinished += u64::from(it.ended.is_none());
            }
            Some(Body::Entity(it)) if it.part == 0 => self.entities += 1,
            Some(Body::ScheduledOperation(_)) => self.scheduled_operations += 1,
            Some(Body::Schedule(_)) => self.schedules += 1,
            Some(Body::CollectionItem(_)) => self.collection_items += 1,
            Some(Body::Message(_)) => self.messages += 1,
            _ => {}
        }
    }

    fn end(self) -> End {
        End { lines: self.lines, instances: self.instances, entities: self.entities }
    }
}

/// Writes a file.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    counts: Counts,
}

impl<W: Write> Writer<W> {
    /// Writes the first line, with this release's version.
    pub fn new(mut out: W, header: Header) -> std::io::Result<Self> {
        write_line(&mut out, &Body::Header(Header { version: VERSION, ..header }).into())?;
        Ok(Self { out, counts: Counts::default() })
    }

    /// Writes one line.
    pub fn write(&mut self, record: &Record) -> std::io::Result<()> {
        self.counts.add(record);
        write_line(&mut self.out, record)
    }

    /// What it has written.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Writes the last line, and flushes.
    pub fn finish(mut self) -> std::io::Result<W> {
        write_line(&mut self.out, &Body::End(self.counts.end()).into())?;
        self.out.flush().map(|()| self.out)
    }
}

fn write_line(out: &mut impl Write, record: &Record) -> std::io::Result<()> {
    let message = DynamicMessage::decode(LINE.clone(), &record.encode_to_vec()[..])?;
    serde_json::to_writer(&mut *out, &message)?;
    out.write_all(b"\n")
}

fn parse_line(line: &[u8]) -> Result<Record, String> {
    let mut json = serde_json::Deserializer::from_slice(line);
    // Only the properties of a failure hold fractions.
    let message = if str::from_utf8(line).is_ok_and(|it| it.contains("\"properties\"")) {
        Value::deserialize(&mut json)
            .and_then(|it| DynamicMessage::deserialize(LINE.clone(), plain_numbers(it)))
    } else {
        DynamicMessage::deserialize(LINE.clone(), &mut json)
    };
    // The library counts lines within this one, and may quote a long value.
    let shorten = |error: serde_json::Error| {
        format!("{:.300}", error.to_string().replace(" at line 1 column", " at column"))
    };
    message
        .and_then(|it| json.end().map(|()| it))
        .map_err(shorten)?
        .transcode_to()
        .map_err(|error| error.to_string())
}

/// With the `arbitrary_precision` that other crates turn on, `serde_json` presents a fraction as an object unless it is a
/// `Value` in its shortest form.
fn plain_numbers(value: Value) -> Value {
    match value {
        Value::Number(it) if it.is_f64() => it.as_f64().into(),
        Value::Array(items) => items.into_iter().map(plain_numbers).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, it)| (name, plain_numbers(it))).collect(),
        other => other,
    }
}
