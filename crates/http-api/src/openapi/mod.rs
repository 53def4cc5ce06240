//! The OpenAPI 3.1 document of the admin API, and an HTML summary of it.
//!
//! The server embeds the checked-in document. A test derives it from the declarations, and fails if it is stale.

#[cfg(test)]
pub(super) mod derive;
#[cfg(test)]
pub(super) mod operation;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::LazyLock;

use serde::Deserialize;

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

#[derive(Deserialize)]
struct Operation {
    summary: String,
}

static OUTLINE: LazyLock<Outline> =
    LazyLock::new(|| serde_json::from_str(document()).expect("the embedded document is valid"));

fn operation(method: &str, path: &str) -> Option<&'static Operation> {
    OUTLINE.paths.get(path)?.get(&method.to_ascii_lowercase())
}

/// Renders the document as an HTML page without scripts.
pub(super) fn page() -> String {
    let mut page = "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>Outlast API</title>\
        <h1>Outlast API</h1><p>The full description, for tools: <a href=\"openapi.json\">openapi.json</a>.</p><dl>"
        .to_owned();
    for path in OUTLINE.paths.keys() {
        for method in ["GET", "POST", "PUT", "DELETE"] {
            let Some(Operation { summary }) = operation(method, path) else { continue };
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
