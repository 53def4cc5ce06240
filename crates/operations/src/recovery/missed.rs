//! Finds what the backup stores know and the survivors of a cluster recovery do not.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Omission, shell_word};
use archive::history::{Cause, Histories, History};
use archive::objects::CatalogSnapshot;
use archive::{Bucket, show_time};
use engine::catalog::backup::Backups;
use engine::catalog::recovery::{RecoveryJob, RecoveryStage, Trigger};
use engine::catalog::{CredentialView, HubView};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use procedures::OperationError;

use crate::backup::ObjectStores;

/// How long one location has to answer.
const STORE_WAIT: Duration = Duration::from_secs(8);
const ELSEWHERE: &str = "before you use the hub, check the new location for later writes and for a new owner";

/// Opens the location with a URL.
type Connect<'a> = &'a (dyn Fn(&str) -> Result<Bucket, OperationError> + Sync);

/// The recovered catalog.
pub(crate) struct Recovered {
    pub(crate) plan: String,
    /// When the plan was made. Later records are the recovered cluster's own.
    pub(crate) at: Timestamp,
    /// Its last audit event.
    pub(crate) audit_number: u64,
    pub(crate) hubs: Vec<HubView>,
    pub(crate) backups: Backups,
    pub(crate) credentials: Vec<CredentialView>,
    pub(crate) jobs: Vec<RecoveryJob>,
}

/// What the cluster recovery that began `job` has missed. It is empty while the job needs no operator.
pub fn missed<'a>(
    stores: &'a ObjectStores,
    job: &'a RecoveryJob,
) -> BoxFuture<'a, Result<Vec<Omission>, OperationError>> {
    Box::pin(async move {
        if job.is_running() && job.stage() != RecoveryStage::AwaitingDecision {
            return Ok(Vec::new());
        }
        let catalog = stores.node().catalog();
        let jobs = catalog.recoveries().await?;
        // A new plan may have taken over from the cluster recovery's own job.
        let is_first = |it: &&RecoveryJob| {
            it.trigger() == Trigger::Offline
                && it.hub == job.hub
                && it.id <= job.id
                && it.lineages == job.lineages
        };
        let Some(first) = jobs.iter().rfind(is_first).cloned() else { return Ok(Vec::new()) };
        let recovered = Recovered {
            plan: first.plan,
            at: first.began.into(),
            audit_number: catalog.cluster_settings().await?.audit_head.map_or(0, |it| it.number),
            hubs: catalog.hubs().await?,
            backups: catalog.backups().await?,
            credentials: catalog.credentials().await?,
            jobs,
        };
        Ok(recovered.missed(&|url| stores.bucket(url)).await)
    })
}

fn omission(problem: String, remedy: String) -> Omission {
    Omission { problem, remedy: Some(remedy) }
}

impl Recovered {
    /// Reads every location that the catalog names, and writes to none.
    pub(crate) async fn missed(&self, connect: Connect<'_>) -> Vec<Omission> {
        let mut urls: BTreeSet<String> = self.hubs.iter().map(|it| it.backup.url.clone()).collect();
        urls.extend(self.backups.default.clone().map(|it| it.url));
        urls.remove("");
        let mut all = Vec::new();
        for url in &urls {
            let found =
                match tokio::time::timeout(STORE_WAIT, Box::pin(self.missed_at(url, &urls, connect))).await {
                    Ok(found) => found.map_err(|why| why.to_string()),
                    Err(_) => Err(format!("no response within {STORE_WAIT:?}")),
                };
            let unknown = |why| {
                let problem = format!("it is unknown whether {url} holds newer task hubs or archives: {why}");
                vec![Omission { problem, remedy: None }]
            };
            for omission in found
                .unwrap_or_else(unknown)
                .into_iter()
                .flat_map(|it| [self.unlink(&it), Some(it)])
                .flatten()
            {
                if !all.contains(&omission) {
                    all.push(omission);
                }
            }
        }
        all
    }

