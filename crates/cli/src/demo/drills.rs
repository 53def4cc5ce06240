//! The demo's disasters that need a recovery. They are ordinary drills, each in a scratch hub of its own.

use std::path::Path;
use std::time::Duration;

use api::{DrillKind, DrillReport};

use super::scene::Scene;
use crate::drill::report::Marks;
use crate::drill::{self, Cluster, Options, Plan};
use crate::failed::Failed;

/// Nodes may just have been restarted, and all of them share one machine.
const SETTLE: Duration = Duration::from_secs(60);
const RPO: Duration = Duration::from_secs(30);

/// The name of a scene, and its report unless it could not run.
pub(super) type Drilled = (&'static str, Option<DrillReport>);

impl Scene {
    /// Brings all nodes back, then runs the restore or the quorum-loss drill.
    pub(super) async fn drill(&mut self, kind: DrillKind, dir: &Path) -> Result<(), Failed> {
        let (name, opening) = match kind {
            DrillKind::Restore => {
                ("destroyed hub restored", "a second task hub is destroyed, and restored from its backup")
            }
            _ if self.cluster.places.len() == 1 => {
                self.story.report("a single node has no quorum to lose; try --nodes 3");
                return Ok(());
            }
            _ => ("lost quorum recovered", "a second task hub loses its quorum, and is recovered"),
        };
        self.heal_all().await?;
        self.story.report(&format!("{opening}: outlast drill run {kind}"));
        let options = Options {
            backup_to: Some(dir.join("backup").display().to_string()),
            marks: Marks { rpo: RPO, ..Marks::of(kind) },
            ..Options::new(kind, Cluster::at(format!("http://{}", self.endpoints.http)), SETTLE)
        };
        let on_progress = |step: &str| self.story.report(&format!("  {step}"));
        let outcome = Box::pin(async {
            drill::execute(&Plan::new(options).await?, &on_progress, std::future::pending()).await
        })
        .await;
        match &outcome {
            Ok(DrillReport { verdict: api::DrillVerdict::Pass, lost, acknowledged, .. }) => {
                let lost = lost.unwrap_or(0);
                on_progress(&format!(
                    "{name}; {lost} of its {acknowledged} writes were too recent to survive"
                ));
            }
            Ok(report) => drill::report::text(report).lines().for_each(on_progress),
            Err(failed) => on_progress(&format!("the drill could not run: {}", failed.happened())),
        }
        self.drilled.push((name, outcome.ok()));
        Ok(())
    }
}
