//! `outlast hub`: task hubs.
//!
//! Deleting keeps everything for a while and can be undone; removing is for good and wants the name
//! twice.

use clap::{ArgGroup, Args, Subcommand};
use ingress::http::HubPlacement;
use serde_json::{Value, json};
use server::observe::codes;

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::commands::consent::Consent;
use crate::commands::instance::local::{Local, tell_age};
use crate::commands::lease::party;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// The verbs of `outlast hub`.
#[derive(Debug, Subcommand)]
pub(crate) enum Hub {
    /// All task hubs, deleted ones too
    List,
    /// One task hub
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        local: Local,
    },
    /// Create a task hub
    Create {
        /// Its name
        name: String,
        /// Into how many partitions it is divided, for all its life [default: the server's setting]
        #[arg(long)]
        partitions: Option<u32>,
        /// When its activities may run, for all its life [default: the server's setting]
        #[arg(long, value_parser = ["conservative", "speculative"])]
        mode: Option<String>,
        /// The greatest loss that it is to survive [default: host]
        #[arg(long, value_parser = ["host", "zone", "region"])]
        survive: Option<String>,
        /// How many replicas each partition should have [default: 3]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas: Option<u32>,
        /// With how few it can do: below that its health is in error, and it is not placed [default: 2, or 1 of 1]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas_min: Option<u32>,
        /// Create it although all nodes name one fault domain, or are in one of the level to survive
        #[arg(long)]
        accept_one_domain: bool,
        #[command(flatten)]
        domains: Domains,
    },
    /// Say in which fault domains a task hub may be, in place of all that was said before; replicas move by themselves
    #[command(group = ArgGroup::new("where").required(true).multiple(true).args(PLACES))]
    Place {
        /// Its name
        name: String,
        #[command(flatten)]
        domains: Domains,
        /// It may be anywhere again
        #[arg(long, conflicts_with = "Domains")]
        anywhere: bool,
        #[command(flatten)]
        placing: Placing,
    },
    /// Give a task hub more or fewer replicas, or another loss to survive; they come and go while it works
    #[command(group = ArgGroup::new("how").required(true).multiple(true).args(["replicas", "replicas_min", "survive"]))]
    Replicate {
        /// Its name
        name: String,
        /// How many replicas each partition should have
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas: Option<u32>,
        /// With how few it can do: below that its health is in error
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas_min: Option<u32>,
        /// The greatest loss that it is to survive
        #[arg(long, value_parser = ["host", "zone", "region"])]
        survive: Option<String>,
        #[command(flatten)]
        placing: Placing,
    },
    /// Delete a task hub; until it is removed it can be brought back
    Delete {
        /// Its name
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Bring a deleted task hub back
    Undelete {
        /// Its name
        name: String,
    },
    /// Remove a deleted task hub and all that was in it, for good
    Remove {
        /// Its name
        name: String,
        /// Its name once more
        #[arg(long, value_name = "NAME")]
        confirm: Option<String>,
    },
}

/// Who places a task hub says one of these at least.
const PLACES: [&str; 4] = ["required_domain", "invalid_domain", "preferred_leader_domain", "anywhere"];

/// How something is asked for that moves replicas.
#[derive(Debug, Args)]
pub(crate) struct Placing {
    /// Also where it survives less, or there are not the nodes for it; a replica that has nowhere to go stays
    #[arg(long)]
    force: bool,
    /// Change nothing, only say whether something speaks against it
    #[arg(long)]
    dry_run: bool,
}

impl Placing {
    async fn put(self, at: String, body: &Value, global: &Global) -> Result<(), Failed> {
        let at = at + &path::flags(&[("force", self.force), ("dry_run", self.dry_run)]);
        let hub = Api::of(global).dry_if(self.dry_run).put(&at, body).await?;
        output::print(&Single { item: &hub, columns: PLACED, id: "name" }.text(&Look::of(global)))?;
        let moves = "replicas move now where they have to: `outlast cluster plan` shows what is left";
        if !global.quiet {
            note(if self.dry_run { "it could be so; nothing was changed" } else { moves });
        }
        Ok(())
    }
}

