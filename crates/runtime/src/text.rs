//! Reads the text files that users save: UTF-8, or UTF-16 with a byte order mark as Windows PowerShell writes it.

use std::io::{self, ErrorKind};
use std::path::Path;

use platform::{Disk, Mode};

/// The contents of a file, without its byte order mark.
pub struct Decoded {
    text: String,
    is_malformed: bool,
}

impl std::fmt::Debug for Decoded {
    /// Omits the text, which may be a secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decoded").finish_non_exhaustive()
    }
}

impl Decoded {
    /// The text, unless a byte is not valid in its encoding.
    pub fn exact(self) -> io::Result<String> {
        if self.is_malformed {
            return Err(io::Error::new(ErrorKind::InvalidData, "it is not UTF-8 text; save it as UTF-8"));
        }
        Ok(self.text)
    }

    /// The text with U+FFFD for invalid bytes. Only for formats such as PEM, in which all but comments is ASCII.
    pub fn lossy(self) -> String {
        self.text
    }
}

/// The only place where the bytes of a user's file become text.
pub fn decode(bytes: &[u8]) -> Decoded {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    Decoded { text: text.into_owned(), is_malformed }
}

/// Reads a file of a node. A larger one than `bytes_max` is refused unread.
pub fn read(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<Decoded> {
    let file = disk.open(path, Mode::Read)?;
    if file.len()? > bytes_max {
        return Err(too_large(bytes_max));
    }
    Ok(decode(&file.read_all()?))
}

/// The error for an input beyond its limit.
pub fn too_large(bytes_max: u64) -> io::Error {
    let limit = crate::values::size::show(bytes_max);
    io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than {limit}"))
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for bytes in ["é".as_bytes(), "\u{feff}é".as_bytes(), b"\xff\xfe\xe9\0", b"\xfe\xff\0\xe9"] {
            assert_eq!(decode(bytes).exact().unwrap(), "é");
        }
        assert!(decode(b"\xe9").exact().is_err() && decode(b"\xff\xfe\xe9").exact().is_err());
        assert_eq!(decode(b"# \xe9\nA=b").lossy(), "# \u{fffd}\nA=b");
    }
}
