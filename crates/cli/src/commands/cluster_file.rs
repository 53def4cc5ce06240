//! Reads a cluster file. Its keys take what the flags of the same names take, which the API's fields do not always.

use std::path::Path;

use runtime::observe::codes;
use toml::{Table, Value};

use crate::args::{duration, text_file};
use crate::failed::{Exit, Failed};

/// What the catalog does not store about a hub, and where it is configured.
const ELSEWHERE: [(&str, &str); 4] = [
    ("retention", "use the node setting `hubs.retention`"),
    ("events", "use the node settings under `[events]`"),
    ("schedules", "schedules are data of the hub; use `outlast schedule create`"),
    ("follow_workers", "move it to the hub's `lease` table"),
];

pub(super) fn read(file: &Path) -> Result<api::Specification, Failed> {
    let text = if file == Path::new("-") { text_file::read_stdin() } else { text_file::read(file) };
    text.map_err(|error| error.to_string()).and_then(|text| parse(&text)).map_err(|why| {
        Failed::new(
            Exit::Usage,
            &codes::BODY_INVALID,
            format!("cannot read {}: {}", file.display(), why.trim_end()),
        )
    })
}

fn parse(text: &str) -> Result<api::Specification, String> {
    let written: Value = toml::from_str(text).map_err(|error| error.to_string())?;
    let mut value = written.clone();
    convert(&[], &mut value)?;
    // Decoding the text itself gives errors with line numbers.
    let specification = if value == written { toml::from_str(text) } else { value.try_into() };
    specification.map_err(|error: toml::de::Error| error.to_string())
}

/// Converts the value at `path`, and all below it, to the API's form.
fn convert(path: &[&str], value: &mut Value) -> Result<(), String> {
    match (path, &mut *value) {
        (_, Value::Datetime(time)) => *value = Value::String(time.to_string()),
        (
            ["hubs", _, "max_work_item"]
            | ["hubs", _, "activities", _, "rate" | "timeout"]
            | ["hubs", _, "lease", "failover_timeout" | "silence_max"]
            | ["hubs", _, "recovery", "quorum_loss_wait"]
            | ["services", _, "run", "memory" | "start_timeout" | "stop_timeout"],
            Value::Integer(number),
        ) => *value = Value::String(number.to_string()),
        (_, Value::Table(table)) => {
            for (key, value) in table.iter_mut() {
                convert(&[path, &[key.as_str()]].concat(), value)?;
            }
            convert_keys(path, table).map_err(|why| format!("{}.{why}", path.join(".")))?;
        }
        _ => {}
    }
    Ok(())
}

fn convert_keys(path: &[&str], table: &mut Table) -> Result<(), String> {
    match path {
        ["backup"] | ["hubs", _, "backup"] => convert_duration(table, "keep", "keep_days", duration::days),
        ["hubs", _, "lease", "failback" | "fail_back"] => {
            if !table.contains_key("times_a_day") {
                table.entry("per_day").or_insert(Value::Integer(1));
            }
            if table.get("per_day") == Some(&Value::Integer(0)) && !table.contains_key("after") {
                table.entry("stable_seconds").or_insert(Value::Integer(0));
            }
            convert_duration(table, "after", "stable_seconds", duration::seconds)?;
            table.contains_key("stable_seconds").then_some(()).ok_or_else(|| "after is required".to_owned())
        }
        ["hubs", _] => {
            let misplaced = ELSEWHERE.into_iter().find(|(key, _)| table.contains_key(*key));
            misplaced.map_or(Ok(()), |(key, advice)| Err(format!("{key}: {advice}")))
        }
        _ => Ok(()),
    }
}

fn convert_duration(
    table: &mut Table,
    key: &str,
    field: &str,
    parse: fn(&str) -> Result<u32, String>,
) -> Result<(), String> {
    let number = match table.remove(key) {
        None => return Ok(()),
        Some(Value::String(text)) => parse(&text),
        Some(Value::Integer(seconds)) => parse(&seconds.to_string()),
        Some(other) => Err(format!("expected a duration, found {}", other.type_str())),
    };
    let number = number.map_err(|why| format!("{key}: {why}"))?;
    match table.insert(field.to_owned(), Value::Integer(number.into())) {
        Some(_) => Err(format!("{key}: {field} is its earlier name; give only one")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    const REFERENCE: &str = include_str!("../../../../docs/reference/cluster-file.md");

    #[test]
    fn current_and_earlier_keys_send_the_released_fields() {
        let current = "two_person_approval = true
            [hubs.a]
            accept_one_domain = true
            backup = { to = 'u', keep = '2w' }
            lease.failover_timeout = 5
            lease.failback = { after = 00:10:00, probe_url = 'p', require_approval = true }";
        let earlier = "second_person = true
            [hubs.a]
            one_domain_is_fine = true
            backup = { to = 'u', keep_days = 14 }
            lease.silence_max = '5'
            lease.fail_back = { stable_seconds = 600, times_a_day = 1, ask = 'p', approved_first = true }";
        let [current, earlier] = [current, earlier].map(|text| serde_json::json!(parse(text).unwrap()));
        assert_eq!(current, earlier);
        assert_eq!(current["hubs"]["a"]["lease"]["silence_max"], "5");
    }

    #[test]
    fn errors_name_the_key() {
        for (text, error) in [
            ("second_person = true\ntwo_person_approval = false", "duplicate"),
            ("backup = { to = 'u', keep = '1d', keep_days = 30 }", "backup.keep: keep_days is"),
            ("backup = { to = 'u', keep = 30 }", "whole number of days"),
            ("hubs.a.lease.failback = {}", "failback.after is required"),
            ("hubs.a.retention = '1d'", "`hubs.retention`"),
            ("\nhubs.a.replica = 1", "line 2"),
        ] {
            assert!(parse(text).unwrap_err().contains(error), "{text}");
        }
    }

    #[test]
    fn every_flag_that_configures_a_hub_is_a_key_of_the_documented_file() {
        let example = REFERENCE.split("```").find_map(|block| block.strip_prefix("toml")).unwrap();
        parse(example).unwrap();
        let root = crate::args::help::command();
        let not_state = [
            "dry-run",
            "force",
            "allow-incomplete-backup",
            "clear",
            "anywhere",
            "never",
            "default",
            "activity",
        ];
        for path in [
            "hub create",
            "hub place",
            "hub replicate",
            "hub limit",
            "lease failback",
            "backup enable",
            "recovery policy",
        ] {
            let command = path.split(' ').fold(&root, |parent, name| parent.find_subcommand(name).unwrap());
            for flag in
                command.get_arguments().filter_map(clap::Arg::get_long).filter(|it| !not_state.contains(it))
            {
                let key = flag.replace('-', "_");
                assert!(
                    ["", "s"].iter().any(|s| example.contains(&format!("\n{key}{s} = "))),
                    "{path} --{flag}"
                );
            }
        }
    }
}
