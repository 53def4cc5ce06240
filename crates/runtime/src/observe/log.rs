//! Writes logs to standard error, as human-readable text or JSON lines.
//!
//! Each warning and error carries a `code`. Control characters are escaped, because lines include
//! caller-supplied text. A line has the fields of its event, and none of a span.
//!
//! Log a fault where it is handled. A rejected request is a normal response and is not logged as an error.

use std::fmt;
use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, Registry};

use super::log_filter::filter;
use super::log_settings::{Color, Format, Log};
use crate::observe::log_rate_limit::LogRateLimiter;
use crate::observe::relay::Relay;
use crate::observe::rfc3339;

/// Where standard error goes, as the binary sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// A file or another program.
    Piped,
    /// A terminal.
    Terminal,
    /// A terminal with `NO_COLOR` set.
    TerminalWithoutColor,
}

/// Supplies the Unix time for each line.
pub type WallClock = Box<dyn Fn() -> Duration + Send + Sync>;

/// Failure to initialise logging.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// `log.level` is not a filter.
    #[error(
        "log.level: `{0}` is neither a level (`error`, `warn`, `info`, `debug`, `trace`) nor a filter such as `info,node=debug`"
    )]
    Level(String),
    /// A global subscriber is already installed.
    #[error("logging is already initialised")]
    Twice,
    /// The writer thread could not be started.
    #[error("cannot start the logging thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// Installs the process-wide subscriber. Call once.
pub fn install(config: &Log, output: Output, clock: WallClock) -> Result<(), Error> {
    let filter = filter(&config.level).ok_or_else(|| Error::Level(config.level.clone()))?;
    let lines = Lines {
        rate_limiter: Mutex::default(),
        style: style(config, output),
        clock,
        output: Arc::new(Relay::to(std::io::stderr())?),
    };
    let subscriber = Registry::default().with(filter).with(lines);
    tracing::subscriber::set_global_default(subscriber).map_err(|_| Error::Twice)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    Json,
    Plain,
    Colored,
}

fn style(config: &Log, output: Output) -> Style {
    let human = match config.format {
        Format::Auto => output != Output::Piped,
        Format::Human => true,
        Format::Json => false,
    };
    let colored = match config.color {
        Color::Auto => output == Output::Terminal,
        Color::Always => true,
        Color::Never => false,
    };
    match (human, colored) {
        (false, _) => Style::Json,
        (true, false) => Style::Plain,
        (true, true) => Style::Colored,
    }
}

/// Turns events into lines.
struct Lines<W> {
    style: Style,
    clock: WallClock,
    output: W,
    rate_limiter: Mutex<LogRateLimiter>,
}

impl<S: Subscriber, W: for<'a> MakeWriter<'a> + 'static> Layer<S> for Lines<W> {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let (Level::WARN | Level::INFO, Some(Value::String(code))) =
            (*event.metadata().level(), fields.0.get("code"))
        {
            let admitted =
                self.rate_limiter.lock().unwrap_or_else(PoisonError::into_inner).admit(code, (self.clock)());
            let Some(left_out) = admitted else { return };
            fields.0.extend((left_out > 0).then(|| ("left_out".to_owned(), left_out.into())));
        }
        let line = self.line(*event.metadata().level(), event.metadata().target(), fields);
        // A logging failure must not stop the node.
        let _unwritten = self.output.make_writer().write_all(line.as_bytes());
    }
}

impl<W> Lines<W> {
    fn line(&self, level: Level, target: &str, mut fields: Fields) -> String {
        let time = rfc3339::since_1970((self.clock)());
        let code = fields.take("code");
        let message = fields.take("message");
        match self.style {
            Style::Json => json_line(&time, level, target, [("code", code), ("msg", message)], fields),
            Style::Plain => human_line(&time, level, false, [code, message], &fields),
            Style::Colored => human_line(&time, level, true, [code, message], &fields),
        }
    }
}

fn json_line(time: &str, level: Level, target: &str, first: [(&str, Value); 2], fields: Fields) -> String {
    let mut object = Map::new();
    object.insert("ts".to_owned(), Value::from(time));
    object.insert("level".to_owned(), Value::from(level.as_str().to_lowercase()));
    for (name, value) in first {
        if !value.is_null() {
            object.insert(name.to_owned(), value);
        }
    }
    object.insert("target".to_owned(), Value::from(target));
    for (name, value) in fields.0 {
        object.entry(name).or_insert(value);
    }
    let mut line = Value::Object(object).to_string();
    line.push('\n');
    line
}

