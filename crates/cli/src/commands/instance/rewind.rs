//! `outlast instance rewind`: retries failed steps, or previews and confirms a reset to a step.

use api::{BulkAction, BulkRequest, Done, RewindQuery, RewindStep};
use clap::Args;

use super::act::Targets;
use crate::args::Global;
use crate::client::Client;
use crate::commands::batch::{self, Outcome};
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
    /// Also retry failed steps that the orchestration may have handled without scheduling anything
    #[arg(long)]
    all_failures: bool,
    /// Reset one instance of any status: run the step with this number in `instance history` again, and all later ones
    #[arg(long, value_name = "EVENT", conflicts_with_all = ["filter", "all_failures"])]
    to: Option<u64>,
    /// Continue the critical section in which the instance failed, although its entities may have changed since
    #[arg(long, conflicts_with_all = ["filter", "to"])]
    relock: bool,
    /// Reset even if external events of sub-orchestrations cannot be delivered again
    #[arg(long, requires = "to")]
    allow_event_loss: bool,
    /// Rewind even if a sub-orchestration starts from its beginning, or the code may have caught a retried failure
    #[arg(long, conflicts_with = "to")]
    allow_repeats: bool,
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
        let Self {
            targets: Targets { selection, reason }, all_failures, to, relock, allow_event_loss, ..
        } = self;
        let allow_repeats = self.allow_repeats.then_some(true);
        if selection.is_filter() {
            let all_failures = Some(all_failures);
            let request = BulkRequest {
                action: BulkAction::Rewind,
                reason,
                all_failures,
                allow_repeats,
                ..Default::default()
            };
            return selection.apply(request, global).await;
        }
        let (ids, reason) = (batch::ids(selection.ids)?, api::Reason { reason });
        let mut query = RewindQuery {
            all_failures,
            to,
            relock: relock.then_some(true),
            allow_event_loss: allow_event_loss.then_some(true),
            allow_repeats,
            ..RewindQuery::default()
        };
        if selection.dry_run || to.is_some() {
            let [id] = ids.as_slice() else {
                return Err(Failed::usage(
                    "--to and --dry-run take one instance id, because event numbers differ",
                ));
            };
            let dry = RewindQuery { dry_run: Some(true), ..query.clone() };
            let request = api::rewind_instance(&global.hub, id, &dry, &reason);
            let preview = Client::of(global).dry_if(true).send(request).await?;
            let plan = preview.value.plan.clone().unwrap_or_default();
            plan.warnings.iter().for_each(|warning| global.hint(&cell::plain(warning)));
            if selection.dry_run {
                global.hint("nothing was changed");
                let rows: Vec<_> = plan.steps.into_iter().map(Document::new).collect();
                return output::show_rows(&preview.map(|_| rows), STEPS, global);
            }
            for RewindStep { event, kind, name, target, effect } in plan.steps {
                let step = format!("{event:>5}  {effect}: {kind} {name} {}", target.unwrap_or_default());
                global.hint(&cell::plain(&step.trim_end()));
            }
            selection.consent.check(&format!("reset instance {id:?}, discarding its later history"))?;
            query.execution = Some(plan.execution);
            // With `--yes`, nobody has decided by the preview.
            query.digest = (!selection.consent.is_given()).then_some(plan.digest);
        }
        let rewind = async |id: &str| api::rewind_instance(&global.hub, id, &query, &reason).or_queue(false);
        batch::each(&ids, rewind, "instances", REWOUND, global).await
    }
}
