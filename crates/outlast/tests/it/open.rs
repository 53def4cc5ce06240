//! Follows the guide to exposing a node on a network, then connects the published SDK to that listener.
//!
//! Only names, paths and addresses differ from the page. Its public listener is a loopback one here, with the same
//! authentication. The server's own tests cover permissions per call.

use std::path::Path;
use std::process::Command;

use outlast_sdk::{Access, Client};
use serde_json::Value;

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, outlast};

/// The page's blocks of code, in order, without output and `sudo`.
fn blocks() -> Vec<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/tls-and-authentication.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let fenced = page.split("```").skip(1).step_by(2);
    let code = |block: &str| match block.split_once('\n').expect("a language, then code") {
        ("console", text) => {
            let commands: String =
                text.split_inclusive('\n').filter_map(|it| it.strip_prefix("$ ")).collect();
            commands.replace("sudo -u outlast ", "").replace("sudo ", "")
        }
        (_, text) => text.to_owned(),
    };
    fenced.map(code).collect()
}

/// A shell that finds the binary under test, in a directory of the test.
pub(crate) fn shell(dir: &Path, server: &str, script: &str) -> Program {
    let binary = outlast().get_program().to_owned();
    let folder = Path::new(&binary).parent().expect("a program is in a folder").display().to_string();
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(dir).env("PATH", path).env("OUTLAST_SERVER", server);
    Program::start(&mut command)
}

