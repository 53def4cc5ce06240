//! `--local` and `--max-age`: reads what the node that is asked has, whoever leads.
//!
//! What comes is never taken for current: its age stands in the document, and for people beside it. Not
//! here: how old it is, which the server says.

use std::time::Duration;

use clap::Args;
use http::HeaderValue;
use serde_json::Value;

use crate::client::{Api, note};
use crate::output::{Look, cell};

/// Arguments of commands that can read so.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Local {
    /// Read what the node that is asked has, without asking who leads, and say how old it is
    #[arg(long)]
    local: bool,
    /// The same, and nothing that may be older, such as 30s
    #[arg(long, value_parser = super::span, value_name = "SPAN")]
    max_age: Option<Duration>,
}

impl Local {
    /// A server that is asked so.
    pub(crate) fn asks(self, mut api: Api) -> Api {
        api.age_max = match self.max_age {
            Some(age) => HeaderValue::from_str(&format!("{}ms", age.as_millis())).ok(),
            None => self.local.then(|| HeaderValue::from_static("any")),
        };
        api
    }
}

/// Says to people how old an answer is, if it says so.
pub(crate) fn tell_age(as_of: &Value, (look, is_quiet): (&Look, bool)) {
    if !as_of.is_null() && !is_quiet {
        note(&age(as_of, look));
    }
}

fn age(as_of: &Value, look: &Look) -> String {
    let age = match as_of["age_ms"].as_u64() {
        Some(0) => "current".to_owned(),
        Some(age) => {
            format!("not current, may lack what happened in the last {:?}", Duration::from_millis(age))
        }
        None => "not current, of unknown age: this node has heard no leader since it started".to_owned(),
    };
    let [partition, index] = ["partition", "index"].map(|field| cell::plain(&as_of[field]));
    let written = cell::time(&as_of["written_at"], look);
    let missing: Vec<String> = as_of["missing"].as_array().into_iter().flatten().map(cell::plain).collect();
    let missing = match missing.as_slice() {
        [] => String::new(),
        missing => {
            format!("; not shown, because they are not on this node: partitions {}", missing.join(", "))
        }
    };
    format!("{age}; partition {partition} up to entry {index}, written {written} ago{missing}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::Form;

    #[test]
    fn an_age_that_nobody_knows_is_not_a_small_one() {
        let look = Look { form: Form::Table, is_utc: false, now: "2026-11-21T10:00:00Z".parse().ok() };
        let mut as_of = json!({ "age_ms": 2_100, "partition": 3, "term": 2, "index": 991, "written_at": "2026-11-21T09:59:18Z" });
        let place = "partition 3 up to entry 991, written 42s ago";
        let told = format!("not current, may lack what happened in the last 2.1s; {place}");
        assert_eq!(age(&as_of, &look), told);
        as_of["missing"] = json!([1, 4]);
        let missing = "; not shown, because they are not on this node: partitions 1, 4";
        assert_eq!(age(&as_of, &look), told + missing);
        as_of["age_ms"] = json!(0);
        assert_eq!(age(&as_of, &look), format!("current; {place}{missing}"));
        as_of["age_ms"] = Value::Null;
        assert!(age(&as_of, &look).contains("of unknown age"), "{}", age(&as_of, &look));
    }
}
