//! Stores that deny access, fail, hang or lack create-only puts.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use super::*;
use crate::cluster::free;
use crate::stores::Store;
use crate::until::until_it_is;

const REQUESTS_MAX: usize = 100;

/// A loopback S3 endpoint that gives every request the same status and stores nothing.
fn endpoint_answering(status: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(REQUESTS_MAX).flatten() {
            let mut request = BufReader::new(&stream);
            let head: Vec<String> =
                request.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            drop(request.read_exact(&mut vec![0; length.unwrap_or(0)]));
            drop(write!(
                stream,
                "HTTP/1.1 {status}\r\nETag: \"1\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            ));
        }
    });
    address
}

#[test]
fn an_unusable_store_is_refused_with_its_cause() {
    let (scratch, azure) = (Scratch::new(), Store::azure());
    let credentials = scratch.join("credentials");
    let file = ("OUTLAST_BACKUP__CREDENTIALS_FILE", credentials.display().to_string());
    let mut server = Server::start_with(
        &scratch.join("data"),
        settings([file, ("OUTLAST_BACKUP__REQUEST_TIMEOUT", "8s".to_owned())]),
    );
    run(&server, "hub create orders --partitions 1");
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    for (address, code, cause) in [
        (free(), "OL-6003", "refused"),
        (hanging.local_addr().unwrap().to_string(), "OL-6003", "no response within"),
        (endpoint_answering("507 Insufficient Storage"), "OL-6003", "Insufficient Storage"),
        (endpoint_answering("503 Slow Down\r\nRetry-After: 200"), "OL-6003", "Retry-After"),
        (endpoint_answering("403 Forbidden"), "OL-6004", "403"),
        (endpoint_answering("501 Not Implemented"), "OL-6005", "create-only"),
        (endpoint_answering("200 OK"), "OL-6005", "create-only"),
    ] {
        let access =
            format!("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=hunter2\nAWS_ENDPOINT=http://{address}");
        std::fs::write(&credentials, access).unwrap();
        let output = refused(&server, "backup enable orders --to s3://bucket --allow-unencrypted", code);
        assert!(output.contains(cause) && !output.contains("hunter2"), "{output}");
    }
    refused(
        &server,
        &format!("backup enable orders --to {}", file_url(&scratch.join("data/backup"))),
        "OL-6002",
    );

    let [(name, account), (key_name, key)] = azure.credentials();
    let use_key = |key: &str| {
        let access =
            format!("{name}={account}\n{key_name}={key}\nAZURE_STORAGE_ENDPOINT={}", azure.endpoint());
        std::fs::write(&credentials, access).unwrap();
    };
    let enable = format!("backup enable orders --to {} --allow-unencrypted", azure.url());
    use_key("d3Jvbmc=");
    refused(&server, &enable, "OL-6004");
    refused(&server, "backup create orders", "OL-6010");
    use_key(&key);
    run(&server, &enable);
    create(&server, "orders");
    // `backup enable` also deletes, and Azurite fails batched deletes under a SAS.
    replace_file(&credentials, &azure.sas_connection("rwlc"));
    create(&server, "orders");
    replace_file(&credentials, &azure.sas_connection("rl"));
    assert!(!refused(&server, &enable, "AuthorizationPermissionMismatch").contains("sig="));
    assert!(!server.log().contains(&key) && !server.log().contains("sig="));
}

/// Runs `during` while a file stands in place of the store's directory, so that every request fails.
fn outage(store: &Path, during: impl FnOnce()) {
    let (away, link) = (store.with_extension("away"), store.with_extension("link"));
    // A symbolic link can be replaced atomically, so no upload finds the path free and recreates it.
    let point_to = |target: &Path| {
        std::os::unix::fs::symlink(target, &link)
            .and_then(|()| std::fs::rename(&link, store))
            .expect("the link is replaced");
    };
    std::fs::write(&away, "").expect("the scratch directory is writable");
    point_to(&away);
    during();
    point_to(&store.with_extension("real"));
}

#[test]
fn writes_go_on_during_an_outage_and_only_a_long_one_leaves_a_gap() {
    let small = settings([("OUTLAST_BACKUP__RETAINED_BYTES_MAX", "64KiB".to_owned())]);
    let BackedUp { mut server, first, store, scratch: _scratch } = BackedUp::start(1, small);
    server.stop();
    std::fs::rename(&store, store.with_extension("real")).unwrap();
    outage(&store, || {
        server.restart();
        start(&server, "orders", "short");
        refused(&server, "backup create orders", "OL-6003");
        wait_for_problem(&server, &json!("OL-6013"));
        // A clean stop checkpoints the entry, which must stay in the WAL nevertheless.
        server.stop();
        server.restart();
    });
    create(&server, "orders");
    assert_eq!(run(&server, "backup list orders")["archives"][0]["gaps"], json!([]));

    outage(&store, || {
        wait_for_problem(&server, &json!("OL-6013"));
        start(&server, "orders", "lost");
        run(
            &server,
            &format!(
                "--hub orders instance start unhandled --id long --input \"{}\"",
                runtime::testing::noise(1, 100_000)
            ),
        );
        wait_for_problem(&server, &json!("OL-6014"));
    });
    create(&server, "orders");
    wait_for_problem(&server, &Value::Null);
    assert_eq!(run(&server, "backup list orders")["archives"][0]["gaps"].as_array().map(Vec::len), Some(1));
    let lost = run(&server, "--hub orders instance show lost");
    let in_gap = format!("hub restore orders --at {} --as gap --yes", lost["created_at"].as_str().unwrap());
    assert!(refused(&server, &in_gap, "OL-6009").contains("has a gap from"));
    run(&server, &format!("hub restore orders --at {first} --as before --yes"));
    run(&server, "hub restore orders --as after --yes");
    assert_eq!(instances(&server, "before"), ["first"]);
    assert_eq!(instances(&server, "after"), ["first", "long", "lost", "short"]);
}

