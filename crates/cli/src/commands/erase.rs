//! `--erase` of `outlast instance purge` and `outlast entity delete`, and `outlast instance erasures`.

use std::time::Duration;

use api::{Erasure, ErasureRequest, ErasureState};
use clap::Args;
use runtime::observe::codes;

use super::pages::{self, Page};
use crate::args::Global;
use crate::client::Client;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// Polls that show a blocked erasure before the command gives up. A step fails briefly during each election.
const BLOCKED_POLLS_MAX: u32 = 120;

const FIELDS: &[Column<Erasure>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("BEGAN", |it, look| cell::time(&it.began_at, look)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("INSTANCES", |it, _| cell::plain(&it.instances)),
    column("ENTITIES", |it, _| cell::plain(&it.entities)),
    column("ABSENT", |it, _| cell::plain(&it.absent)),
    column("NODES DOWN", |it, _| cell::list(&it.nodes_down)),
    column("IN BACKUP UNTIL", |it, _| cell::plain(&it.backup_until)),
    column("BLOCKED", |it, _| cell::plain(&it.blocked)),
];

const PLANNED: &[Column<Erasure>] = &[
    column("INSTANCES", |it, _| cell::plain(&it.instances)),
    column("ENTITIES", |it, _| cell::plain(&it.entities)),
    column("ABSENT", |it, _| cell::plain(&it.absent)),
    column("SET", |it, _| cell::plain(&it.set)),
];

/// The options that turn a purge or a deletion into an erasure.
#[derive(Debug, Args)]
pub(crate) struct Erase {
    /// Also remove the data from all disks, and keep every restore from bringing it back. Cannot be undone
    #[arg(long)]
    pub(super) erase: bool,
    /// A former backup location that no longer exists, and so cannot be checked for a copy
    #[arg(long, value_name = "URL", requires = "erase")]
    lost_store: Vec<String>,
}

impl Erase {
    pub(super) async fn run(
        self,
        request: ErasureRequest,
        consent: Consent,
        global: &Global,
    ) -> Result<Exit, Failed> {
        if request.instances.is_empty() && request.entities.is_empty() && request.entity_prefix.is_none() {
            let advice = "to erase what was purged already, name its id";
            return Err(
                Failed::new(Exit::NotFound, &codes::INSTANCE_NOT_FOUND, "nothing matches").next(advice)
            );
        }
        let is_dry_run = request.dry_run;
        let change = Erasing(ErasureRequest { lost_stores: self.lost_store, ..request });
        driver::run(&change, is_dry_run, consent, global).await
    }
}

/// The matches of a filter, or more than an erasure takes.
pub(super) async fn matches<P: Page>(
    request: impl Fn(api::PageQuery) -> api::Request<P>,
    id: fn(&P::Item) -> &String,
    global: &Global,
) -> Result<Vec<String>, Failed> {
    let list = pages::read(api::ERASED_IDS_MAX + 1, request, global).await?;
    Ok(list.value.iter().map(|it| id(it).clone()).collect())
}

pub(super) async fn list(global: &Global) -> Result<Exit, Failed> {
    let list = Client::of(global).send(api::list_erasures(&global.hub)).await?;
    output::show_rows(&Document::list("erasures", list.items("erasures", &list.erasures)), FIELDS, global)
}

struct Erasing(ErasureRequest);

impl Erasing {
    /// Without the `set` of a plan, it is a dry run.
    async fn send(&self, set: Option<String>, global: &Global) -> Result<Document<Erasure>, Failed> {
        let request = ErasureRequest { dry_run: set.is_none(), set, ..self.0.clone() };
        Client::of(global).send(api::erase(&global.hub, &request)).await
    }
}

impl Change for Erasing {
    type Plan = Document<Erasure>;
    type Started = Document<Erasure>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let plan = self.send(None, global).await?;
        if plan.absent > 0 {
            let absent = plan.absent;
            global.hint(&format!(
                "the hub does not have {absent} of the ids; only their earlier data is erased"
            ));
        }
        Ok(plan)
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        output::show(&plan, PLANNED, global)
    }

    fn review(&self, plan: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        let counts = [(plan.instances, "instance"), (plan.entities, "entity"), (plan.absent, "absent")];
        let what = counts.iter().filter(|it| it.0 > 0).map(|(count, kind)| match count {
            1 => format!("1 {kind} id"),
            _ => format!("{count} {kind} ids"),
        });
        let what = Vec::from_iter(what).join(" and ");
        Ok(Review::Confirm(format!(
            "permanently erase the data of {what} from hub {:?} and its backup",
            plan.hub
        )))
    }

    async fn apply(&self, plan: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        self.send(Some(plan.set.clone().unwrap_or_default()), global).await
    }

    async fn follow(&self, started: Self::Started, global: &Global) -> Result<Exit, Failed> {
        let check =
            format!("it continues by itself; check with `outlast instance erasures --hub {}`", started.hub);
        let (mut shown, mut blocked_polls) = (String::new(), 0);
        loop {
            let list = Client::of(global).send(api::list_erasures(&global.hub)).await;
            let list = list.map_err(|it| it.after_change("the erasure has begun".to_owned()).next(&check))?;
            let found = list.items("erasures", &list.erasures).into_iter().find(|it| it.id == started.id);
            let gone = || {
                Failed::new(Exit::OutcomeUnknown, &codes::OUTCOME_UNKNOWN, "the erasure is no longer listed")
            };
            let erasure = found.ok_or_else(gone)?;
            let progress = match erasure.state {
                ErasureState::Planned | ErasureState::Removing => "removing the rows".to_owned(),
                ErasureState::BackingUp => "renewing the backup".to_owned(),
                ErasureState::Cleaning => {
                    format!("cleaning the files of {}", erasure.nodes_cleaning.join(", "))
                }
                ErasureState::AwaitingNodes => {
                    let down = erasure.nodes_down.join(", ");
                    global.hint(&format!("down, and erasing it when they return: {down}"));
                    return output::show(&erasure, FIELDS, global);
                }
                ErasureState::Done => return output::show(&erasure, FIELDS, global),
            };
            blocked_polls = if erasure.blocked.is_some() { blocked_polls + 1 } else { 0 };
            if let Some(why) = erasure.blocked.as_ref().filter(|_| blocked_polls > BLOCKED_POLLS_MAX) {
                let blocked = Failed::new(
                    Exit::Failure,
                    &codes::ERASURE_BLOCKED,
                    format!("the erasure is blocked: {why}"),
                );
                return Err(blocked
                    .after_change("it has begun, and some files may still hold the data".to_owned())
                    .next(check));
            }
            if progress != shown {
                global.hint(&progress);
                shown = progress;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}
