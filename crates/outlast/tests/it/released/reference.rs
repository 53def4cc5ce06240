//! Released routes, JSON fields, metrics, error codes and chart values still exist.
//!
//! The tests read the generated files in `docs/reference`, which unit tests keep equal to the code.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::{assert_supported, released};

fn reference(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    std::fs::read_to_string(path).expect("the reference file exists")
}

fn assert_contains_released(name: &str, current: &BTreeSet<String>) {
    assert_supported(&released(name, || current.clone()), |line| current.contains(line));
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.to_string().replace('"', "").replace("#/components/schemas/", "")
}

/// Adds a line for the type of `schema` and for each of its fields and enum values.
fn describe_schema(name: &str, schema: &Value, lines: &mut BTreeSet<String>) {
    let kind = schema.get("$ref").or(schema.get("type"));
    lines.insert(kind.map_or_else(|| name.to_owned(), |kind| format!("{name}: {}", text(kind))));
    lines.extend(elements(&schema["enum"]).map(|value| format!("{name} = {value}")));
    for (field, inner) in members(&schema["properties"]) {
        // A field that becomes required breaks requests; one that becomes optional breaks readers.
        let optional = if elements(&schema["required"]).any(|it| it == field) { "" } else { "?" };
        describe_schema(&format!("{name}.{field}{optional}"), inner, lines);
    }
    for inner in [&schema["items"], &schema["additionalProperties"]].into_iter().filter(|it| it.is_object()) {
        describe_schema(&format!("{name}[]"), inner, lines);
    }
    for inner in ["allOf", "anyOf", "oneOf"].iter().flat_map(|key| elements(&schema[key])) {
        describe_schema(name, inner, lines);
    }
}

fn describe_api(document: &Value) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (path, operations) in members(&document["paths"]) {
        for (method, operation) in members(operations) {
            let id = text(&operation["operationId"]);
            lines.insert(format!("{id} {} {path}", method.to_uppercase()));
            for parameter in elements(&operation["parameters"]) {
                let name = format!("{id} {} {}", text(&parameter["in"]), text(&parameter["name"]));
                describe_schema(&name, &parameter["schema"], &mut lines);
            }
            for (_, body) in members(&operation["requestBody"]["content"]) {
                describe_schema(&format!("{id} request"), &body["schema"], &mut lines);
            }
            for (status, response) in members(&operation["responses"]) {
                let body = members(&response["content"]).next().map_or(&Value::Null, |(_, body)| body);
                describe_schema(&format!("{id} response {status}"), &body["schema"], &mut lines);
            }
        }
    }
    for (name, schema) in members(&document["components"]["schemas"]) {
        describe_schema(name, schema, &mut lines);
    }
    lines
}

#[test]
fn released_routes_and_json_fields_exist() {
    for api in ["v1", "durable-functions"] {
        let document = serde_json::from_str(&reference(&format!("openapi-{api}.json"))).unwrap();
        assert_contains_released(&format!("http-{api}.txt"), &describe_api(&document));
    }
}

#[test]
fn released_metrics_keep_their_types_and_labels() {
    let mut metrics = BTreeSet::new();
    for row in reference("metrics.md").replace('`', "").lines().filter(|row| row.starts_with("| outlast_")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        metrics.extend(cells[3].split(", ").map(|label| format!("{}{{{label}}} {}", cells[1], cells[2])));
    }
    assert_contains_released("metrics.txt", &metrics);
}

#[test]
fn released_error_codes_exist() {
    let page = reference("errors.md");
    let words =
        page.lines().filter(|line| line.starts_with('#')).flat_map(|heading| heading.split([' ', ':']));
    let codes = words.filter(|word| word.starts_with("OL-")).map(str::to_owned).collect();
    assert_contains_released("error-codes.txt", &codes);
}

#[test]
fn released_chart_values_exist() {
    let (values, mut path) = (reference("../../deploy/helm/outlast/values.yaml"), Vec::new());
    let mut keys = BTreeSet::new();
    for (key, _) in values.lines().filter_map(|line| line.split('#').next()?.split_once(':')) {
        path.truncate((key.len() - key.trim_start().len()) / 2);
        path.push(key.trim_start());
        keys.insert(path.join("."));
    }
    assert_contains_released("chart-values.txt", &keys);
}