#[test]
fn a_locked_bucket_works_through_a_proxy_with_a_private_ca_and_without_deletes() {
    let (scratch, moto) = (Scratch::new(), Store::s3());
    let ((proxy, authority), credentials) = (moto.behind_proxy(), scratch.join("credentials"));
    let file = ("OUTLAST_BACKUP__CREDENTIALS_FILE", credentials.display().to_string());
    let mut server = Server::start_with(&scratch.join("data"), settings([file]));
    let plain = proxy.endpoint();
    let configure = |change: &str| {
        let (tls, via, authority) =
            (plain.replace("http", "https"), plain.replace("//", "//ops:hunter2@"), authority.display());
        let text = format!(
            "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=hunter2\nAWS_ENDPOINT_URL={tls}\nAWS_CA_BUNDLE={authority}\n\
             HTTPS_PROXY={via}\nHTTP_PROXY={via}\nNO_PROXY=\n{change}"
        );
        replace_file(&credentials, &text);
    };
    run(&server, "hub create orders --partitions 1");
    let enable = "backup enable orders --to s3://locked/prod --allow-unencrypted";
    for (change, code, cause) in [
        ("AWS_CA_BUNDLE=", "OL-6003", "name the store's CA"),
        (format!("HTTPS_PROXY={plain}").as_str(), "OL-6003", "proxy authorization required"),
        ("AWS_REQUEST_CHECKSUM_CALCULATION=when_required", "OL-6003", "using Object Lock"),
        ("AWS_HTTP2_ONLY=true", "OL-6002", "AWS_HTTP2_ONLY is not supported"),
    ] {
        configure(&format!("{change}\nAWS_MAX_ATTEMPTS=1"));
        let output = refused(&server, enable, code);
        assert!(output.contains(cause) && !output.contains("hunter2"), "{output}");
    }
    configure(&format!("AWS_ENDPOINT_URL={plain}"));
    refused(&server, "backup list orders --from s3://absent", "NoSuchBucket");
    run(&server, enable);
    configure("AWS_ACCESS_KEY_ID=append-only");
    run(&server, &format!("{enable} --keep 9d"));
    start(&server, "orders", "first");
    create(&server, "orders");
    run(&server, "backup verify orders");
    until_it_is(|| server.get("/metrics"), |it| it.contains("OL-6042"));
    run(&server, "hub restore orders --as copy --no-preview --yes");
    assert_eq!(instances(&server, "copy"), ["first"]);
    assert!(!server.log().contains("hunter2"));
}

#[test]
fn a_restore_pauses_for_its_store_and_lets_others_pass() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let page = &objects(&store, "pages")[0];
    let unblock = block_reads(page);
    let waiting = server.outlast(&words("hub restore orders --as copy --no-preview --yes"));
    server.poll_json(&words("backup restores"), |it| {
        it["restores"][0]["progress"]["total_bytes"].as_u64() > Some(0)
    });
    run(&server, "hub create other --partitions 1");
    run(&server, &format!("backup enable other --to {}", file_url(&scratch.join("other"))));
    create(&server, "other");
    run(&server, "hub restore other --as passed --yes");
    let wait_for_pause = |server: &Server, cause: &str| {
        server.poll_json(&words("backup restores"), |it| {
            let job = &it["restores"][0];
            job["state"] == "staging" && job["error"]["detail"].as_str().is_some_and(|it| it.contains(cause))
        });
        assert!(server.get("/metrics").contains("OL-6041"));
    };
    wait_for_pause(&server, "does not answer");

    server.signal("STOP");
    unblock();
    std::fs::rename(&store, store.with_extension("real")).unwrap();
    outage(&store, || {
        server.kill_and_restart();
        wait_for_pause(&server, "is unavailable");
    });
    waiting.succeeded();
    assert_eq!(instances(&server, "copy"), ["first"]);
}

#[test]
fn the_rpo_metric_covers_the_whole_hub_until_the_first_snapshot() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    let rpo = |hub: &str| -> Option<u64> {
        let name = format!("outlast_backup_rpo_seconds{{hub=\"{hub}\"}} ");
        server.metrics().iter().find_map(|it| it.strip_prefix(&name)?.parse().ok())
    };
    bucket.deny("data", &["put ", "/pages/"]);
    for command in ["hub create older", "hub create orders", "backup enable orders --to s3://bucket"] {
        run(&server, command);
    }
    let age = until_it_is(|| rpo("orders"), |it| *it >= Some(3));
    run(&server, "backup enable older --to s3://bucket");
    assert!(until_it_is(|| rpo("older"), |it| *it > Some(0)) >= age);
    bucket.deny("data", &[]);
    until_it_is(|| rpo("older"), |it| *it == Some(0));
}

#[test]
fn a_store_whose_listings_are_not_sorted_is_refused() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    run(&server, "hub create orders --partitions 1");
    bucket.list_backwards();
    assert!(refused(&server, "backup enable orders --to s3://bucket", "OL-6005").contains("in order"));
    assert_eq!(bucket.keys(), [""; 0]);
}