    async fn missed_at(
        &self,
        url: &str,
        urls: &BTreeSet<String>,
        connect: Connect<'_>,
    ) -> Result<Vec<Omission>, OperationError> {
        let (bucket, mut found) = (connect(url)?, Vec::new());
        let histories = Histories::load_all(&bucket).await?;
        if histories.is_empty() && self.hubs.iter().any(|it| it.backup.url == url) {
            return Err(archive::Error::Unavailable("it holds no archive".to_owned()).into());
        }
        let all: Vec<&History> = histories.values().flat_map(|it| &it.all).collect();
        let cluster = self.lost_id(&all);
        for history in all.into_iter().filter(|it| it.involves(&cluster)) {
            found.extend(self.of_history(url, history, &cluster));
        }
        if let Some(lost) = self.lost_catalog(&bucket, &cluster).await? {
            found.extend(self.of_catalog(&lost, urls));
        }
        Ok(found)
    }

    /// The lost catalog's backup id. Survivors that never learned it use the plan's id, but their archives show it.
    fn lost_id(&self, histories: &[&History]) -> String {
        let mut archives = self.jobs.iter().map(|it| &it.backup).chain(self.hubs.iter().map(|it| &it.backup));
        let record = archives.find_map(|config| histories.iter().find_map(|it| it.founding(&config.archive)));
        record
            .filter(|_| self.backups.cluster == self.plan)
            .map_or(&self.backups.cluster, |it| &it.cluster)
            .clone()
    }

    /// The last snapshot of the lost catalog, if it is ahead. The recovered cluster moves it aside when it starts.
    async fn lost_catalog(
        &self,
        bucket: &Bucket,
        cluster: &str,
    ) -> Result<Option<CatalogSnapshot>, archive::Error> {
        let moved = bucket.store.list("lost-catalogs", "").await?;
        let newest = moved.into_iter().map(|it| it.name).filter(|it| it.starts_with(&self.plan)).max();
        if let Some(name) = newest {
            return bucket.find(&format!("lost-catalogs/{name}")).await;
        }
        let newest = bucket.catalogs(Some(cluster)).await?.pop();
        Ok(newest.filter(|it| it.audit_number > self.audit_number && Timestamp::from(it.at) < self.at))
    }

    fn restore(&self, name: &str, url: &str, archive: &str) -> String {
        let (hub, url, archive) = (shell_word(name), shell_word(url), shell_word(archive));
        let target = match self.hubs.iter().find(|it| it.name == name) {
            None => format!("--as {hub}"),
            Some(local) if local.deleted.is_some() => format!("--as {:.44}-restored", local.name),
            Some(_) => "--replace".to_owned(),
        };
        format!("outlast hub restore {hub} --from {url} --archive {archive} {target}")
    }

    /// The step that must precede a remedy which replaces a linked hub.
    fn unlink(&self, next: &Omission) -> Option<Omission> {
        let words = next.remedy.as_ref()?.strip_prefix("outlast hub restore ")?.strip_suffix(" --replace")?;
        let (hub, _) = words.split_once(' ')?;
        let is_linked = self.backups.links.iter().any(|it| it.hub == hub)
            || self.hubs.iter().any(|it| it.name == hub && it.backup.link.is_some());
        let problem = format!("task hub {hub:?} is linked, and cannot be replaced until its link has ended");
        is_linked.then(|| omission(problem, format!("outlast link delete {hub}")))
    }

