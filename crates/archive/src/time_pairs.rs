//! Markers that are named by two times, so that a listing is enough to read them.

use engine::time::{StoredTimestamp, Timestamp};

use crate::{Archive, Error};

type Pair = [Timestamp; 2];

fn path(archive: &Archive, folder: &str, pair: Pair) -> String {
    let [first, second] = pair.map(|it| format!("{}-{}", it.seconds(), it.nanos()));
    archive.path(&format!("{folder}/{first}-{second}"))
}

fn parse(name: &str) -> Option<Pair> {
    let time = |parts: &[&str]| Some(Timestamp::new(parts[0].parse().ok()?, parts[1].parse().ok()?));
    let parts: [&str; 4] = Vec::from_iter(name.split('-')).try_into().ok()?;
    Some([time(&parts[..2])?, time(&parts[2..])?])
}

/// Safe to repeat.
pub(crate) async fn add(archive: &Archive, folder: &str, pair: Pair) -> Result<(), Error> {
    archive.bucket.put(&path(archive, folder, pair), &StoredTimestamp::from(pair[1])).await
}

/// Sorted by the first time.
pub(crate) async fn list(archive: &Archive, folder: &str) -> Result<Vec<Pair>, Error> {
    let listed = archive.bucket.list(&archive.path(folder)).await?;
    let mut pairs = Vec::from_iter(listed.iter().filter_map(|it| parse(&it.name)));
    pairs.sort();
    Ok(pairs)
}

/// Deletes those whose `end` is before the oldest restore point that retention keeps.
pub(crate) async fn prune(archive: &Archive, folder: &str, end: fn(Pair) -> Timestamp) -> Result<(), Error> {
    let Some((floor, _)) = archive.times("floors").await?.pop() else { return Ok(()) };
    let pairs = list(archive, folder).await?;
    let paths =
        Vec::from_iter(pairs.into_iter().filter(|it| end(*it) < floor).map(|it| path(archive, folder, it)));
    archive.bucket.store.delete_many(&paths).await
}
