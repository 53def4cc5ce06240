//! `outlast cluster recover apply`: check, confirmation, progress and receipt.

use std::path::{Path, PathBuf};

use clap::Args;
use node::Platform;
use operations::offline::{self, Plan, Progress, Summary};
use serde_json::json;

use super::{check_dead, read, refused, text};
use crate::args::Global;
use crate::commands::config::Directory;
use crate::commands::doctor;
use crate::driver::{self, Consent, hint_dry_run};
use crate::failed::{Exit, Failed};
use crate::output::{cell, note};

/// Arguments of `outlast cluster recover apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    #[command(flatten)]
    directory: Directory,
    /// File from `cluster recover plan --out`. Use the same file on all survivors
    #[arg(long, value_name = "FILE")]
    plan: PathBuf,
    /// Only check that the plan fits this node
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Apply {
    pub(super) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let config = self.directory.config.clone();
        let (data, platform) = (self.directory.find_to_write()?, Platform::real());
        doctor::check(&data)?;
        let plan = read(&self.plan, Plan::decode)?;
        let summary = &plan.summary;
        global.hint(&format!("checking {} against plan {}", data.display(), summary.id));
        let (name, progress) =
            offline::check(&platform.disk, &data, &plan).map_err(|it| refused(Some(&data), &it))?;
        let is_new = matches!(progress, Progress::NotStarted(_));
        if is_new && !self.dry_run && !self.consent.is_given() {
            note(&text::plan(summary, global));
            let dead = cell::list(summary.dead.iter().map(|it| &it.name));
            driver::confirm_offline(
                self.consent,
                &format!("replace the catalog and permanently expel the dead nodes ({dead})"),
            )?;
        }
        if is_new && check_dead(&plan, config.as_deref(), global)? != Exit::Done {
            return Ok(Exit::Interrupted);
        }
        let (quarantine, changed) =
            (data.join(plan.quarantine()).display().to_string(), progress != Progress::Done);
        let json = json!({
            "node": name, "plan": summary, "dry_run": self.dry_run, "changed": changed && !self.dry_run,
            "quarantine": quarantine,
        });
        if self.dry_run {
            text::show(json, (&summary.id, &text::plan(summary, global)), global)?;
            hint_dry_run(true, global);
            return Ok(Exit::Done);
        }
        offline::apply(&platform, &data, &plan, &|step| global.hint(step)).map_err(|it| {
            refused(Some(&data), &it)
                .not_happened("no data was lost; fix the cause and repeat this command to resume")
        })?;
        let done = if changed { "is applied" } else { "was already applied" };
        let receipt =
            format!("Plan {} {done} on {name}. The previous files are in {quarantine}\n", summary.id);
        text::show(json, (&summary.id, &receipt), global)?;
        global.hint(&next_steps(summary, &name, &data, config.as_deref()));
        Ok(Exit::Done)
    }
}

fn next_steps(summary: &Summary, node: &str, data: &Path, config: Option<&Path>) -> String {
    let others = Vec::from_iter(summary.survivors.iter().filter(|name| *name != node));
    let mut steps = Vec::from_iter(
        (!others.is_empty()).then(|| format!("apply the same plan on {}", cell::list(others))),
    );
    let config = config.map(|it| format!(" --config {}", text::quoted(it))).unwrap_or_default();
    steps.push(format!(
        "start each survivor, without --join:  outlast serve --data {}{config}",
        text::quoted(data)
    ));
    steps.push(format!(
        "get the next command:  outlast recovery status --data {}{config}",
        text::quoted(data)
    ));
    steps.extend(hub_steps(&summary.missed, &summary.decisions, summary.survivors.len()));
    steps.push("join new nodes, and delete the plan and the reports".to_owned());
    (1..).zip(steps).fold("\nnext:".to_owned(), |text, (number, step)| format!("{text}\n  {number}. {step}"))
}

/// A restored hub needs a thaw instead of a decision.
fn hub_steps(missed: &[api::Omission], decisions: &[String], survivors: usize) -> Vec<String> {
    let (mut steps, mut undecided) = (Vec::new(), decisions.to_vec());
    // Placement keeps a single replica in a cluster of two nodes.
    let (how, flag) = if survivors < 3 { (" on one replica", " --accept-single-copy") } else { ("", "") };
    for api::Omission { problem, remedy } in missed {
        let Some(remedy) = remedy else {
            steps.push(format!("check by hand: {}", cell::plain(problem)));
            continue;
        };
        steps.push(format!("{}:  {}", cell::plain(problem), cell::plain(remedy)));
        let words = Vec::from_iter(remedy.split(' '));
        if let [_, "hub", "restore", hub, .., "--replace"] | [_, "hub", "restore", .., "--as", hub] =
            words[..]
        {
            undecided.retain(|it| it != hub);
            steps.push(format!("resume it{how}:  outlast hub thaw {}{flag}", cell::plain(&hub)));
        }
    }
    steps.extend(
        undecided.iter().map(|hub| format!("keep or restore the data:  outlast recovery decide {hub} keep")),
    );
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_hub_is_thawed_and_not_decided() {
        let missed = ["a --replace", "b --as c"].map(|rest| api::Omission {
            problem: "newer".to_owned(),
            remedy: Some(format!("outlast hub restore {rest}")),
        });
        let steps = hub_steps(&missed, &["a", "d"].map(str::to_owned), 3);
        assert_eq!(
            Vec::from_iter(steps.iter().filter_map(|it| it.rsplit("outlast ").next())),
            [
                "hub restore a --replace",
                "hub thaw a",
                "hub restore b --as c",
                "hub thaw c",
                "recovery decide d keep"
            ]
        );
    }

    #[test]
    fn a_problem_without_a_remedy_precedes_the_decision() {
        let missed = [api::Omission { problem: "unread store".to_owned(), remedy: None }];
        assert_eq!(hub_steps(&missed, &["a".to_owned()], 3)[0], "check by hand: unread store");
    }
}
