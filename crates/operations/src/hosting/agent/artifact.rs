//! Fetches an artifact and checks its hash. Nothing reaches the disk before the hash matches.

use std::io::{self, Read as _};
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::services::Artifact;
use runtime::auth::PROBE_HEADER;
use runtime::config::{Hosting, Value};
use runtime::http_client::{self, BodyError};
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;
use sha2::{Digest as _, Sha256};
use url::Url;

use crate::backup::ObjectStores;

const FETCH_TIMEOUT: Duration = Duration::from_secs(300);
const REDIRECTS_MAX: usize = 5;

/// A verified artifact.
pub(super) struct Download {
    /// The last segment of its URL.
    pub(super) name: String,
    pub(super) bytes: Bytes,
    pub(super) unpacked_bytes_max: u64,
}

pub(in crate::hosting) fn parse_url(text: &str) -> Result<Url, &'static str> {
    let is_usable = |url: &Url| {
        ["file", "http", "https", "s3", "az", "gs"].contains(&url.scheme())
            && !file_name(url).is_empty()
            && url.username().is_empty()
            && url.password().is_none()
    };
    Url::from_file_path(text).or_else(|()| Url::parse(text)).ok().filter(is_usable).ok_or(
        "the artifact must be a file's absolute path, or its http, https, s3, az or gs URL without a user or password",
    )
}

/// The URL without its query, which may hold a signature.
pub(in crate::hosting) fn public_url(artifact: &Artifact) -> &str {
    artifact.url.split('?').next().unwrap_or_default()
}

fn file_name(url: &Url) -> &str {
    url.path_segments().and_then(|mut segments| segments.next_back()).unwrap_or_default()
}

pub(super) async fn fetch(stores: &ObjectStores, artifact: &Artifact) -> Result<Download, String> {
    let (url, shown) = (parse_url(&artifact.url)?, public_url(artifact));
    let outcome = tokio::time::timeout(FETCH_TIMEOUT, Box::pin(read(stores, url.clone()))).await;
    let outcome = outcome.unwrap_or_else(|_| Err(format!("not complete after {FETCH_TIMEOUT:?}")));
    let bytes = outcome.map_err(|why| format!("cannot fetch artifact {shown:?}: {why}"))?;
    let is_isolated = stores.node().config().hosting.is_isolated();
    tokio::task::block_in_place(|| check_hash(&bytes, &artifact.sha256, is_isolated))
        .map_err(|why| format!("artifact {shown:?} {why}; it was not installed"))?;
    let unpacked_bytes_max = stores.node().config().hosting.artifact_bytes_max as u64 * 8;
    Ok(Download { name: file_name(&url).to_owned(), bytes, unpacked_bytes_max })
}

/// The node can read keys and backups that an isolated service must not. Their hash is all that a deployer needs to
/// have them installed, so the error does not reveal it.
fn check_hash(bytes: &[u8], expected: &str, is_isolated: bool) -> Result<(), String> {
    let hash = hex::encode(Sha256::digest(bytes));
    if hash == expected {
        Ok(())
    } else if is_isolated {
        Err(format!("does not have the SHA-256 hash {expected}"))
    } else {
        Err(format!("has the SHA-256 hash {hash}, not {expected}"))
    }
}

