//! The secrets of a subscription: values from the node's settings, or files that a hub's subscription names.

use std::path::Path;

use http::{HeaderMap, HeaderName, HeaderValue};

use super::signature::{SECRET_RULE, Secret};
use crate::secret_file;

/// What authenticates a request to its receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// Key for webhook signatures.
    pub key: Option<Secret>,
    /// Added to each request. The values are marked sensitive, which keeps them out of `Debug`.
    pub headers: HeaderMap,
}

/// Where a subscription's secrets are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretSource {
    /// In the node's settings.
    Settings(Secrets),
    /// In files within `events.secrets_dir`.
    Files {
        /// The file of the signing key.
        key: Option<String>,
        /// The file of each header's value.
        headers: Vec<(HeaderName, String)>,
    },
}

impl SecretSource {
    /// Reads all of them, or fails. An error quotes neither a file's text nor its name, which may be a pasted secret.
    pub fn load(&self, directory: Option<&Path>) -> Result<Secrets, String> {
        let (key, headers) = match self {
            Self::Settings(secrets) => return Ok(secrets.clone()),
            Self::Files { key, headers } => (key, headers),
        };
        let read = |what: &str, file: &str| {
            secret_file::read(directory, file).map_err(|why| {
                let place = directory.map_or_else(String::new, |it| format!(" ({})", it.display()));
                format!("cannot read {what} in events.secrets_dir{place}: {why}")
            })
        };
        let mut secrets = Secrets::default();
        if let Some(file) = key {
            let key = Secret::parse(read("the secret file", file)?.trim());
            secrets.key = Some(key.ok_or_else(|| format!("the text of the secret file {SECRET_RULE}"))?);
        }
        for (name, file) in headers {
            let what = format!("the file of header {name}");
            let value = parse_header_value(&read(&what, file)?);
            secrets.headers.insert(name, value.ok_or_else(|| format!("{what} {HEADER_VALUE_RULE}"))?);
        }
        Ok(secrets)
    }
}

pub(crate) const HEADER_VALUE_RULE: &str = "must be one line of text, and not empty";

pub(crate) fn parse_header_value(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text.trim()).ok().filter(|value| !value.is_empty())?;
    value.set_sensitive(true);
    Some(value)
}
