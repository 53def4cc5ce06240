//! Who can read the output of a service.

use super::*;
use crate::cluster::{Cluster, free};
use crate::scratch::Scratch;
use crate::server::outlast;
use crate::until::until;

#[test]
fn only_a_deployer_reads_the_output_of_a_service() {
    let (scratch, mut cluster) = (Scratch::new(), Cluster::of_each(&[&[ENABLED, SAME_USER]]));
    let mut issue = outlast();
    issue.args(words("cluster certificate 127.0.0.1 --data")).arg(&cluster.nodes[0].data);
    Program::start(issue.arg("--out").arg(scratch.join("tls"))).succeeded();
    let (address, mut node) = (free(), outlast());
    node.env("OUTLAST_HTTP__LISTEN_TLS", &address);
    node.env("OUTLAST_TLS__CERTIFICATE", scratch.join("tls/server.pem"));
    node.env("OUTLAST_TLS__KEY", scratch.join("tls/server.key"));
    cluster.stop(0);
    cluster.nodes[0].start_as(node, &[]);
    let server = cluster.nodes[0].server();
    create(server, "app --instances 1 --env KEY=s3cret", &["sh", "-c", "echo $KEY; exit 3"]);
    let [others, deployer] = ["ann --role viewer --role operator", "bob --role deployer"]
        .map(|it| run(server, &format!("credential create {it}"))["token"].as_str().unwrap().to_owned());
    let read = |token: &str, line: &str, expected: &str| {
        until(|| {
            let mut command = outlast();
            command.args(words(&format!("--server https://{address} -o json {line}")));
            command.env("OUTLAST_TOKEN", token).env("OUTLAST_CA", scratch.join("tls/ca.pem"));
            let mut program = Program::start(&mut command);
            program.ended();
            Some(program.so_far()).filter(|it| it.contains(expected)).ok_or_else(|| program.transcript())
        })
    };
    for (line, expected) in
        [("service show app", "status 3"), ("service list", "status 3"), ("service logs app", "OL-2027")]
    {
        read(&deployer, line, "s3cret");
        assert!(!read(&others, line, expected).contains("s3cret"), "{line}");
    }
    assert!(!read(&deployer, "status", "status 3").contains("s3cret"));
}