fn human_line(time: &str, level: Level, colored: bool, first: [Value; 2], fields: &Fields) -> String {
    let (on, off) = match (colored, level) {
        (false, _) => ("", ""),
        (true, Level::ERROR) => ("\x1b[31m", "\x1b[0m"),
        (true, Level::WARN) => ("\x1b[33m", "\x1b[0m"),
        (true, Level::INFO) => ("\x1b[32m", "\x1b[0m"),
        (true, _) => ("\x1b[2m", "\x1b[0m"),
    };
    let mut line = format!("{time} {on}{level:>5}{off}");
    for value in first {
        if let Some(text) = as_text(&value) {
            push_safely(&mut line, &text);
        }
    }
    for (name, value) in &fields.0 {
        let text = as_text(value).unwrap_or_default();
        let quoted = text.is_empty() || text.contains([' ', '"', '=']);
        push_safely(&mut line, &if quoted { format!("{name}={text:?}") } else { format!("{name}={text}") });
    }
    line.push('\n');
    line
}

fn as_text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => Some(value.to_string()),
    }
}

/// Adds a word after a space, control characters escaped: an instance id must not move the cursor.
fn push_safely(line: &mut String, text: &str) {
    line.push(' ');
    for character in text.chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
}

/// Longer fields are truncated, so that caller-supplied text cannot fill the log disk.
const FIELD_CHARS_MAX: usize = 4_096;

/// An event's fields, ordered by name.
#[derive(Debug, Default)]
struct Fields(std::collections::BTreeMap<String, Value>);

impl Fields {
    fn take(&mut self, name: &str) -> Value {
        self.0.remove(name).unwrap_or(Value::Null)
    }

    fn put(&mut self, field: &Field, value: impl Into<Value>) {
        let mut value = value.into();
        if let Value::String(text) = &mut value
            && let Some((end, _)) = text.char_indices().nth(FIELD_CHARS_MAX)
        {
            text.replace_range(end.., "…");
        }
        self.0.insert(field.name().to_owned(), value);
    }
}

impl Visit for Fields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.put(field, with_causes(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format!("{value:?}"));
    }
}

/// Formats an error and its causes on one line.
pub fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::observe::codes;

    #[derive(Clone, Default)]
    struct Captured(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().expect("no writer panics").write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn captured(style: Style, log: impl FnOnce()) -> String {
        let output = Captured::default();
        let writer = output.clone();
        let clock: WallClock = Box::new(|| Duration::from_millis(1_700_000_000_123));
        let lines = Lines { rate_limiter: Mutex::default(), style, clock, output: move || writer.clone() };
        tracing::subscriber::with_default(Registry::default().with(lines), log);
        let bytes = output.0.lock().expect("no writer panics").clone();
        String::from_utf8(bytes).expect("lines are text")
    }

    #[test]
    fn json_line_has_time_level_code_and_fields() {
        let line = captured(Style::Json, || {
            tracing::warn!(code = codes::PORT_SKIPPED.id, hub = "orders", partition = 4_u64, "port taken");
        });
        let found: Value = serde_json::from_str(&line).expect("a line is one JSON object");
        assert_eq!(found["ts"], "2023-11-14T22:13:20.123Z");
        assert_eq!(found["level"], "warn");
        assert_eq!(found["code"], "OL-1020");
        assert_eq!(found["msg"], "port taken");
        assert_eq!(found["hub"], "orders");
        assert_eq!(found["partition"], 4);
    }

    #[test]
    fn long_fields_are_truncated_and_repeated_warnings_suppressed() {
        let name = "ä".repeat(2 * FIELD_CHARS_MAX);
        let lines = captured(Style::Json, || {
            (0..600).for_each(|_| tracing::info!(code = codes::NO_WORKER.id, name, "nobody has it"));
        });
        assert_eq!(lines.lines().count(), 512);
        assert!(lines.lines().all(|line| line.matches('ä').count() == FIELD_CHARS_MAX));
    }

    #[test]
    fn human_format_escapes_caller_supplied_control_characters() {
        let line = captured(Style::Plain, || {
            tracing::info!(instance = "a\x1b[2Jb", name = "two words", "started {}", "x\ny");
        });
        assert_eq!(
            line,
            "2023-11-14T22:13:20.123Z  INFO started x\\ny instance=a\\u{1b}[2Jb name=\"two words\"\n"
        );
    }

    #[test]
    fn colours_are_for_terminals_only() {
        let config = Log { format: Format::Auto, level: "info".to_owned(), color: Color::Auto };
        assert_eq!(style(&config, Output::Terminal), Style::Colored);
        assert_eq!(style(&config, Output::TerminalWithoutColor), Style::Plain);
        assert_eq!(style(&config, Output::Piped), Style::Json);
        let human = Log { format: Format::Human, ..config.clone() };
        assert_eq!(style(&human, Output::Piped), Style::Plain);
    }

    #[test]
    fn misspelt_level_is_rejected_instead_of_suppressing_all_logs() {
        assert!(["info", "WARN", "info,server::peers=debug"].into_iter().all(|text| filter(text).is_some()));
        assert!(["warning", "info,verbose", "server=loud"].into_iter().all(|text| filter(text).is_none()));
    }
}
