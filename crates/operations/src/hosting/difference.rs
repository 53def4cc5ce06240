//! Lists the fields that a change of a service affects, without the values that may be secret.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::services::{ChangeService, Definition, Service, ServiceVersion};

use super::definition;

/// Each changed field as `name old -> new`, or as `name new` for a new service.
pub(super) fn describe(known: Option<&Service>, change: &ChangeService) -> String {
    let old = known.and_then(Service::definition).cloned().unwrap_or_else(definition::defaults);
    let new = change.definition.as_deref().unwrap_or(&old);
    let (mut before, mut after) = (fields(&old), fields(new));
    if let Some(known) = known {
        before.extend(placement(known.instances, &known.labels));
    }
    after.extend(placement(change.instances, &change.labels));
    let mut parts = Vec::new();
    for name in changed(&before, &after) {
        let [from, to] = [before.get(name), after.get(name)]
            .map(|it| it.filter(|text| !text.is_empty()).map_or("none", String::as_str));
        parts.push(if known.is_some() { format!("{name} {from} -> {to}") } else { format!("{name} {to}") });
    }
    for name in changed(&old.environment, &new.environment) {
        parts.push(match (old.environment.contains_key(name), new.environment.contains_key(name)) {
            (false, _) => format!("env.{name} added"),
            (true, true) => format!("env.{name} changed"),
            (true, false) => format!("env.{name} removed"),
        });
    }
    let [old_url, new_url] = [&old, new].map(|it| it.artifact.as_ref().map(|artifact| &artifact.url));
    if old_url != new_url && before.get("artifact") == after.get("artifact") {
        parts.push("artifact query changed".to_owned());
    }
    parts.join(", ")
}

fn changed<'a>(
    before: &'a BTreeMap<String, String>,
    after: &'a BTreeMap<String, String>,
) -> BTreeSet<&'a String> {
    before.keys().chain(after.keys()).filter(|name| before.get(*name) != after.get(*name)).collect()
}

fn placement(instances: i32, labels: &BTreeMap<String, String>) -> Vec<(String, String)> {
    let labels = labels.iter().map(|(name, value)| (format!("labels.{name}"), value.clone()));
    labels.chain([("instances".to_owned(), instances.to_string())]).collect()
}

fn fields(definition: &Definition) -> BTreeMap<String, String> {
    let shown =
        definition::describe(&ServiceVersion { definition: definition.clone(), ..ServiceVersion::default() });
    // Without `..`, so that a new field cannot be left out.
    let Definition {
        hub,
        app,
        working_dir,
        port,
        start_timeout_ms,
        stop_timeout_ms,
        secrets,
        command: _,
        environment: _,
        probe: _,
        artifact: _,
        memory_bytes: _,
    } = definition.clone();
    let fields = [
        ("command", shown.command_line()),
        ("hub", hub),
        ("app", app),
        ("working_dir", working_dir),
        ("port", port.to_string()),
        ("probe", shown.probe),
        ("artifact", shown.artifact.unwrap_or_default()),
        ("sha256", shown.sha256.unwrap_or_default()),
        ("memory", shown.memory.unwrap_or_default()),
        ("start_timeout", format!("{:?}", Duration::from_millis(start_timeout_ms))),
        ("stop_timeout", format!("{:?}", Duration::from_millis(stop_timeout_ms))),
    ];
    let secrets = secrets.into_iter().map(|(name, file)| (format!("secrets.{name}"), file));
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(secrets).collect()
}
