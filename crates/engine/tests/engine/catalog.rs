//! The catalog: transcripts of nodes and placements, and random histories in which all invariants hold.
//!
//! `catalog::tests` in the crate covers hub creation and removal. The test machine loads only the requested rows and
//! evicts them after each entry, which exposes any access to an unrequested row.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use engine::catalog::{placement as catalog_placement, *};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{HubId, LogId, NodeId};
use engine::partition::command::RequestId;
use engine::rows::{Key, Needs, WorkingSet};
use engine::time::Timestamp;
use prost::Message as _;

use crate::support::TestRng;
use crate::{lease, operation_words, placement};

#[derive(Clone, Default)]
pub(crate) struct Machine {
    store: BTreeMap<Bytes, Bytes>,
    pub(crate) index: u64,
    /// The applied entries, encoded.
    pub(crate) log: Vec<(LogId, Bytes)>,
}

impl Machine {
    fn submit<T>(&self, rows: &mut WorkingSet, query: impl Fn(&WorkingSet) -> Result<T, Needs>) -> T {
        for _ in 0..1_000 {
            let needs = match query(rows) {
                Ok(answer) => return answer,
                Err(needs) => needs,
            };
            assert!(!needs.is_empty(), "a query returned neither a result nor missing rows");
            for key in needs.keys {
                let value = self.store.get(key.as_bytes()).cloned();
                rows.load(key, value).unwrap();
            }
            for range in needs.ranges {
                let within = Bytes::copy_from_slice(range.from.as_bytes())
                    ..Bytes::copy_from_slice(range.to.as_bytes());
                let run = self.store.range(within).take(range.limit);
                let found = run.map(|(key, value)| (Key::from_bytes(key.clone()), value.clone())).collect();
                rows.load_range(&range, found).unwrap();
            }
        }
        panic!("row loading does not terminate");
    }

    pub(crate) fn see<T>(&self, query: impl Fn(&WorkingSet) -> Result<T, Needs>) -> T {
        self.submit(&mut WorkingSet::new(), query)
    }

    fn whole(&self) -> WorkingSet {
        let mut rows = WorkingSet::new();
        for (key, value) in &self.store {
            rows.load(Key::from_bytes(key.clone()), Some(value.clone())).unwrap();
        }
        rows
    }

    /// Applies a command, checks all invariants, and returns the reply.
    pub(crate) fn apply(&mut self, command: Command) -> Reply {
        self.index += 1;
        let at = Timestamp::new(i64::try_from(self.index).unwrap(), 0);
        let mut rows = WorkingSet::new();
        self.submit(&mut rows, |rows| {
            let needs = needs(&command, at, rows);
            if needs.is_empty() { Ok(()) } else { Err(needs) }
        });
        let entry = Entry { at: at.into(), command: Some(command) };
        let id = LogId { term: 1, index: self.index };
        let effects = apply(&mut rows, id, &entry);
        let logged = Bytes::from(entry.encode_to_vec());
        assert_eq!(Entry::decode(logged.clone()).unwrap(), entry, "a replica would apply another entry");
        self.log.push((id, logged));
        let before = self.whole();
        for (key, value) in rows.take_writes() {
            match value {
                Some(value) => self.store.insert(key.into_bytes(), value),
                None => self.store.remove(key.as_bytes()),
            };
        }
        let after = self.whole();
        assert_eq!(invariants::check(&after), None, "after {entry:?}");
        assert_eq!(invariants::check_between(&before, &after), None, "after {entry:?}");
        let reply = |effect| if let Effect::Reply(reply) = effect { Some(reply) } else { None };
        effects.into_iter().find_map(reply).unwrap()
    }
}

pub(crate) fn numbers(list: &str) -> Vec<u64> {
    list.split(',').filter(|number| !number.is_empty()).map(|number| number.parse().unwrap()).collect()
}

fn import_audit(list: &str) -> Command {
    let event = |number| AuditEventRecord {
        number,
        at: Timestamp::new(-60, 0).into(),
        by: "ann".to_owned(),
        verb: "purge".to_owned(),
        on: "orders".to_owned(),
        detail: "all".to_owned(),
        outcome: Outcome::Refused.into(),
        hash: Bytes::from_static(&[1; 32]),
    };
    Command::ImportAuditEvents(ImportAuditEvents { events: numbers(list).into_iter().map(event).collect() })
}