/// Where a task hub may be.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Domains {
    /// Keep its replicas within this fault domain, such as /eu; given several times: within any of them
    #[arg(long, value_name = "PATH")]
    required_domain: Vec<String>,
    /// Keep its replicas out of this fault domain; may be given several times
    #[arg(long, value_name = "PATH")]
    invalid_domain: Vec<String>,
    /// Have its partitions led in this fault domain while they can be
    #[arg(long, value_name = "PATH")]
    preferred_leader_domain: Option<String>,
}

impl Domains {
    fn body(&self) -> Value {
        json!({
            "required_domains": self.required_domain,
            "invalid_domains": self.invalid_domain,
            "preferred_leader_domain": self.preferred_leader_domain,
        })
    }
}

/// What tables of hubs show.
pub(crate) const COLUMNS: &[Column] = &[
    column("HUB", |hub, _| cell::plain(&hub["name"])),
    column("STATE", |hub, _| cell::plain(&hub["state"])),
    column("PARTITIONS", |hub, _| cell::plain(&hub["partitions"])),
    column("MODE", |hub, _| cell::plain(&hub["mode"])),
    wide("OWNER", |hub, _| party(&hub["owner"]["site"], &hub["owner"]["app"])),
    wide("EPOCH", |hub, _| cell::plain(&hub["owner"]["epoch"])),
    wide("WORKERS OF", |hub, _| cell::plain(&hub["owner"]["ownership"])),
    wide("WORKERS", |hub, _| workers(&hub["workers"])),
    wide("OWNED SINCE", |hub, look| cell::time(&hub["owner"]["since"], look)),
    wide("SURVIVE", |hub, _| cell::plain(&hub["survive"])),
    wide("REPLICAS", |hub, _| cell::plain(&hub["replicas"])),
    wide("PLACEMENT", |hub, _| placement(&hub["placement"])),
    column("PENDING", |hub, _| cell::plain(&hub["instances"]["pending"])),
    column("RUNNING", |hub, _| cell::plain(&hub["instances"]["running"])),
    column("SUSPENDED", |hub, _| cell::plain(&hub["instances"]["suspended"])),
    column("COMPLETED", |hub, _| cell::plain(&hub["instances"]["completed"])),
    column("FAILED", |hub, _| cell::plain(&hub["instances"]["failed"])),
    column("TERMINATED", |hub, _| cell::plain(&hub["instances"]["terminated"])),
    wide("CREATED", |hub, look| cell::time(&hub["created_at"], look)),
    wide("DELETED", |hub, look| cell::time(&hub["deleted_at"], look)),
    wide("KEPT UNTIL", |hub, look| cell::time(&hub["kept_until"], look)),
];

/// What is shown of a hub whose replicas are to move.
const PLACED: &[Column] = &[
    column("HUB", |hub, _| cell::plain(&hub["name"])),
    column("SURVIVE", |hub, _| cell::plain(&hub["survive"])),
    column("REPLICAS", |hub, _| cell::plain(&hub["replicas"])),
    column("PLACEMENT", |hub, _| placement(&hub["placement"])),
];

/// `only in /eu, never in /eu/b, led in /eu/a`.
fn placement(shape: &Value) -> String {
    let shape: HubPlacement = serde_json::from_value(shape.clone()).unwrap_or_default();
    cell::plain(&shape.to_string().into())
}

/// Who works on a hub, who stands by and who was refused: `west/shop: 4, east/laptop: refused`.
fn workers(parties: &Value) -> String {
    let told = |it: &Value| {
        let count = cell::plain(&it["connected"]);
        let how = match it["standing"].as_str() {
            Some("stands_by") => format!("{count} by"),
            Some("runs_activities") => format!("{count} for activities"),
            Some("refused") => "refused".to_owned(),
            _ => count,
        };
        format!("{}: {how}", party(&it["site"], &it["app"]))
    };
    let all: Vec<String> = parties.as_array().into_iter().flatten().map(told).collect();
    cell::plain(&all.join(", ").into())
}

