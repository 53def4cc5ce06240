//! Nodes with different key files on one directory.

use std::sync::Arc;
use std::time::Duration;

use archive::{Error, Store, frame};
use platform::fault::SimClock;

use super::Client as _;
use super::directory_tests::MountPoint;
use super::encryption::{Encrypted, PlaintextRule, RECORDS_TTL};
use super::keys::{self, Ciphertext, Key};

const TEXT: &str = "a customer's address";

struct Site {
    raw: Arc<dyn Store>,
    clock: Arc<SimClock>,
    _mount: MountPoint,
}

fn key(byte: u8) -> Key {
    Key([byte; 32])
}

impl Site {
    async fn new(name: &str) -> Self {
        let mount = MountPoint::new(name, 0o700);
        mount.store().initialize().await.expect("the directory is writable");
        Self { raw: Arc::new(mount.store()), clock: Arc::new(SimClock::new(Duration::ZERO)), _mount: mount }
    }

    fn node(&self, keys: &[u8]) -> Encrypted {
        Encrypted::new(
            self.raw.clone(),
            Ok(keys.iter().copied().map(key).collect()),
            None,
            self.clock.clone(),
        )
    }

    /// Writes an object, and returns the id of the key that was used.
    async fn write(&self, node: &Encrypted, path: &str) -> Result<Option<String>, Error> {
        node.put(path, TEXT.into()).await?;
        let stored = self.raw.get(path).await?.unwrap_or_default();
        let id = Ciphertext::parse(path, &stored).map(|it| it.key_id);
        assert_eq!(String::from_utf8_lossy(&stored).contains(TEXT), id.is_none());
        Ok(id)
    }
}

#[tokio::test]
async fn the_newest_key_reads_everything_and_older_ones_nothing_newer() {
    let site = Site::new("rotation").await;
    let steps: [(&[u8], _); 6] = [
        (&[], None),
        (&[1], Some(1)),
        (&[1, 2], Some(1)),
        (&[2, 1], Some(2)),
        (&[1, 2], Some(2)),
        (&[3, 2], Some(3)),
    ];
    for (step, (file, used)) in steps.into_iter().enumerate() {
        assert_eq!(
            site.write(&site.node(file), &format!("catalogs/{step}")).await,
            Ok(used.map(|it| key(it).id()))
        );
    }
    for step in 0..steps.len() {
        let path = format!("catalogs/{step}");
        assert_eq!(site.node(&[3]).get(&path).await, Ok(Some(TEXT.into())));
        assert_eq!(site.node(&[2]).get(&path).await.is_ok(), step < 5);
    }
}

#[tokio::test]
async fn a_node_without_the_key_touches_no_data_and_is_still_fenced() {
    let (site, path) = (Site::new("wrong-key").await, "catalogs/1");
    let keyless = site.node(&[]);
    site.write(&keyless, path).await.unwrap();
    site.write(&site.node(&[1]), path).await.unwrap();
    site.write(&site.node(&[1]), "recoveries/c").await.unwrap();
    site.clock.advance(RECORDS_TTL);
    for node in [keyless, site.node(&[2])] {
        let (put, create) = (node.put(path, "x".into()).await, node.create("catalogs/2", "x".into()).await);
        for error in [put.err(), create.err(), node.delete(path).await.err(), node.get(path).await.err()] {
            assert!(matches!(&error, Some(Error::Key(why)) if why.contains(&key(1).id())), "{error:?}");
        }
        assert_eq!(node.get("recoveries/c").await, Ok(Some(TEXT.into())));
    }
    let unreadable =
        Encrypted::new(site.raw.clone(), Err(Error::Key("no file".into())), None, site.clock.clone());
    assert_eq!(site.write(&unreadable, path).await, Err(Error::Key("no file".into())));
    assert_eq!(site.node(&[1]).get(path).await, Ok(Some(TEXT.into())));
}