/// A transcript line: a verb, its target, and `key=value` pairs.
pub(crate) struct Line<'a>(Vec<&'a str>);

impl<'a> Line<'a> {
    pub(crate) fn of(line: &'a str) -> Self {
        Self(line.split_whitespace().collect())
    }

    pub(crate) fn word(&self, at: usize) -> String {
        self.0.get(at).copied().unwrap_or_default().to_owned()
    }

    pub(crate) fn value(&self, key: &str) -> String {
        let found = self.0.iter().filter_map(|word| word.split_once('=')).find(|(name, _)| *name == key);
        found.map_or_else(String::new, |(_, value)| value.to_owned())
    }

    pub(crate) fn optional<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        Some(self.value(key)).filter(|value| !value.is_empty())?.parse().ok()
    }

    pub(crate) fn number(&self, key: &str) -> u64 {
        self.value(key).parse().unwrap_or(0)
    }

    pub(crate) fn small(&self, key: &str) -> u32 {
        u32::try_from(self.number(key)).unwrap()
    }

    pub(crate) fn command(&self) -> Command {
        let (verb, name) = (self.word(0), self.word(1));
        let node = name.parse().unwrap_or(0);
        match verb.as_str() {
            "register" => Command::RegisterNode(RegisterNode {
                join: Bytes::from(format!("{:0>16}", self.value("join"))),
                address: format!("{name}.example:4003"),
                name,
                fault_domain: self.value("domain"),
                upgrade_domain: self.value("upgrade"),
                site: self.value("site"),
                id: self.number("id"),
                witness: self.value("witness") == "yes",
                replaces: self.number("replaces"),
                ..RegisterNode::default()
            }),
            "drain" => set_state(node, NodeState::Draining, self.value("version").parse().ok()),
            "resume" => set_state(node, NodeState::Active, None),
            "remove-node" => Command::RemoveNode(RemoveNode { node }),
            "place" => Command::PlaceReplicas(PlaceReplicas {
                hub: u32::try_from(node).unwrap(),
                partition: self.small("partition"),
                version: self.number("version"),
                nodes: numbers(&self.value("nodes")),
            }),
            "move-lease" | "grant-lease" | "lease-policy" | "note-owner" | "note-return"
            | "note-unsettled" => lease::command(self),
            "create-hub" => self.create_hub(),
            "let-in" => Command::CreateCredential(CreateCredential {
                name,
                secret_hash: self.value("secret").into_bytes().repeat(SECRET_HASH_BYTES).into(),
                roles: numbers(&self.value("roles"))
                    .into_iter()
                    .map(|role| role.try_into().unwrap())
                    .collect(),
                hubs: self.value("hubs").split_terminator(',').map(str::to_owned).collect(),
                expires: None,
                app: self.value("app"),
            }),
            "keep-out" => Command::RemoveCredential(RemoveCredential { name }),
            "note" => {
                let (on, detail) = (self.value("on"), self.value("how"));
                let refused = self.value("refused") == "yes";
                Command::RecordAuditEvent(RecordAuditEvent { verb: name, on, detail, refused })
            }
            "import-audit" => import_audit(&name),
            "by" => Command::Audited(Box::new(Audited {
                by: name,
                command: Some(Line(self.0.get(2..).unwrap_or_default().to_vec()).command()),
                request: self.request(),
            })),
            "delete-hub" => Command::DeleteHub(DeleteHub { name }),
            "undelete-hub" => {
                let drained = self.value("drained").split_terminator(',').map(str::to_owned).collect();
                Command::UndeleteHub(UndeleteHub { name, drained })
            }
            "remove-hub" => Command::RemoveHub(RemoveHub { name }),
            _ => self.cluster_command(),
        }
    }

    fn create_hub(&self) -> Command {
        let placements = self.value("nodes");
        let placements = placements.split(';').filter(|nodes| !nodes.is_empty());
        Command::CreateHub(CreateHub {
            name: self.word(1),
            partitions: self.small("partitions"),
            key: Bytes::from_static(&[7; HUB_KEY_BYTES]),
            survive: i32::try_from(self.number("survive")).unwrap(),
            replicas_target: self.small("target"),
            replicas_min: self.small("min"),
            placements: placements.map(|nodes| Placed { nodes: numbers(nodes) }).collect(),
            owner: Some(self.value("owner")).filter(|owner| !owner.is_empty()),
            limits: self.optional("holds").map(|holds| HubLimits {
                fair_by_tag: self.value("fair"),
                priority_by_tag: self.value("priority"),
                holds,
                retention: self.optional("retention").map(|it| RetentionPeriod { seconds: Some(it) }),
                subscriptions: self.optional("subscribed-as").map(|hub| HubSubscriptions {
                    hub,
                    webhooks: [("mail".to_owned(), Webhook::default())].into(),
                    removed: vec!["old".to_owned()],
                }),
                ..HubLimits::default()
            }),
            volatile: self.value("volatile") == "yes",
            app: self.value("app"),
            ..CreateHub::default()
        })
    }

    /// `call=`: the gateway-assigned request number.
    fn request(&self) -> Option<RequestId> {
        Some(RequestId { source: "1.a".to_owned(), counter: self.value("call").parse().ok()? })
    }

    /// `report SOURCE PROPERTY`, of the cluster or of `node=`.
    fn key(&self) -> health::ReportKey {
        let kind =
            self.value("node").parse().map_or(health::Kind::Cluster, |node| health::Kind::Node(NodeId(node)));
        health::ReportKey { subject: kind.into(), source: self.word(1), property: self.word(2) }
    }

    /// Parses a cluster-wide command.
    fn cluster_command(&self) -> Command {
        let (verb, name) = (self.word(0), self.word(1));
        match verb.as_str() {
            "plan" => Command::ApplyPlan(ApplyPlan {
                token: Bytes::from(name),
                version: self.number("version"),
                steps: (self.0.split(|word| *word == "then").skip(1))
                    .map(|words| Audited {
                        by: "ann".to_owned(),
                        command: Some(Line(words.to_vec()).command()),
                        request: None,
                    })
                    .collect(),
                request: self.request(),
            }),
            "charter" => Command::SetClusterSettings(SetClusterSettings {
                lock: i32::try_from(self.number("locked")).unwrap(),
                needs_approval: self.number("approval") == 1,
            }),
            "break-lock" => Command::BreakLock(BreakLock { reason: name }),
            "approve" => Command::Approve(Approve { number: name.parse().unwrap() }),
            "reject" => Command::Reject(Reject { number: name.parse().unwrap() }),
            "placement-policy" => {
                Command::SetPlacementPolicy(SetPlacementPolicy { name, policy: placement::policy(self) })
            }
            "replication" => Command::SetReplication(SetReplication {
                name,
                survive: self.number("survive").try_into().unwrap(),
                target: self.number("target").try_into().unwrap(),
                min: self.number("min").try_into().unwrap(),
                version: self.value("version").parse().ok(),
            }),
            "capacity" => Command::SetNodeCapacity(SetNodeCapacity {
                node: name.parse().unwrap(),
                capacity: self.word(2).parse().ok(),
                reserve: self.value("reserve").parse().unwrap_or(0),
            }),
            "report" => Command::ReportHealth(health::Report {
                key: self.key(),
                health: self.small("health").cast_signed(),
                ttl_seconds: self.number("ttl"),
                remove_when_expired: self.value("passes") == "yes",
                sequence: self.number("sequence"),
                ..health::Report::default()
            }),
            "withdraw" => Command::WithdrawReport(self.key()),
            "raise-edition" => Command::RaiseClusterVersion(RaiseClusterVersion {
                to: name.parse().unwrap(),
                nodes: numbers(&self.value("nodes")),
            }),
            _ => operation_words::command(self),
        }
    }
}

