//! Removes what may be a credential or a payload from the files of a debug bundle.
//!
//! The first defence is that `collect` requests no user data. This one covers URLs and free text in cluster metadata.

use operations::hosting::LAST_OUTPUT;
use partition::exception_text::without_message;
use runtime::observe::codes;
use serde_json::Value;

const REDACTED: &str = "[redacted]";
const SECRET_WORDS: [&str; 4] = ["secret", "token", "password", "header"];

/// The value of a setting or label.
pub(super) fn named(name: &str, value: &str) -> String {
    let name = name.to_lowercase();
    let is_secret = !name.ends_with("_file") && SECRET_WORDS.iter().any(|word| name.contains(word));
    if is_secret { REDACTED.to_owned() } else { text(value) }
}

pub(super) fn json(name: &str, value: &mut Value) {
    match value {
        Value::String(string) => *string = named(name, string),
        Value::Array(items) => items.iter_mut().for_each(|item| json(name, item)),
        Value::Object(fields) => {
            // A panic message may quote the data that caused it.
            let is_code = |it: &Value| *it == codes::REPLICA_PANICKED.id || *it == codes::TASK_PANICKED.id;
            let is_panic = name == "last_panic" || fields.values().any(is_code);
            for (name, field) in fields {
                if is_panic && ["message", "description", "detail"].contains(&name.as_str()) {
                    *field = Value::from(REDACTED);
                }
                json(name, field);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Reduces every URL to its scheme and host, because webhook and signed URLs have secrets in their path or query.
/// Also removes the output of a hosted service and the exception message of a held instance, which the warnings of
/// older nodes and the upgrades that they stored may quote.
pub(super) fn text(text: &str) -> String {
    let example = text.find("; for example \"").and_then(|at| Some(at + text[at..].find("\": ")? + 3));
    let text =
        example.map_or_else(|| text.to_owned(), |at| [&text[..at], &without_message(&text[at..])].concat());
    let text = text
        .split_once(LAST_OUTPUT)
        .map_or_else(|| text.clone(), |(cause, _)| [cause, LAST_OUTPUT, REDACTED].concat());
    let word = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        let (authority, path) = rest.split_once(['/', '?', '#']).unwrap_or((rest, ""));
        let host = authority.rsplit('@').next().unwrap_or_default();
        if path.is_empty() { format!("{scheme}://{host}") } else { format!("{scheme}://{host}/{REDACTED}") }
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_output_of_a_service_is_removed() {
        let redacted = super::text("exited with status 1; last output: wrong password hunter2");
        assert_eq!(redacted, "exited with status 1; last output: [redacted]");
    }

    #[test]
    fn the_exception_message_in_an_older_finding_is_removed() {
        let redacted =
            super::text(r#"hub a: 1 instance is held; for example "b": ValueError: 4111 [worker c]"#);
        assert_eq!(redacted, r#"hub a: 1 instance is held; for example "b": ValueError [worker c]"#);
    }

    #[test]
    fn credentials_and_panic_messages_are_removed_and_the_rest_is_kept() {
        let mut document = serde_json::json!({
            "detail": "cannot reach https://me:hunter2@hooks.example/hunter2?sig=hunter2 in time",
            "labels": { "API_TOKEN": "hunter2", "disk": "nvme" },
            "replicas": [{ "last_panic": { "at": "noon", "message": "hunter2" } }],
            "findings": [{ "property": "OL-7042", "description": "hunter2" }],
        });
        super::json("", &mut document);
        assert!(!document.to_string().contains("hunter2"), "{document}");
        assert_eq!(document["detail"], "cannot reach https://hooks.example/[redacted] in time");
        assert_eq!(document["labels"]["disk"], "nvme");
        assert_eq!(document["replicas"][0]["last_panic"]["at"], "noon");
    }
}
