//! The ids under which a replay sends requests, and the keys by which it recognizes them in any log.

use std::collections::BTreeMap;

use archive::show_time;
use archive::stage::salvage::Outcome;
use engine::partition::command::{Command, RequestId};
use engine::time::Timestamp;

use super::requests::describe;

/// A hash of a request's id and content. Retries and replays of one request share it.
pub(super) type Key = [u8; 32];

pub(super) fn key_of(command: &mut Command) -> Option<Key> {
    // Each partition deduplicates on its own, so requests for different instances may share an id.
    let content = format!("{:?} {:?}", command.fingerprint(), describe(command).map(|it| it.1));
    let RequestId { source, counter } = command.request_mut()?.as_ref()?;
    Some(blake3::hash(format!("{counter} {content} {source}").as_bytes()).into())
}

/// What the id consists of that a replay gives a request without an idempotency key, besides its log position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IdFormat {
    /// Its archive, as in release 0.1.0.
    Archive,
    /// Its log time, because after a fork several archives can hold the same entry.
    Time,
}

impl IdFormat {
    /// All nodes must agree, or a hub would not take a repeat through another node for a retry.
    pub(super) fn of_cluster_version(version: u32) -> Self {
        if version >= 6 { Self::Time } else { Self::Archive }
    }
}

/// How a replay chooses its ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IdScheme {
    pub(super) format: IdFormat,
    /// Whether requests lose their idempotency keys, so that the hub applies them again.
    pub(super) replaces_keys: bool,
}

/// Where a log holds a request.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) archive: &'a str,
    pub(super) position: &'a str,
    pub(super) at: Timestamp,
}

impl Source<'_> {
    fn id(self, format: IdFormat) -> RequestId {
        let source = match format {
            IdFormat::Archive => format!("replay:{}:{}", self.archive, self.position),
            IdFormat::Time => format!("replay:{}@{}", self.position, show_time(self.at)),
        };
        RequestId { source, counter: 0 }
    }

    /// The keys that the request has with a replay's id in either format.
    pub(super) fn replay_keys(self, command: &Command) -> Vec<(IdFormat, Key)> {
        let mut command = command.clone();
        let key = |format| {
            *command.request_mut()? = Some(self.id(format));
            Some((format, key_of(&mut command)?))
        };
        [IdFormat::Archive, IdFormat::Time].into_iter().filter_map(key).collect()
    }
}

/// The keys under which a hub may have a request.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The one with which this replay sends it.
    pub(super) sent: Key,
    /// Its client's, if a replay can keep that.
    own: Option<Key>,
    replayed: Vec<(IdFormat, Key)>,
}

impl Keys {
    pub(super) fn all(&self) -> impl Iterator<Item = Key> {
        self.replayed.iter().map(|it| it.1).chain([self.sent])
    }

    /// The key with which a replay of this scheme sends the request.
    fn sent_by(&self, scheme: IdScheme) -> Option<Key> {
        let replayed = self.replayed.iter().find(|it| it.0 == scheme.format).map(|it| it.1);
        self.own.filter(|_| !scheme.replaces_keys).or(replayed)
    }
}

/// Chooses the ids for the requests of a window, in their order.
pub(super) struct IdAssigner {
    scheme: IdScheme,
    archives: Vec<String>,
    /// The keys so far, each with the number of its last archive.
    seen: BTreeMap<Key, usize>,
}

impl IdAssigner {
    pub(super) fn new(scheme: IdScheme) -> Self {
        Self { scheme, archives: Vec::new(), seen: BTreeMap::new() }
    }

    /// Sets the id with which a command is sent. Also returns whether it repeats an earlier command of the window.
    pub(super) fn assign(
        &mut self,
        command: &mut Command,
        source: Source<'_>,
        original: Outcome,
    ) -> (Keys, bool) {
        let archive = self.archives.iter().position(|it| it == source.archive).unwrap_or_else(|| {
            self.archives.push(source.archive.to_owned());
            self.archives.len() - 1
        });
        let logged = key_of(command);
        let earlier = logged.and_then(|key| self.seen.insert(key, archive));
        // A hub applies a key again once it has forgotten it. The receiver would take that for a retry.
        let is_reused = original == Outcome::Applied && earlier == Some(archive);
        let (replayed, mut is_repeat) = (source.replay_keys(command), earlier.is_some() && !is_reused);
        for (_, key) in &replayed {
            is_repeat |= self.seen.insert(*key, archive).is_some();
        }
        let is_client_key =
            command.request_mut().and_then(|it| it.as_ref()).is_some_and(|it| it.counter == 0);
        let own = logged.filter(|_| is_client_key && !is_reused);
        let mut keys = Keys { sent: Key::default(), own, replayed };
        keys.sent = keys.sent_by(self.scheme).unwrap_or_default();
        if let Some(request) = command.request_mut().filter(|_| own != Some(keys.sent)) {
            *request = Some(source.id(self.scheme.format));
        }
        (keys, is_repeat)
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::command::Purge;

    use super::*;

    fn at(archive: &str, second: i64) -> Source<'_> {
        Source { archive, position: "0.5", at: Timestamp::new(second, 0) }
    }

    fn assigner(format: IdFormat) -> IdAssigner {
        IdAssigner::new(IdScheme { format, replaces_keys: false })
    }

    fn request() -> Command {
        Command::Purge(Purge::default())
    }

    #[test]
    fn an_entry_repeats_only_the_one_with_its_position_and_time() {
        let mut ids = assigner(IdFormat::Time);
        let sources = [at("a", 1), at("b", 1), at("c", 2)];
        assert_eq!(
            sources.map(|it| ids.assign(&mut request(), it, Outcome::Applied).1),
            [false, true, false]
        );
    }

    #[test]
    fn a_replay_in_either_format_repeats_its_original() {
        for format in [IdFormat::Archive, IdFormat::Time] {
            let mut replayed = request();
            let (first, _) = assigner(format).assign(&mut replayed, at("a", 1), Outcome::Applied);
            let mut ids = assigner(IdFormat::Time);
            let (original, _) = ids.assign(&mut request(), at("a", 1), Outcome::Applied);
            assert!(original.all().any(|it| it == first.sent), "{format:?}");
            assert!(ids.assign(&mut replayed, at("b", 2), Outcome::Applied).1, "{format:?}");
        }
    }

    /// Audit events store the start of a key.
    #[test]
    fn a_key_never_changes() {
        let (keys, _) = assigner(IdFormat::Time).assign(&mut request(), at("a", 1), Outcome::Applied);
        assert_eq!(hex::encode(&keys.sent[..5]), "e4c6a5bd8c");
    }

    #[test]
    fn a_cluster_that_may_have_nodes_of_release_0_1_0_sends_their_ids() {
        assert_eq!(at("a", 1).id(IdFormat::of_cluster_version(5)).source, "replay:a:0.5");
    }
}
