//! Reads users' files and standard input up to a limit, so that an endless input cannot use up the memory.

use std::fs::File;
use std::io::{Read, Result};
use std::path::Path;

use runtime::text::{self, Decoded};

/// Holds the largest payload in UTF-16, or a million ids.
const BYTES_MAX: u64 = 64 << 20;

pub(crate) fn read(path: &Path) -> Result<String> {
    read_up_to(path, BYTES_MAX)
}

pub(crate) fn read_up_to(path: &Path, bytes_max: u64) -> Result<String> {
    take(File::open(path)?, bytes_max)?.exact()
}

/// Comments between certificates may be in any encoding.
pub(crate) fn read_pem(path: &Path) -> Result<String> {
    take(File::open(path)?, BYTES_MAX).map(Decoded::lossy)
}

pub(crate) fn read_stdin() -> Result<String> {
    take(std::io::stdin(), BYTES_MAX)?.exact()
}

fn take(input: impl Read, bytes_max: u64) -> Result<Decoded> {
    let mut bytes = Vec::new();
    if input.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(text::too_large(bytes_max));
    }
    Ok(text::decode(&bytes))
}

#[cfg(test)]
mod tests {
    use super::take;

    #[test]
    fn an_endless_input_is_refused_at_its_limit() {
        assert_eq!(take(std::io::repeat(b'a'), 1024).unwrap_err().to_string(), "it is larger than 1KiB");
        assert_eq!(take(&b"abc"[..], 3).unwrap().exact().unwrap(), "abc");
    }
}
