//! Reads a cluster file. Its keys take what the flags of the same names take, which the API's fields do not always.

use std::path::Path;

use api::args::duration;
use runtime::observe::codes;
use toml::{Table, Value};

use crate::args::text_file;
use crate::failed::{Exit, Failed};

/// Keys that a hub's table does not have, and where they are configured.
const ELSEWHERE: [(&str, &str); 3] = [
    ("events", "declare webhooks in the hub's `subscriptions` table"),
    ("schedules", "schedules are data of the hub; use `outlast schedule create`"),
    ("follow_workers", "move it to the hub's `lease` table"),
];

/// The keys whose API fields have other names, and those names.
const FIELDS: [(&str, &str); 9] = [
    ("two_person_approval", "second_person"),
    ("accept_one_domain", "one_domain_is_fine"),
    ("keep", "keep_days"),
    ("failover_timeout", "silence_max"),
    ("failback", "fail_back"),
    ("after", "stable_seconds"),
    ("per_day", "times_a_day"),
    ("probe_url", "ask"),
    ("require_approval", "approved_first"),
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
    specification.map_err(|error: toml::de::Error| {
        let rename = |text: String, (key, field)| text.replace(&format!("`{field}`"), &format!("`{key}`"));
        FIELDS.into_iter().fold(error.to_string(), rename)
    })
}

/// Converts the value at `path`, and all below it, to the API's form.
fn convert(path: &[&str], value: &mut Value) -> Result<(), String> {
    match (path, &mut *value) {
        (_, Value::Datetime(time)) => *value = Value::String(time.to_string()),
        (
            ["hubs", _, "max_work_item"]
            | ["hubs", _, "activities", _, "rate" | "timeout" | "heartbeat_timeout"]
            | ["hubs", _, "lease", "failover_timeout"]
            | ["hubs", _, "recovery", "quorum_loss_wait"]
            | ["services", _, "run", "memory" | "start_timeout" | "stop_timeout"],
            Value::Integer(number),
        ) => *value = Value::String(number.to_string()),
        (_, Value::Table(table)) => {
            for (key, value) in table.iter_mut() {
                convert(&[path, &[key.as_str()]].concat(), value)?;
            }
            convert_keys(path, table).map_err(|why| [path, &[why.as_str()]].concat().join("."))?;
        }
        _ => {}
    }
    Ok(())
}

fn convert_keys(path: &[&str], table: &mut Table) -> Result<(), String> {
    match path {
        [] | ["hubs", _, "lease"] => {}
        ["backup"] | ["hubs", _, "backup"] => convert_duration(table, "keep", duration::days)?,
        ["hubs", _, "lease", "failback"] => {
            if table.entry("per_day").or_insert(Value::Integer(1)).as_integer() == Some(0) {
                table.entry("after").or_insert(Value::Integer(0));
            }
            if !table.contains_key("after") {
                return Err("after is required".to_owned());
            }
            convert_duration(table, "after", duration::seconds)?;
        }
        ["hubs", _] => {
            if let Some((key, advice)) = ELSEWHERE.into_iter().find(|(key, _)| table.contains_key(*key)) {
                return Err(format!("{key}: {advice}"));
            }
        }
        // The decoder's error would quote the line, and so the secret.
        ["hubs", _, "subscriptions", _] if table.contains_key("secret") || table.contains_key("headers") => {
            return Err(
                "secret: a cluster file holds no secret; use `secret_file` and `header_files`".to_owned()
            );
        }
        // Keys of other tables are the API's, or names that the user chose.
        _ => return Ok(()),
    }
    for (key, field) in FIELDS {
        if table.contains_key(field) {
            return Err(format!("{field}: unknown key; did you mean `{key}`?"));
        }
        if let Some(value) = table.remove(key) {
            table.insert(field.to_owned(), value);
        }
    }
    Ok(())
}

fn convert_duration(
    table: &mut Table,
    key: &str,
    parse: fn(&str) -> Result<u32, String>,
) -> Result<(), String> {
    let Some(value) = table.get_mut(key) else { return Ok(()) };
    let number = match &*value {
        Value::String(text) => parse(text),
        Value::Integer(seconds) => parse(&seconds.to_string()),
        other => Err(format!("expected a duration, found {}", other.type_str())),
    };
    *value = Value::Integer(number.map_err(|why| format!("{key}: {why}"))?.into());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::parse;

    const REFERENCE: &str = include_str!("../../../../docs/reference/cluster-file.md");

    #[test]
    fn keys_become_the_fields_of_the_api() {
        let file = "two_person_approval = true
            [hubs.a]
            accept_one_domain = true
            backup = { to = 'u', keep = '2w' }
            lease.failover_timeout = 5
            lease.failback = { after = 00:10:00, probe_url = 'p', require_approval = true }";
        let request = "second_person = true
            [hubs.a]
            one_domain_is_fine = true
            backup = { to = 'u', keep_days = 14 }
            lease.silence_max = '5'
            lease.fail_back = { stable_seconds = 600, times_a_day = 1, ask = 'p', approved_first = true }";
        let request: api::Specification = toml::from_str(request).unwrap();
        assert_eq!(serde_json::json!(parse(file).unwrap()), serde_json::json!(request));
    }

    #[test]
    fn errors_name_the_key() {
        for (text, error) in [
            ("second_person = true", "did you mean `two_person_approval`?"),
            ("hubs.a.lease.failover = 1", "`failover_timeout`"),
            ("backup = { to = 'u', keep = '1d', keep_days = 30 }", "backup.keep_days: unknown key"),
            ("backup = { to = 'u', keep = 30 }", "whole number of days"),
            ("hubs.a.lease.failback = {}", "failback.after is required"),
            ("hubs.a.events = {}", "`subscriptions`"),
            ("hubs.a.subscriptions.mail.secret = 'whsec_a'", "`secret_file`"),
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
            "events subscribe",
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
