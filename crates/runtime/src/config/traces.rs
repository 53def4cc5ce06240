//! `[tracing]`, and the standard `OTEL_*` variables that supply its defaults.
//!
//! Those variables may be meant for another program, so an unusable one is a warning and never fails startup.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use platform::Clock;

use super::load::Origin;
use super::typed::Read;
use super::value::Value;
use crate::observe::traces::Tracer;

pub(super) const PROTOCOLS: &[&str] = &["http/protobuf", "grpc"];
const HTTP_PATH: &str = "/v1/traces";
const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/// How spans are sent to the collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtlpProtocol {
    /// Protobuf over HTTP/1.1, usually on port 4318.
    Http,
    /// Usually on port 4317.
    Grpc,
}

/// `[tracing]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tracing {
    /// `tracing.endpoint`
    pub endpoint: Option<String>,
    /// `tracing.protocol`
    pub protocol: OtlpProtocol,
    /// `tracing.sample_percent`
    pub sample_percent: u32,
    /// `NAME=VALUE` pairs from the environment, then `tracing.resource`. The last of a name wins.
    pub resource: Vec<String>,
    /// `OTEL_EXPORTER_OTLP_HEADERS`, marked as sensitive.
    pub headers: HeaderMap,
    /// Names of the `OTEL_*` variables that could not be used.
    pub ignored_variables: Vec<String>,
}

impl Tracing {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            endpoint: Some(read.text("tracing.endpoint")).filter(|it| it != "none"),
            protocol: if read.text("tracing.protocol") == "grpc" {
                OtlpProtocol::Grpc
            } else {
                OtlpProtocol::Http
            },
            sample_percent: read.count("tracing.sample_percent"),
            resource: read.texts("tracing.resource"),
            headers: HeaderMap::new(),
            ignored_variables: Vec::new(),
        }
    }

    /// Where export requests go; `None` if tracing is off.
    pub fn url(&self) -> Option<Uri> {
        let mut url = parse_endpoint(self.endpoint.as_deref()?)?;
        match self.protocol {
            OtlpProtocol::Grpc => url.set_path(GRPC_PATH),
            OtlpProtocol::Http if url.path() == "/" => url.set_path(HTTP_PATH),
            OtlpProtocol::Http => {}
        }
        url.as_str().parse().ok()
    }

    /// A span recorder, if tracing is on.
    pub fn tracer(&self, clock: &Arc<dyn Clock>) -> Option<Arc<Tracer>> {
        self.endpoint.is_some().then(|| Tracer::new(Arc::clone(clock), self.sample_percent))
    }

    /// The first invalid setting and the reason.
    pub(super) fn complaint(&self) -> Option<(&'static str, String)> {
        if self.endpoint.is_some() && self.url().is_none() {
            let why =
                "expected a URL like http://collector:4318; credentials belong in OTEL_EXPORTER_OTLP_HEADERS";
            return Some(("tracing.endpoint", why.to_owned()));
        }
        let invalid = self.resource.iter().find(|pair| !pair.contains('='))?;
        Some(("tracing.resource", format!("{invalid:?} is not NAME=VALUE")))
    }
}

fn parse_endpoint(text: &str) -> Option<url::Url> {
    let url = url::Url::parse(text).ok()?;
    let is_http = ["http", "https"].contains(&url.scheme()) && url.as_str().parse::<Uri>().is_ok();
    (is_http && url.username().is_empty() && url.password().is_none()).then_some(url)
}

/// The `OTEL_*` variables of the process.
#[derive(Default)]
pub(super) struct OtelVariables {
    values: BTreeMap<String, String>,
    ignored: Vec<String>,
}

impl std::fmt::Debug for OtelVariables {
    /// Omits the values, which may be credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.values.keys()).finish()
    }
}

impl OtelVariables {
    pub(super) fn add(&mut self, name: &str, value: &str) {
        if name.starts_with("OTEL_") && !value.trim().is_empty() {
            self.values.insert(name.to_owned(), value.trim().to_owned());
        }
    }

    /// The name and value of an exporter option. The variable for traces overrides the general one.
    fn exporter_option(&self, option: &str) -> Option<(String, String)> {
        let names = [format!("OTEL_EXPORTER_OTLP_TRACES_{option}"), format!("OTEL_EXPORTER_OTLP_{option}")];
        names.into_iter().find_map(|name| self.values.get(&name).cloned().map(|value| (name, value)))
    }

