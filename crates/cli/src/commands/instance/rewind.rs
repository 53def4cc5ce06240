//! `outlast instance rewind`: retries failed steps, or previews and confirms a reset to a step.

use api::{BulkAction, BulkRequest, Done, RewindQuery, RewindStep};
use clap::Args;

use super::act::Targets;
use crate::args::Global;
use crate::client::Client;
use crate::commands::batch::{self, Outcome};
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Arguments of `outlast instance rewind`.
#[derive(Debug, Args)]
#[command(mut_arg("dry_run", |arg| {
    arg.help("Only list what would run again or, with a filter, count the instances")
}))]
pub(crate) struct Rewind {
    #[command(flatten)]
    targets: Targets,
    #[command(flatten)]
    query: RewindQuery,
}

const REWOUND: &[Column<Outcome<Done>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("CHANGED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.changed))),
    column("NOTE", |it, _| {
        cell::plain(&it.applied.as_ref().and_then(|it| it.plan.as_ref()).map(|it| it.warnings.join(" ")))
    }),
];

const STEPS: &[Column<RewindStep>] = &[
    column("EVENT", |it, _| cell::plain(&it.event)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("TARGET", |it, _| cell::plain(&it.target)),
    column("EFFECT", |it, _| cell::plain(&it.effect)),
];

impl Rewind {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { targets: Targets { selection, reason }, query } = self;
        if selection.is_filter() {
            let request = BulkRequest {
                action: BulkAction::Rewind,
                reason: reason.reason,
                all_failures: Some(query.all_failures),
                allow_repeats: query.allow_repeats.filter(|it| *it),
                ..Default::default()
            };
            return selection.apply(request, global).await;
        }
        let ids = batch::ids(selection.ids)?;
        if !selection.dry_run && query.to.is_none() {
            return rewind(&ids, &query, &reason, global).await;
        }
        let Ok([id]) = <[String; 1]>::try_from(ids) else {
            return Err(Failed::usage(
                "--to and --dry-run take one instance id, because event numbers differ",
            ));
        };
        let consent = selection.consent;
        driver::run(&Reset { id, query, reason, consent }, selection.dry_run, consent, global).await
    }
}

async fn rewind(
    ids: &[String],
    query: &RewindQuery,
    reason: &api::Reason,
    global: &Global,
) -> Result<Exit, Failed> {
    let rewind = async |id: &str| api::rewind_instance(&global.hub, id, query, reason).or_queue(false);
    batch::each(ids, rewind, "instances", REWOUND, global).await
}

/// The reset of one instance, or the dry run of its rewind.
struct Reset {
    id: String,
    query: RewindQuery,
    reason: api::Reason,
    consent: Consent,
}

impl Change for Reset {
    type Plan = Document<api::RewindPlan>;
    type Started = Exit;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let dry = RewindQuery { dry_run: Some(true), ..self.query.clone() };
        let preview =
            Client::of(global).send(api::rewind_instance(&global.hub, &self.id, &dry, &self.reason)).await?;
        let plan = preview.map(|it| it.plan.unwrap_or_default());
        plan.warnings.iter().for_each(|warning| global.hint(&cell::plain(warning)));
        Ok(plan)
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        output::show_rows(&plan.map(|it| it.steps.into_iter().map(Document::new).collect()), STEPS, global)
    }

    fn review(&self, plan: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        for RewindStep { event, kind, name, target, effect } in &plan.steps {
            let step =
                format!("{event:>5}  {effect}: {kind} {name} {}", target.as_deref().unwrap_or_default());
            global.hint(&cell::plain(&step.trim_end()));
        }
        Ok(Review::Confirm(format!("reset instance {:?}, discarding its later history", self.id)))
    }

    async fn apply(&self, Document { value: plan, .. }: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        // With `--yes`, nobody has decided by the preview.
        let digest = (!self.consent.is_given()).then_some(plan.digest);
        let query = RewindQuery { execution: Some(plan.execution), digest, ..self.query.clone() };
        rewind(std::slice::from_ref(&self.id), &query, &self.reason, global).await
    }

    async fn follow(&self, exit: Exit, _: &Global) -> Result<Exit, Failed> {
        Ok(exit)
    }
}
