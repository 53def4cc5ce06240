//! Builds the client of a directory, bucket or container.

use std::time::Duration;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;

use super::adapter::{Adapter, Remote};
use super::directory::Directory;
use super::http::Transport;
use super::location::Backend;
use super::options::Options;
use super::sas::SasDeleter;
use super::{Client, Location, errors};

const ATTEMPTS: usize = 4;

pub(super) fn build(
    location: &Location,
    options: &Options,
    timeout: Duration,
) -> Result<Box<dyn Client>, String> {
    let timeout = options.duration("TIMEOUT")?.unwrap_or(timeout);
    let attempts = options.parse("AWS_MAX_ATTEMPTS", "a number", |it| it.parse().ok())?.unwrap_or(ATTEMPTS);
    let retry = RetryConfig {
        max_retries: attempts.saturating_sub(1),
        retry_timeout: timeout,
        ..RetryConfig::default()
    };
    // The three builders have the same methods and no common trait.
    macro_rules! finish {
        ($builder:expr, $with_bucket:ident, $name:expr) => {{
            let mut builder =
                $builder.with_retry(retry).with_http_connector(Transport::new(options, timeout)?);
            for (name, value) in &options.values {
                // Outlast implements the other options itself.
                if let Ok(key) = name.to_ascii_lowercase().parse() {
                    builder = builder.with_config(key, value);
                }
            }
            let built = builder.$with_bucket($name).build();
            Box::new(built.map_err(|why| errors::hide(why.to_string(), &options.secrets()))?)
        }};
    }
    let store: Box<dyn Remote> = match &location.backend {
        Backend::Directory(path) => return Ok(Box::new(Directory::new(path, timeout))),
        Backend::S3(name) => finish!(s3(options)?, with_bucket_name, name),
        Backend::Azure(name) => finish!(MicrosoftAzureBuilder::new(), with_container_name, name),
        Backend::Google(name) => finish!(GoogleCloudStorageBuilder::new(), with_bucket_name, name),
    };
    let mut adapter = Adapter::new(store, location.prefix.clone(), timeout);
    if let Backend::Azure(container) = &location.backend {
        adapter.sas = SasDeleter::new(options, container, timeout);
    }
    Ok(Box::new(adapter))
}

/// Sends checksums by default, because a bucket with Object Lock requires them.
fn s3(options: &Options) -> Result<AmazonS3Builder, String> {
    match options.get("AWS_REQUEST_CHECKSUM_CALCULATION").map(str::to_ascii_lowercase).as_deref() {
        None | Some("when_supported") => Ok(AmazonS3Builder::new().with_checksum_algorithm(Checksum::SHA256)),
        Some("when_required") => Ok(AmazonS3Builder::new()),
        Some(_) => Err("AWS_REQUEST_CHECKSUM_CALCULATION must be when_supported or when_required".to_owned()),
    }
}
