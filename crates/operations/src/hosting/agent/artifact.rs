//! Fetches an artifact and checks its hash. Nothing reaches the disk before the hash matches.

use std::time::Duration;

use bytes::Bytes;
use engine::catalog::services::Artifact;
use http_body_util::{BodyExt as _, Full, Limited};
use runtime::auth::PROBE_HEADER;
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;
use runtime::webhook::post;
use sha2::{Digest as _, Sha256};
use url::Url;

use crate::backup::ObjectStores;

/// An artifact is held in memory until it is installed.
const BYTES_MAX: usize = 256 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(300);
const REDIRECTS_MAX: usize = 5;

/// A verified artifact.
pub(super) struct Download {
    /// The last segment of its URL.
    pub(super) name: String,
    pub(super) bytes: Bytes,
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
    let is_isolated = !stores.node().config().hosting.user.is_empty();
    tokio::task::block_in_place(|| check_hash(&bytes, &artifact.sha256, is_isolated))
        .map_err(|why| format!("artifact {shown:?} {why}; it was not installed"))?;
    Ok(Download { name: file_name(&url).to_owned(), bytes })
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

async fn read(stores: &ObjectStores, url: Url) -> Result<Bytes, String> {
    match url.scheme() {
        "file" => tokio::task::spawn_blocking(move || read_file(&url)).await.map_err(|it| it.to_string())?,
        "http" | "https" => download(url).await,
        _ => {
            // The whole path is the store's prefix.
            let bucket = stores.bucket(url.as_str()).map_err(|it| it.to_string())?;
            bucket
                .store
                .get("")
                .await
                .map_err(|it| it.to_string())?
                .ok_or_else(|| "no such object".to_owned())
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "hosted processes use the real file system")]
fn read_file(url: &Url) -> Result<Bytes, String> {
    let path = url.to_file_path().map_err(|()| "the path is not absolute")?;
    let metadata = path.metadata().map_err(|it| it.to_string())?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX as u64 {
        return Err("it is not a regular file of at most 256 MiB".to_owned());
    }
    std::fs::read(path).map(Bytes::from).map_err(|it| it.to_string())
}

async fn download(mut url: Url) -> Result<Bytes, String> {
    for _ in 0..=REDIRECTS_MAX {
        let request =
            http::Request::get(url.as_str()).header(PROBE_HEADER, "1").header("user-agent", "outlast");
        let request = request.body(Full::default()).map_err(|it| it.to_string())?;
        let client = post::connect(url.scheme() == "https", 0);
        let (head, body) = client.request(request).await.map_err(|it| with_causes(&it))?.into_parts();
        if head.status.is_success() {
            let body = Limited::new(body, BYTES_MAX).collect().await;
            return body.map(|it| it.to_bytes()).map_err(|it| it.to_string());
        }
        // The supervisor retries a failed download, so the pause that the server asks for passes here.
        let throttle = Throttle::default();
        throttle.record(&head);
        tokio::time::sleep(throttle.remaining().unwrap_or_default()).await;
        let location = head.headers.get(http::header::LOCATION).filter(|_| head.status.is_redirection());
        url = location
            .and_then(|it| url.join(it.to_str().ok()?).ok())
            .ok_or_else(|| format!("status {}", head.status))?;
    }
    Err("too many redirects".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatch_does_not_reveal_the_hash_if_services_are_isolated() {
        let hash = hex::encode(Sha256::digest(b"key"));
        assert_eq!(check_hash(b"key", &hash, true), Ok(()));
        assert!(!check_hash(b"key", "00", true).unwrap_err().contains(&hash));
        assert!(check_hash(b"key", "00", false).unwrap_err().contains(&hash));
    }
}
