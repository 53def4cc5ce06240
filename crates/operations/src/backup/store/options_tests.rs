//! Credentials as tools write them, their precedence, and refusals. Connections go only to loopback.

#![expect(clippy::disallowed_methods, reason = "the tests write real files")]

use platform::real::RealDisk;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use super::connector::Connector;
use super::directory_tests::MountPoint;
use super::options::Options;

const KEYS: &str = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b+=";
const PROFILES: &str = "[default]\naws_access_key_id = a\naws_secret_access_key = b+=\n\
    [ops]\naws_access_key_id = o\naws_secret_access_key = p\nregion = eu\n[profile sso]\nsso_role_name = r";

/// `environment` has `NAME=value` words.
fn load(prefix: &'static str, environment: &str, file: &str) -> Result<Options, String> {
    let home = MountPoint::new(&format!("{:?}", std::thread::current().id()), 0o700);
    let path = home.0.join("credentials");
    std::fs::write(&path, file).and(std::fs::write(home.0.join("aws"), PROFILES)).expect("it is writable");
    let pairs = environment
        .split(' ')
        .filter_map(|it| it.split_once('='))
        .chain(home.0.to_str().map(|it| ("HOME", it)));
    let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Options::load(prefix, "s3://west/hubs", &environment, Some(&path), &RealDisk)
}

fn values(prefix: &'static str, environment: &str, file: &str) -> String {
    let values = load(prefix, environment, file).expect(file).values;
    Vec::from_iter(values.iter().map(|(name, value)| format!("{name}={value}")))
        .join(" ")
        .replace("AZURE_STORAGE_", "")
}

#[test]
fn the_closest_section_of_a_location_replaces_the_rest_of_the_file() {
    let others = "AWS_REGION=east\nAWS_MAX_ATTEMPTS=2\n[s3://we]\nAWS_REGION=other\n";
    assert_eq!(values("AWS_", "", others), "AWS_MAX_ATTEMPTS=2 AWS_REGION=east");
    let file = format!("{others}[s3://west/hubs/]\nAWS_REGION=west\n[s3://west]\nAWS_REGION=wide");
    assert_eq!(values("AWS_", "", &file), "AWS_REGION=west");
    assert!(load("AWS_", "", &format!("{others}[s3://west]\noops")).is_err_and(|it| it.contains("line 6")));
}

