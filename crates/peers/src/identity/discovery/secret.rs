//! Authenticates both ends of a TLS connection with the bootstrap secret.
//!
//! Each side sends a MAC of its role and of the connection's exported keying material (RFC 8446, 7.5), so a proof is
//! useless on any other connection. A proof does allow offline guessing, which is why the secret must be long.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use platform::Disk;
use runtime::config::Bootstrap;
use runtime::observe::codes;
use runtime::text;
use rustls::ConnectionCommon;

use crate::Refusal;

const SECRET_BYTES_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 4_096;

/// `bootstrap.secret_file`. It is read for each use, so that the secret can change without a restart.
#[derive(Debug, Clone)]
pub struct SecretFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl SecretFile {
    /// `None` if the node has no bootstrap settings.
    pub fn of(config: &Bootstrap, disk: &Arc<dyn Disk>) -> Option<Self> {
        Some(Self { disk: Arc::clone(disk), path: config.secret_file.clone()? })
    }

    pub(super) fn read(&self) -> Result<Secret, Refusal> {
        let read = || -> io::Result<Secret> {
            let text = text::read(&*self.disk, &self.path, FILE_BYTES_MAX)?.exact()?;
            let bytes = text.as_bytes().trim_ascii();
            if bytes.len() < SECRET_BYTES_MIN {
                return Err(io::Error::other(format!(
                    "the secret must have at least {SECRET_BYTES_MIN} characters"
                )));
            }
            Ok(Secret(blake3::derive_key("outlast bootstrap secret 1", bytes)))
        };
        read().map_err(|why| {
            Refusal::new(
                &codes::BOOTSTRAP_SECRET,
                format!("cannot use bootstrap.secret_file {}: {why}", self.path.display()),
            )
        })
    }
}

pub(super) struct Secret([u8; 32]);

/// What each side of one connection must send. Hashes compare in constant time.
pub(super) struct Proofs {
    pub(super) client: blake3::Hash,
    pub(super) server: blake3::Hash,
}

impl Secret {
    pub(super) fn proofs<D>(&self, connection: &ConnectionCommon<D>) -> io::Result<Proofs> {
        let proof = |role: &str| {
            let exported = connection.export_keying_material(
                [0_u8; 32],
                b"EXPORTER-outlast-bootstrap",
                Some(role.as_bytes()),
            );
            exported.map(|bytes| blake3::keyed_hash(&self.0, &bytes)).map_err(io::Error::other)
        };
        Ok(Proofs { client: proof("client")?, server: proof("server")? })
    }
}
