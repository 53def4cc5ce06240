//! The table of settings. A new one is a row here and a field in `typed`; the environment
//! variable, the bounds check, `outlast config show` and the reference page follow from the row.
//!
//! A description says what the setting does and when to change it. Rows are grouped by section.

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
    /// The default for `dev` and `demo`, if it differs.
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

    /// Looks up a setting by its key.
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
            "Directory for all of the node's data. Only one process can use it at a time. The disk must honour fsync.",
        ),
        ".outlast",
    ),
    setting(
        "node.drain_timeout",
        span(0, 10 * MINUTE),
        "10s",
        "How long shutdown waits for requests and orchestration turns in flight. Unfinished work is redelivered after the restart; no acknowledged data is lost. The last upload of a backup may take as long again, and at least 10 s.",
    ),
    in_dev(
        setting(
            "node.downtime_max",
            span(24 * HOUR, 36_500 * 24 * HOUR),
            "30d",
            "A node whose clock at startup is further than this past its last run holds timers, schedules and retention (OL-1200), until the clock is corrected, other seed nodes report the time, or you run `outlast node confirm-clock`.",
        ),
        "36500d",
    ),
    setting(
        "node.witness",
        Kind::Flag,
        "false",
        "Run this node as a witness: it votes in task hubs' Raft groups and stores their logs, but holds no state and dispatches no work. Two full sites and a witness at a third can survive the loss of either site. Fixed when the node joins.",
    ),
    setting(
        "node.catch_up_bytes_max",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "256MiB",
        "Raft log that a partition leader retains in memory while it sends a snapshot to a replica. If more is written during the transfer, the replica needs another snapshot. Raise this if the log shows repeated snapshots for one replica.",
    ),
    setting(
        "node.witness_bytes_max",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "256MiB",
        "Raft log that a witness retains in memory, per partition, for a site that is lagging or down. At 75% the witness reports OL-4011, and the partition accepts no new work until the site recovers or is replaced. At 100% the witness stops acknowledging commands.",
    ),
    setting(
        "grpc.listen",
        Kind::Addresses,
        "127.0.0.1:4001",
        "Listen addresses for SDK workers and clients. Startup fails if one is in use.",
    ),
    in_dev(
        setting(
            "grpc.listen_if_free",
            Kind::Addresses,
            "",
            "Optional gRPC addresses, skipped with a warning if they are in use. `dev` and `demo` use the Durable Task Scheduler emulator's port, 8080, so that its samples run unchanged.",
        ),
        "127.0.0.1:8080",
    ),
    setting(
        "grpc.listen_tls",
        Kind::Addresses,
        "",
        "Additional gRPC addresses that require TLS and authentication even on loopback, for use behind a local proxy or tunnel. Startup fails without `tls.certificate`, or if one is in use.",
    ),
    setting(
        "grpc.message_bytes_max",
        Kind::Bytes { min: 17 * MIB, max: 32 * MIB },
        "17MiB",
        "Maximum size of a message from a client or worker. It must fit one turn's response, which can be up to 16 MiB.",
    ),
    setting(
        "grpc.keepalive",
        span(SECOND, 10 * MINUTE),
        "30s",
        "Interval between keepalive pings on an idle connection. If a worker does not respond, its work items are reassigned.",
    ),
    in_dev(
        setting(
            "grpc.reflection",
            Kind::Flag,
            "false",
            "Enable gRPC server reflection, for tools such as grpcurl.",
        ),
        "true",
    ),
    setting(
        "http.listen",
        Kind::Addresses,
        "127.0.0.1:4002",
        "Listen addresses for the HTTP API, metrics and health checks. Startup fails if one is in use.",
    ),
    setting(
        "http.listen_tls",
        Kind::Addresses,
        "",
        "Additional HTTP addresses that require TLS and authentication even on loopback, for use behind a local proxy or tunnel. Startup fails without `tls.certificate`, or if one is in use.",
    ),
    setting(
        "http.body_bytes_max",
        Kind::Bytes { min: 64 * KIB, max: 32 * MIB },
        "16MiB",
        "Maximum size of a request body. Each payload in it is limited to 10 MiB.",
    ),
    setting(
        "http.hosts_allowed",
        Kind::Texts,
        "",
        "Names accepted in the `Host` header, in addition to `localhost` and loopback addresses. The check prevents DNS rebinding attacks from web pages opened on this machine.",
    ),
    setting(
        "http.wait_max",
        span(SECOND, 10 * MINUTE),
        "60s",
        "Maximum time that one request waits for an instance to finish. Clients repeat the request to wait longer.",
    ),
    setting(
        "location.fault_domain",
        Kind::Text,
        "none",
        "The node's fault domain, as a path of up to eight levels from largest to smallest, such as `/region/zone/rack`. A partition's replicas are spread at every level. All nodes with `none` count as one domain.",
    ),
    setting(
        "location.upgrade_domain",
        Kind::Text,
        "none",
        "The group of nodes that are upgraded together with this one. Replicas are spread across upgrade domains where fault domains allow. With `none`, the node is its own upgrade domain.",
    ),
    setting(
        "location.site",
        Kind::Text,
        "none",
        "The site that this node belongs to. Where possible, no site gets a quorum of a partition's replicas. With `none`, placement counts the node towards no site.",
    ),
    setting(
        "location.labels",
        Kind::Texts,
        "",
        "Labels as `NAME=TEXT`, such as `disk=nvme`. A hosted service can require them. With `seed_eligible=false`, the node is not a seed node while three others can be.",
    ),
    setting(
        "peers.listen",
        Kind::Addresses,
        "",
        "Listen addresses for other nodes of the cluster, always with mutual TLS. If empty, a cluster member listens on its advertised IP address and port, or on that port of all IPv4 interfaces if it advertises a host name. A standalone node then opens no peer port.",
    ),
    setting(
        "peers.advertise",
        Kind::Text,
        "auto",
        "`HOST:PORT` at which other nodes reach this one. `auto` keeps the previous address, initially the one used to join. Set it after moving a node, or to correct a wrong address.",
    ),
    setting(
        "peers.moved",
        Kind::Texts,
        "",
        "New addresses of other nodes as `ID=HOST:PORT`, with ids from `outlast node list`. Needed only when all nodes have moved at once and cannot find each other. Applies from startup until the node reaches the catalog.",
    ),
    setting(
        "peers.proxy",
        Kind::Text,
        "none",
        "`HOST:PORT` of an HTTP `CONNECT` proxy for outgoing peer connections, including joins. Traffic stays encrypted end to end. `none` connects directly.",
    ),
    setting(
        "peers.failure_timeout",
        span(200, MINUTE),
        "2s",
        "How long a peer may send nothing before this node closes the connection and reconnects. A shorter timeout detects failures sooner; a longer one tolerates network stalls.",
    ),
    setting(
        "bootstrap.peers",
        Kind::Texts,
        "",
        "All nodes of the cluster, including this one, as `HOST:PORT` or `NAME=HOST:PORT`. A node with an empty data directory joins their cluster, replacing the member of its name if there is one. A cluster is created only if every peer reports that it is empty. The name defaults to the first label of the host name.",
    ),
    setting(
        "bootstrap.secret_file",
        Kind::Path,
        "none",
        "File with the secret that all bootstrap peers share, of at least 32 random characters. Whoever has it and can reach the peer port can join and obtain the CA key. The file is reread without a restart.",
    ),
    setting(
        "bootstrap.create",
        Kind::Flag,
        "false",
        "Create a cluster without `outlast cluster bootstrap` when every peer is empty, unless `bootstrap.backup` records that they had one. Use it only for disposable clusters: nodes that have all lost their volumes then start over empty.",
    ),
    setting(
        "bootstrap.backup",
        Kind::Text,
        "none",
        "Backup location, such as `s3://BUCKET/PREFIX`, that becomes the cluster default if there is none and the cluster is not locked. To change an existing default, use `outlast backup enable --default`.",
    ),
    setting(
        "bootstrap.backup_keep_days",
        Kind::Count { min: 1, max: 3_650 },
        "7",
        "Days for which restore points are kept at `bootstrap.backup`.",
    ),
    setting(
        "lease.failover_timeout",
        span(SECOND, 10 * MINUTE),
        "10s",
        "How long all nodes at a task hub's owner site must be unresponsive, or without a worker of the hub, before the hub fails over. It does not limit how long a healthy site owns a hub, and a site that shuts down cleanly hands over immediately. Use the same value on all nodes.",
    ),
    setting(
        "serving.lease",
        span(SECOND, 10 * MINUTE),
        "30s",
        "Duration of the node lease: how long a node keeps serving without reaching a quorum of seed nodes, which host the catalog. After that, it leads no partitions until the lease is renewed. A longer lease tolerates longer seed node outages; a shorter one fences an isolated node sooner. The value on the seed nodes applies.",
    ),
    setting(
        "serving.renew",
        span(100, MINUTE),
        "2s",
        "Interval between node lease renewals. At least three renewals must fit in `serving.lease`.",
    ),
    setting(
        "serving.margin",
        span(1, MINUTE),
        "500ms",
        "Allowance for this node's clock running slower than the seed nodes' clocks over one `serving.lease`. Must be at least 0.1% of the lease.",
    ),
    setting(
        "placement.replace_after",
        span(SECOND, 30 * 24 * HOUR),
        "10m",
        "How long a node must be unresponsive before its replicas are rebuilt on other nodes. No replicas are replaced while at least half of all nodes are unresponsive. Raise it if machines routinely return after longer outages. Use the same value on all nodes.",
    ),
    setting(
        "placement.discard_forked",
        Kind::Flag,
        "false",
        "Allow this node to delete a replaced, moved or rebuilt replica even if it holds acknowledged writes that the other replicas lost (OL-4013). Copy the data directory first, and set this for one start only.",
    ),
    setting(
        "hubs.partitions",
        Kind::Count { min: 1, max: 1_024 },
        "8",
        "Number of partitions for new task hubs. More partitions let a hub use more cores and nodes.",
    ),
    setting(
        "hubs.mode",
        Kind::Choice(&["conservative", "speculative"]),
        "conservative",
        "When activities of new task hubs may start, fixed when a hub is created. `conservative` waits until the scheduling turn is committed. `speculative` does not, which saves one commit of latency per step, but after a failure an activity may have run without appearing in the history.",
    ),
    setting(
        "hubs.id_reuse_policy",
        Kind::Choice(&["reject", "replace_finished"]),
        "reject",
        "Default policy when a gRPC client or a parent starts an orchestration with the id of a finished instance. `reject` returns an error to the client or parent. `replace_finished` replaces the instance, as the Durable Task Scheduler and Durable Functions do. `outlast hub limit` overrides it for one hub. Use the same value on all nodes.",
    ),
    in_dev(
        setting(
            "hubs.on_nondeterminism",
            Kind::Choice(&["hold", "fail"]),
            "hold",
            "What a task hub that an SDK or its first use creates does with an instance whose code does not match its history. `hold` keeps it until compatible code returns; `fail` ends it, as SDK test suites expect. `outlast hub limit` changes the policy of an existing hub.",
        ),
        "fail",
    ),
    setting(
        "hubs.retention",
        Kind::Texts,
        "",
        "How long task hubs retain finished instances, as `HUB=TIME`, such as `orders=30d`. Give hours or days (at least `1h`), or `forever`. `*` matches all hubs not listed. Older instances are purged permanently; a hub without a rule retains everything. `outlast hub retention` overrides it. Use the same value on all nodes.",
    ),
    setting(
        "hubs.log_reads",
        Kind::Texts,
        "",
        "Task hubs for which this node logs each request that may return payloads, with its caller; `*` matches all. Use the same value on all nodes.",
    ),
    in_dev(
        setting(
            "hubs.create_on_use",
            Kind::Flag,
            "false",
            "Create a task hub when a request first names it, instead of returning not found.",
        ),
        "true",
    ),
    setting(
        "log.format",
        Kind::Choice(&["auto", "human", "json"]),
        "auto",
        "Log format. `auto` selects `human` if standard error is a terminal, and JSON lines otherwise.",
    ),
    setting(
        "log.level",
        Kind::Text,
        "info",
        "Minimum log level (`error`, `warn`, `info`, `debug`, `trace`), or a filter such as `info,partition::dispatch=debug,ingress=debug`. Warnings are sampled after 512 with the same code in a minute; the `left_out` field counts those suppressed.",
    ),
    setting(
        "log.color",
        Kind::Choice(&["auto", "always", "never"]),
        "auto",
        "Colour in the `human` log format. `auto` enables it if standard error is a terminal and `NO_COLOR` is not set.",
    ),
    setting(
        "oidc.issuer",
        Kind::Text,
        "none",
        "URL of the OpenID Connect provider whose tokens the TLS listeners accept, exactly as in their `iss` claim. Each further provider has a section `[oidc.NAME]`. See [single sign-on](../operations/oidc.md).",
    ),
    setting(
        "oidc.audience",
        Kind::Texts,
        "",
        "A token's `aud` claim must contain one of these values, or `oidc.explorer_client_id`.",
    ),
    setting(
        "oidc.role_claims",
        Kind::Texts,
        "roles",
        "The claims whose values `oidc.roles` maps, such as `groups`, `scope` or `realm_access.roles`.",
    ),
    setting(
        "oidc.roles",
        Kind::Texts,
        "",
        "Rules of the form `VALUE=ROLE` or `VALUE=ROLE@HUB`. A token gets the role of every rule whose value it has, and is rejected if it has none.",
    ),
    setting(
        "oidc.name_claim",
        Kind::Text,
        "sub",
        "The claim that identifies a caller in the audit log and for two-person approval. It must be unique, and users must not be able to change it. In a token of Entra ID, whose subjects differ for each application, `sub` stands for `oid`.",
    ),
    setting(
        "oidc.app_claim",
        Kind::Text,
        "none",
        "The claim that names a worker's app. With `none`, or if a token lacks it, the app is the caller's name.",
    ),
    setting(
        "oidc.explorer_client_id",
        Kind::Text,
        "none",
        "The OAuth client with which users sign in to the explorer. With `none`, the explorer only asks for a token.",
    ),
    setting(
        "oidc.explorer_secret_file",
        Kind::Path,
        "none",
        "File with that client's secret, read at each sign-in. Use `none` for a public client.",
    ),
    setting(
        "oidc.explorer_redirect_url",
        Kind::Text,
        "none",
        "The redirect URL registered for that client, such as `https://outlast.example/ui/sso-callback`.",
    ),
    setting(
        "oidc.explorer_scopes",
        Kind::Texts,
        "profile",
        "Scopes that the explorer requests in addition to `openid`.",
    ),
    setting(
        "tracing.endpoint",
        Kind::Text,
        "none",
        "URL of an OpenTelemetry collector, such as `http://collector:4318`. Without a path, `/v1/traces` is used. `OTEL_EXPORTER_OTLP_ENDPOINT` supplies the default. With `none`, no spans are recorded.",
    ),
    setting(
        "tracing.protocol",
        Kind::Choice(super::traces::PROTOCOLS),
        "http/protobuf",
        "OTLP transport. Collectors usually accept `http/protobuf` on port 4318 and `grpc` on 4317. `OTEL_EXPORTER_OTLP_PROTOCOL` supplies the default.",
    ),
    setting(
        "tracing.sample_percent",
        Kind::Count { min: 0, max: 100 },
        "100",
        "Share of the traces sampled by callers to which the server adds its spans. Use the same value on all nodes.",
    ),
    setting(
        "tracing.resource",
        Kind::Texts,
        "",
        "Resource attributes of exported spans, as `NAME=VALUE`. They override `OTEL_RESOURCE_ATTRIBUTES` and `OTEL_SERVICE_NAME`.",
    ),
    setting(
        "runner.threads",
        Kind::Count { min: 0, max: 256 },
        "0",
        "Number of threads that run partitions. 0 uses one per two cores, up to 8.",
    ),
    setting(
        "storage.cache_bytes",
        Kind::Bytes { min: MIB, max: 64 * GIB },
        "16MiB",
        "Size of the row and page cache shared by all partitions on the node. Idle instances need no cache. Raise it if many instances are active at once.",
    ),
    setting(
        "storage.checkpoint_interval",
        span(SECOND, HOUR),
        "5s",
        "Interval between checkpoints, which persist committed rows to the table files. A restart replays the log since the last checkpoint.",
    ),
    setting(
        "storage.checkpoint_bytes",
        Kind::Bytes { min: MIB, max: 16 * GIB },
        "8MiB",
        "Size of modified rows, across all partitions on the node, that triggers an early checkpoint. At 16 times this size, busy partitions delay new commands; at 48 times, they also delay entries from other nodes. A restart replays the log entries for these rows.",
    ),
    setting(
        "storage.volatile_bytes_max",
        Kind::Bytes { min: 64 * MIB, max: 1_024 * GIB },
        "1GiB",
        "Memory for the Raft logs and tables of all volatile task hubs on the node. Above half of it, the node rejects requests that add data to them.",
    ),
    setting(
        "storage.segment_bytes",
        Kind::Bytes { min: MIB, max: 4 * GIB },
        "64MiB",
        "Size of each write-ahead log (WAL) segment. Segments are preallocated and reused.",
    ),
    setting(
        "storage.scrub_interval",
        span(0, 365 * 24 * HOUR),
        "24h",
        "Pause between background scrubs, which read all rows to detect corruption. A scrub reads 0.5 MiB per second, or faster if the interval is below 100s. The first begins within an hour of startup. `0s` disables scrubbing.",
    ),
    setting(
        "storage.stall_after",
        span(SECOND, HOUR),
        "5s",
        "How long one write, sync or other step may take before the node counts as stalled (OL-S016) and yields leadership. Changing leaders takes up to four more seconds; requests wait 15 seconds for a leader.",
    ),
    setting(
        "work.activity_timeout",
        span(0, 7 * 24 * HOUR),
        "0s",
        "Retry an activity once after it has run this long without a result, and fail it at the second timeout. `outlast hub limit` overrides this per activity. `0s` disables the timeout. The first attempt keeps running and occupies its slot, and the first result wins. Use the same value on all nodes.",
    ),
    setting(
        "work.proxy_grace",
        span(0, HOUR),
        "30s",
        "How long a worker behind a gRPC proxy keeps its running activities and entity batches after its stream closes. Such a proxy hides whether the worker is stopping gracefully or was killed, so this also delays a killed worker's work. It does not apply to direct connections and TCP proxies.",
    ),
    setting(
        "work.item_bytes_max",
        Kind::Bytes { min: 4 * MIB, max: 256 * MIB },
        "4MiB",
        "Maximum size of a work item, including history and payloads, unless the worker, its SDK or `outlast hub limit` sets another. Most gRPC libraries accept 4 MiB by default, so raise their limit together with this one. A worker connected to a node other than the partition leader receives at most 39 MiB. Use the same value on all nodes: a leader with a lower limit fails larger activities.",
    ),
    setting(
        "work.redeliveries_max",
        Kind::Count { min: 1, max: 1_000 },
        "10",
        "Maximum deliveries of a work item, including the first, to workers that disconnect without completing it. A disconnect counts only if the item ran alone or in isolation. After that, an instance or entity is marked stuck, and an activity fails with the reason. Use the same value on all nodes.",
    ),
    setting(
        "work.termination_wait",
        span(0, 10 * MINUTE),
        "5s",
        "How long to wait for a worker to confirm a termination before ending the instance anyway.",
    ),
    setting(
        "events.hubs",
        Kind::Texts,
        "",
        "Task hubs that store lifecycle events for `GET /api/v1/hubs/{hub}/events` without a subscription; `*` matches all. Hubs with a subscription always store them.",
    ),
    setting(
        "events.retired",
        Kind::Texts,
        "",
        "Subscriptions to delete, along with their backlog and dead letters. Merely removing a subscription's section retains both, because another node may still have it configured.",
    ),
    setting(
        "events.secrets_dir",
        Kind::Path,
        "/etc/outlast/webhooks",
        "The directory of the files that `outlast events subscribe` names. They are reread without a restart. A cluster-wide operator can send any of them to a receiver, so keep nothing else there.",
    ),
    setting(
        "events.keep",
        Kind::Count { min: 100, max: 10_000_000 },
        "100000",
        "Lifecycle events retained per partition. A receiver that falls further behind misses the oldest events. Use the same value on all nodes.",
    ),
    setting(
        "events.posts_max",
        Kind::Count { min: 1, max: 1_024 },
        "32",
        "Maximum concurrent webhook requests per subscription on each node.",
    ),
    setting(
        "events.timeout",
        span(100, 2 * MINUTE),
        "15s",
        "How long to wait for a webhook response before retrying.",
    ),
    setting(
        "events.retry_for",
        span(SECOND, 14 * 24 * HOUR),
        "24h",
        "How long to retry an event, with backoff of up to a minute, before it becomes a dead letter and the next event is sent.",
    ),
    setting(
        "tls.certificate",
        Kind::Path,
        "none",
        "PEM file with the certificate chain presented to clients, workers and operators, leaf first. When set, non-loopback addresses require TLS and authentication. Reloaded when it changes.",
    ),
    setting("tls.key", Kind::Path, "none", "PEM file with the private key for `tls.certificate`."),
    setting(
        "tls.client_ca",
        Kind::Path,
        "none",
        "PEM file with the CA certificates that verify client certificates (mutual TLS). With `none`, callers can authenticate only with tokens.",
    ),
    setting(
        "security.trust_loopback",
        Kind::Flag,
        "true",
        "Serve loopback addresses without TLS, except those in `grpc.listen_tls` and `http.listen_tls`. A request without a token has full access there, unless a proxy forwarded it. On a node with a TLS listener, it must also come from the node's user or root. Create a security-admin credential before you set it to `false`, or you lock yourself out.",
    ),
    setting(
        "security.insecure",
        Kind::Flag,
        "false",
        "Allow non-loopback addresses without `tls.certificate`, and so without encryption or authentication. The node logs a warning every minute while such an address is open. Loopback addresses then also trust proxies and all users.",
    ),
    setting(
        "upgrade.binary_dir",
        Kind::Path,
        "none",
        "Directory from which `outlast cluster upgrade` may take a new binary. An operator can make the node run any file in it, so only administrators should have write access. With `none`, the node never replaces its own binary.",
    ),
    setting(
        "upgrade.hold",
        Kind::Flag,
        "false",
        "Do not raise the cluster version until `outlast upgrade finalize`, so that the previous release can still run. In a cluster, set it on every node or use `outlast upgrade hold`.",
    ),
    setting(
        "hosting.enabled",
        Kind::Flag,
        "false",
        "Lets deployers run programs on this node as hosted services. It requires `hosting.user` and `security.trust_loopback` off, or `hosting.allow_same_user`.",
    ),
    setting(
        "hosting.user",
        Kind::Text,
        "none",
        "The user that services run as: a name in /etc/passwd, or `UID:GID`. The node must run as root to switch to it.",
    ),
    setting(
        "hosting.allow_same_user",
        Kind::Flag,
        "false",
        "Allows hosting under the node's own user and with trusted loopback. Services can then read all data and keys, so use it only for development.",
    ),
    setting(
        "hosting.directory",
        Kind::Path,
        "none",
        "Where artifacts are installed; one directory per node, writable only by the node. `none` means `services` in the data directory, which `hosting.user` cannot read.",
    ),
    setting(
        "hosting.hostname",
        Kind::Text,
        "none",
        "The host in the addresses of instances, and the name under which they reach this node over TLS. `none` means the host of the peer address.",
    ),
    setting(
        "hosting.ca",
        Kind::Path,
        "none",
        "The CA certificate of `tls.certificate`, which services receive as `OUTLAST_CA`. `none` means the cluster's CA.",
    ),
    setting(
        "hosting.replace_after",
        span(SECOND, 24 * HOUR),
        "30s",
        "How long a node may be unresponsive before its service instances start elsewhere. The catalog leader's value applies.",
    ),
    setting(
        "hosting.memory_bytes_max",
        Kind::Bytes { min: 0, max: 65_536 * GIB },
        "0",
        "Memory that services can reserve on this node with `--memory`. 0 means three quarters of the machine's memory, or of the node's cgroup v2 limit.",
    ),
    setting(
        "hosting.secrets_dir",
        Kind::Path,
        "none",
        "The directory of the files that `--secret` refers to. A deployer can give any of them to a service.",
    ),
    setting(
        "hosting.artifact_sources",
        Kind::Texts,
        "",
        "Directories and URL prefixes from which this node fetches artifacts, such as `s3://releases/shop`. They also apply to redirects. An empty list allows every URL, but no local path unless services run as the node's own user. `none` allows no artifacts.",
    ),
    setting(
        "hosting.artifact_bytes_max",
        Kind::Bytes { min: KIB, max: 2 * GIB },
        "256MiB",
        "Maximum size of an artifact, which the node holds in memory until it is verified. An archive may unpack to eight times this size.",
    ),
    setting(
        "hosting.log_bytes_max",
        Kind::Bytes { min: 64 * KIB, max: 64 * GIB },
        "16MiB",
        "Disk space for the output of each service, in `service-logs` in the data directory. A log is rotated at half this size.",
    ),
    setting(
        "faults.enabled",
        Kind::Flag,
        "false",
        "Let operators inject faults on this node with `outlast fault`, `outlast chaos` and `outlast drill`.",
    ),
    setting(
        "faults.retention_speedup",
        Kind::Count { min: 1, max: 86_400 },
        "1",
        "For endurance tests only: divides the retention of instances and of backups, so that instances and restore points are permanently deleted that much sooner. With 1440, a day lasts a minute. Needs `faults.enabled`.",
    ),
    setting(
        "drills.interval",
        span(SECOND, 3_650 * 24 * HOUR),
        "90d",
        "Health warns when a kind of drill last passed longer ago than this.",
    ),
    setting(
        "drills.timeout",
        span(5 * SECOND, HOUR),
        "30s",
        "A drill whose client sends nothing for this long is aborted: its faults end and its scratch hub is removed.",
    ),
    setting(
        "backup.credentials_file",
        Kind::Path,
        "none",
        "File of `NAME=value` lines with object store credentials, endpoints and proxies (`AWS_*`, `AZURE_*`, `GOOGLE_*`, `HTTPS_PROXY`). They override the same environment variables. The file is reread without a restart.",
    ),
    setting(
        "backup.encryption_key_file",
        Kind::Path,
        "none",
        "File of 256-bit keys in Base64 or hex, one per line, for encrypting backups before upload. The first key encrypts, and all decrypt. The file is reread without a restart.",
    ),
    setting(
        "backup.allow_unencrypted",
        Kind::Flag,
        "false",
        "Without `backup.encryption_key_file`, accept new backups to buckets and cluster recoveries as if each had `--allow-unencrypted`. A bucket in `bootstrap.backup` needs one of the two settings.",
    ),
    setting(
        "backup.interval",
        span(100, HOUR),
        "5s",
        "How often a partition's leader uploads new log entries. This bounds the RPO; each upload is one request. Idle partitions report every 12 intervals.",
    ),
    setting(
        "backup.request_timeout",
        span(SECOND, HOUR),
        "60s",
        "Deadline for one object store request, which carries up to about 4 MiB.",
    ),
    setting(
        "backup.retained_bytes_max",
        Kind::Bytes { min: 64 * KIB, max: 64 * GIB },
        "256MiB",
        "Memory for log entries that are not uploaded yet. Beyond it they are dropped, which leaves a gap in the backup.",
    ),
    setting(
        "backup.rpo_warning",
        span(SECOND, 24 * HOUR),
        "5m",
        "Health warns when an acknowledged write has not been restorable for this long.",
    ),
    setting(
        "backup.verify_interval",
        span(SECOND, 720 * HOUR),
        "24h",
        "How often the catalog leader verifies each backup by restoring it to a scratch file, and then applies retention.",
    ),
    setting(
        "link.address",
        Kind::Text,
        "auto",
        "The address at which clients reach this cluster. The standby of a linked hub tells it to the clients that it refuses. `auto` is the catalog leader's gRPC listen address. Use the same value on all nodes.",
    ),
    setting(
        "link.lag_warning",
        span(SECOND, 24 * HOUR),
        "30s",
        "A link is reported as degraded, and refuses a switchover, when its standby is further behind than this.",
    ),
    setting(
        "link.lease",
        span(0, HOUR),
        "30s",
        "How long the owner of a linked hub serves without reading the backup store. A failover waits this out and needs no attestation, but a longer store outage stops the hub. `0s` in both clusters disables the lease, and other values count as at least `3s`. A link takes the larger of its two clusters' values when it is created.",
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
