//! Completes a suggested command with the options that it needs in order to run as printed.

use std::io::IsTerminal as _;
use std::path::PathBuf;

use api::shell_word;

use crate::args::Global;
use crate::endpoints;

/// The commands that work on files and call no server.
const LOCAL: [&str; 7] =
    ["serve", "doctor", "explain", "cluster init", "cluster token", "cluster bootstrap", "cluster recover"];
/// The commands that ask for confirmation.
const CONFIRMED: [&str; 6] = [
    "cluster recover apply",
    "cluster restore",
    "hub thaw",
    "instance restore",
    "link failover",
    "recovery decide",
];

/// Adds the connection options that were not taken from the environment, and `--yes` where nobody could be asked.
pub(crate) fn complete(command: &str, global: &Global) -> String {
    let is_among = |verbs: &[&str]| verbs.iter().any(|verb| command.starts_with(&format!("outlast {verb} ")));
    let mut complete = command.to_owned();
    if !is_among(&LOCAL) {
        let (server, ambient) = (endpoints::server(global), std::env::var("OUTLAST_SERVER").ok());
        if server != endpoints::server(&Global { server: ambient, ..global.clone() }) {
            complete += &format!(" --server {}", shell_word(&server));
        }
        let files =
            [("--ca", "OUTLAST_CA", &global.ca), ("--token-file", "OUTLAST_TOKEN_FILE", &global.token_file)];
        for (flag, variable, file) in files {
            let typed = file.as_ref().filter(|_| *file != std::env::var_os(variable).map(PathBuf::from));
            complete.extend(typed.map(|file| format!(" {flag} {}", shell_word(&file.to_string_lossy()))));
        }
    }
    complete.extend((is_among(&CONFIRMED) && !std::io::stdin().is_terminal()).then_some(" --yes"));
    complete
}
