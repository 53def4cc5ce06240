//! Finds the cluster that a location's hubs belonged to at a time, and its catalog of that time.

use std::collections::{BTreeMap, BTreeSet};

use api::{ClusterRestoreRequest, shell_word};
use archive::history::{Cause, Histories, History, Record};
use archive::objects::{CatalogHub, CatalogSnapshot};
use archive::{Bucket, Error, FoundCatalog, show_time};
use engine::catalog::backup::Origin;
use engine::time::Timestamp;
use futures_util::future::try_join;
use procedures::OperationError;

/// The source of a cluster restore.
pub(crate) struct SourceCluster {
    /// The requested time; by default each hub's newest cut.
    pub(super) at: Option<Timestamp>,
    /// Its catalog, with the hubs that the histories show for the requested time.
    pub(crate) snapshot: CatalogSnapshot,
    /// All histories of the location, by hub name.
    pub(super) histories: BTreeMap<String, Histories>,
    /// Its hubs of other times, each with the reason.
    pub(super) left_out: Vec<(String, String)>,
    /// Hubs of that time that no intact catalog lists, each with the reason.
    pub(crate) unlisted: Vec<(String, String)>,
    pub(super) warnings: Vec<String>,
    /// Whether this is a takeover, and encryption proves that the cluster itself wrote its catalog.
    pub(super) is_authentic: bool,
}

/// The histories of a location as of the requested time.
struct Owners<'a> {
    histories: Vec<&'a History>,
    /// The clusters that have a catalog snapshot, except the restoring one. Only they can be restored.
    clusters: Vec<String>,
    at: Option<Timestamp>,
}

