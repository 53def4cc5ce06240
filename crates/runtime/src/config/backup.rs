//! The `[backup]` settings. Where each hub is backed up is in the catalog.

use std::path::PathBuf;
use std::time::Duration;

use super::typed::Read;

/// How this node reaches object stores and paces its uploads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// `backup.credentials_file`
    pub credentials_file: Option<PathBuf>,
    /// `backup.encryption_key_file`
    pub encryption_key_file: Option<PathBuf>,
    /// `backup.allow_unencrypted`
    pub allow_unencrypted: bool,
    /// `backup.interval`
    pub interval: Duration,
    /// `backup.request_timeout`
    pub request_timeout: Duration,
    /// `backup.retained_bytes_max`
    pub retained_bytes_max: usize,
    /// `backup.rpo_warning`
    pub rpo_warning: Duration,
    /// `backup.verify_interval`
    pub verify_interval: Duration,
}

impl Backup {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            credentials_file: read.file("backup.credentials_file"),
            encryption_key_file: read.file("backup.encryption_key_file"),
            allow_unencrypted: read.flag("backup.allow_unencrypted"),
            interval: read.time("backup.interval"),
            request_timeout: read.time("backup.request_timeout"),
            retained_bytes_max: read.size("backup.retained_bytes_max"),
            rpo_warning: read.time("backup.rpo_warning"),
            verify_interval: read.time("backup.verify_interval"),
        }
    }
}
