//! Builds and caches object store clients from a URL, the environment and `backup.credentials_file`.

mod adapter;
mod directory;
#[cfg(test)]
mod directory_tests;
mod http;
mod limiter;
mod location;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use object_store::RetryConfig;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use platform::{Disk, Mode};
use procedures::OperationError;
use procedures::uploader::MOUNT_ADVICE;
use runtime::config;

use self::adapter::Adapter;
use self::directory::Directory;
use self::http::Transport;
use self::location::Backend;
pub use self::location::Location;

const CREDENTIALS_BYTES_MAX: usize = 64 << 10;
const CLIENTS_MAX: usize = 64;
const PREFIXES: [&str; 3] = ["aws_", "azure_", "google_"];

/// A store, with the operations on its whole location.
#[async_trait::async_trait]
pub(super) trait Client: archive::Store {
    /// Prepares a location for its first backup. Existing objects stay.
    async fn initialize(&self) -> Result<(), archive::Error>;
    /// Deletes every object.
    async fn delete_all(&self) -> Result<(), archive::Error>;
}

type Options = BTreeMap<String, String>;

/// Clients by URL and credentials. A client keeps its connections and access tokens.
#[derive(Default)]
pub(super) struct Stores(Mutex<BTreeMap<(String, Options), Arc<dyn Client>>>);

impl std::fmt::Debug for Stores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stores").finish_non_exhaustive()
    }
}

impl Stores {
    /// Reads the credentials file on every call, so that keys can be rotated without a restart.
    pub(super) fn connect(
        &self,
        location: &Location,
        config: &config::Backup,
        disk: &dyn Disk,
    ) -> Result<Arc<dyn Client>, OperationError> {
        let read = |path: &Path| {
            read_options(disk, path).map_err(|why| {
                OperationError::Location(format!(
                    "cannot use backup.credentials_file {}: {why}",
                    path.display()
                ))
            })
        };
        let options = config.credentials_file.as_deref().map(read).transpose()?.unwrap_or_default();
        let key = (location.url().to_owned(), options);
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = build(location, &key.1, config).map_err(|why| {
            OperationError::Location(format!("the node's settings for {} are invalid: {why}", key.0))
        })?;
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        Ok(clients.entry(key).or_insert(client).clone())
    }
}

fn build(
    location: &Location,
    options: &Options,
    config: &config::Backup,
) -> object_store::Result<Arc<dyn Client>> {
    // The three builders have the same methods and no common trait.
    macro_rules! configure {
        ($builder:expr, $prefix:expr) => {{
            let retry = RetryConfig {
                max_retries: 3,
                retry_timeout: config.request_timeout,
                ..RetryConfig::default()
            };
            let mut builder =
                $builder.with_retry(retry).with_http_connector(Transport::new(config.request_timeout));
            for (key, value) in options.iter().filter(|(key, _)| key.starts_with($prefix)) {
                builder = builder.with_config(key.parse()?, value);
            }
            builder
        }};
    }
    let [aws, azure, google] = PREFIXES;
    let store: Box<dyn adapter::Remote> = match &location.backend {
        Backend::Directory(path) => return Ok(Arc::new(Directory::new(path, config.request_timeout))),
        Backend::S3(name) => {
            Box::new(configure!(AmazonS3Builder::from_env(), aws).with_bucket_name(name).build()?)
        }
        Backend::Azure(name) => {
            Box::new(configure!(MicrosoftAzureBuilder::from_env(), azure).with_container_name(name).build()?)
        }
        Backend::Google(name) => Box::new(
            configure!(GoogleCloudStorageBuilder::from_env(), google).with_bucket_name(name).build()?,
        ),
    };
    Ok(Arc::new(Adapter::new(store, location.prefix.clone(), config.request_timeout)))
}

fn read_options(disk: &dyn Disk, path: &Path) -> std::io::Result<Options> {
    let file = disk.open(path, Mode::Read)?;
    let length = usize::try_from(file.len()?).ok().filter(|length| *length <= CREDENTIALS_BYTES_MAX);
    let mut bytes = vec![0; length.ok_or_else(|| std::io::Error::other("it is larger than 64 KiB"))?];
    file.read_at(&mut bytes, 0)?;
    parse_options(&String::from_utf8_lossy(&bytes)).map_err(std::io::Error::other)
}

/// Parses `NAME=value` lines, as in a systemd environment file. Errors never repeat a line.
fn parse_options(text: &str) -> Result<Options, String> {
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    let option = |(number, line): (u32, &str)| {
        let pair = line.trim_start_matches("export ").split_once('=');
        pair.map(|(name, value)| {
            (name.trim().to_ascii_lowercase(), value.trim().trim_matches(['"', '\'']).to_owned())
        })
        .filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
        .ok_or_else(|| {
            format!("line {number} is not NAME=value with a name that starts with AWS_, AZURE_ or GOOGLE_")
        })
    };
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(option).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credentials_file_is_read_as_people_write_it() {
        let options =
            parse_options("\u{feff}# keys\r\nexport AWS_REGION = \"eu\"\r\n\r\nazure_storage_key=a+b==\r\n")
                .unwrap();
        let expected = [("aws_region", "eu"), ("azure_storage_key", "a+b==")];
        assert_eq!(options, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let error = parse_options("AWS_REGION=eu\nhunter2").unwrap_err();
        assert!(error.starts_with("line 2") && !error.contains("hunter2"), "{error}");
    }
}
