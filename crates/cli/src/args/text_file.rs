//! Reads text files that users edit.

use std::io::{Error, ErrorKind, Result};
use std::path::Path;

/// Reads UTF-8, or UTF-16 with a byte order mark as Windows PowerShell writes it.
pub(crate) fn read(path: &Path) -> Result<String> {
    runtime::text::decode(&std::fs::read(path)?)
        .ok_or_else(|| Error::new(ErrorKind::InvalidData, "not valid UTF-8; save it as UTF-8"))
}
