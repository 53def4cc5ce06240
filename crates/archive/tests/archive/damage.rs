//! Missing, truncated, altered, moved and newer objects are reported by name.

use archive::objects::Segment;
use archive::stage::salvage::{committed_end, intact_end, kept_through};
use archive::{Error, frame};
use engine::cluster_version::CLUSTER_VERSION;
use engine::partition::command::{Command, Entry, ReceiveMessages};
use engine::recovery::Position;
use prost::Message;

use crate::support::{MemoryStore, Objects, hub, sample, segment_path, wait};

/// Damages each object that the newest cut needs, one at a time, and returns the errors by path.
fn errors(damage: impl Fn(&mut Objects, &str)) -> Vec<(String, Error)> {
    let intact = sample().0.objects().clone();
    let is_needed =
        |path: &&String| !path.contains("/1/1/") && !path.ends_with("head") && **path != segment_path(0, 1);
    let error = |path: &String| {
        let mut objects = intact.clone();
        damage(&mut objects, path);
        (path.clone(), MemoryStore::with(objects).restore(None).expect_err(path))
    };
    let errors: Vec<_> = intact.keys().filter(is_needed).map(error).collect();
    assert!(errors.len() >= 6, "a descriptor, three segments, a manifest and its pages");
    errors
}

fn edit(objects: &mut Objects, path: &str, change: impl Fn(&mut Vec<u8>)) {
    let mut bytes = objects[path].to_vec();
    change(&mut bytes);
    objects.insert(path.to_owned(), bytes.into());
}

#[test]
fn a_missing_object_is_reported() {
    for (path, error) in errors(|objects, path| drop(objects.remove(path))) {
        if path.contains("snapshots") {
            assert!(matches!(error, Error::NoRestorePoint(_)), "{error}");
        } else {
            assert_eq!(error, Error::Missing(path));
        }
    }
}

#[test]
fn a_truncated_altered_or_moved_object_is_corrupt() {
    let damages: [fn(&mut Objects, &str); 4] = [
        |objects, path| edit(objects, path, Vec::clear),
        |objects, path| edit(objects, path, |bytes| bytes.truncate(bytes.len() - 1)),
        |objects, path| edit(objects, path, |bytes| bytes[35] ^= 2),
        |objects, path| drop(objects.insert(path.to_owned(), objects[&segment_path(1, 4)].clone())),
    ];
    for (damaged, error) in damages.into_iter().flat_map(errors) {
        assert!(matches!(&error, Error::Corrupt { path, .. } if *path == damaged), "{damaged}: {error}");
    }
}

#[test]
fn a_newer_format_or_cluster_version_is_not_mistaken_for_damage() {
    for (offset, version) in [(32, 2), (36, CLUSTER_VERSION + 1)] {
        let raise = |objects: &mut Objects, path: &str| {
            edit(objects, path, |bytes| {
                bytes[offset..offset + 4].copy_from_slice(&version.to_be_bytes());
                let hash = blake3::hash(&[path.as_bytes(), &[0], &bytes[32..]].concat());
                bytes[..32].copy_from_slice(hash.as_bytes());
            });
        };
        for (path, error) in errors(raise) {
            assert_eq!(error, Error::Newer(path));
        }
    }
}

#[test]
fn replay_refuses_a_newer_or_different_entry_in_an_intact_object() {
    let path = segment_path(0, 4);
    let restore_with = |change: fn(&mut Entry)| {
        let (store, _) = sample();
        let mut segment: Segment = frame::open(&path, &store.objects()[&path]).unwrap();
        let mut entry = Entry::decode(segment.entries[0].data.clone()).unwrap();
        change(&mut entry);
        segment.entries[0].data = entry.encode_to_vec().into();
        store.objects().insert(path.clone(), frame::seal(&path, CLUSTER_VERSION, &segment.encode_to_vec()));
        store.restore(None)
    };
    assert_eq!(
        restore_with(|entry| entry.cluster_version = CLUSTER_VERSION + 1),
        Err(Error::Newer(path.clone()))
    );
    assert!(matches!(restore_with(|entry| entry.command = None), Err(Error::Diverged { from: 4, .. })));
}

#[test]
fn a_message_that_was_received_but_never_sent_stops_the_restore() {
    let (store, [mut leader, _]) = sample();
    let messages = ReceiveMessages {
        from: 1,
        from_lineage: 1,
        to_lineage: 1,
        from_index: 0,
        first: 1,
        messages: vec![Default::default()],
    };
    leader.commit(60, Command::ReceiveMessages(messages)).upload();
    let error = store.restore(None).unwrap_err().to_string();
    assert!(error.contains("partition 1 sent 0 messages to partition 0"), "{error}");
}

#[test]
fn restore_points_before_the_damage_and_after_a_new_snapshot_remain() {
    let (store, [mut leader, _]) = sample();
    let intact = [Some(10), None].map(|at| store.restore(at).unwrap());
    edit(&mut store.objects(), &segment_path(0, 6), Vec::clear);
    edit(&mut store.objects(), "data/a/1/0/head", Vec::clear);
    assert!(store.restore(None).unwrap_err().is_damage());
    leader.snapshot();
    assert_eq!([Some(10), None].map(|at| store.restore(at).unwrap()), intact);
}

#[test]
fn the_intact_part_of_a_log_ends_before_its_first_damaged_segment() {
    let (store, [mut leader]) = hub();
    let intact = leader.work(1).upload().snapshot().work(2).upload().state().0;
    let last = leader.work(3).upload().work(4).upload().state().0;
    let end = || {
        wait(intact_end(&leader.archive, 0, last)).map(|it| (it.last.map(|id| id.index), it.damage.is_some()))
    };
    assert_eq!(end(), Ok((Some(last), false)));
    edit(&mut store.objects(), &segment_path(0, intact + 1), |bytes| bytes[35] ^= 2);
    assert_eq!(end(), Ok((Some(intact), true)));
    store.objects().retain(|path, _| !path.contains("/pages/"));
    assert_eq!(end(), Ok((None, true)));
    assert_eq!(wait(committed_end(&leader.archive, 0)), Ok(last));
}

#[test]
fn a_recovered_tail_counts_as_far_as_the_archive_shares_it_or_ends() {
    let (store, [mut leader]) = hub();
    let commit = leader.work(1).upload().state().0;
    let middle = leader.work(2).upload().state().0;
    let end = leader.work(3).upload().state().0;
    let kept =
        |term, index| wait(kept_through(&leader.archive, 0, commit, Position { term, index })).unwrap();
    assert_eq!(
        [kept(1, middle), kept(1, end + 2), kept(2, end + 2)],
        [middle, end + 2, end + 2].map(|it| (it, it))
    );
    assert_eq!(kept(0, end), (commit, commit), "a later leader has replaced the tail");
    store.objects().remove(&segment_path(0, commit + 1));
    assert_eq!(kept(1, end), (commit, end));
}