#[test]
fn every_form_of_aws_keys_replaces_the_identity_in_the_environment() {
    for file in [
        "\u{feff}# keys\r\nexport AWS_ACCESS_KEY_ID = \"a\" # ops\r\n\r\naws_secret_access_key=b+=\r\nAZURE_X=1",
        "set AWS_ACCESS_KEY_ID=a\nset \"AWS_SECRET_ACCESS_KEY=b+=\"\nset AWS_CREDENTIAL_EXPIRATION=2099-01-01",
        "$Env:AWS_ACCESS_KEY_ID=\"a\"\n$Env:AWS_SECRET_ACCESS_KEY='b+=';\nAWS_SESSION_TOKEN=",
        r#"{"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "b+="}"#,
        r#"{"Credentials": {"AccessKeyId": "a", "SecretAccessKey": "b+="}}"#,
        "AWS_SHARED_CREDENTIALS_FILE=~/aws",
        PROFILES,
    ] {
        assert_eq!(
            values("AWS_", "AWS_ACCESS_KEY_ID=old AWS_SESSION_TOKEN=old AWS_OTHER=1", file),
            KEYS,
            "{file}"
        );
    }
    assert_eq!(values("AWS_", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b+="), KEYS);
    for (environment, file) in [("AWS_PROFILE=ops", PROFILES), ("AWS_PROFILE=ops AWS_CONFIG_FILE=~/aws", "")]
    {
        assert_eq!(
            values("AWS_", environment, file),
            "AWS_ACCESS_KEY_ID=o AWS_REGION=eu AWS_SECRET_ACCESS_KEY=p"
        );
    }
}

#[test]
fn azure_takes_connection_strings_and_the_names_of_its_cli() {
    for (file, expected) in [
        ("AZURE_STORAGE_ACCOUNT=n\nAZURE_STORAGE_KEY=k==", "ACCOUNT_KEY=k== ACCOUNT_NAME=n"),
        (
            "DefaultEndpointsProtocol=https;AccountName=n;AccountKey=k==;EndpointSuffix=example;",
            "ACCOUNT_KEY=k== ACCOUNT_NAME=n ENDPOINT=https://n.blob.example",
        ),
        (
            "AZURE_STORAGE_CONNECTION_STRING='BlobEndpoint=https://b.example/;QueueEndpoint=q;SharedAccessSignature=sig=s'",
            "ACCOUNT_NAME=unnamed ENDPOINT=https://b.example SAS_KEY=sig=s",
        ),
        (r#"{"appId": "a", "password": "p", "tenant": "t"}"#, "CLIENT_ID=a CLIENT_SECRET=p TENANT_ID=t"),
    ] {
        assert_eq!(values("AZURE_", "AZURE_STORAGE_ACCOUNT_KEY=old", file), expected);
    }
    let (foreign, own) =
        ("AZURE_STORAGE_CONNECTION_STRING=AccountName=other;AccountKey=o", "AZURE_STORAGE_ACCOUNT=n");
    assert_eq!(values("AZURE_", foreign, own), "ACCOUNT_NAME=n");
    assert_eq!(values("AZURE_", &format!("{foreign} {own}"), ""), "ACCOUNT_NAME=n");
}

#[test]
fn an_option_that_cannot_work_is_named_without_its_value() {
    for (file, expected) in [
        ("AWS_REGION=eu\nhunter2", "line 2"),
        ("AWS_SECRET_KEY=hunter2", "AWS_SECRET_KEY is not supported"),
        ("AWS_SESSION_TOKEN=hunter2\u{7}", "AWS_SESSION_TOKEN contains"),
        ("AWS_ENDPOINT_URL=hunter2:9000", "must be an http"),
        ("AWS_ENDPOINT=http://s.example\nAWS_ALLOW_HTTP=false", "AWS_ALLOW_HTTP forbids"),
        ("AWS_ALLOW_INVALID_CERTIFICATES=true", "SSL_CERT_FILE instead"),
        ("AWS_SSE_KMS_KEY_ID=k", "without AWS_SERVER_SIDE_ENCRYPTION"),
        ("AWS_ROLE_ARN=r", "without AWS_WEB_IDENTITY_TOKEN_FILE"),
        ("AWS_PROFILE=none", "\"none\" is not in"),
        ("AWS_PROFILE=sso\nAWS_CONFIG_FILE=~/aws", "export-credentials"),
        ("AWS_CA_BUNDLE=/nonexistent", "cannot read AWS_CA_BUNDLE"),
        ("AWS_PROXY_CA_CERTIFICATE=-----BEGIN", "its PEM is damaged"),
        ("AWS_CONNECT_TIMEOUT=soon", "AWS_CONNECT_TIMEOUT must be a duration"),
        ("https_proxy=socks5://u:hunter2@p.example", "HTTPS_PROXY must be a URL"),
    ] {
        let options = load("AWS_", &format!("{KEYS} AWS_DISABLE_SYSTEM_CERTIFICATES=true"), file);
        let error =
            options.map_or_else(Some, |it| it.ineffective().or(Connector::new(&it).err())).expect(file);
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn proxy_rules_are_chosen_by_scheme_and_host() {
    let environment =
        "HTTP_PROXY=u:p@plain.example:1 ALL_PROXY=http://all.example AWS_DISABLE_SYSTEM_CERTIFICATES=1";
    for (file, target, expected) in [
        ("", "http://s.example", Some("http://u:p@plain.example:1/")),
        ("", "https://s.example", Some("http://all.example/")),
        ("AWS_PROXY_URL=https://own.example", "http://s.example", Some("https://own.example/")),
        ("no_proxy=*", "https://127.0.0.1", None),
    ] {
        let connector = Connector::new(&load("AWS_", environment, file).unwrap()).unwrap();
        let proxy = connector.proxies.select(&target.parse().unwrap()).map(ToString::to_string);
        assert_eq!(proxy.as_deref(), expected, "{file} {target}");
    }
}

#[tokio::test]
async fn an_excluded_store_is_reached_directly() {
    let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (file, is_proxied) in [
        ("NO_PROXY=.example", true),
        ("NO_PROXY=.example, 127.0.0.1", false),
        ("AWS_PROXY_EXCLUDES=127.0.0.0/8", false),
    ] {
        let (store, proxy) = (listen().await, listen().await);
        let environment = format!(
            "HTTP_PROXY=ops:p%40ss@{} AWS_DISABLE_SYSTEM_CERTIFICATES=1",
            proxy.local_addr().unwrap()
        );
        let connector = Connector::new(&load("AWS_", &environment, file).unwrap()).unwrap();
        let _request =
            tokio::spawn(connector.client().get(format!("http://{}/", store.local_addr().unwrap())).send());
        let (mut stream, reached_proxy) = tokio::select! {
            biased;
            accepted = store.accept() => (accepted.unwrap().0, false),
            accepted = proxy.accept() => (accepted.unwrap().0, true),
        };
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && stream.read_buf(&mut head).await.unwrap() > 0 {}
        let has_password = String::from_utf8(head).unwrap().contains(&connector.proxies.secret().unwrap());
        assert_eq!([reached_proxy, has_password], [is_proxied; 2], "{file}");
    }
}
