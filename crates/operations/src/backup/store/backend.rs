//! Builds the client of a directory, bucket or container.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use super::adapter::{Adapter, Remote};
use super::directory::Directory;
use super::http::Transport;
use super::location::Backend;
use super::options::Options;
use super::{Client, Location, errors};

const ATTEMPTS: usize = 4;

pub(super) fn build(
    location: &Location,
    options: &Options,
    timeout: Duration,
) -> Result<Box<dyn Client>, String> {
    if let Some(path) = location.directory() {
        return Ok(Box::new(Directory::new(path, timeout)));
    }
    let timeout = options.duration("TIMEOUT")?.unwrap_or(timeout);
    let attempts = options.parse("AWS_MAX_ATTEMPTS", "a number", |it| it.parse().ok())?.unwrap_or(ATTEMPTS);
    let retry = RetryConfig {
        max_retries: attempts.saturating_sub(1),
        retry_timeout: timeout,
        ..RetryConfig::default()
    };
    let transport = Transport::new(options, timeout)?;
    // The three builders have the same methods and no common trait.
    macro_rules! finish {
        ($builder:expr, $with_bucket:ident, $name:expr) => {{
            let mut builder = $builder.with_retry(retry.clone()).with_http_connector(transport.clone());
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
        Backend::Directory(_) => unreachable!("it needs no HTTP client"),
        Backend::S3(name) => finish!(AmazonS3Builder::new(), with_bucket_name, name),
        Backend::Azure(name) => finish!(MicrosoftAzureBuilder::new(), with_container_name, name),
        Backend::Google(name) => finish!(GoogleCloudStorageBuilder::new(), with_bucket_name, name),
    };
    let mut adapter = Adapter::new(store, location.prefix.clone(), timeout);
    if let Backend::S3(name) = &location.backend
        && let Some(builder) = s3_with_checksums(options)?
    {
        let uploads: Box<dyn ObjectStore> = finish!(builder, with_bucket_name, name);
        adapter.uploads = uploads.into();
    }
    Ok(Box::new(adapter))
}

/// Object Lock requires a put to carry a checksum and to name its algorithm in a signed header. `object_store` can add
/// that header only to all requests of a client, and it is invalid without a checksum, so puts get their own client.
fn s3_with_checksums(options: &Options) -> Result<Option<AmazonS3Builder>, String> {
    let upper = |name: &str| options.get(name).map(str::to_ascii_uppercase);
    let algorithm =
        match (upper("AWS_REQUEST_CHECKSUM_CALCULATION").as_deref(), upper("AWS_CHECKSUM_ALGORITHM")) {
            (Some("WHEN_REQUIRED"), None) => return Ok(None),
            (None | Some("WHEN_SUPPORTED" | "WHEN_REQUIRED"), chosen) => {
                chosen.unwrap_or_else(|| "SHA256".to_owned())
            }
            (Some(_), _) => {
                return Err(
                    "AWS_REQUEST_CHECKSUM_CALCULATION must be when_supported or when_required".to_owned()
                );
            }
        };
    let mut headers = HeaderMap::new();
    headers.insert(
        "x-amz-sdk-checksum-algorithm",
        HeaderValue::from_str(&algorithm).map_err(|why| why.to_string())?,
    );
    let builder =
        AmazonS3Builder::new().with_client_options(ClientOptions::new().with_default_headers(headers));
    Ok(Some(builder.with_checksum_algorithm(Checksum::SHA256)))
}
