//! Converts recorded spans to OTLP messages.

use std::collections::BTreeMap;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use prost::Message as _;
use runtime::config::Config;
use runtime::observe::traces::{Attribute, SpanData};

/// Sampled, with a parent that is known to be remote.
const FLAGS: u32 = 0x301;

/// Describes this node. `tracing.resource` overrides the derived attributes.
pub(super) fn resource(config: &Config, node: &str) -> Resource {
    let level = |depth: usize| config.location.fault_domain.split('/').nth(depth).unwrap_or_default();
    let mut all = BTreeMap::from([
        ("service.name", "outlast"),
        ("service.version", outlast_proto::VERSION),
        ("service.instance.id", node),
        ("cloud.region", level(1)),
        ("cloud.availability_zone", level(2)),
        ("outlast.site", config.location.site.as_str()),
    ]);
    all.extend(config.tracing.resource.iter().filter_map(|pair| pair.split_once('=')));
    all.retain(|_, value| !value.is_empty());
    let attributes = all.into_iter().map(|(key, value)| attribute(key, &Attribute::Text(value.to_owned())));
    Resource { attributes: attributes.collect(), ..Resource::default() }
}

/// An encoded export request. Span ids count up from the random `seed`.
pub(super) fn request(resource: Resource, spans: &[SpanData], seed: u64) -> Vec<u8> {
    let scope = InstrumentationScope { name: "outlast".to_owned(), ..InstrumentationScope::default() };
    let spans = spans.iter().zip(seed / 2 + 1..).map(|(data, id)| span(data, id)).collect();
    let scope_spans = vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }];
    let resource_spans =
        vec![ResourceSpans { resource: Some(resource), scope_spans, ..ResourceSpans::default() }];
    ExportTraceServiceRequest { resource_spans }.encode_to_vec()
}

fn span(data: &SpanData, id: u64) -> Span {
    let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    Span {
        trace_id: data.parent.trace.to_vec(),
        span_id: id.to_le_bytes().to_vec(),
        parent_span_id: data.parent.span.to_vec(),
        flags: FLAGS,
        name: data.name.to_owned(),
        kind: SpanKind::Internal.into(),
        start_time_unix_nano: nanos(data.end.saturating_sub(data.duration)),
        end_time_unix_nano: nanos(data.end),
        attributes: data.attributes.iter().map(|(key, value)| attribute(key, value)).collect(),
        status: data.error.clone().map(|message| Status { message, code: StatusCode::Error.into() }),
        ..Span::default()
    }
}

fn attribute(key: &str, value: &Attribute) -> KeyValue {
    let value = match value {
        Attribute::Text(text) => Value::StringValue(text.clone()),
        Attribute::Number(number) => Value::IntValue(i64::try_from(*number).unwrap_or(i64::MAX)),
    };
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}
