//! The OpenAPI 3.1 document of the admin API, and an HTML summary of it.
//!
//! The server embeds the checked-in document. A test derives it from the handlers, and fails if it is stale.

#[cfg(test)]
pub(super) mod derive;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::LazyLock;

use serde::Deserialize;
use serde::de::IgnoredAny;

/// The OpenAPI document as JSON.
pub fn document() -> &'static str {
    static DOCUMENT: &str = include_str!("../../openapi-v1.json");
    DOCUMENT.trim_end()
}

/// The parts of the document that this module reads.
#[derive(Deserialize)]
struct Outline {
    /// Operations by path and lower-case method.
    paths: BTreeMap<String, BTreeMap<String, Operation>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Operation {
    summary: String,
    parameters: Vec<Parameter>,
    request_body: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Parameter {
    #[serde(rename = "in")]
    location: String,
}

static OUTLINE: LazyLock<Outline> =
    LazyLock::new(|| serde_json::from_str(document()).expect("the embedded document is valid"));

fn operation(method: &str, path: &str) -> Option<&'static Operation> {
    OUTLINE.paths.get(path)?.get(&method.to_ascii_lowercase())
}

/// The parts of a request that a mutating operation does not read.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(super) struct UnusedInput {
    pub(super) query: bool,
    pub(super) body: bool,
}

/// Both flags are false for reads and for routes outside the admin API.
pub(super) fn unused_input(method: &str, route: &str) -> UnusedInput {
    let found = (method != "GET").then(|| operation(method, route)).flatten();
    found.map_or_else(UnusedInput::default, |operation| UnusedInput {
        query: operation.parameters.iter().all(|parameter| parameter.location != "query"),
        body: operation.request_body.is_none(),
    })
}

/// Renders the document as an HTML page without scripts.
pub(super) fn page() -> String {
    let mut page = "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>Outlast API</title>\
        <h1>Outlast API</h1><p>The full description, for tools: <a href=\"openapi.json\">openapi.json</a>.</p><dl>"
        .to_owned();
    for path in OUTLINE.paths.keys() {
        for method in ["GET", "POST", "PUT", "DELETE"] {
            let Some(Operation { summary, .. }) = operation(method, path) else { continue };
            let _infallible =
                write!(page, "<dt><code>{method} {}</code></dt><dd>{}</dd>", escaped(path), escaped(summary));
        }
    }
    page.push_str("</dl></html>\n");
    page
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