impl Hub {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let look = Look::of(global);
        match self {
            Self::List => {
                let document = api.get("/api/v1/hubs").await?;
                let none = Vec::new();
                let items = document["hubs"].as_array().unwrap_or(&none);
                output::print(
                    &List { document: &document, items, columns: COLUMNS, id: "name" }.text(&look),
                )?;
            }
            Self::Show { name, local } => {
                let hub = local.asks(api).get(&path::hub(&name)).await?;
                tell_age(&hub["as_of"], (&look, global.quiet));
                show(&hub, &look)?;
            }
            Self::Create {
                name,
                partitions,
                mode,
                survive,
                replicas,
                replicas_min,
                accept_one_domain,
                domains,
            } => {
                let mut body = json!({ "name": name });
                let numbers =
                    [("partitions", partitions), ("replicas", replicas), ("replicas_min", replicas_min)];
                numbers.into_iter().for_each(|(field, number)| set(&mut body, field, number));
                let words = [("mode", mode), ("survive", survive)];
                words.into_iter().for_each(|(field, word)| set(&mut body, field, word));
                set(&mut body, "one_domain_is_fine", accept_one_domain.then_some(true));
                set(&mut body, "placement", (domains != Domains::default()).then(|| domains.body()));
                show(&api.post("/api/v1/hubs", Some(&body)).await?, &look)?;
            }
            Self::Place { name, domains, anywhere: _, placing } => {
                placing.put(path::hub(&name) + "/placement", &domains.body(), global).await?;
            }
            Self::Replicate { name, replicas, replicas_min, survive, placing } => {
                let body = json!({ "replicas": replicas, "replicas_min": replicas_min, "survive": survive });
                placing.put(path::hub(&name) + "/replication", &body, global).await?;
            }
            Self::Delete { name, consent } => {
                consent.check(&format!("delete task hub {name:?}, whose work stops"))?;
                let hub = api.delete(&path::hub(&name)).await?;
                show(&hub, &look)?;
                if !global.quiet {
                    note(&format!("it can be brought back: outlast hub undelete {name}"));
                }
            }
            Self::Undelete { name } => {
                let verb = format!("{}/undelete", path::hub(&name));
                show(&api.post(&verb, None).await?, &look)?;
            }
            Self::Remove { name, confirm } => {
                confirmed(&name, confirm.as_deref())?;
                let query = path::query(&[("final", Some("true".to_owned())), ("confirm", confirm)]);
                api.delete(&(path::hub(&name) + &query)).await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                if !global.quiet {
                    note(&format!("task hub {name} is removed for good"));
                }
            }
        }
        Ok(Exit::Done)
    }
}

/// Puts what was given into a request's body.
fn set(body: &mut Value, field: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        body[field] = value.into();
    }
}

fn show(hub: &Value, look: &Look) -> Result<(), Failed> {
    output::print(&Single { item: hub, columns: COLUMNS, id: "name" }.text(look))
}

/// Nothing waits for a typed answer: scripts would hang, and people read the error as well as a prompt.
fn confirmed(name: &str, confirm: Option<&str>) -> Result<(), Failed> {
    if confirm == Some(name) {
        return Ok(());
    }
    let happened = format!("removing task hub {name:?} destroys all its instances and was not confirmed");
    Err(Failed::new(Exit::RefusedForSafety, &codes::CONFIRMATION_MISSING, happened)
        .next(format!("outlast hub remove {name} --confirm {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_works_on_a_hub_is_told_with_who_may_not() {
        let of = |site: &str, app: &str, connected: u32, standing: &str| json!({ "site": site, "app": app, "connected": connected, "standing": standing });
        let all = json!([
            of("west", "shop", 4, "works"),
            of("east", "shop", 2, "stands_by"),
            of("", "laptop", 0, "refused")
        ]);
        assert_eq!(workers(&all), "west/shop: 4, east/shop: 2 by, laptop: refused");
        assert_eq!(workers(&Value::Null), cell::plain(&Value::Null));
    }

    #[test]
    fn removing_wants_the_name_twice() {
        assert_eq!(confirmed("a", None).unwrap_err().exit(), Exit::RefusedForSafety);
        assert_eq!(confirmed("a", Some("b")).unwrap_err().exit(), Exit::RefusedForSafety);
        assert_eq!(confirmed("a", Some("a")), Ok(()));
    }
}
