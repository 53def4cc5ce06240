//! `outlast credential`: credentials and their roles.
//!
//! A token is printed only when it is created. Servers store only its hash.

use api::Operation as _;
use api::args::duration;
use clap::Subcommand;

use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::commands::done;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Subcommands of `outlast credential`.
#[derive(Debug, Subcommand)]
pub(crate) enum Credential {
    /// List credentials
    List,
    /// Create a credential and print its token
    Create {
        #[command(flatten)]
        op: Op<api::CreateCredential>,
        /// Lifetime of the credential, from 1h to 3650d
        #[arg(long, default_value = "90d", value_name = "DURATION")]
        ttl: String,
        /// Authenticate with a client certificate for this name, signed by `tls.client_ca`, instead
        /// of a token
        #[arg(long)]
        certificate: bool,
    },
    /// Revoke a credential. All nodes reject it within seconds
    Revoke(Confirmed<api::RevokeCredential>),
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
                output::show_list(&list, "credentials", &list.credentials, COLUMNS, global)
            }
            Self::Create { mut op, ttl, certificate } => {
                if op.body.hubs.is_empty() && global.is_hub_typed {
                    op.body.hubs.push(global.hub.clone());
                }
                let scope = scope(&op.body.hubs, global)?;
                let ttl = duration::parse_within(&ttl, duration::HOUR..=3_650 * duration::DAY)
                    .map_err(|why| Failed::usage(format!("--ttl must be from 1h to 3650d: {why}")))?;
                op.body.expires_at = Some(format!("in {}s", ttl.as_secs()));
                op.body.proof =
                    if certificate { api::AuthMethod::Certificate } else { api::AuthMethod::Token };
                let created = client.send(op.request()).await?;
                output::print_token(created.token.as_deref(), &created.json, global)?;
                if !certificate {
                    global.hint(&format!(
                        "this token is for {scope}; store it securely, it is shown only once"
                    ));
                }
                Ok(Exit::Done)
            }
            Self::Revoke(Confirmed { op, consent }) => {
                let name = &op.name;
                let revoke = driver::send(op.request())
                    .confirm(consent, format!("permanently revoke credential {name:?}"));
                revoke.then(global, async |_| done(name, &format!("revoked credential {name}"), global)).await
            }
        }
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

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    #[test]
    fn roles_are_written_as_the_server_reads_them() {
        let words: Vec<&str> = api::RoleName::value_variants().iter().map(|role| role.as_str()).collect();
        let known = runtime::auth::ROLES.map(runtime::auth::role_name);
        assert_eq!(words, known);
    }
}
