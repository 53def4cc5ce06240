//! A blocking client of one node's HTTP API, which logs every exchange. It costs far less than a CLI process.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde_json::{Value, json};

use super::history::Ids;
use crate::program::DEADLINE;
use crate::until::until_with_backoff;

/// The body of a success, or a problem document.
pub(super) type Reply = Result<Value, Value>;

pub(super) struct Client {
    pub(super) node: String,
    pub(super) address: String,
    pub(super) log: PathBuf,
}

impl Client {
    /// Sends a request such as `GET hubs` once. A failed connection counts as status 503.
    pub(super) fn send(&self, request: &str, body: &Value) -> Reply {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.exchange(request, &body).unwrap_or_else(|error| error.to_string());
        let (head, content) = response.split_once("\r\n\r\n").unwrap_or(("", &response));
        log(&self.log, &format!("{} {request} {body} -> {content}", self.node));
        match (head.split(' ').nth(1), serde_json::from_str::<Value>(content)) {
            (Some("204"), _) => Ok(Value::Null),
            (Some(status), Ok(value)) if status.starts_with('2') => Ok(value),
            (_, Ok(problem)) => Err(problem),
            (_, Err(_)) => Err(json!({"status": 503, "code": "", "detail": response})),
        }
    }

    fn exchange(&self, request: &str, body: &str) -> std::io::Result<String> {
        let (mut stream, mut response) = (TcpStream::connect(&self.address)?, String::new());
        stream.set_read_timeout(Some(DEADLINE))?;
        let line = request.replacen(' ', " /api/v1/", 1);
        let headers =
            format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{line} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Repeats a request while the cluster is unavailable.
    pub(super) fn call(&self, request: &str, body: &Value) -> Reply {
        until_with_backoff(|| match self.send(request, body) {
            Err(problem) if is_unavailable(&problem) => Err(format!("{request}: {problem}")),
            reply => Ok(reply),
        })
    }

    /// Polls a resource until it matches.
    #[track_caller]
    pub(super) fn wait_for(&self, path: &str, matches: &dyn Fn(&Value) -> bool) -> Value {
        until_with_backoff(|| match self.send(&format!("GET {path}"), &Value::Null) {
            Ok(value) if matches(&value) => Ok(value),
            Ok(other) | Err(other) => Err(format!("{path}: {other}")),
        })
    }

    #[track_caller]
    pub(super) fn get(&self, path: &str) -> Value {
        self.wait_for(path, &|_| true)
    }

    /// Runs a backup task once, and returns it with its result.
    pub(super) fn task(&self, path: &str, body: &Value) -> Reply {
        let mut task = self.send(&format!("POST {path}"), body)?;
        let request = format!("GET backup/tasks/{}", text(&task["id"]));
        if task["result"].is_null() {
            task = until_with_backoff(|| match self.send(&request, &Value::Null) {
                Ok(task) if task["result"].is_null() => Err(format!("{path} is still running")),
                reply => Ok(reply),
            })?;
        }
        Ok(task)
    }

    /// Runs `backup create`, which reads the store whether it succeeds or not.
    pub(super) fn read_store(&self) {
        until_with_backoff(|| match self.task("hubs/orders/backup/create", &Value::Null) {
            Err(problem) if is_unavailable(&problem) || is_store_error(&problem) => Err(problem.to_string()),
            _ => Ok(()),
        });
    }

    pub(super) fn instances(&self, hub: &str) -> Ids {
        ids(&self.get(&format!("hubs/{hub}/instances?limit=1000"))["instances"])
    }
}

/// Whether an election or overload explains the problem. The codes of backup, such as a freeze, start with `OL-6`.
pub(super) fn is_unavailable(problem: &Value) -> bool {
    matches!(problem["status"].as_u64(), Some(429 | 503 | 504)) && !text(&problem["code"]).starts_with("OL-6")
}

pub(super) fn is_store_error(problem: &Value) -> bool {
    ["OL-6003", "OL-6004", "OL-6031"].iter().any(|code| problem["code"] == *code)
}

fn append_to(path: &Path) -> File {
    File::options().create(true).append(true).open(path).unwrap()
}

pub(super) fn log(path: &Path, line: &str) {
    append_to(path).write_all(format!("{:.6} {line}\n", Timestamp::now()).as_bytes()).unwrap();
}

#[track_caller]
pub(super) fn text(value: &Value) -> &str {
    value.as_str().expect("the response has this text")
}

#[track_caller]
pub(super) fn time(value: &Value) -> Timestamp {
    text(value).parse().expect("it is a time")
}

/// Responses omit some empty lists.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub(super) fn ids(list: &Value) -> Ids {
    items(list).iter().map(|it| text(&it["id"]).to_owned()).collect()
}
