//! Backup URLs.

use std::path::PathBuf;
use std::str::FromStr;

use object_store::path::Path;
use procedures::OperationError;
use runtime::config;
use runtime::observe::codes;
use url::Url;

const URL_BYTES_MAX: usize = 1_024;

/// The kind of store, with its directory, bucket or container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Backend {
    Directory(PathBuf),
    S3(String),
    Azure(String),
    Google(String),
}

/// A valid backup URL. It contains no secret, so it can go into the catalog and the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    url: String,
    pub(super) backend: Backend,
    pub(super) prefix: Path,
}

impl Location {
    /// Whether the last part of its path is `name`. The name of a bucket does not count.
    pub(crate) fn is_folder_named(&self, name: &str) -> bool {
        self.prefix.filename() == Some(name)
    }

    /// The normalised URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Refuses to start a backup in a bucket, unless the node's settings encrypt it or allow plaintext.
    pub fn require_encryption(&self, config: &config::Backup) -> Result<(), OperationError> {
        if self.directory().is_some() || config.encryption_key_file.is_some() || config.allow_unencrypted {
            return Ok(());
        }
        let why = format!("{} would hold payloads and service variables in plaintext", self.url);
        Err(OperationError::Coded(&codes::BACKUP_UNENCRYPTED, why))
    }

    /// The directory of a `file://` URL.
    pub fn directory(&self) -> Option<&std::path::Path> {
        if let Backend::Directory(directory) = &self.backend { Some(directory) } else { None }
    }
}

impl FromStr for Location {
    type Err = OperationError;

    /// Errors never repeat the text, because it may contain a secret.
    fn from_str(text: &str) -> Result<Self, OperationError> {
        const FORMS: &str =
            "use file:///DIRECTORY, s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX";
        let invalid = |why: &str| OperationError::Location(format!("invalid backup URL: {why}"));
        let text = text.trim();
        let url = Url::from_file_path(text).or_else(|()| Url::parse(text)).map_err(|_| invalid(FORMS))?;
        if url.as_str().len() > URL_BYTES_MAX {
            return Err(invalid("it is longer than 1,024 bytes"));
        }
        let extras = [url.password(), url.query(), url.fragment()];
        if !url.username().is_empty() || url.port().is_some() || extras.iter().any(Option::is_some) {
            return Err(invalid(
                "credentials, endpoints and options belong in the node's settings, not in the URL",
            ));
        }
        let prefix = Path::from_url_path(url.path())
            .map_err(|_| invalid("its path has an empty or illegal component"))?;
        let backend = match (url.scheme(), url.host_str().map(str::to_owned)) {
            ("file", _) => {
                let is_absolute =
                    !prefix.as_ref().is_empty() && (text.starts_with('/') || text.contains(":/"));
                let path = url.to_file_path().ok().filter(|_| is_absolute);
                Backend::Directory(
                    path.ok_or_else(|| invalid("name an absolute directory, as in file:///mnt/backup"))?,
                )
            }
            ("s3", Some(bucket)) => Backend::S3(bucket),
            ("az", Some(container)) => Backend::Azure(container),
            ("gs", Some(bucket)) => Backend::Google(bucket),
            _ => return Err(invalid(FORMS)),
        };
        Ok(Self { url: url.as_str().trim_end_matches('/').to_owned(), backend, prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_location_are_normalised() {
        for (text, url, prefix) in [
            (" S3://bucket/a/b/ ", "s3://bucket/a/b", "a/b"),
            ("az://container", "az://container", ""),
            ("gs://bucket/", "gs://bucket", ""),
            ("/mnt/my backups/", "file:///mnt/my%20backups", "mnt/my backups"),
            ("file:///mnt/my%20backups", "file:///mnt/my%20backups", "mnt/my backups"),
        ] {
            let location: Location = text.parse().unwrap();
            assert_eq!((location.url(), location.prefix.as_ref()), (url, prefix));
        }
    }

    #[test]
    fn a_bad_url_is_refused_without_repeating_its_secret() {
        let relative =
            ["", "backups", "file://backups/x", "file:backups", "file:///", "s3://", "ftp://host/x"];
        for text in
            relative.into_iter().chain(["s3://key:hunter2@bucket", "az://c?sig=hunter2", "s3://host:9000/b"])
        {
            let error = text.parse::<Location>().expect_err(text).to_string();
            assert!(error.starts_with("invalid backup URL") && !error.contains("hunter2"), "{error}");
        }
    }
}