/// The page's settings, with any free ports and nothing that another machine could reach.
fn at_loopback(settings: &str) -> String {
    let settings = settings
        .replace(r#"["0.0.0.0:4001"]"#, "[]\ngrpc.listen_tls = [\"127.0.0.1:0\"]")
        .replace(r#":4002", "0.0.0.0:4443"]"#, ":0\"]\nhttp.listen_tls = [\"127.0.0.1:0\"]");
    assert!(!settings.contains("0.0.0.0"), "the page has other addresses: {settings}");
    settings
}

#[test]
fn new_user_exposes_a_node_by_following_the_guide() {
    let scratch = Scratch::new();
    let (data, tls) = (scratch.join("data"), scratch.join("tls"));
    let here = |text: &str| {
        text.replace("/var/lib/outlast", &data.display().to_string())
            .replace("/etc/outlast", &tls.display().to_string())
            .replace("orders.example", "127.0.0.1")
    };
    let dir = scratch.join("shell");
    std::fs::create_dir(&dir).expect("a scratch directory can be written to");
    let blocks: Vec<String> = blocks().iter().map(|block| here(block)).collect();
    let [begin, settings, serve, credentials, elsewhere, ..] = blocks.as_slice() else {
        panic!("the page has other blocks: {blocks:?}")
    };
    shell(&dir, "", begin).succeeded();
    let settings = at_loopback(settings);
    std::fs::write(tls.join("outlast.toml"), settings).expect("a scratch directory can be written to");
    let mut command = outlast();
    command.args(serve.split_whitespace().skip(1)).env("OUTLAST_PEERS__LISTEN", "127.0.0.1:0");
    let mut server = Server::ready(&data, Program::start(&mut command));
    shell(&dir, &server.http(), credentials).succeeded();

    let endpoints = std::fs::read_to_string(data.join("endpoints.json")).expect("it reports its address");
    let endpoints: Value = serde_json::from_str(&endpoints).expect("it is JSON");
    let port = |address: &Value| {
        address.as_str().and_then(|text| text.rsplit_once(':')).expect("a port").1.to_owned()
    };
    std::fs::copy(tls.join("ca.pem"), dir.join("ca.pem")).expect("it was made");
    let open = format!("127.0.0.1:{}", port(&endpoints["http"][1]));
    let elsewhere = elsewhere.replace("127.0.0.1:4443", &open);
    assert!(shell(&dir, "", &elsewhere).succeeded().contains("orders"));
    let anonymous = elsewhere.replace("OUTLAST_TOKEN_FILE=ann.token", "");
    assert!(shell(&dir, "", &anonymous).failed_with(3).contains("OL-2070"));
    let in_clear = elsewhere.replace(&format!("https://{open}"), "http://orders.invalid:4443");
    assert!(shell(&dir, "", &in_clear).failed_with(2).contains("the token unencrypted"));
    let unlimited = "OUTLAST_HUB=orders outlast credential create bob --role operator";
    assert!(shell(&dir, &server.http(), unlimited).failed_with(2).contains("--hub orders"));
    let without_ca = elsewhere.replace("OUTLAST_CA=ca.pem", "");
    assert!(shell(&dir, "", &without_ca).failed_with(6).contains("--ca FILE"));

    let address = format!("127.0.0.1:{}", port(&endpoints["grpc"][0]));
    let mut worker = python("secured.py");
    worker.args([&address, "orders"]).arg(dir.join("shop.token"));
    worker.env("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", dir.join("ca.pem"));
    Program::start(&mut worker).succeeded();

    let token = std::fs::read_to_string(dir.join("shop.token")).expect("it was made");
    let authority = std::fs::read_to_string(dir.join("ca.pem")).expect("it was made");
    let access =
        Access::token(&token).and_then(|access| access.ca_certificate(&authority)).expect("they are valid");
    let client = Client::new(&format!("https://{address}")).expect("an address").access(&access);
    let client = client.task_hub("orders").expect("a name");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(client.hello()).expect("the Rust SDK is admitted too");

    let audited = server.run_json(&["audit", "list"]);
    let verbs: Vec<&str> = audited["deeds"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|audit_event| audit_event["verb"].as_str())
        .collect();
    assert_eq!(verbs, ["create-hub", "create-credential", "create-credential"]);
    assert_eq!(server.run_json(&["audit", "verify"])["schema"], 1);
    let mark = server.outlast(&["--quiet", "-o", "ids", "audit", "verify"]).succeeded();
    assert_eq!(server.run_json(&["credential", "revoke", "ann", "--yes"])["name"], "ann");
    assert!(shell(&dir, "", &elsewhere).failed_with(3).contains("OL-2070"));
    server.run_json(&["audit", "verify", "--checkpoint", &mark]);
    let forged = mark.replace(':', ":00");
    assert!(server.outlast(&["audit", "verify", "--checkpoint", &forged]).failed_with(8).contains("OL-2074"));

    two_people_are_needed(&dir, &server.http(), &elsewhere);
    assert!(server.stop().success());
}

/// Checks two-person approval of irreversible operations once a plan enables it. `elsewhere` is ann's `hub list`.
fn two_people_are_needed(dir: &Path, http: &str, elsewhere: &str) {
    let alone = "for name in bob cid; do outlast credential create $name --role operator --role recovery-admin > $name.token; done
        echo 'two_person_approval = true' > two.toml
        outlast cluster apply two.toml --plan $(outlast -o ids cluster apply two.toml)
        outlast hub create old --partitions 1
        outlast hub delete old --yes";
    shell(dir, http, alone).succeeded();
    let by = |who: &str, command: &str| {
        let elsewhere = elsewhere.replace("ann.token", &format!("{who}.token"));
        shell(dir, "", &elsewhere.replace("outlast hub list", command))
    };
    let remove = "outlast hub remove old --confirm old";
    assert!(by("bob", remove).failed_with(5).contains("OL-2083"), "it needs two-person approval");
    assert!(
        by("bob", "outlast approval approve 1").failed_with(1).contains("OL-2084"),
        "the approver must differ"
    );
    assert!(by("cid", "outlast approval list").succeeded().contains("remove-hub"));
    by("cid", "outlast approval approve 1").succeeded();
    by("bob", remove).succeeded();

    by("bob", "outlast backup enable orders --to $PWD/store").succeeded();
    let disable = "outlast backup disable orders --yes";
    assert!(by("bob", disable).failed_with(5).contains("OL-2083"));
    shell(dir, http, "outlast credential create dan --role operator > dan.token").succeeded();
    assert!(!by("dan", "outlast approval list").succeeded().contains("disable-backup"));
    assert!(by("dan", "outlast approval reject 2").failed_with(1).contains("OL-2027"));
    by("cid", "outlast approval approve 2").succeeded();
    by("bob", "outlast approval reject 2").succeeded();
    assert!(by("bob", disable).failed_with(5).contains("OL-2083"), "the approval was withdrawn");
    by("cid", "outlast approval approve 3").succeeded();
    by("bob", disable).succeeded();

    shell(dir, http, "outlast credential create eve --role viewer > eve.token").succeeded();
    by("eve", "outlast hub create mine || true").succeeded();
    let log = shell(dir, http, "outlast audit list").succeeded();
    let is_denial = |line: &str| ["eve", "POST /api/v1/hubs", "refused"].iter().all(|it| line.contains(it));
    assert!(log.lines().any(is_denial) && log.contains("DELETE /api/v1/approvals/2"), "{log}");
}
