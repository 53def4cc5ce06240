//! On-disk format of the WAL, with one module per released version.
//!
//! To add a version, copy the newest module to `vN.rs`, change it, convert to and from the types of `log`,
//! add golden files and raise `VERSION`. The rest of the crate uses only the newest version. A released
//! format and its golden files never change.

pub(crate) mod v1;

/// The version that this program writes to the directory's format file.
pub(crate) const VERSION: &str = "outlast node log 1\n";

/// The format file of a directory that requires a cluster version. Programs that predate cluster versions reject it
/// too.
pub(crate) fn with_cluster_version(cluster_version: u32) -> String {
    format!("{}, edition {cluster_version}\n", VERSION.trim_end())
}

/// Whether a later version may have written this format file.
pub(crate) fn is_from_later_version(bytes: &[u8]) -> bool {
    let text = str::from_utf8(bytes)
        .ok()
        .and_then(|text| text.strip_prefix("outlast node log ")?.strip_suffix('\n'));
    let number = text.and_then(|text| text.split(", ").next()?.parse::<u32>().ok());
    number.is_some_and(|number| number > 1)
}

/// The cluster version in a format file, or 0 if it has none; `None` for another WAL format.
pub(crate) fn cluster_version_in(bytes: &[u8]) -> Option<u32> {
    if bytes == VERSION.as_bytes() {
        return Some(0);
    }
    let cluster_version = str::from_utf8(bytes).ok()?.trim_end().rsplit(' ').next()?.parse().ok()?;
    (bytes == with_cluster_version(cluster_version).as_bytes()).then_some(cluster_version)
}
