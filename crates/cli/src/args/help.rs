//! Adds command groups, examples and notes on repeatable flags to the help that clap derives.
//!
//! clap has no headings for subcommands, so the top-level list is part of the help template.

use clap::{Arg, ArgAction, Command, CommandFactory as _};

use super::Cli;

/// Headings of the top-level help, with their commands.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    ("Run a server", &["dev", "serve", "demo"]),
    ("Work with orchestrations", &["instance", "entity", "schedule", "singleton", "events", "hub"]),
    ("Work with service state", &["dictionary", "queue"]),
    (
        "Operate a cluster",
        &["cluster", "node", "service", "partition", "lease", "upgrade", "backup", "link", "recovery"],
    ),
    ("Practise failures", &["drill", "fault", "chaos"]),
    ("Control access", &["credential", "approval", "audit"]),
    ("Diagnose problems", &["status", "health", "explain", "config", "doctor", "debug"]),
    ("Set up a shell", &["completions", "man"]),
];

/// Each example appears in the help of the command that it runs, and of that command's parents.
const EXAMPLES: &[&str] = &[
    "outlast dev",
    "outlast dev --data ./data --grpc 127.0.0.1:5001 --http 127.0.0.1:5002",
    "outlast serve --config outlast.toml",
    "outlast serve --data ./b --join TOKEN --address b.example:4003 --site east",
    "outlast demo",
    "outlast demo --once --nodes 3",
    r#"outlast instance start greet --id greet-1 --input '"world"'"#,
    "outlast instance list --status running,suspended",
    "outlast instance count --name greet --tag tenant=a",
    "outlast instance show greet-1 -o json",
    "outlast instance history greet-1",
    r#"outlast instance raise greet-1 approval --data '{"approved": true}'"#,
    "outlast instance wait greet-1 --timeout 5m",
    "outlast instance check-code --listen 127.0.0.1:4011 --name greet",
    "outlast instance terminate greet-1 --yes",
    "outlast instance restore greet-1 --dry-run",
    "outlast entity list --name counter --values",
    "outlast entity signal @counter@visits add --data 1",
    "outlast entity call @counter@visits add --data 1 --idempotency-key visit-7",
    "outlast dictionary put stock bolts 40",
    "outlast dictionary get stock bolts",
    "outlast dictionary list stock --prefix b",
    r#"outlast queue enqueue shipments '{"part": "bolts"}' --partition-key customer-17"#,
    "outlast queue dequeue shipments --partition-key customer-17",
    "outlast schedule create nightly --orchestration report --cron '0 2 * * *'",
    "outlast schedule update nightly --zone Europe/Berlin",
    "outlast singleton acquire importer --holder host-1 --for 60",
    "outlast singleton release importer --holder host-1",
    "outlast events dead-letters billing",
    "outlast events resend billing",
    "outlast hub create orders --partitions 8 --survive zone",
    "outlast hub replicate orders --replicas 5 --dry-run",
    "outlast hub place orders --required-domain /eu",
    "outlast cluster init --data ./a --name a --address a.example:4003",
    "outlast cluster token --data ./a --ttl 1h",
    "outlast cluster certificate a.example --data ./a --out ./tls",
    "outlast cluster plan",
    "outlast cluster apply cluster.toml",
    "outlast cluster restore --from s3://backups/outlast",
    "outlast hub restore orders --at '10m ago' --as earlier",
    "outlast hub restore orders --at 2027-01-05T09:00:00Z --replace --dry-run",
    "outlast hub thaw orders",
    "outlast backup enable orders --to s3://backups/outlast --keep 30d",
    "outlast backup enable --default --to file:///mnt/backup",
    "outlast backup create orders",
    "outlast backup list orders",
    "outlast backup verify orders",
    "outlast backup expire orders --dry-run",
    "outlast backup diff orders --at '1h ago'",
    "outlast link create orders --from s3://backups/outlast",
    "outlast link switchover orders",
    "outlast link failover orders --dry-run",
    "outlast recovery status",
    "outlast drill run node-loss --report drill.html",
    "outlast drill run restore --rto 1m --rpo 10s --report drill.json",
    "outlast drill run switchover --standby http://127.0.0.1:5002",
    "outlast fault start restart-node --node node-2 --for 30s",
    "outlast fault start quorum-loss --hub orders --partition 0 --for 1m",
    "outlast fault stop --all",
    "outlast chaos run --seed 7 --for 10m",
    "outlast service create worker --hub orders --instances -1 -- python3 /opt/shop/worker.py",
    "outlast service create web --instances 2 --label tier=front --probe http:/healthz --wait -- /opt/web",
    "outlast service scale web --instances 3",
    "outlast service logs worker --follow",
    "outlast service resolve web",
    "outlast node list -o wide",
    "outlast node drain node-3 --dry-run",
    "outlast node decommission node-3 --timeout 30m",
    "outlast partition list orders -o wide",
    "outlast partition move-leader orders 0 --to node-2",
    "outlast partition dump orders 0 -o json",
    "outlast partition restart orders 0 --node node-2",
    "outlast lease show orders",
    "outlast lease handover orders --to east --dry-run",
    "outlast lease prefer orders west",
    "outlast lease failback orders --after 600 --window 22:00-04:00",
    "outlast credential create shop --role worker --role client --for-hub orders",
    "outlast credential revoke shop",
    "outlast approval list",
    "outlast approval approve 7",
    "outlast audit list --after 100",
    "outlast audit verify",
    "outlast status",
    "outlast status --server https://a.example:4002 --ca ca.pem --token-file token",
    "outlast health show --warning-is-error",
    "outlast health report node/a warning '90% full' --source monitor --property disk",
    "outlast cluster upgrade --binary outlast-next --dry-run",
    "outlast service upgrade worker --observe 1m -- python3 /srv/v2/worker.py",
    "outlast upgrade next --node node-2",
    "outlast upgrade rollback",
    "outlast upgrade hold",
    "outlast upgrade finalize --yes",
    "outlast explain OL-2010",
    "outlast explain EXIT-CODES",
    "outlast config show --config outlast.toml --origin",
    "outlast debug bundle --out bundle.tar.gz",
    "outlast doctor --data /var/lib/outlast",
    "outlast completions bash",
    "outlast man /usr/local/share/man/man1",
];