fn format_node(node: &NodeView) -> String {
    let NodeView { id, name, address, incarnation, fault_domain, upgrade_domain, site, state, .. } = node;
    format!(
        "node {id} {name} {address} incarnation {incarnation} {state:?} [{fault_domain}|{upgrade_domain}|{site}]"
    )
}

fn format_placement(placement: &PlacementView) -> String {
    let PlacementView { hub, partition, first, replicas, version, .. } = placement;
    let replicas: Vec<String> =
        replicas.iter().map(|replica| format!("{} on {}", replica.replica, replica.node)).collect();
    format!("{hub}/{partition} version {version} first {first:?}: {}", replicas.join(", "))
}

fn format_reply(reply: &Reply) -> String {
    match reply {
        Reply::Done(hub) | Reply::Unchanged(hub) => {
            format!(
                "hub {} survives {:?}, {} of {}",
                hub.id, hub.survive, hub.replicas_min, hub.replicas_target
            )
        }
        Reply::Removed(hub) => format!("hub {hub} is removed"),
        Reply::Node(node) => format_node(node),
        Reply::Placement(placement) => format_placement(placement),
        Reply::Lease(lease) => lease::format_lease(lease),
        Reply::Noted => "noted".to_owned(),
        Reply::Refused(refusal) => format!("refused: {refusal:?}"),
    }
}

