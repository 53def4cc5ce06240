//! Converts service definitions between the API and the catalog.

use std::time::Duration;

use engine::catalog::services::{Artifact, Definition, Probe, ServiceVersion};
use node::HUB_DEFAULT;
use runtime::config::{Kind, Value};

use super::agent::artifact;
use crate::admin::AdminError;
use crate::admin::convert::{parse_span, time};

const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const MEMORY: Kind = Kind::Bytes { min: 1 << 20, max: 64 << 40 };

/// The values of a new service. It lacks a command.
pub(super) fn defaults() -> Definition {
    Definition {
        hub: HUB_DEFAULT.to_owned(),
        start_timeout_ms: 60_000,
        stop_timeout_ms: 10_000,
        ..Definition::default()
    }
}

/// Applies the fields that `change` sets, and validates the result.
pub fn merge(before: &Definition, change: &api::ServiceDefinition) -> Result<Definition, AdminError> {
    let (mut before, change) = (before.clone(), change.clone());
    before
        .environment
        .retain(|name, _| !change.unset_env.contains(name) && !change.secrets.contains_key(name));
    before.secrets.retain(|name, _| !change.unset_env.contains(name) && !change.env.contains_key(name));
    before.secrets.extend(change.secrets);
    before.environment.extend(change.env);
    let merged = Definition {
        command: change.command.unwrap_or(before.command),
        environment: before.environment,
        secrets: before.secrets,
        memory_bytes: change.memory.as_deref().map_or(Ok(before.memory_bytes), parse_memory)?,
        hub: change.hub.unwrap_or(before.hub),
        app: change.app.unwrap_or(before.app),
        working_dir: change.working_dir.unwrap_or(before.working_dir),
        port: change.port.unwrap_or(before.port),
        probe: change.probe.as_deref().map_or(Ok(before.probe), parse_probe)?,
        artifact: merge_artifact(before.artifact, change.artifact, change.sha256)?,
        start_timeout_ms: millis("start_timeout", change.start_timeout.as_deref(), before.start_timeout_ms)?,
        stop_timeout_ms: millis("stop_timeout", change.stop_timeout.as_deref(), before.stop_timeout_ms)?,
    };
    merged.validate().map_err(invalid)?;
    Ok(merged)
}

fn invalid(rule: &str) -> AdminError {
    AdminError::InvalidRequest(rule.to_owned())
}

fn millis(field: &str, text: Option<&str>, before: u64) -> Result<u64, AdminError> {
    let Some(text) = text else { return Ok(before) };
    Ok(u64::try_from(parse_span(field, text, TIMEOUT_MAX)?.as_millis()).unwrap_or(u64::MAX))
}

fn parse_memory(text: &str) -> Result<u64, AdminError> {
    match Value::parse(MEMORY, text) {
        Ok(Value::Bytes(bytes)) => Ok(bytes),
        _ if matches!(text, "none" | "0") => Ok(0),
        _ => Err(invalid(&format!("the memory limit must be a size from {MEMORY}, such as 512MiB, or none"))),
    }
}

fn parse_probe(text: &str) -> Result<Option<Probe>, AdminError> {
    match text.split_once(':').unwrap_or((text, "")) {
        ("none", "") => Ok(None),
        ("tcp", "") => Ok(Some(Probe::Tcp(()))),
        ("http", path) if !path.starts_with("//") => Ok(Some(Probe::Http(path.to_owned()))),
        ("exec", program) => Ok(Some(Probe::Exec(program.to_owned()))),
        _ => Err(invalid(
            "the probe must be none, tcp, http:/PATH or exec:PROGRAM; the port is a separate option",
        )),
    }
}

fn merge_artifact(
    before: Option<Artifact>,
    url: Option<String>,
    hash: Option<String>,
) -> Result<Option<Artifact>, AdminError> {
    let Some(hash) = hash else {
        return match url.as_deref() {
            None => Ok(before),
            Some("") => Ok(None),
            Some(_) => Err(invalid("an artifact needs its sha256; compute it with `sha256sum FILE`")),
        };
    };
    let url = url.or(before.map(|it| it.url)).ok_or_else(|| invalid("sha256 needs an artifact"))?;
    artifact::parse_url(&url).map_err(invalid)?;
    Ok(Some(Artifact { url, sha256: hash.trim().to_ascii_lowercase() }))
}

/// A version without the values that may be secret.
pub(super) fn describe(version: &ServiceVersion) -> api::ServiceVersion {
    let Definition { command, environment, hub, probe, artifact, secrets, memory_bytes, .. } =
        &version.definition;
    api::ServiceVersion {
        version: version.number,
        created_at: time(version.created.into()),
        command: command.clone(),
        env: environment.keys().cloned().collect(),
        secrets: secrets.clone(),
        memory: (*memory_bytes > 0).then(|| Value::Bytes(*memory_bytes).to_string()),
        hub: hub.clone(),
        probe: match probe {
            None => "none".to_owned(),
            Some(Probe::Tcp(())) => "tcp".to_owned(),
            Some(Probe::Http(path)) => format!("http:{path}"),
            Some(Probe::Exec(program)) => format!("exec:{program}"),
        },
        artifact: artifact.as_ref().map(|it| artifact::public_url(it).to_owned()),
        sha256: artifact.as_ref().map(|it| it.sha256.clone()),
    }
}