/// The full command tree, as the user sees it.
pub(crate) fn command() -> Command {
    let root = Cli::command().mut_subcommands(|command| annotate(command, "outlast"));
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:<13}{literal:#}{about}\n");
        }
    }
    template += &format!("\n{header}Global options:{header:#}\n{{options}}\n\n");
    template += "Run `outlast COMMAND --help` for the options and examples of a command.";
    super::keyword::ignore_case(root.help_template(template))
}

/// The examples for a command path such as `outlast hub create`.
pub(super) fn examples(path: &str) -> Vec<&'static str> {
    let prefix = format!("{path} ");
    EXAMPLES.iter().copied().filter(|example| *example == path || example.starts_with(&prefix)).collect()
}

fn annotate(command: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let command = command.mut_args(note_repetition).mut_subcommands(|child| annotate(child, &path));
    let (examples, header) = (examples(&path), *command.get_styles().get_header());
    if examples.is_empty() {
        return command;
    }
    command.after_help(format!("{header}Examples:{header:#}\n  {}", examples.join("\n  ")))
}

/// Says that a flag can be repeated. Its description may be shared with a JSON list, for which that makes no sense.
fn note_repetition(flag: Arg) -> Arg {
    match flag.get_help() {
        Some(help) if !flag.is_positional() && matches!(flag.get_action(), ArgAction::Append) => {
            let help = format!("{help}. Repeatable");
            flag.help(help)
        }
        _ => flag,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::super::documented::words;
    use super::*;

    #[test]
    fn every_command_has_one_group_and_an_example() {
        let root = Cli::command();
        let mut names: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, names);
        for name in names {
            assert!(!examples(&format!("outlast {name}")).is_empty(), "{name} has no example");
        }
    }

    #[test]
    fn every_example_parses() {
        for example in EXAMPLES {
            Cli::try_parse_from(words(example)).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }

    #[test]
    fn global_options_follow_those_of_the_command() {
        let help = command().try_get_matches_from(words("outlast hub create -h")).unwrap_err().to_string();
        let parts = ["--partitions", "--invalid-domain", "Global options:", "--server", "Examples:"];
        assert!(parts.map(|part| help.find(part).expect(part)).is_sorted(), "{help}");
    }
}