fn run(machine: &mut Machine, line: &str) -> String {
    let words = Line::of(line);
    match words.word(0).as_str() {
        "nodes" => {
            let page = machine.see(|rows| nodes(rows, None, 100));
            page.iter().map(|node| format_node(node) + "\n").collect()
        }
        "credentials" => {
            let reported = |CredentialView { name, secret_hash, roles, hubs, app, .. }| {
                let app = if app == name { String::new() } else { format!(" of app {app}") };
                format!("{name}{app} {roles:?} on {hubs:?}, {} bytes of a hash\n", secret_hash.len())
            };
            machine.see(credentials).into_iter().map(reported).collect()
        }
        "reports" => {
            let reported = |it: health::Report| {
                let (of, until) = (it.key.subject.kind(), it.expires().seconds());
                format!("{of:?} {}/{}: {:?} until {until}\n", it.key.source, it.key.property, it.health())
            };
            machine.see(health::reports).into_iter().map(reported).collect()
        }
        "show" => operation_words::show(machine, &words.word(1)),
        "upgrade" => crate::upgrades::run(machine, &words),
        "edition" => format!("{}\n", machine.see(cluster_settings).cluster_version()),
        "charters" => {
            let it = machine.see(cluster_settings);
            let (cluster_version, version, lock) = (it.cluster_version(), it.version, it.lock());
            let (approval, last) = (it.needs_approval, it.last_node);
            format!(
                "edition={cluster_version} version={version} lock={lock:?} approval={approval} last_node={last}\n"
            )
        }
        "approvals" => {
            let reported = |Approval { number, by, verb, on, approved_by, .. }| {
                format!("{number} {by}: {verb} {on} [{approved_by}]\n")
            };
            machine.see(approvals).into_iter().map(reported).collect()
        }
        "deeds" => {
            let reported = |AuditEventView { number, by, verb, on, detail, outcome, hash, .. }| {
                format!("{number} {by}: {verb} {on} [{detail}] {outcome:?} {:02x?}\n", &hash[..4])
            };
            let page = machine.see(|rows| audit_events(rows, words.number("after"), 100));
            page.audit_events.into_iter().map(reported).collect()
        }
        "placements" => {
            let hub = HubId(words.word(1).parse().unwrap());
            let all = machine.see(|rows| placements(rows, hub));
            for known in &all {
                assert_eq!(&machine.see(|rows| catalog_placement(rows, hub, known.partition)), known);
            }
            all.iter().map(|placement| format_placement(placement) + "\n").collect()
        }
        "lease" | "leases" | "receipts" | "news" => lease::run(machine, &words),
        "choose" | "moves" | "settle" | "listen" | "outlook" | "weakened" => placement::run(machine, &words),
        _ => format_reply(&machine.apply(words.command())) + "\n",
    }
}