    fn of_history(&self, url: &str, history: &History, cluster: &str) -> Option<Omission> {
        let (name, hub) = (&history.hub, shell_word(&history.hub));
        let local = self.hubs.iter().find(|it| it.name == *name);
        let kept = self.jobs.iter().find(|job| {
            local.is_some_and(|it| it.id.0 == job.hub)
                && Timestamp::from(job.began) >= self.at
                && job.stage() == RecoveryStage::Done
        });
        let known = kept.map(|job| &job.backup.archive).or(local.map(|it| &it.backup.archive));
        let last = match known.filter(|it| history.founding(it).is_some()) {
            Some(known) => history.after(known).filter(|it| kept.is_none() || it.time() < self.at).last()?,
            None => Some(history.head()).filter(|it| it.cluster == cluster && !it.cause().is_end())?,
        };
        if local.and_then(|it| it.origin.as_ref()).is_some_and(|it| it.archive == last.archive) {
            return None;
        }
        let (archive, at, cause) = (&last.archive, show_time(last.time()), last.cause().name());
        let list = format!("outlast backup list {hub} --from {}", shell_word(url));
        Some(if last.cluster != cluster && last.cluster != self.backups.cluster {
            omission(
                format!("another cluster has owned task hub {name:?} since {at}, with archive {archive}"),
                list,
            )
        } else if last.cause() == Cause::Deleted {
            local.filter(|it| it.deleted.is_none())?;
            omission(
                format!("task hub {name:?} was deleted at {at}, and is back"),
                format!("outlast hub delete {hub}"),
            )
        } else if known == Some(archive) {
            omission(
                format!("the backup of task hub {name:?} was disabled or moved at {at}; {ELSEWHERE}"),
                list,
            )
        } else {
            let mut problem = format!(
                "task hub {name:?} has a newer archive {archive} ({cause} at {at}), whose writes the survivors lack"
            );
            if last.cause() == Cause::Detached {
                problem = format!("{problem}. Its backup was then disabled or moved; {ELSEWHERE}");
            }
            let replay =
                kept.map(|_| format!("outlast backup replay {hub} --archive {}", shell_word(archive)));
            omission(problem, replay.unwrap_or_else(|| self.restore(name, url, archive)))
        })
    }

    /// The histories cover the hubs at `urls`.
    fn of_catalog(&self, lost: &CatalogSnapshot, urls: &BTreeSet<String>) -> Vec<Omission> {
        let mut found = Vec::new();
        for hub in lost.hubs.iter().filter(|it| !urls.contains(&it.url)) {
            if !hub.url.is_empty() {
                let problem = format!("task hub {:?} has a newer backup at {}", hub.name, hub.url);
                found.push(omission(problem, self.restore(&hub.name, &hub.url, &hub.archive)));
            } else if self.hubs.iter().all(|it| it.name != hub.name) {
                let problem =
                    format!("task hub {:?} is lost: no survivor knows it, and it had no backup", hub.name);
                found.push(omission(problem, format!("outlast hub create {}", shell_word(&hub.name))));
            }
        }
        for own in self.credentials.iter().filter(|it| it.created < lost.at.into()) {
            if !lost.credentials.iter().any(|it| it.name == own.name && it.secret_hash == own.secret_hash) {
                let problem = format!("credential {:?} was revoked, and is valid again", own.name);
                found.push(omission(problem, format!("outlast credential revoke {}", shell_word(&own.name))));
            }
        }
        for it in lost.credentials.iter().filter(|it| self.credentials.iter().all(|own| own.name != it.name))
        {
            found.push(Omission {
                problem: format!("credential {:?} is lost; create it again", it.name),
                remedy: None,
            });
        }
        let problem = format!(
            "the lost catalog reached audit event {} at {}; repeat its last changes to settings, policies and services",
            lost.audit_number,
            show_time(lost.at.into())
        );
        found.push(omission(problem, "outlast audit list".to_owned()));
        found
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::LinkRow;

    use super::*;

    #[test]
    fn a_linked_hub_leaves_its_link_before_it_is_replaced() {
        let links = vec![LinkRow { hub: "a".to_owned(), ..LinkRow::default() }];
        let recovered = Recovered {
            plan: String::new(),
            at: Timestamp::ZERO,
            audit_number: 0,
            hubs: Vec::new(),
            backups: Backups { links, ..Backups::default() },
            credentials: Vec::new(),
            jobs: Vec::new(),
        };
        let before =
            ["a --archive x --replace", "a --archive x --as c", "b --archive x --replace"].map(|rest| {
                recovered.unlink(&omission(String::new(), format!("outlast hub restore {rest}")))?.remedy
            });
        assert_eq!(before, [Some("outlast link delete a".to_owned()), None, None]);
    }
}
