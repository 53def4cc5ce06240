//! Records server spans within the traces that callers propagate. `otlp` exports them.
//!
//! Recording never waits for the exporter: a span that finds the queue full is dropped and counted.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use platform::Clock;
use tokio::sync::Notify;

/// Bounds memory while the collector is unreachable.
const QUEUED_MAX: usize = 16_384;

/// The ids of a sampled W3C `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parent {
    pub trace: [u8; 16],
    pub span: [u8; 8],
}

impl Parent {
    /// `None` if the header is malformed, or its sender does not record the trace.
    fn parse(header: &str) -> Option<Self> {
        let mut parts = header.split('-');
        let [version] = parse_hex::<1>(parts.next()?)?;
        let parent = Self { trace: parse_hex(parts.next()?)?, span: parse_hex(parts.next()?)? };
        let [flags] = parse_hex::<1>(parts.next()?)?;
        let is_valid = version != 0xff && parent.trace != [0; 16] && parent.span != [0; 8];
        (is_valid && flags & 1 == 1).then_some(parent)
    }

    /// Another span of the same trace, if `span` is a valid id.
    pub fn with_span(self, span: Option<&str>) -> Self {
        Self { span: span.and_then(parse_hex).unwrap_or(self.span), ..self }
    }
}

fn parse_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}

/// The value of a span attribute. Never a payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attribute {
    Text(String),
    Number(u64),
}

/// A finished span. It has no children, so its id is drawn only at export.
#[derive(Debug)]
pub struct SpanData {
    pub name: &'static str,
    pub parent: Parent,
    /// Unix time.
    pub end: Duration,
    pub duration: Duration,
    pub attributes: Vec<(&'static str, Attribute)>,
    pub error: Option<String>,
}

/// Spans that await export.
#[derive(Debug, Default)]
pub struct Queue {
    pub spans: Vec<SpanData>,
    pub dropped: usize,
}

/// A node's span recorder. A node without `tracing.endpoint` has none.
#[derive(Debug)]
pub struct Tracer {
    clock: Arc<dyn Clock>,
    sample_percent: u32,
    queue: Mutex<Queue>,
    has_spans: Notify,
}

impl Tracer {
    pub fn new(clock: Arc<dyn Clock>, sample_percent: u32) -> Arc<Self> {
        Arc::new(Self { clock, sample_percent, queue: Mutex::default(), has_spans: Notify::new() })
    }

    /// The parent for spans of this `traceparent`, if they are recorded. Every node decides alike.
    pub fn sample(&self, header: &str) -> Option<Parent> {
        Parent::parse(header)
            .filter(|it| u128::from_be_bytes(it.trace) % 100 < u128::from(self.sample_percent))
    }

    /// Starts a span that began `elapsed` ago.
    pub fn start(self: &Arc<Self>, name: &'static str, parent: Parent, elapsed: Duration) -> Span {
        Span {
            tracer: Arc::clone(self),
            name,
            parent,
            started: self.clock.monotonic().saturating_sub(elapsed),
            attributes: Vec::new(),
            error: None,
            is_finished: false,
        }
    }

    /// Waits until a span has entered the empty queue.
    pub async fn wait_for_spans(&self) {
        self.has_spans.notified().await;
    }

    /// Empties the queue.
    pub fn take(&self) -> Queue {
        std::mem::take(&mut *self.lock())
    }

    fn record(&self, span: SpanData) {
        let mut queue = self.lock();
        if queue.spans.len() >= QUEUED_MAX {
            queue.dropped += 1;
            return;
        }
        queue.spans.push(span);
        if queue.spans.len() == 1 {
            self.has_spans.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An open span. Dropping it without [`Self::finish`] records an unknown outcome.
#[derive(Debug)]
pub struct Span {
    tracer: Arc<Tracer>,
    name: &'static str,
    parent: Parent,
    /// Monotonic time.
    started: Duration,
    attributes: Vec<(&'static str, Attribute)>,
    error: Option<String>,
    is_finished: bool,
}

impl Span {
    pub fn text(mut self, key: &'static str, value: &str) -> Self {
        self.attributes.push((key, Attribute::Text(value.to_owned())));
        self
    }

    pub fn number(mut self, key: &'static str, value: u64) -> Self {
        self.attributes.push((key, Attribute::Number(value)));
        self
    }

    pub fn finish(mut self, error: Option<String>) {
        (self.error, self.is_finished) = (error, true);
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let error =
            if self.is_finished { self.error.take() } else { Some("the outcome is unknown".to_owned()) };
        self.tracer.record(SpanData {
            name: self.name,
            parent: self.parent,
            end: self.tracer.clock.wall(),
            duration: self.tracer.clock.monotonic().saturating_sub(self.started),
            attributes: std::mem::take(&mut self.attributes),
            error,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tracer(percent: u32) -> Arc<Tracer> {
        Tracer::new(Arc::new(platform::real::RealClock::new()), percent)
    }

    fn header(trace: u32) -> String {
        format!("00-{trace:032x}-00000000000000aa-01")
    }

    #[test]
    fn only_valid_and_sampled_contexts_are_recorded() {
        let valid = header(7);
        assert_eq!(tracer(100).sample(&valid).unwrap().span, 0xaa_u64.to_be_bytes());
        let edits = [("-01", "-00"), ("-01", ""), ("aa", "00"), ("aa", "é"), ("7-", "0-"), ("00-", "ff-")];
        for (from, to) in edits {
            assert_eq!(tracer(100).sample(&valid.replacen(from, to, 1)), None, "{from} as {to}");
        }
        let sampled = |percent| (1..=200).filter_map(|id| tracer(percent).sample(&header(id))).count();
        assert_eq!([0, 25, 100].map(sampled), [0, 50, 200]);
    }

    #[test]
    fn a_full_queue_drops_spans_and_an_unfinished_span_is_an_error() {
        let tracer = tracer(100);
        let start = || tracer.start("test", tracer.sample(&header(1)).unwrap(), Duration::ZERO);
        drop(start());
        (0..=QUEUED_MAX).for_each(|_| start().finish(None));
        let Queue { spans, dropped } = tracer.take();
        assert_eq!((spans.len(), dropped), (QUEUED_MAX, 2));
        assert!(spans[0].error.is_some() && spans[1].error.is_none());
    }
}
