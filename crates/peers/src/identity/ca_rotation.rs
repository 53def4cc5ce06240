//! Replaces a CA whose key was lost or stolen.
//!
//! An operator creates the new CA once and copies it to each stopped node, which signs its own certificate.
//! The peer network is not used, because it trusts the old CA. A node keeps its id and data but gets a new
//! key, since the old one was stored next to the stolen key.

use std::time::Duration;

use runtime::observe::codes;

use super::ca::{CertificateAuthority, new_key};
use super::files::{Files, NodeRecord};
use super::tokens;
use crate::Refusal;
use crate::credentials::{ClusterId, NodeCredentials, Unusable};

const KEY_BEGINS: &str = "-----BEGIN PRIVATE KEY-----";

/// Whether a node retains the new CA key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// The key is stored, so the node can admit others.
    Kept,
    /// It is used once.
    Forgotten,
}

/// Generates a new CA for a node's cluster, as PEM certificate and key. Changes no file.
pub fn make(files: &Files, now: Duration) -> Result<String, Refusal> {
    make_for(files.of_a_node()?.cluster, now)
}

/// [`make`] without a data directory.
pub fn make_for(cluster: ClusterId, now: Duration) -> Result<String, Refusal> {
    let authority = CertificateAuthority::found(cluster, now).map_err(|why| invalid(&why))?;
    Ok(format!("{}{}", authority.certificate_pem(), authority.key_pem()))
}

/// Makes a stopped node trust only the CA from [`make`], and invalidates its join tokens. A CA of another
/// cluster is rejected before any change, unless the node already trusts it. Safe to repeat after a crash.
pub fn take(files: &Files, created: &str, key: Key, now: Duration) -> Result<NodeRecord, Refusal> {
    let kept = files.of_a_node()?;
    let (ca, ca_key) = created.split_at(created.find(KEY_BEGINS).unwrap_or(created.len()));
    let authority =
        CertificateAuthority::load(kept.cluster, ca.to_owned(), ca_key).map_err(|why| invalid(&why))?;
    let own = new_key().map_err(|why| invalid(&why))?;
    let signed = authority.sign(kept.node, &own.public, now).map_err(|why| invalid(&why))?;
    if !authority.is_native() && files.ca_certificate()? != ca {
        let why = format!("it was not issued for cluster {}", kept.cluster);
        return Err(invalid(&Unusable::Text { what: "the CA", why }));
    }
    tokens::end_all(files)?;
    files.forget_authority()?;
    files.keep(&kept, &NodeCredentials { ca: ca.to_owned(), certificate: signed, key: own.pem })?;
    if key == Key::Kept {
        files.persist_ca_key(&authority)?;
    }
    Ok(kept)
}

fn invalid(why: &Unusable) -> Refusal {
    Refusal::new(&codes::PARAMETER_INVALID, why.to_string())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use platform::fault::{Restart, SimDisk, SimEntropy};

    use super::super::bootstrap::found;
    use super::super::validity::is_signed;
    use super::*;
    use crate::credentials::certificate;
    use crate::net::testing::NOW;

    fn founded(seed: u64) -> (SimDisk, Files, NodeRecord) {
        let disk = SimDisk::new(seed);
        let files = Files::new(Arc::new(disk.clone()), Path::new("/data"));
        let kept = found(&files, "a", "a:1", NOW, &SimEntropy::new(seed)).unwrap();
        (disk, files, kept)
    }

    #[test]
    fn rotation_can_be_repeated_after_any_power_cut_and_leaves_nothing_of_the_old_ca() {
        for ios in 0.. {
            let (disk, files, kept) = founded(ios);
            let token = tokens::make(&files, Duration::from_secs(60), NOW, &SimEntropy::new(1)).unwrap();
            let (created, stolen) = (make(&files, NOW).unwrap(), files.own_key().unwrap());
            disk.crash_at_io(disk.counters().ios + ios);
            let is_done = take(&files, &created, Key::Forgotten, NOW).is_ok();
            disk.crash_at_io(u64::MAX);
            disk.restart(Restart::PowerCut);
            if !is_done {
                take(&files, &created, Key::Forgotten, NOW).unwrap();
                disk.restart(Restart::PowerCut);
            }
            let (identity, own) = (files.identity(&kept).unwrap(), files.own_key().unwrap());
            assert_ne!(own.public, stolen.public);
            assert_eq!(identity.ca, certificate("the new one", &created).unwrap());
            assert!(is_signed(&identity.shown.now(), &identity.ca, &own.public));
            assert!(files.authority(&kept).unwrap().is_none());
            tokens::use_up(&files, &token.secret, &own.public, None, NOW).unwrap_err();
            if is_done {
                return assert!(ios > 10, "{ios}");
            }
        }
    }

    #[test]
    fn repeating_the_rotation_removes_a_key_that_was_kept_by_mistake() {
        let (_, files, kept) = founded(1);
        let created = make(&files, NOW).unwrap();
        for key in [Key::Kept, Key::Forgotten] {
            take(&files, &created, key, NOW).unwrap();
            assert_eq!(files.authority(&kept).unwrap().is_some(), key == Key::Kept);
        }
    }

    #[test]
    fn an_invalid_or_foreign_ca_changes_nothing() {
        let (_, files, kept) = founded(1);
        let before = files.identity(&kept).unwrap().fingerprint();
        let (ours, theirs) = (make(&files, NOW).unwrap(), make(&founded(2).1, NOW).unwrap());
        let (ca, key) = ours.split_at(ours.find(KEY_BEGINS).unwrap());
        for wrong in ["", ca, key, &theirs] {
            assert_eq!(take(&files, wrong, Key::Kept, NOW).unwrap_err().code, &codes::PARAMETER_INVALID);
            assert_eq!(files.identity(&kept).unwrap().fingerprint(), before);
            assert!(files.authority(&kept).unwrap().is_some());
        }
    }
}
