//! Reads users' text: UTF-8, or UTF-16 with a byte order mark as Windows PowerShell writes it.

use std::io::{Error, ErrorKind, Read as _, Result};
use std::path::Path;

pub(crate) fn read(path: &Path) -> Result<String> {
    decode(&std::fs::read(path)?)
}

pub(crate) fn read_stdin() -> Result<String> {
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes)?;
    decode(&bytes)
}

fn decode(bytes: &[u8]) -> Result<String> {
    runtime::text::decode(bytes)
        .ok_or_else(|| Error::new(ErrorKind::InvalidData, "not valid UTF-8; save it as UTF-8"))
}