impl<'a> Owners<'a> {
    /// The records up to that time, oldest first.
    fn records(&self, history: &'a History) -> Vec<&'a Record> {
        let known = history.owners().filter(|it| self.clusters.contains(&it.cluster));
        known.filter(|it| self.at.is_none_or(|at| it.time() <= at)).collect()
    }

    /// Lets its predecessor's catalog stand in for that of a cluster without an intact snapshot.
    async fn skip_corrupt(&mut self, bucket: &Bucket, named: Option<&str>) {
        for cluster in self.clusters.clone() {
            let has_predecessor = self.histories.iter().any(|it| {
                self.records(it).iter().position(|it| it.cluster == cluster).is_some_and(|at| at > 0)
            });
            if has_predecessor
                && named != Some(&cluster)
                && matches!(bucket.catalog_at(&cluster, None).await, Err(Error::Corrupt { .. }))
            {
                self.clusters.retain(|it| *it != cluster);
            }
        }
    }

    /// The last record up to that time, of any cluster.
    fn head(&self, history: &'a History) -> Option<&'a Record> {
        self.at.map_or_else(|| history.owners().next_back(), |at| history.at(at))
    }

    /// The clusters other than `own` that have taken a hub over from `cluster` here, and have no usable catalog.
    fn without_catalog(&self, cluster: &str, own: &str) -> BTreeSet<&'a String> {
        let heads = self.histories.iter().filter(|it| it.involves(cluster)).filter_map(|it| self.head(it));
        let owners = heads.filter(|it| it.cause() != Cause::Detached).map(|it| &it.cluster);
        owners.filter(|it| *it != own && !self.clusters.contains(it)).collect()
    }

    /// Removes the hubs that such a cluster has deleted. Returns them, and then those that only it had.
    fn leave_out(
        &self,
        cluster: &str,
        snapshot: &mut CatalogSnapshot,
        url: &str,
    ) -> [Vec<(String, String)>; 2] {
        let (mut deleted, mut created) = (Vec::new(), Vec::new());
        for history in &self.histories {
            let (name, head) = (&history.hub, self.head(history).filter(|it| it.cluster == cluster));
            let (list, what) = match head.map(Record::cause) {
                Some(Cause::Deleted) if history.involves(&snapshot.cluster) => {
                    (&mut deleted, "has deleted it")
                }
                Some(cause) if !cause.is_end() && snapshot.hubs.iter().all(|it| it.name != *name) => {
                    (&mut created, "has created it")
                }
                Some(_) | None => continue,
            };
            snapshot.hubs.retain(|it| it.name != *name);
            list.push((name.clone(), format!("cluster {cluster} {what}; {}", restore_advice(name, url))));
        }
        [deleted, created]
    }

    /// Whether a cluster owned a hub, and had not been restored as a whole elsewhere. Its deleted hubs do not count once
    /// it has handed another one over.
    fn is_live(&self, cluster: &str) -> bool {
        let (mut own, mut successors) = (Vec::new(), Vec::new());
        for records in self.histories.iter().map(|it| self.records(it)) {
            let Some(last) = records.iter().rposition(|it| it.cluster == cluster) else { continue };
            match records.get(last + 1) {
                Some(next) => successors.push(next.cause()),
                None => own.push(records[last].cause()),
            }
        }
        !successors.contains(&Cause::ClusterRestored)
            && own.iter().any(|it| *it != Cause::Deleted || successors.is_empty())
    }

    /// The clusters that the request may mean. For a time before its own, a named cluster means its predecessor.
    fn candidates(&self, named: Option<&str>) -> Vec<String> {
        let mut found = self.clusters.clone();
        found.retain(|it| self.is_live(it));
        if let Some(named) = named {
            let has_begun =
                self.histories.iter().flat_map(|it| self.records(it)).any(|it| it.cluster == named);
            found.retain(|other| {
                !has_begun && self.histories.iter().any(|it| it.involves(named) && it.involves(other))
            });
        }
        if found.is_empty() {
            found.extend(self.clusters.iter().filter(|it| named.is_none_or(|named| named == *it)).cloned());
        }
        found
    }

    /// Adds and removes the hubs whose histories the snapshot lags behind. Returns the hubs that are left out.
    fn correct(&self, snapshot: &mut CatalogSnapshot, url: &str) -> Vec<(String, String)> {
        let (cluster, saved) = (snapshot.cluster.clone(), Timestamp::from(snapshot.at));
        let mut own = self.histories.clone();
        own.retain(|it| it.involves(&cluster) && !it.archives().is_empty());
        own.sort_by_key(|it| self.records(it).last().map(|it| (it.cluster == cluster, it.time())));
        let by_name: BTreeMap<&String, &History> = own.into_iter().map(|it| (&it.hub, it)).collect();
        let mut left_out = Vec::new();
        for (name, history) in by_name {
            let listed = snapshot.hubs.iter().find(|hub| hub.name == *name);
            let record = self.records(history).pop();
            let is_news = record.is_some_and(|it| it.time() > saved || self.at.is_some_and(|at| at < saved));
            let is_backed_up = listed.is_some_and(|hub| !hub.url.is_empty());
            let why = match record {
                Some(it) if it.cluster == cluster && !it.cause().is_end() && is_news && !is_backed_up => {
                    snapshot.hubs.retain(|hub| hub.name != *name);
                    let (name, url, archive) = (name.clone(), url.to_owned(), it.archive.clone());
                    snapshot.hubs.push(CatalogHub { name, url, archive, origin: None });
                    continue;
                }
                Some(it) if it.cause() == Cause::Deleted && (is_news || listed.is_none()) => {
                    format!("it was deleted at {}; {}", show_time(it.time()), restore_advice(name, url))
                }
                _ if listed.is_some() => continue,
                Some(it) if it.cluster != cluster => format!("cluster {} has taken it over", it.cluster),
                Some(_) => {
                    let (name, url) = (shell_word(name), shell_word(url));
                    format!("the catalog no longer lists it; see `outlast backup list {name} --from {url}`")
                }
                None => format!("its backup started later, at {}", show_time(history.records[0].time())),
            };
            snapshot.hubs.retain(|hub| hub.name != *name);
            left_out.push((name.clone(), why));
        }
        left_out
    }
}

fn restore_advice(hub: &str, url: &str) -> String {
    format!("run `outlast hub restore {0} --from {1} --as {0}`", shell_word(hub), shell_word(url))
}

impl SourceCluster {
    /// `own` is the backup id of the restoring cluster.
    pub(crate) async fn find(
        bucket: &Bucket,
        url: &str,
        request: &ClusterRestoreRequest,
        at: Option<Timestamp>,
        own: &str,
    ) -> Result<Self, OperationError> {
        let (histories, mut clusters) =
            try_join(Histories::load_all(bucket), bucket.catalog_clusters()).await?;
        clusters.remove(own);
        let all = histories.values().flat_map(|it| &it.all).collect();
        let mut owners = Owners { histories: all, clusters: Vec::from_iter(clusters), at };
        owners.skip_corrupt(bucket, request.cluster.as_deref()).await;
        let cluster = choose(bucket, url, owners.candidates(request.cluster.as_deref())).await?;
        let FoundCatalog { mut snapshot, corrupt } = match bucket.catalog_at(&cluster, at).await {
            Err(Error::Corrupt { path, why }) => {
                let advice = format!(
                    "restore each hub with `outlast hub restore HUB --from {} --as HUB`",
                    shell_word(url)
                );
                return Err(Error::Corrupt { path, why: format!("{why}; {advice}") }.into());
            }
            found => found?,
        };
        let mut warnings = Vec::from_iter(corrupt.iter().map(|path| {
            format!("Catalog snapshot {path} is corrupt and was skipped. Changes to definitions in it may be missing.")
        }));
        if at.is_some_and(|at| at < Timestamp::from(snapshot.at)) {
            warnings.push(
                "No catalog snapshot is as old as that time, so definitions come from the oldest.".to_owned(),
            );
        }
        // Going back in time must neither undo a revocation nor lock out a client.
        let newest =
            if at.is_some() { bucket.catalog_at(&cluster, None).await?.snapshot } else { snapshot.clone() };
        let is_authentic = !request.rehearsal && bucket.is_authentic(&newest).await?;
        let imports = request.with_credentials || is_authentic && !request.without_credentials;
        snapshot.credentials = if imports { newest.credentials } else { Vec::new() };
        let (mut left_out, mut unlisted) = (owners.correct(&mut snapshot, url), Vec::new());
        for later in owners.without_catalog(&cluster, own) {
            warnings.push(format!(
                "Cluster {later} took over, but has no intact catalog snapshot. Its changes to definitions and \
                 credentials are missing."
            ));
            let [deleted, created] = owners.leave_out(later, &mut snapshot, url);
            left_out.extend(deleted);
            unlisted.extend(created);
        }
        // That cluster holds newer data, and this snapshot does not know.
        let taken = snapshot.hubs.iter().filter(|hub| !request.skip.contains(&hub.name)).find_map(|hub| {
            let owner = owners.records(histories.get(&hub.name)?.of_archive(&hub.archive)?).pop()?;
            (owner.cluster != cluster && !hub.url.is_empty()).then_some((&hub.name, &owner.cluster))
        });
        if let Some((name, owner)) = taken {
            let why =
                format!("cluster {owner} has taken over {name:?}; pass --cluster {owner}, or --skip {name}");
            return Err(OperationError::Coded(&runtime::observe::codes::HUB_SUPERSEDED, why));
        }
        relocate(&mut snapshot, &bucket.archive_ids().await?, url);
        Ok(Self { at, snapshot, histories, left_out, unlisted, warnings, is_authentic })
    }
}

async fn choose(bucket: &Bucket, url: &str, mut clusters: Vec<String>) -> Result<String, OperationError> {
    if clusters.len() < 2 {
        let none = format!("{url} holds no backup of the cluster to restore; check the URL and its prefix");
        return clusters.pop().ok_or_else(|| Error::NoRestorePoint(none).into());
    }
    let (mut choices, mut running) = (Vec::new(), Vec::new());
    for cluster in clusters {
        let CatalogSnapshot { hubs, at, .. } = bucket.catalog_at(&cluster, None).await?.snapshot;
        choices.push(format!("{cluster} ({} hubs, saved {})", hubs.len(), show_time(at.into())));
        // A cluster restore that nobody has thawed still backs up its default hub.
        let restored = Vec::from_iter(
            hubs.iter().filter(|it| it.origin.as_ref().is_some_and(Origin::is_cluster_restore)),
        );
        running
            .extend((restored.is_empty() || restored.iter().any(|it| !it.url.is_empty())).then_some(cluster));
    }
    running.pop().filter(|_| running.is_empty()).ok_or_else(|| {
        let choices = choices.join(", ");
        OperationError::RestoreRefused(format!(
            "several clusters back up to {url}; pass --cluster with one of {choices}"
        ))
    })
}

/// The bucket may be a copy, or mounted elsewhere: archives that are found at `url` are read and continued there.
fn relocate(snapshot: &mut CatalogSnapshot, archives: &[String], url: &str) {
    for hub in &mut snapshot.hubs {
        if !hub.url.is_empty() && archives.contains(&hub.archive) {
            let before = std::mem::replace(&mut hub.url, url.to_owned());
            if let Some(default) = snapshot.default_backup.as_mut().filter(|it| it.url == before) {
                url.clone_into(&mut default.url);
            }
        }
        if let Some(origin) = hub.origin.as_mut().filter(|it| archives.contains(&it.archive)) {
            url.clone_into(&mut origin.url);
        }
    }
}
