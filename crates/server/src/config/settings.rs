//! The table of settings. A new one is a row here and a field in `typed`; the environment
//! variable, the bounds check, `outlast config show` and the reference page follow from the row.
//!
//! The doc line of a row is its documentation: say what it does and when one would change it.
//! Rows are grouped by section and never renamed after a release.

use super::value::Kind;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

/// Which defaults apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// `outlast serve`: nothing is created or opened that was not asked for.
    Serve,
    /// `outlast dev` and `outlast demo`: samples run with no settings.
    Dev,
}

/// One setting.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// `section.name`, as in the file.
    pub key: &'static str,
    /// What a value looks like and its bounds.
    pub kind: Kind,
    /// The default, written as in the environment variable.
    pub default: &'static str,
    /// The default of `dev` and `demo` where it is another.
    pub default_dev: Option<&'static str>,
    /// What it does, for the reference page.
    pub doc: &'static str,
    /// The first release that has it.
    pub since: &'static str,
}

impl Setting {
    /// The environment variable that sets it.
    pub fn variable(&self) -> String {
        format!("OUTLAST_{}", self.key.replace('.', "__").to_uppercase())
    }

    /// The default under a profile.
    pub fn default_for(&self, profile: Profile) -> &'static str {
        match profile {
            Profile::Serve => self.default,
            Profile::Dev => self.default_dev.unwrap_or(self.default),
        }
    }

    /// The row of a key.
    pub fn find(key: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }
}

