//! Reads a secret from a file that a request has named. The node may be root, so it reads only within one directory.

#![expect(clippy::disallowed_methods, reason = "secrets are mounted outside the data directory")]

use std::path::Path;
use std::{fs, io};

const BYTES_MAX: u64 = 64 << 10;

/// The file's text without its final line break. No error contains any of it.
pub fn read(directory: Option<&Path>, file: &str) -> io::Result<String> {
    let directory = directory.ok_or_else(|| io::Error::other("the setting is missing on this node"))?;
    let path = fs::canonicalize(directory.join(file))?;
    if !path.starts_with(fs::canonicalize(directory)?) {
        return Err(io::Error::other("it is a link that leaves the directory"));
    }
    if !path.metadata().is_ok_and(|it| it.is_file() && it.len() <= BYTES_MAX) {
        return Err(io::Error::other("it is not a regular file of at most 64 KiB"));
    }
    let text = crate::text::decode(&fs::read(path)?).exact().ok().filter(|text| !text.contains('\0'));
    let text =
        text.ok_or_else(|| io::Error::other("it is not UTF-8 text; encode it, for example in Base64"))?;
    Ok(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(&text).to_owned())
}
