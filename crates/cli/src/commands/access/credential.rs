//! `outlast credential`: credentials and their roles.
//!
//! A token is printed only when it is created. Servers store only its hash.

use clap::{Subcommand, ValueEnum};
use serde_json::json;

use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Subcommands of `outlast credential`.
#[derive(Debug, Subcommand)]
pub(crate) enum Credential {
    /// List credentials
    List,
    /// Create a credential and print its token
    Create {
        /// Credential name, which also appears in the audit log
        name: String,
        /// Role to grant; repeatable
        #[arg(long = "role", required = true, value_parser = crate::args::variant::<Role>(), value_name = "ROLE")]
        roles: Vec<Role>,
        /// Restrict the credential to this task hub, as --hub does; repeatable
        #[arg(long = "for-hub", value_name = "HUB")]
        hubs: Vec<String>,
        /// App that workers with this credential belong to [default: the credential name]
        #[arg(long)]
        app: Option<String>,
        /// Lifetime of the credential, from 1h to 3650d
        #[arg(long, alias = "valid", default_value = "90d", value_name = "DURATION")]
        ttl: String,
        /// Authenticate with a client certificate for this name, signed by `tls.client_ca`, instead
        /// of a token
        #[arg(long)]
        certificate: bool,
    },
    /// Revoke a credential. All nodes reject it within seconds
    Revoke {
        /// Credential name
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// Read-only access
    Viewer,
    /// Fetch and complete work items
    Worker,
    /// Start and control instances
    Client,
    /// Manage task hubs and nodes, and purge data
    Operator,
    /// Run irreversible operations
    RecoveryAdmin,
    /// Manage credentials and read the audit log
    SecurityAdmin,
    /// Manage hosted services, which run code on the nodes
    Deployer,
}

const COLUMNS: &[Column<api::Credential>] = &[
    column("NAME", |it, _| cell::plain(&it.name)),
    column("METHOD", |it, _| cell::plain(&it.proof)),
    column("ROLES", |it, _| cell::list(&it.roles)),
    column("HUBS", |it, _| if it.hubs.is_empty() { "all".to_owned() } else { cell::list(&it.hubs) }),
    column("APP", |it, _| cell::plain(&it.app)),
    column("CREATED", |it, look| cell::time(&it.created_at, look)),
    column("EXPIRES", |it, look| cell::time(&it.expires_at, look)),
];

impl Credential {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List => {
                let list = client.send(api::list_credentials()).await?;
                output::show_list(&list, "credentials", &list.credentials, COLUMNS, global)?;
            }
            Self::Create { name, roles, hubs, app, ttl, certificate } => {
                let hubs =
                    if hubs.is_empty() && global.is_hub_typed { vec![global.hub.clone()] } else { hubs };
                let scope = scope(&hubs, global)?;
                let ttl = duration::parse_within(&ttl, duration::HOUR..=3_650 * duration::DAY)
                    .map_err(|why| Failed::usage(format!("--ttl must be from 1h to 3650d: {why}")))?;
                let credential = api::NewCredential {
                    name,
                    hubs,
                    app,
                    roles: roles.into_iter().map(api::RoleName::from).collect(),
                    expires_at: Some(format!("in {}s", ttl.as_secs())),
                    proof: if certificate { api::AuthMethod::Certificate } else { api::AuthMethod::Token },
                };
                let created = client.send(api::create_credential(&credential)).await?;
                output::print_token(created.token.as_deref(), &created.json, global)?;
                if !certificate {
                    global.hint(&format!(
                        "this token is for {scope}; store it securely, it is shown only once"
                    ));
                }
            }
            Self::Revoke { name, consent } => {
                consent.check(&format!("permanently revoke credential {name:?}"))?;
                client.send(api::revoke_credential(&name)).await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                global.hint(&format!("revoked credential {name}"));
            }
        }
        Ok(Exit::Done)
    }
}

/// Describes the credential's task hubs. Rejects `OUTLAST_HUB`, which may or may not be meant as a restriction.
fn scope(hubs: &[String], global: &Global) -> Result<String, Failed> {
    match hubs {
        [] if global.hub == "default" => Ok("all task hubs".to_owned()),
        [] => {
            let hub = &global.hub;
            Err(Failed::usage(format!("OUTLAST_HUB={hub} does not restrict a credential to that task hub"))
                .not_happened("no credential was created")
                .next(format!("use `--hub {hub}`, or unset OUTLAST_HUB to allow all task hubs")))
        }
        hubs => Ok(hubs.join(", ")),
    }
}

impl From<Role> for api::RoleName {
    fn from(role: Role) -> Self {
        match role {
            Role::Viewer => Self::Viewer,
            Role::Worker => Self::Worker,
            Role::Client => Self::Client,
            Role::Operator => Self::Operator,
            Role::RecoveryAdmin => Self::RecoveryAdmin,
            Role::SecurityAdmin => Self::SecurityAdmin,
            Role::Deployer => Self::Deployer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_written_as_the_server_reads_them() {
        let words: Vec<&str> =
            Role::value_variants().iter().map(|role| api::RoleName::from(*role).as_str()).collect();
        let known = runtime::auth::ROLES.map(runtime::auth::role_name);
        assert_eq!(words, known);
    }
}