/// Whether `hosting.artifact_sources` allows a URL. A prefix ends at a path segment.
fn is_allowed(sources: &[String], url: &Url, is_isolated: bool) -> bool {
    if sources.is_empty() {
        // The node can read its keys and data. So can a service that is not isolated, without any artifact.
        return url.scheme() != "file" || !is_isolated;
    }
    // A server may resolve these to a path outside the prefix.
    let decoded = url.path().to_ascii_lowercase().replace("%25", "%").replace("%2e", ".");
    let may_escape = ["..%", "..;", "../", "..\\"].iter().any(|it| decoded.contains(it));
    let covers = |source: Url| {
        let rest = url.path().strip_prefix(source.path().trim_end_matches('/'));
        (source.scheme(), source.host_str(), source.port()) == (url.scheme(), url.host_str(), url.port())
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let parsed = sources.iter().filter_map(|it| Url::from_file_path(it).or_else(|()| Url::parse(it)).ok());
    !may_escape && parsed.map(resolve_links).any(covers)
}

/// Replaces the URL of an existing file by that of its real path.
fn resolve_links(url: Url) -> Url {
    let path = url.to_file_path().ok().filter(|_| url.scheme() == "file");
    path.and_then(|it| Url::from_file_path(it.canonicalize().ok()?).ok()).unwrap_or(url)
}

fn too_large(bytes_max: usize) -> String {
    format!("it is larger than hosting.artifact_bytes_max ({})", Value::Bytes(bytes_max as u64))
}

async fn read(stores: &ObjectStores, url: Url) -> Result<Bytes, String> {
    let settings = &stores.node().config().hosting;
    let (url, bytes_max) = (resolve_links(url), settings.artifact_bytes_max);
    if !is_allowed(&settings.artifact_sources, &url, settings.is_isolated()) {
        return Err("it is outside this node's hosting.artifact_sources; list its directory or prefix there"
            .to_owned());
    }
    let bytes = match url.scheme() {
        "file" => {
            let read = tokio::task::spawn_blocking(move || read_file(&url, bytes_max)).await;
            read.unwrap_or_else(|error| Err(error.into())).map_err(|it| it.to_string())?
        }
        "http" | "https" => download(url, settings).await?,
        _ => stores
            .download(url.as_str(), bytes_max)
            .await
            .map_err(|it| it.to_string())?
            .ok_or("no such object")?,
    };
    if bytes.len() > bytes_max { Err(too_large(bytes_max)) } else { Ok(bytes) }
}

#[expect(clippy::disallowed_methods, reason = "hosted processes use the real file system")]
fn read_file(url: &Url, bytes_max: usize) -> io::Result<Bytes> {
    let path = url.to_file_path().map_err(|()| io::Error::other("the path is not absolute"))?;
    let (metadata, mut bytes) = (path.metadata()?, Vec::new());
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if metadata.len() > bytes_max as u64 {
        return Err(io::Error::other(too_large(bytes_max)));
    }
    std::fs::File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

async fn download(mut url: Url, settings: &Hosting) -> Result<Bytes, String> {
    let bytes_max = settings.artifact_bytes_max;
    for _ in 0..=REDIRECTS_MAX {
        let client = http_client::new(http_client::authorities(url.scheme() == "https"));
        let request = client.get(url.clone()).header(PROBE_HEADER, "1");
        let (head, body) = http_client::send(request).await.map_err(|it| with_causes(&it))?;
        if head.status.is_success() {
            return match http_client::read(body, bytes_max).await {
                Ok(body) => Ok(body.to_bytes()),
                Err(BodyError::TooLarge) => Err(too_large(bytes_max)),
                Err(BodyError::Interrupted(why)) => Err(why),
            };
        }
        // The supervisor retries a failed download, so the pause that the server asks for passes here.
        let throttle = Throttle::default();
        throttle.record(&head);
        tokio::time::sleep(throttle.remaining().unwrap_or_default()).await;
        let location = head.headers.get(http::header::LOCATION).filter(|_| head.status.is_redirection());
        url = location
            .and_then(|it| url.join(it.to_str().ok()?).ok())
            .ok_or_else(|| format!("status {}", head.status))?;
        if !is_allowed(&settings.artifact_sources, &url, settings.is_isolated()) {
            let host = url.host_str().unwrap_or_default();
            return Err(format!(
                "it redirects to a URL on {host} outside this node's hosting.artifact_sources"
            ));
        }
    }
    Err("too many redirects".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_covers_whole_segments_of_one_origin() {
        let sources = ["https://files.example/shop/", "s3://releases", "none"].map(str::to_owned);
        let allows = |url: &str| is_allowed(&sources, &parse_url(url).unwrap(), false);
        assert!(allows("https://FILES.example:443/shop/a%2Fb.tgz?sig=1") && allows("s3://releases/a"));
        for path in ["shopping/a", "shop/../a", "shop/%2e%2e/a", "shop/..%2Fa", "shop/a%2f%2E./b"] {
            assert!(!allows(&format!("https://files.example/{path}")), "{path}");
        }
        for origin in ["http://files.example", "https://files.example:8443", "s3://releases-old", ""] {
            assert!(!allows(&format!("{origin}/shop/a")), "{origin}");
        }
    }

    #[test]
    fn a_local_path_must_be_listed_unless_services_can_read_it_themselves() {
        let allows = |sources: &[String], url: &str| is_allowed(sources, &parse_url(url).unwrap(), true);
        for path in ["/srv/releases/a.tgz", "file:///srv/releases/a.tgz"] {
            assert!(!allows(&[], path) && allows(&["/srv/releases".to_owned()], path), "{path}");
            assert!(is_allowed(&[], &parse_url(path).unwrap(), false), "{path}");
        }
        assert!(allows(&[], "https://files.example/a.tgz") && allows(&[], "s3://releases/a.tgz"));
    }

    #[test]
    fn a_mismatch_does_not_reveal_the_hash_if_services_are_isolated() {
        let hash = hex::encode(Sha256::digest(b"key"));
        assert_eq!(check_hash(b"key", &hash, true), Ok(()));
        assert!(!check_hash(b"key", "00", true).unwrap_err().contains(&hash));
        assert!(check_hash(b"key", "00", false).unwrap_err().contains(&hash));
    }
}
