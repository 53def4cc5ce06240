//! Local object stores for backup tests: moto for S3, and Azurite for Azure Blob Storage.
//!
//! Each store listens on a free loopback port, keeps its data in memory, and stops when dropped.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use base64_simd::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use jiff::Timestamp;
use sha2::Sha256;

use crate::cluster::free;
use crate::program::{DEADLINE, Program, given};
use crate::scratch::Scratch;

const BUCKET: &str = "backups";
/// The S3 access key id and the Azure account name.
const ACCOUNT: &str = "outlasttest";
const KEY: &str = "only-for-local-emulators";

#[derive(Clone, Copy)]
enum Protocol {
    S3,
    Azure,
}

/// A running store with one bucket or container, initially empty.
pub(crate) struct Store {
    protocol: Protocol,
    address: String,
    _program: Program,
    directory: Scratch,
}

impl Store {
    pub(crate) fn s3() -> Self {
        let mut moto = Command::new(given("OUTLAST_STORES").join("venv/bin/python"));
        moto.env_clear().env("AWS_EC2_METADATA_DISABLED", "true");
        moto.args(["-u", "-m", "moto.server", "--host", "127.0.0.1", "--port"]);
        let store = Self::start(Protocol::S3, moto, "Running on");
        store.expect("PUT", "", "", 200);
        store
    }

    pub(crate) fn azure() -> Self {
        let mut azurite = Command::new(given("OUTLAST_NODE"));
        azurite.env_clear().env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{}", STANDARD.encode_to_string(KEY)));
        azurite.arg(given("OUTLAST_STORES").join("npm/node_modules/.bin/azurite-blob"));
        azurite.args(["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck"]);
        azurite.args(["--blobHost", "127.0.0.1", "--blobPort"]);
        let store = Self::start(Protocol::Azure, azurite, "successfully listens");
        store.expect("PUT", "?restype=container", "", 201);
        store
    }

    /// Puts `tests/stores/proxy.py` in front of moto. Also returns the file with its CA.
    pub(crate) fn behind_proxy(&self) -> (Self, PathBuf) {
        let mut python = Command::new(given("OUTLAST_STORES").join("venv/bin/python"));
        python.env_clear().env("AWS_EC2_METADATA_DISABLED", "true");
        python.args([
            "-u",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/proxy.py"),
            self.address.as_str(),
        ]);
        let proxy = Self::start(Protocol::S3, python, "the proxy listens");
        let authority = proxy.directory.join("ca.pem");
        (proxy, authority)
    }

    /// Appends a port to `command`, runs it, and waits for a line containing `ready`.
    fn start(protocol: Protocol, mut command: Command, ready: &str) -> Self {
        let (address, directory) = (free(), Scratch::new());
        let (_, port) = address.split_once(':').expect("an address has a port");
        let mut program = Program::start(command.arg(port).current_dir(directory.join(".")));
        program.wait_for("the store is ready", |line| line.contains(ready).then_some(()));
        Self { protocol, address, _program: program, directory }
    }

    /// The bucket, as `object_store` addresses it.
    pub(crate) fn url(&self) -> String {
        match self.protocol {
            Protocol::S3 => format!("s3://{BUCKET}"),
            Protocol::Azure => format!("az://{BUCKET}"),
        }
    }

    /// The service URL. It is plain HTTP, which a client must be told to allow.
    pub(crate) fn endpoint(&self) -> String {
        match self.protocol {
            Protocol::S3 => format!("http://{}", self.address),
            Protocol::Azure => format!("http://{}/{ACCOUNT}", self.address),
        }
    }