/// The commands that a transcript proposes, in order.
pub(crate) fn proposed(name: &str) -> Vec<Command> {
    let text = transcript(name);
    let blocks = text.split("\n\n").filter_map(|block| block.split_once("\n----"));
    let lines = blocks.flat_map(|(commands, _)| commands.lines());
    let is_command = |line: &&str| {
        ![
            "#",
            "nodes",
            "placements",
            "lease ",
            "leases",
            "receipts",
            "news",
            "credentials",
            "deeds",
            "edition",
            "charters",
            "reports",
            "choose",
            "settle",
            "approvals",
        ]
        .iter()
        .any(|word| line.starts_with(word))
    };
    lines.filter(is_command).map(|line| Line::of(line).command()).collect()
}

/// Runs a transcript's commands and returns the output.
pub(crate) fn run_transcript(text: &str) -> String {
    play(&mut Machine::default(), text)
}

/// Like [`run_transcript`], on a machine that the caller can inspect afterwards.
pub(crate) fn play(machine: &mut Machine, text: &str) -> String {
    let mut found = String::new();
    for block in text.trim_end().split("\n\n") {
        let (commands, _) = block.split_once("\n----").unwrap_or((block, ""));
        write!(found, "{commands}\n----\n").unwrap();
        let lines = commands.lines().filter(|line| !line.starts_with('#'));
        lines.for_each(|line| found.push_str(&run(machine, line)));
        found.push('\n');
    }
    format!("{}\n", found.trim_end())
}

pub(crate) const TRANSCRIPTS: &[&str] = &[
    "nodes.txt",
    "audit-import.txt",
    "transfers.txt",
    "erasures.txt",
    "rejections.txt",
    "placement.txt",
    "seeds.txt",
    "lost-on-the-way.txt",
    "lease.txt",
    "lease-news.txt",
    "lease-back.txt",
    "access.txt",
    "apps.txt",
    "places.txt",
    "lease-policy.txt",
    "lease-unsettled.txt",
    "editions.txt",
    "plans.txt",
    "approvals.txt",
    "approvals-of-the-revoked.txt",
    "witness.txt",
    "health.txt",
    "constraints.txt",
    "drains.txt",
    "sent-again.txt",
    "replication.txt",
    "replication-twice.txt",
    "lease-site-gone.txt",
    "lease-undelete.txt",
    "upgrades.txt",
    "services.txt",
    "service-resources.txt",
    "upgrade-evidence.txt",
    "takeover.txt",
    "guards.txt",
    "drills.txt",
    "rejoin.txt",
    "lease-workers.txt",
    "hub-policies.txt",
    "hub-settings.txt",
    "holding.txt",
    "after-backup.txt",
    "fairness.txt",
    "restore-pause.txt",
    "restore-unarchived.txt",
    "recovery-diverged.txt",
    "rehearsal.txt",
    "forks.txt",
    "register.txt",
    "register-takeover.txt",
    "backups.txt",
    "former-locations.txt",
    "links.txt",
    "link-without-store.txt",
    "recoveries.txt",
];

fn path_of(transcript: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios/catalog").join(transcript)
}

#[expect(clippy::disallowed_methods, reason = "transcripts are files of the source tree")]
pub(crate) fn transcript(name: &str) -> String {
    std::fs::read_to_string(path_of(name)).unwrap()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "transcripts are files of the source tree")]
fn each_transcript_matches_its_recorded_output() {
    for name in TRANSCRIPTS {
        let text = transcript(name);
        let found = run_transcript(&text);
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path_of(name), &found).unwrap();
        } else {
            assert!(found == text, "{name} has different output (UPDATE=1 rewrites it):\n{found}");
        }
    }
}