#[tokio::test]
async fn a_foreign_store_gets_no_key_and_a_damaged_record_is_replaced() {
    let site = Site::new("key-records").await;
    assert!(site.write(&site.node(&[1]), "data/a/1/0/head").await.is_err_and(|it| it.is_unavailable()));
    site.raw.put("archives/a", "".into()).await.unwrap();
    assert_eq!(site.write(&site.node(&[1]), "data/a/pins/p").await, Ok(None));
    assert_eq!(site.node(&[]).current_key().await, Ok(None));

    site.raw.put("keys/00000000000000000001", "damaged".into()).await.unwrap();
    assert!(matches!(site.write(&site.node(&[]), "data/a/1/0/head").await, Err(Error::Key(_))));
    site.write(&site.node(&[1]), "data/a/1/0/head").await.unwrap();
    assert_eq!(site.node(&[1]).current_key().await, Ok(Some(key(1).id())));
}

#[tokio::test]
async fn a_lost_key_returns_with_its_record_or_from_a_key_file() {
    let (site, old) = (Site::new("lost-key").await, "catalogs/1");
    site.write(&site.node(&[1]), old).await.unwrap();
    site.write(&site.node(&[2, 1]), "catalogs/2").await.unwrap();
    let [first, second] = [1, 2].map(|number| format!("keys/{number:020}"));
    let intact = site.raw.get(&second).await.unwrap().unwrap();
    site.raw.delete(&first).await.unwrap();
    site.raw.put(&second, "damaged".into()).await.unwrap();
    site.write(&site.node(&[2]), "catalogs/3").await.unwrap();
    site.raw.put(&second, intact).await.unwrap();
    assert_eq!(site.node(&[2]).get(old).await, Ok(Some(TEXT.into())));

    site.raw.delete(&second).await.unwrap();
    assert!(matches!(site.node(&[2]).get(old).await, Err(Error::Key(_))));
    let both = site.node(&[2, 1]);
    both.get(old).await.unwrap();
    assert_eq!(site.write(&both, "catalogs/4").await, Ok(Some(key(2).id())));
    assert_eq!(site.node(&[2]).get(old).await, Ok(Some(TEXT.into())));
}

#[derive(Debug)]
struct Forbidden;

impl PlaintextRule for Forbidden {
    fn check(&self) -> Result<(), Error> {
        Err(Error::Key("forbidden".into()))
    }
}

#[tokio::test]
async fn the_cluster_forbids_plaintext_whatever_the_store_holds() {
    let site = Site::new("no-plaintext").await;
    let keyless = Encrypted::new(site.raw.clone(), Ok(vec![]), Some(Arc::new(Forbidden)), site.clock.clone());
    assert_eq!(site.write(&keyless, "archives/a").await, Ok(None));
    for path in ["catalogs/1", "data/a/1/0/head"] {
        assert_eq!(site.write(&keyless, path).await, Err(Error::Key("forbidden".into())));
    }
    site.write(&site.node(&[1]), "archives/b").await.unwrap();
    site.clock.advance(RECORDS_TTL);
    let refusal = site.write(&keyless, "catalogs/1").await;
    assert!(matches!(&refusal, Err(Error::Key(why)) if why.contains(&key(1).id())), "{refusal:?}");
}

#[tokio::test]
async fn a_lookup_does_not_rely_on_a_cached_key_that_the_store_has_lost() {
    let (site, old) = (Site::new("cached-key").await, "catalogs/1");
    site.write(&site.node(&[1]), old).await.unwrap();
    site.write(&site.node(&[2, 1]), "catalogs/2").await.unwrap();
    let node = site.node(&[2]);
    assert_eq!(node.get(old).await, Ok(Some(TEXT.into())));
    site.raw.delete("keys/00000000000000000002").await.unwrap();
    node.forget_records();
    assert!(matches!(node.get(old).await, Err(Error::Key(_))));
}

