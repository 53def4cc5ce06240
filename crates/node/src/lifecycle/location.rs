//! Persists the node's location in `DATA_DIR/location.json`, so that only an explicit setting changes it.
//!
//! Nodes that forgot their sites would all be at the unnamed site, and the workers of every site would receive work.

use std::io;
use std::path::Path;
use std::sync::Arc;

use peers::Refusal;
use peers::identity::files::Files;
use platform::{Disk, Mode};
use runtime::config::{Config, Loaded, Location, Origin};
use runtime::observe::codes;

use crate::catalog::catalog_cache::cached_layout;
use crate::system::files::replace;

const FILE: &str = "location.json";
/// Far above the largest valid location.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Fills the `location.*` settings that no file, variable or flag has set with their stored values.
pub fn restore(disk: &Arc<dyn Disk>, loaded: &mut Loaded) -> Result<(), Refusal> {
    let dir = &loaded.config.node.data_dir;
    let stored = read(&**disk, dir)
        .map_err(|error| Refusal::new(&codes::LOCATION_UNUSABLE, format!("cannot read {FILE}: {error}")))?;
    let Some(stored) = stored.or_else(|| registered(disk, dir)) else { return Ok(()) };
    let is_unset = |key| loaded.shown.iter().any(|it| it.key == key && it.origin == Origin::Default);
    let location = &mut loaded.config.location;
    for (key, value, stored) in [
        ("location.site", &mut location.site, stored.site),
        ("location.fault_domain", &mut location.fault_domain, stored.fault_domain),
        ("location.upgrade_domain", &mut location.upgrade_domain, stored.upgrade_domain),
    ] {
        if is_unset(key) {
            *value = stored;
        }
    }
    if is_unset("location.labels") {
        location.labels = stored.labels;
    }
    Ok(())
}

/// Stores the location if it has changed. A failure is only logged, because a node must start on a full disk.
pub fn store(disk: &dyn Disk, config: &Config) {
    let dir = &config.node.data_dir;
    if read(disk, dir).is_ok_and(|stored| stored.unwrap_or_default() == config.location) {
        return;
    }
    let text = serde_json::to_vec_pretty(&config.location).map_err(io::Error::from);
    if let Err(error) = text.and_then(|text| replace(disk, &dir.join(FILE), &text)) {
        tracing::error!(code = codes::LOCATION_UNUSABLE.id, %error, "cannot store the node's location");
    }
}

fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Location>> {
    let path = dir.join(FILE);
    // Opening the WAL reports an unusable directory more precisely.
    if !disk.exists(&path).unwrap_or(false) {
        return Ok(None);
    }
    let file = disk.open(&path, Mode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?.min(FILE_BYTES_MAX)).unwrap_or(0)];
    file.read_at(&mut bytes, 0)?;
    Ok(Some(serde_json::from_slice(&bytes)?))
}

/// The location in the catalog cache, for a member that last ran a release without the file.
fn registered(disk: &Arc<dyn Disk>, dir: &Path) -> Option<Location> {
    let me = Files::new(Arc::clone(disk), dir).read().ok()??.node;
    let node = cached_layout(&**disk, dir)?.node(me)?.clone();
    Some(Location {
        fault_domain: node.fault_domain,
        upgrade_domain: node.upgrade_domain,
        site: node.site,
        labels: node.labels,
    })
}
