//! `outlast entity delete`.

use api::args::not_empty;
use clap::Args;

use super::batch::{self, Outcome};
use super::erase::{self, Erase};
use crate::args::Global;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};
use crate::output::{Column, cell, column};

const DELETED: &[Column<Outcome<api::Purged>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("DELETED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.purged))),
];

/// Arguments of `outlast entity delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Entity ids, or - to read them from standard input
    #[arg(required_unless_present_any = ["prefix", "expression"], conflicts_with_all = ["prefix", "expression"])]
    ids: Vec<String>,
    #[command(flatten)]
    erase: Erase,
    /// Erase the entities with this id prefix
    #[arg(long, requires = "erase", value_parser = not_empty())]
    prefix: Option<String>,
    /// Erase the entities for which this CEL expression is true, such as `state.email == "ann@example.com"`
    #[arg(long = "where", value_name = "EXPRESSION", requires = "erase", value_parser = not_empty())]
    expression: Option<String>,
    /// With --erase, only check and count
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { ids, erase, prefix, expression, dry_run, consent } = self;
        if dry_run && !erase.erase {
            return Err(
                Failed::usage("a plain deletion has no dry run").next("pass --explain to see its request")
            );
        }
        if prefix.is_some() && expression.is_none() {
            let request = api::ErasureRequest { entity_prefix: prefix, dry_run, ..Default::default() };
            return erase.run(request, consent, global).await;
        }
        let ids = if ids.is_empty() {
            let query = api::EntityQuery { prefix, expression, ..Default::default() };
            let request = |api::PageQuery { limit, cursor }| {
                api::list_entities(&global.hub, &api::EntityQuery { limit, cursor, ..query.clone() })
            };
            erase::matches(request, |it| &it.id, global).await?
        } else {
            batch::entity_ids(ids)?
        };
        if erase.erase {
            let request = api::ErasureRequest { entities: ids, dry_run, ..Default::default() };
            return erase.run(request, consent, global).await;
        }
        let question =
            format!("delete the state of {}, and any pending operations if stopped", ids.join(", "));
        let delete = async |id: &str| api::delete_entity(&global.hub, id).or_queue(false);
        let apply = async || batch::each(&ids, delete, "entities", DELETED, global).await;
        driver::confirm_and(consent, question, global, apply).await
    }
}