    /// Values that replace the built-in defaults.
    pub(super) fn defaults(&mut self) -> Vec<(&'static str, (Value, Origin))> {
        let is_off = self.values.get("OTEL_SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
            || self.values.get("OTEL_TRACES_EXPORTER").is_some_and(|it| !it.contains("otlp"));
        let mut found = Vec::new();
        if let Some((name, mut url)) = self.exporter_option("ENDPOINT").filter(|_| !is_off) {
            if !name.contains("TRACES") {
                url = format!("{}{HTTP_PATH}", url.trim_end_matches('/'));
            }
            found.push(("tracing.endpoint", parse_endpoint(&url).is_some(), name, url));
        }
        if let Some((name, protocol)) = self.exporter_option("PROTOCOL") {
            found.push(("tracing.protocol", PROTOCOLS.contains(&protocol.as_str()), name, protocol));
        }
        let mut defaults = Vec::new();
        for (key, is_valid, name, value) in found {
            if is_valid {
                defaults.push((key, (Value::Text(value), Origin::Variable(name))));
            } else {
                self.ignored.push(name);
            }
        }
        defaults
    }

    /// Adds the headers and resource attributes.
    pub(super) fn apply(mut self, tracing: &mut Tracing) {
        if let Some((name, list)) = self.exporter_option("HEADERS") {
            let header = |(name, value): (&str, String)| {
                let mut value = HeaderValue::from_str(&value).ok()?;
                value.set_sensitive(true);
                Some((name.parse::<HeaderName>().ok()?, value))
            };
            match list.split_terminator(',').map(|it| header(parse_pair(it)?)).collect::<Option<HeaderMap>>()
            {
                Some(headers) => tracing.headers = headers,
                None => self.ignored.push(name),
            }
        }
        let list = self.values.get("OTEL_RESOURCE_ATTRIBUTES").map_or("", String::as_str);
        let service = self.values.get("OTEL_SERVICE_NAME").map(|name| ("service.name", name.clone()));
        let pairs = list.split(',').filter_map(parse_pair).chain(service);
        let configured = std::mem::take(&mut tracing.resource);
        tracing.resource = pairs.map(|(name, value)| format!("{name}={value}")).chain(configured).collect();
        tracing.ignored_variables = self.ignored;
    }
}

fn parse_pair(text: &str) -> Option<(&str, String)> {
    let (name, value) = text.split_once('=')?;
    Some((name.trim(), percent_decode_str(value.trim()).decode_utf8_lossy().into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Loader, Profile};

    fn load(variables: &str) -> Option<Tracing> {
        let pairs = variables.split(' ').filter_map(|it| it.split_once('='));
        let loader =
            Loader::new(Profile::Serve).environment(pairs.map(|(a, b)| (a.to_owned(), b.to_owned())));
        loader.load().ok().map(|it| it.config.tracing)
    }

    #[test]
    fn settings_override_the_standard_variables() {
        assert_eq!(load("").unwrap().url(), None);
        for (more, url) in [
            ("", Some("http://a/otlp/v1/traces")),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=https://b/in", Some("https://b/in")),
            ("OUTLAST_TRACING__ENDPOINT=http://c:1", Some("http://c:1/v1/traces")),
            ("OUTLAST_TRACING__ENDPOINT=none", None),
            ("OTEL_SDK_DISABLED=true", None),
            ("OTEL_TRACES_EXPORTER=none", None),
        ] {
            let tracing = load(&format!("OTEL_EXPORTER_OTLP_ENDPOINT=http://a/otlp/ {more}")).unwrap();
            assert_eq!(tracing.url().map(|it| it.to_string()).as_deref(), url, "{more}");
        }
    }

    #[test]
    fn an_invalid_setting_is_an_error_but_an_invalid_standard_variable_is_ignored() {
        for url in ["a:4317", "ftp://a", "https://user:password@a"] {
            assert_eq!(load(&format!("OUTLAST_TRACING__ENDPOINT={url}")), None);
            let tracing = load(&format!("OTEL_EXPORTER_OTLP_ENDPOINT={url}")).unwrap();
            assert_eq!((tracing.url(), tracing.ignored_variables.len()), (None, 1));
        }
    }

    #[test]
    fn headers_are_decoded_and_never_printed() {
        let tracing = load("OTEL_EXPORTER_OTLP_HEADERS=Authorization=Basic%20hunter2==,a=b").unwrap();
        assert_eq!(tracing.headers["authorization"], "Basic hunter2==");
        assert!(!format!("{tracing:?}").contains("hunter2"));
    }
}
