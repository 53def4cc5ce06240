//! Generates the HTTP API reference from the OpenAPI document.

use std::collections::BTreeMap;

use serde_json::Value;

const INTRODUCTION: &str = "# HTTP API

<!-- Generated; do not edit. `cargo xtask fix` regenerates it. -->

Every node serves the admin API on its HTTP port (4002 by default). [openapi-v1.json](openapi-v1.json) has the same content with exact limits. The [Durable Functions API](durable-functions-api.md) has its own page.

```sh
curl http://localhost:4002/api/v1/status
```

| Topic | Rule |
|---|---|
| Authentication | `Authorization: Bearer TOKEN` or a client certificate. [Roles](roles.md) lists who may call each route. |
| Requests | Bodies are `application/json`. Unknown fields are rejected. Percent-encode IDs in paths. |
| Responses | Times are RFC 3339 in UTC. Fields may be added, but are never renamed or removed. |
| Errors | A [Problem](#problem) with a stable [error code](errors.md). |
| Paging | Pass a response's `next` as `cursor`, with the same filters. |
";

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace('\n', " ")
}

/// Unwraps an optional reference, which OpenAPI writes as a choice between `null` and the reference.
fn non_null(schema: &Value) -> &Value {
    items(&schema["oneOf"]).find(|it| it["type"] != "null").unwrap_or(schema)
}

fn type_name(schema: &Value) -> String {
    let schema = non_null(schema);
    if let Some(name) = schema["$ref"].as_str().and_then(|it| it.rsplit('/').next()) {
        return format!("[{name}](#{})", name.to_lowercase());
    }
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        Some("array") => format!("array of {}", type_name(&schema["items"])),
        Some("object") => format!("map of {}", type_name(&schema["additionalProperties"])),
        other => other.unwrap_or("any JSON").to_owned(),
    }
}

fn body_type(message: &Value) -> Option<String> {
    entries(&message["content"]).next().map(|(_, content)| type_name(&content["schema"]))
}

fn row(name: &str, is_required: bool, schema: &Value, description: &Value) -> String {
    let required = if is_required { ", required" } else { "" };
    format!("| {name} | {}{required} | {} |\n", type_name(schema), text(description))
}

fn operation_section(method: &str, path: &str, operation: &Value) -> String {
    let about = format!("{} {}", text(&operation["summary"]), text(&operation["description"]));
    let mut section = format!("\n### `{} {path}`\n\n{}\n\n", method.to_uppercase(), about.trim());
    section.extend(body_type(&operation["requestBody"]).map(|body| format!("- Body: {body}\n")));
    for (status, response) in entries(&operation["responses"]).filter(|(status, _)| *status != "default") {
        section += &format!("- {status}: {}\n", body_type(response).as_deref().unwrap_or("no body"));
    }
    for (index, it) in items(&operation["parameters"]).filter(|it| it["in"] != "path").enumerate() {
        if index == 0 {
            section += "\n| Parameter | Type | Description |\n|---|---|---|\n";
        }
        let name = format!("`{}` ({})", text(&it["name"]), text(&it["in"]));
        section += &row(&name, it["required"] == true, &it["schema"], &it["description"]);
    }
    section
}

fn schema_section(name: &str, schema: &Value) -> String {
    let mut section = format!("\n### {name}\n\n{}\n\n", text(&schema["description"]));
    let values: Vec<String> = items(&schema["enum"]).map(|it| format!("`{}`", text(it))).collect();
    if !values.is_empty() {
        return format!("{section}One of {}.\n", values.join(", "));
    }
    section += "| Field | Type | Description |\n|---|---|---|\n";
    for (field, it) in entries(&schema["properties"]) {
        let is_required = items(&schema["required"]).any(|required| required == field);
        let description = it.get("description").unwrap_or(&non_null(it)["description"]);
        section += &row(&format!("`{field}`"), is_required, it, description);
    }
    section
}

#[test]
fn the_http_api_page_is_fresh() {
    let document: Value = serde_json::from_str(http_api::document()).unwrap();
    let mut by_tag: BTreeMap<String, String> = BTreeMap::new();
    for (path, item) in entries(&document["paths"]) {
        for (method, operation) in entries(item) {
            *by_tag.entry(text(&operation["tags"][0])).or_default() +=
                &operation_section(method, path, operation);
        }
    }
    let mut page = INTRODUCTION.to_owned();
    page.extend(by_tag.iter().map(|(tag, sections)| format!("\n## Operations: {tag}\n{sections}")));
    page += "\n## Schemas\n";
    page.extend(entries(&document["components"]["schemas"]).map(|(name, it)| schema_section(name, it)));
    runtime::testing::docs::assert_fresh("docs/reference/http-api.md", &page);
}