fn random_line(rng: &mut TestRng, step: usize) -> String {
    let nodes = |rng: &mut TestRng| -> String {
        let count = 1 + rng.below(4);
        (0..count).map(|_| format!("{},", 1 + rng.below(7))).collect()
    };
    let (node, hub) = (1 + rng.below(7), rng.below(4));
    if rng.chance(10) {
        return match rng.below(5) {
            0 => "raise-edition 2 nodes=1,2,3,4,5,6,7,8,9".to_owned(),
            1 => format!("by bob approve {}", rng.below(4)),
            2 => "by bob break-lock fire".to_owned(),
            _ => format!(
                "plan t{step} version={} then charter locked={} approval={} then delete-hub h{hub} then drain {node}",
                rng.below(12),
                rng.below(2),
                rng.below(2)
            ),
        };
    }
    if rng.chance(20) {
        let by = if rng.chance(50) { "by ann " } else { "" };
        return match rng.below(4) {
            0 => format!("{by}let-in c{node} roles={} secret=s", 1 + rng.below(7)),
            1 => format!("{by}keep-out c{node}"),
            2 => format!("by ann drain {node}"),
            _ => format!("by ann remove-hub h{hub}"),
        };
    }
    match rng.below(12) {
        9..=11 => lease::random_line(rng, hub),
        0 | 1 => {
            let (name, join, domain, site) = (rng.below(9), rng.below(12), rng.below(3), rng.below(3));
            let witness = if name > 6 { " witness=yes" } else { "" };
            format!("register n{name} join={join} domain=/r{domain}/z site=s{site}{witness}")
        }
        2 => format!("register n{} join={step} id={node}", rng.below(9)),
        3 => format!("drain {node}"),
        4 => format!("remove-node {node}"),
        5 if rng.chance(50) => format!("create-hub h{hub} partitions=2"),
        5 => format!("create-hub h{hub} partitions=2 nodes={};{}", nodes(rng), nodes(rng)),
        6 if rng.chance(50) => format!("delete-hub h{hub}"),
        6 => format!("remove-hub h{hub}"),
        _ => {
            let (partition, version) = (rng.below(3), rng.below(4));
            format!("place {hub} partition={partition} version={version} nodes={}", nodes(rng))
        }
    }
}

#[test]
fn invariants_hold_under_random_commands() {
    for seed in 0..60 {
        let (mut rng, mut machine) = (TestRng::new(seed), Machine::default());
        for step in 0..120 {
            run(&mut machine, &random_line(&mut rng, step));
        }
    }
}

#[test]
fn a_cluster_is_limited_to_1000_nodes() {
    let mut machine = Machine::default();
    let register = |name: String| {
        Command::RegisterNode(RegisterNode {
            join: Bytes::from(format!("{name:0>16}")),
            address: "10.0.0.1:4003".to_owned(),
            name,
            ..RegisterNode::default()
        })
    };
    for number in 1..=NODES_MAX {
        assert!(matches!(machine.apply(register(format!("n{number}"))), Reply::Node(_)));
    }
    assert_eq!(machine.apply(register("last".to_owned())), Reply::Refused(Refusal::NodesFull));
}

#[test]
fn bulk_hub_and_replica_changes_do_not_restart_per_item() {
    let mut machine = Machine::default();
    machine
        .apply(Command::RaiseClusterVersion(RaiseClusterVersion { to: CLUSTER_VERSION, nodes: Vec::new() }));
    machine.apply(Line::of("register a join=1").command());
    let create = |number: usize, partitions: u32| {
        let placements = (0..partitions).map(|_| Placed { nodes: vec![1] }).collect();
        let (name, key) = (format!("h{number}"), Bytes::from_static(&[7; HUB_KEY_BYTES]));
        Command::CreateHub(CreateHub { name, partitions, key, placements, ..CreateHub::default() })
    };
    let step = |number| Audited { by: "ann".to_owned(), command: Some(create(number, 1)), request: None };
    let (token, version) = (Bytes::from_static(b"p"), machine.see(cluster_settings).version);
    // The test machine fails after 1,000 attempts.
    let plan = ApplyPlan { token, version, steps: (1..=1_000).map(step).collect(), request: None };
    assert_eq!(machine.apply(Command::ApplyPlan(plan)), Reply::Noted);
    machine.apply(create(0, 1_024));
    machine.apply(Command::DeleteHub(DeleteHub { name: "h0".to_owned() }));
    assert!(matches!(
        machine.apply(Command::RemoveHub(RemoveHub { name: "h0".to_owned() })),
        Reply::Removed(_)
    ));
}

fn set_state(node: u64, state: NodeState, version: Option<u64>) -> Command {
    Command::SetNodeState(SetNodeState { node, state: state.into(), version })
}