    /// The account and its key, as environment variables. Azurite verifies them; moto accepts any.
    pub(crate) fn credentials(&self) -> [(&'static str, String); 2] {
        let [account, key] = match self.protocol {
            Protocol::S3 => ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            Protocol::Azure => ["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"],
        };
        [(account, ACCOUNT.to_owned()), (key, STANDARD.encode_to_string(KEY))]
    }

    /// An Azure connection string with an account SAS that has these permissions.
    pub(crate) fn sas_connection(&self, permissions: &str) -> String {
        let (expiry, version) = ("2120-01-01T00:00:00Z", "2019-12-12");
        let mac = Hmac::<Sha256>::new_from_slice(KEY.as_bytes()).expect("HMAC accepts any key");
        let mac = mac.chain_update(format!("{ACCOUNT}\n{permissions}\nb\nsco\n\n{expiry}\n\n\n{version}\n"));
        let signature = STANDARD.encode_to_string(mac.finalize().into_bytes());
        let sas = format!("sv={version}&ss=b&srt=sco&sp={permissions}&se={expiry}&sig={signature}");
        format!("BlobEndpoint={}/;SharedAccessSignature={sas}", self.endpoint())
    }

    /// Sends a request for `target` within the bucket, checks its status, and returns the response.
    /// A request with a body is create-only.
    fn expect(&self, method: &str, target: &str, body: &str, status: u16) -> String {
        let (url, endpoint) = (self.url(), self.endpoint());
        let (_, bucket) = url.split_once("://").expect("a URL has a scheme");
        let (_, prefix) = endpoint.split_once(&self.address).expect("the endpoint contains the address");
        let path = format!("{prefix}/{bucket}{target}");
        let condition = if body.is_empty() { "" } else { "If-None-Match: *\r\n" };
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}\r\n{condition}{}\r\n\r\n{body}",
            self.address,
            body.len(),
            self.authorization(method, &path, body),
        );
        let mut stream = TcpStream::connect(&self.address).expect("the store listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("the timeout is valid");
        stream.write_all(request.as_bytes()).expect("the store reads the request");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("the store responds");
        assert_eq!(response.split(' ').nth(1), Some(status.to_string().as_str()), "{request}\n{response}");
        response
    }

    fn authorization(&self, method: &str, path: &str, body: &str) -> String {
        let [(_, account), (_, key)] = self.credentials();
        match self.protocol {
            // moto routes by the credential scope and ignores the signature.
            Protocol::S3 => format!(
                "Authorization: AWS4-HMAC-SHA256 Credential={account}/20260101/us-east-1/s3/aws4_request, \
                 SignedHeaders=host, Signature=0"
            ),
            Protocol::Azure => {
                let date = Timestamp::now().strftime("%a, %d %b %Y %T GMT");
                let headers =
                    format!("x-ms-blob-type:BlockBlob\nx-ms-date:{date}\nx-ms-version:2023-11-03\n");
                let (length, condition) =
                    if body.is_empty() { (String::new(), "") } else { (body.len().to_string(), "*") };
                let resource = path.replace('?', "\n").replace('=', ":");
                // Shared Key signs one line per standard header, whether present or not.
                let signed = format!(
                    "{method}\n\n\n{length}\n\n\n\n\n\n{condition}\n\n\n{headers}/{account}{resource}"
                );
                let key = STANDARD.decode_to_vec(key).expect("the key is base64");
                let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC accepts any key");
                let signature = STANDARD.encode_to_string(mac.chain_update(signed).finalize().into_bytes());
                format!("{}Authorization: SharedKey {account}:{signature}", headers.replace('\n', "\r\n"))
            }
        }
    }
}

fn check_create_only(store: &Store, created: u16, refused: u16) {
    store.expect("PUT", "/object", "first", created);
    store.expect("PUT", "/object", "second", refused);
    let response = store.expect("GET", "/object", "", 200);
    assert!(response.ends_with("\r\n\r\nfirst"), "{response}");
}

#[test]
fn s3_refuses_a_second_create_only_put() {
    check_create_only(&Store::s3(), 200, 412);
}

#[test]
fn azure_refuses_a_second_create_only_put() {
    check_create_only(&Store::azure(), 201, 409);
}
