//! The arguments that define a version of a service.

use clap::Args;

/// What a service runs.
#[derive(Debug, Args)]
pub(crate) struct DefinitionArgs {
    /// Environment variable; repeatable. Without `=VALUE`, it has its value in this shell
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Environment variable that each node reads from a file in its hosting.secrets_dir; repeatable
    #[arg(long, value_name = "NAME=FILE", value_parser = parse_pair)]
    secret: Vec<(String, String)>,
    /// Environment variable of the previous version to remove; repeatable
    #[arg(long, value_name = "NAME")]
    unset_env: Vec<String>,
    /// Program or tar archive that each node fetches: a URL, or a path within the nodes' hosting.artifact_sources
    #[arg(long, value_name = "URL", value_parser = parse_artifact)]
    artifact: Option<String>,
    /// SHA-256 hash that the artifact must have
    #[arg(long, value_name = "HEX")]
    sha256: Option<String>,
    /// Working directory on the nodes [default: the artifact's directory]
    #[arg(long, value_name = "DIR")]
    working_dir: Option<String>,
    /// Port that the process listens on [default: a free one, passed in OUTLAST_SERVICE_PORT]
    #[arg(long)]
    port: Option<u16>,
    /// Memory limit of each instance, which is also reserved on its node, such as 512MiB [default: none]
    #[arg(long, value_name = "SIZE")]
    memory: Option<String>,
    /// Readiness and liveness check: none, tcp, http:/PATH or exec:PROGRAM [default: none]
    #[arg(long)]
    probe: Option<String>,
    /// Deadline for the first successful probe [default: 60s]
    #[arg(long, value_name = "DURATION")]
    start_timeout: Option<String>,
    /// Time between SIGTERM and SIGKILL [default: 10s]
    #[arg(long, value_name = "DURATION")]
    stop_timeout: Option<String>,
    /// App that the service's workers belong to [default: the service name]
    #[arg(long)]
    app: Option<String>,
    /// Program and arguments. No shell interprets them
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl DefinitionArgs {
    pub(crate) fn into_api(self) -> api::ServiceDefinition {
        api::ServiceDefinition {
            command: Some(self.command).filter(|words| !words.is_empty()),
            env: self.env.into_iter().collect(),
            secrets: self.secret.into_iter().collect(),
            memory: self.memory,
            unset_env: self.unset_env,
            hub: None,
            app: self.app,
            working_dir: self.working_dir,
            port: self.port.map(u32::from),
            probe: self.probe,
            artifact: self.artifact,
            sha256: self.sha256,
            start_timeout: self.start_timeout,
            stop_timeout: self.stop_timeout,
        }
    }
}

pub(super) fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_variable(text: &str) -> Result<(String, String), String> {
    parse_pair(text).or_else(|_| match std::env::var(text) {
        Ok(value) => Ok((text.to_owned(), value)),
        Err(_) => Err("expected NAME=VALUE, or the name of a variable that is set here".to_owned()),
    })
}

fn parse_artifact(text: &str) -> std::io::Result<String> {
    if text.is_empty() || text.contains("://") {
        return Ok(text.to_owned());
    }
    Ok(std::path::absolute(text)?.display().to_string())
}