const fn setting(key: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> Setting {
    Setting { key, kind, default, default_dev: None, doc, since: "0.1.0" }
}

const fn in_dev(setting: Setting, default_dev: &'static str) -> Setting {
    Setting { default_dev: Some(default_dev), ..setting }
}

const fn span(min: u64, max: u64) -> Kind {
    Kind::Duration { min, max }
}

/// All settings, in the order of the reference page.
pub const SETTINGS: &[Setting] = &[
    in_dev(
        setting(
            "node.data_dir",
            Kind::Path,
            "/var/lib/outlast",
            "Where the node keeps everything. One process at a time; put it on a disk whose fsync tells the truth.",
        ),
        ".outlast",
    ),
    setting(
        "node.drain_timeout",
        span(0, 10 * MINUTE),
        "10s",
        "How long a stopping node lets requests in flight and turns handed to workers finish. What is not finished by then is offered again after the start; nothing acknowledged is lost.",
    ),
    setting(
        "node.witness",
        Kind::Flag,
        "false",
        "Whether this node is a witness: it votes on what task hubs do and keeps their log, but no state, and runs nothing. With two sites that have everything and a witness at a third place, either site may be lost. It counts when the node joins, and for good.",
    ),
    setting(
        "node.catch_up_bytes_max",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "256MiB",
        "How much of a partition's log its leader holds in memory while another replica is sent a copy of its rows. Where more is written in that time, the copy is too old when it arrives and is sent again: raise this if the log tells of one copy after another for the same replica.",
    ),
    setting(
        "node.witness_bytes_max",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "256MiB",
        "How much of a partition's log a witness holds in memory for a site that lags or is down. At three quarters of it the witness says so (OL-4011), and the partition takes no new work until the site is back or replaced. At all of it the witness acknowledges no more commands.",
    ),
    setting(
        "grpc.listen",
        Kind::Addresses,
        "127.0.0.1:4001",
        "Addresses for SDK workers and clients. The start fails if one of them is taken.",
    ),
    in_dev(
        setting(
            "grpc.listen_if_free",
            Kind::Addresses,
            "",
            "Further gRPC addresses that are only a notice when they are taken. The emulator's port 8080 in `dev` and `demo`, so that its samples run unchanged.",
        ),
        "127.0.0.1:8080",
    ),
    setting(
        "grpc.listen_guarded",
        Kind::Addresses,
        "",
        "Further gRPC addresses, which ask for TLS and a proof even at loopback: for a proxy or a tunnel on this machine. The start fails without `tls.certificate`, or if one of them is taken.",
    ),
    setting(
        "grpc.message_bytes_max",
        Kind::Bytes { min: 17 * MIB, max: 32 * MIB },
        "17MiB",
        "The largest message that is read from a client or worker. It must hold one turn's answer, which is at most 16 MiB.",
    ),
    setting(
        "grpc.keepalive",
        span(SECOND, 10 * MINUTE),
        "30s",
        "How often a silent connection is asked whether it is still there. A worker that does not answer loses its work items to another one.",
    ),
    in_dev(
        setting(
            "grpc.reflection",
            Kind::Flag,
            "false",
            "Whether the gRPC reflection service answers. Useful with tools such as grpcurl.",
        ),
        "true",
    ),
    setting(
        "http.listen",
        Kind::Addresses,
        "127.0.0.1:4002",
        "Addresses for the HTTP API, metrics and health. The start fails if one of them is taken.",
    ),
    setting(
        "http.listen_guarded",
        Kind::Addresses,
        "",
        "Further HTTP addresses, which ask for TLS and a proof even at loopback: for a proxy or a tunnel on this machine. The start fails without `tls.certificate`, or if one of them is taken.",
    ),
    setting(
        "http.body_bytes_max",
        Kind::Bytes { min: 64 * KIB, max: 32 * MIB },
        "16MiB",
        "The largest request body that is read. A value in it is at most 10 MiB.",
    ),
    setting(
        "http.hosts_allowed",
        Kind::Texts,
        "",
        "Host names, besides `localhost` and loopback addresses, that a request may be addressed to. It keeps web pages in a browser on this machine from talking to the node.",
    ),
    setting(
        "http.wait_max",
        span(SECOND, 10 * MINUTE),
        "60s",
        "The longest time one request may wait for an instance to finish. Clients repeat the request.",
    ),
    setting(
        "location.fault_domain",
        Kind::Text,
        "none",
        "What fails together with this node, from the outside in, such as `/region/zone/rack`: up to eight names, each with `/` before it. Replicas of a partition are spread over these at each level. `none`: nobody knows, and all nodes that do not know count as one domain.",
    ),
    setting(
        "location.upgrade_domain",
        Kind::Text,
        "none",
        "What is upgraded together with this node. Replicas are spread over these where fault domains leave a choice. `none`: it is upgraded alone.",
    ),
    setting(
        "location.site",
        Kind::Text,
        "none",
        "The place this node is in. No site gets a majority of a partition's replicas where the nodes allow it. `none`: it does not count for any.",
    ),
    setting(
        "location.labels",
        Kind::Texts,
        "",
        "What else you want to know of this node, each as `NAME=TEXT`, such as `disk=nvme`. `outlast node list -o wide` shows them; nothing is decided by them.",
    ),
    setting(
        "peers.listen",
        Kind::Addresses,
        "",
        "Addresses for other nodes of the cluster. Always encrypted, and only nodes of the same cluster are heard. Empty: a node that belongs to a cluster listens at the address it was given there, if that is a number, and for a name on all IPv4 addresses of this machine, at its port; other nodes none.",
    ),
    setting(
        "peers.advertise",
        Kind::Text,
        "auto",
        "`HOST:PORT` at which other nodes reach this one. `auto`: the one that it had last, at first that with which it joined. Set it when a node has moved, and to take back a wrong one.",
    ),
    setting(
        "peers.moved",
        Kind::Texts,
        "",
        "Where other nodes are now, each as `ID=HOST:PORT` with its id from `outlast node list`. Needed only when all have moved at once, so that none finds another. It counts from a start until the catalog is heard.",
    ),
    setting(
        "peers.proxy",
        Kind::Text,
        "none",
        "`HOST:PORT` of an HTTP proxy (`CONNECT`) through which this node reaches the others, also to join. What nodes say stays encrypted from end to end. `none`: they are reached straight.",
    ),
    setting(
        "peers.silence_max",
        span(200, MINUTE),
        "2s",
        "After how long without a word another node is given up, and the session with it made anew. Shorter notices a dead machine sooner; longer bears a network that stalls.",
    ),
    setting(
        "lease.silence_max",
        span(SECOND, 10 * MINUTE),
        "10s",
        "How long no node of the site that owns a task hub may be heard before another site takes the hub over. A site that is heard keeps its hubs for as long as it likes, and one that stops on purpose gives them away at once. The same on all nodes.",
    ),
    setting(
        "serving.lease",
        span(SECOND, 10 * MINUTE),
        "30s",
        "How long a node goes on to serve while it hears no majority of the seeds, the nodes that hold the catalog. Then it leads no partition until it hears them again. Longer bears a longer loss of the seeds; shorter makes it known sooner that a node which nobody hears does nothing any more. What the seeds' own settings say counts.",
    ),
    setting(
        "serving.renew",
        span(100, MINUTE),
        "2s",
        "How often a node asks the seeds whether it may go on to serve. At least three times within `serving.lease`.",
    ),
    setting(
        "serving.margin",
        span(1, MINUTE),
        "500ms",
        "By how much less this node's clock may advance within `serving.lease` than those of the seeds. At least a thousandth of it.",
    ),
    setting(
        "placement.replace_after",
        span(SECOND, 30 * 24 * HOUR),
        "10m",
        "How long no node may hear another one before its replicas are made anew on others. Nothing is replaced while half of all nodes or more are silent. Longer, where machines are away for longer and come back; the same on all nodes.",
    ),
    setting(
        "placement.discard_forked",
        Kind::Flag,
        "false",
        "Whether a replica that is replaced, moved or rebuilt is removed from this node although it has acknowledged steps that the others have lost (OL-4013). For one start, after the data directory was copied.",
    ),
    setting(
        "hubs.partitions",
        Kind::Count { min: 1, max: 1_024 },
        "8",
        "Partitions of a task hub created from now on. Fixed for the hub's life: more let a hub spread over more cores and nodes.",
    ),
    setting(
        "hubs.mode",
        Kind::Choice(&["conservative", "speculative"]),
        "conservative",
        "When activities of a task hub created from now on may run. `speculative`: before the turn that asked for them is durable, which saves a commit a step; after a failure an activity may have run that history does not know. Fixed for the hub's life.",
    ),
    setting(
        "hubs.id_reuse_policy",
        Kind::Choice(&["reject", "replace_finished"]),
        "reject",
        "What an entity's start, or a client's over gRPC, does where its id is that of a finished instance and it brings no policy of its own. `reject`: the client is refused, the entity's start dropped (OL-3018). `replace_finished`: the finished one is replaced, as with Microsoft's scheduler and Durable Functions. The same on all nodes.",
    ),
    setting(
        "hubs.retention",
        Kind::Texts,
        "",
        "For how long task hubs keep instances that have ended, each as `HUB=TIME`, such as `orders=30d`: in hours or days, from `1h` on, or `forever`. `*` is every hub that is not named. Older instances are purged, and gone for good; a hub of which nothing is said keeps everything. The same on all nodes.",
    ),
    in_dev(
        setting(
            "hubs.create_on_use",
            Kind::Flag,
            "false",
            "Whether a task hub that does not exist is created when it is first named. Otherwise the answer is not found.",
        ),
        "true",
    ),
    setting(
        "log.format",
        Kind::Choice(&["auto", "human", "json"]),
        "auto",
        "How log lines look. `auto`: for people where standard error is a terminal, JSON lines otherwise.",
    ),
    setting(
        "log.level",
        Kind::Text,
        "info",
        "Which log lines are written: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as `info,server::dispatch=debug,ingress=debug`. Of warnings with one code, few are written after 512 in a minute; `left_out` counts the others.",
    ),
    setting(
        "log.color",
        Kind::Choice(&["auto", "always", "never"]),
        "auto",
        "Whether log lines for people have colours. `auto`: where standard error is a terminal and `NO_COLOR` is not set.",
    ),
    setting(
        "runner.threads",
        Kind::Count { min: 0, max: 256 },
        "0",
        "Threads that run partitions. 0: one for every two cores of the machine, at most 8.",
    ),
    setting(
        "storage.cache_bytes",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "16MiB",
        "Memory for rows and pages of all partitions of the node together. What does not fit is read again when it is needed; instances that wait need none of it. More helps where many instances work at once.",
    ),
    setting(
        "storage.checkpoint_interval",
        span(SECOND, HOUR),
        "5s",
        "How long until committed rows are made durable in the tables. A restart replays what came after the last checkpoint.",
    ),
    setting(
        "storage.checkpoint_bytes",
        Kind::Bytes { min: MIB, max: 16 * GIB },
        "8MiB",
        "Memory for changed rows of all partitions of the node together that are not in the tables yet: when it is used up, checkpoints come early. At 16 times as much busy partitions let commands wait for them, and at 48 times entries of other nodes. Their log entries are read again by a restart.",
    ),
    setting(
        "storage.segment_bytes",
        Kind::Bytes { min: MIB, max: 4 * GIB },
        "64MiB",
        "Size of one file of the node log. Files are allocated ahead and used again.",
    ),
    setting(
        "storage.scrub_interval",
        span(0, 365 * 24 * HOUR),
        "24h",
        "How long the node waits after it has read all its rows to find rot, until it does so again. It reads half a MiB a second, more where this is below 100s, and begins an hour after its start at the latest. 0s: never.",
    ),
    setting(
        "storage.stall_after",
        span(SECOND, HOUR),
        "5s",
        "After so long in one write, sync or other step the node has stalled (OL-S016), and lets others lead. Calls are held for 15 seconds, and the change of leaders takes up to four more than this.",
    ),
    setting(
        "work.activity_timeout",
        span(0, 7 * 24 * HOUR),
        "0s",
        "After so long without an answer an activity is handed out again, although its worker is still connected; `0s`: never. The first run is not stopped and keeps its slot, and the first answer counts. The same on all nodes.",
    ),
    setting(
        "work.item_bytes_max",
        Kind::Bytes { min: 4 * MIB, max: 256 * MIB },
        "4MiB",
        "The largest work item that workers are sent: history and values together. The published SDKs accept 4 MiB in one message unless they are told otherwise; raise it together with that. A worker that is connected to another node than the leader's is sent at most 39 MiB. The same on all nodes: a leader with less fails the activities that are larger.",
    ),
    setting(
        "work.redeliveries_max",
        Kind::Count { min: 1, max: 1_000 },
        "10",
        "How often a work item is handed out, the first time included, to workers that go away with it. Beyond it an instance or an entity is held as stuck, an activity fails, with the reason. The same on all nodes.",
    ),
    setting(
        "work.termination_wait",
        span(0, 10 * MINUTE),
        "5s",
        "How long a terminated instance may wait for its worker to confirm before it ends without.",
    ),
    setting(
        "events.hubs",
        Kind::Texts,
        "",
        "Task hubs that keep lifecycle events for `GET /api/v1/hubs/{hub}/events` although nobody is subscribed; `*`: all. Hubs with a subscription (`[events.NAME]`) always do.",
    ),
    setting(
        "events.retired",
        Kind::Texts,
        "",
        "Subscriptions that are over: what waits for them and their dead letters are forgotten. One that is only left out keeps both, for a node that knows it.",
    ),
    setting(
        "events.keep",
        Kind::Count { min: 100, max: 10_000_000 },
        "100000",
        "Lifecycle events that a partition keeps. A receiver that is further behind misses the oldest ones. The same on all nodes.",
    ),
    setting(
        "events.posts_max",
        Kind::Count { min: 1, max: 1_024 },
        "32",
        "Posts of lifecycle events that a node has under way at once, for each subscription.",
    ),
    setting(
        "events.timeout",
        span(100, 2 * MINUTE),
        "15s",
        "How long a receiver may take to answer a post before it is repeated.",
    ),
    setting(
        "events.retry_for",
        span(SECOND, 14 * 24 * HOUR),
        "24h",
        "How long an event is posted again and again, with growing pauses of at most a minute, before it is put aside as a letter and the next one is sent.",
    ),
    setting(
        "tls.certificate",
        Kind::Path,
        "none",
        "File with the certificate that clients, workers and operators see, PEM, its own first. With it, addresses that other machines can reach are encrypted and ask everybody for a proof. Read again when it changes.",
    ),
    setting("tls.key", Kind::Path, "none", "File with the private key of `tls.certificate`, PEM."),
    setting(
        "tls.client_authority",
        Kind::Path,
        "none",
        "File with the authorities, PEM, whose certificates are a proof of who calls. `none`: tokens are the only proof.",
    ),
    setting(
        "security.trust_loopback",
        Kind::Flag,
        "true",
        "Whether whoever can reach a loopback address may do everything, without encryption or proof; never at those of `grpc.listen_guarded` and `http.listen_guarded`. `false` where others have accounts on this machine; create a security-admin's credential first, or nobody gets in.",
    ),
    setting(
        "security.insecure",
        Kind::Flag,
        "false",
        "Accept addresses that other machines can reach without `tls.certificate`: nothing is encrypted and nobody is asked who they are. A warning is logged every minute for as long as such an address is open.",
    ),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::value::Value;

    #[test]
    fn every_default_is_within_its_own_bounds() {
        for setting in SETTINGS {
            for profile in [Profile::Serve, Profile::Dev] {
                let text = setting.default_for(profile);
                assert!(Value::parse(setting.kind, text).is_ok(), "{}: {text}", setting.key);
            }
        }
    }

    #[test]
    fn keys_are_unique_and_grouped_by_section() {
        let keys: BTreeSet<_> = SETTINGS.iter().map(|setting| setting.key).collect();
        assert_eq!(keys.len(), SETTINGS.len());
        let mut sections: Vec<&str> =
            SETTINGS.iter().filter_map(|setting| setting.key.split('.').next()).collect();
        sections.dedup();
        let distinct: BTreeSet<_> = sections.iter().copied().collect();
        assert_eq!(distinct.len(), sections.len(), "{sections:?}");
    }
}