#[tokio::test]
async fn a_running_node_stores_lost_keys_again() {
    for (file, lost) in [(&[2][..], &[2][..]), (&[2], &[1, 2]), (&[1, 2], &[2]), (&[1, 2], &[1, 2])] {
        let (site, old) = (Site::new("repaired-keys").await, "catalogs/1");
        site.write(&site.node(&[1]), old).await.unwrap();
        site.write(&site.node(&[2, 1]), "archives/a").await.unwrap();
        let node = site.node(file);
        site.write(&node, "catalogs/2").await.unwrap();
        for number in lost {
            site.raw.delete(&format!("keys/{number:020}")).await.unwrap();
        }
        assert!(matches!(site.node(&[2]).get(old).await, Err(Error::Key(_))));
        node.repair_records("a").await.unwrap();
        assert_eq!(site.node(&[2]).get(old).await, Ok(Some(TEXT.into())));
        assert_eq!(site.node(&[2]).current_key().await, Ok(Some(key(2).id())));
    }
}

#[tokio::test]
async fn a_changed_key_file_keeps_the_retired_keys_unless_it_is_wrong() {
    let (site, old) = (Site::new("inherited-keys").await, "catalogs/1");
    site.write(&site.node(&[1]), old).await.unwrap();
    let [former, wrong, next] = [&[2, 1][..], &[3], &[2]].map(|file| site.node(file));
    site.write(&former, "archives/a").await.unwrap();
    wrong.inherit(&former);
    assert!(matches!(site.write(&wrong, "catalogs/2").await, Err(Error::Key(_))));

    next.inherit(&former);
    let outdated = site.node(&[1]);
    outdated.repair_records("a").await.unwrap();
    for number in [1, 2] {
        site.raw.delete(&format!("keys/{number:020}")).await.unwrap();
    }
    for node in [wrong, outdated] {
        node.repair_records("a").await.unwrap();
    }
    assert_eq!(site.raw.list("keys", "").await.map(|it| it.len()), Ok(0));
    next.repair_records("a").await.unwrap();
    assert_eq!(site.node(&[2]).get(old).await, Ok(Some(TEXT.into())));
}

#[test]
fn damage_is_never_taken_for_a_wrong_key_nor_encryption_for_damage() {
    let stored = key(1).encrypt("a", TEXT.as_bytes()).unwrap();
    assert_ne!(stored, key(1).encrypt("a", TEXT.as_bytes()).unwrap());
    assert_eq!(frame::open::<String>("a", &stored), Err(Error::Newer("a".into())));
    for at in 0..stored.len() {
        let mut flipped = stored.to_vec();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &stored[..at]] {
            assert!(Ciphertext::parse("a", damaged).is_none());
            assert!(frame::open::<String>("a", damaged).unwrap_err().is_damage());
        }
    }
    let moved = frame::seal_ciphertext("b", frame::ciphertext("a", &stored).unwrap());
    assert!(Ciphertext::parse("b", &moved).unwrap().decrypt(&key(1)).unwrap_err().is_damage());
}

/// The ciphertext was computed with Python's `cryptography` package.
#[test]
fn the_stored_format_does_not_change() {
    let parts = [
        "72cd6e8422c407fb",
        "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
        "7cb8ebc3e7d1866e1fe1b8c64d1add02c8680f0128efe24f8aa0eded501f1b101a426865",
    ];
    let stored = frame::seal_ciphertext("a", &hex::decode(parts.concat()).unwrap());
    let object = Ciphertext::parse("a", &stored).unwrap();
    assert_eq!(stored[32..36], *b"ENC1");
    assert_eq!(object.decrypt(&object.key_in(&[key(2), key(1)]).unwrap()), Ok(TEXT.into()));
}

#[test]
fn a_key_file_holds_base64_or_hex() {
    let (base64, hex) = (base64_simd::STANDARD.encode_to_string([255_u8; 32]), "AB".repeat(32));
    let text =
        format!("# keys\r\n \"{base64}\" # new\r\n\r\n{hex}\r{}", base64.replace('/', "_").replace('=', ""));
    assert_eq!(keys::parse(&text), Ok(vec![key(255), key(0xab), key(255)]));
    assert!(keys::parse("# none\n").unwrap_err().starts_with("it holds no key"));
    for bad in ["hunter2", &hex[2..], &base64[4..]] {
        let error = keys::parse(&format!("{hex}\n{bad}")).unwrap_err();
        assert!(error.starts_with("line 2") && !error.contains(bad), "{error}");
    }
}
