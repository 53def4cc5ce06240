//! Merges an AWS profile, the environment and `backup.credentials_file`, in rising precedence, into a client's options.

use std::path::Path;

use object_store::ClientConfigKey;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use platform::Disk;

use super::files::{self, COMMON, CONNECTION_STRING, PREFIXES, Variables};

/// Names that the cloud tools use and `object_store` does not know.
const ALIASES: [(&str, &str); 6] = [
    ("AWS_SECURITY_TOKEN", "AWS_SESSION_TOKEN"),
    ("AWS_DEFAULT_PROFILE", "AWS_PROFILE"),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"),
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_STORAGE_ENDPOINT"),
];
/// Variables that Outlast implements itself.
const OWN: &str = "AWS_CA_BUNDLE AWS_MAX_ATTEMPTS AWS_REQUEST_CHECKSUM_CALCULATION AWS_EC2_METADATA_DISABLED";
const PROFILE: &str = "AWS_PROFILE AWS_SHARED_CREDENTIALS_FILE AWS_CONFIG_FILE";
/// What tools write beside credentials, and which asks nothing of a storage client.
const DESCRIPTIVE: &str = "AWS_CREDENTIAL_EXPIRATION AWS_SESSION_EXPIRATION AWS_EXPIRATION AWS_ACCOUNT_ID AWS_VAULT \
    AWS_PAGER AWS_CLI_PAGER AWS_OUTPUT AWS_DEFAULT_OUTPUT AWS_EXECUTION_ENV AWS_STS_REGIONAL_ENDPOINTS \
    AZURE_SUBSCRIPTION_ID AZURE_RESOURCE_GROUP AZURE_LOCATION AZURE_ENV_NAME GOOGLE_CLOUD_PROJECT";
/// Options that the client cannot honour unless they are off.
const UNSUPPORTED: &str = "ALLOW_INVALID_CERTIFICATES RANDOMIZE_ADDRESSES READ_TIMEOUT HTTP2_ONLY HTTP2_MAX_FRAME_SIZE \
    HTTP2_KEEP_ALIVE_INTERVAL HTTP2_KEEP_ALIVE_TIMEOUT HTTP2_KEEP_ALIVE_WHILE_IDLE AWS_USE_FIPS_ENDPOINT \
    AWS_USE_DUALSTACK_ENDPOINT AZURE_CLIENT_CERTIFICATE_PATH";
/// The first option has no effect without the second.
const REQUIRES: [(&str, &str); 9] = [
    ("AWS_SESSION_TOKEN", "AWS_ACCESS_KEY_ID"),
    ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
    ("AWS_SSE_KMS_KEY_ID", "AWS_SERVER_SIDE_ENCRYPTION"),
    ("AWS_SSE_BUCKET_KEY_ENABLED", "AWS_SERVER_SIDE_ENCRYPTION"),
    ("AWS_SSE_CUSTOMER_KEY_BASE64", "AWS_SERVER_SIDE_ENCRYPTION"),
    ("AZURE_STORAGE_CLIENT_SECRET", "AZURE_STORAGE_CLIENT_ID"),
    ("AZURE_STORAGE_CLIENT_SECRET", "AZURE_STORAGE_TENANT_ID"),
];
const AWS_IDENTITIES: &str = "AWS_ACCESS_KEY_ID AWS_WEB_IDENTITY_TOKEN_FILE AWS_CONTAINER_CREDENTIALS_RELATIVE_URI \
    AWS_CONTAINER_CREDENTIALS_FULL_URI";
const AWS_KEYS: &str = "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN";
const AZURE_SECRETS: &str = "AZURE_STORAGE_ACCOUNT_KEY AZURE_STORAGE_SAS_KEY AZURE_STORAGE_TOKEN \
    AZURE_STORAGE_CLIENT_SECRET AZURE_FEDERATED_TOKEN_FILE";
const GOOGLE_SECRETS: &str =
    "GOOGLE_SERVICE_ACCOUNT GOOGLE_SERVICE_ACCOUNT_KEY GOOGLE_APPLICATION_CREDENTIALS GOOGLE_BEARER_TOKEN";
/// A source that sets one of the first names hides the second ones in weaker sources, so that identities never mix.
const HIDES: [(&str, &str); 6] = [
    ("AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN AWS_ROLE_ARN AWS_WEB_IDENTITY_TOKEN_FILE"),
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AWS_KEYS),
    ("AWS_PROFILE AWS_SHARED_CREDENTIALS_FILE", AWS_KEYS),
    ("AWS_ENDPOINT", "AWS_ENDPOINT_URL_S3"),
    (AZURE_SECRETS, AZURE_SECRETS),
    (GOOGLE_SECRETS, GOOGLE_SECRETS),
];

/// Everything that determines a client, apart from its URL. It holds secrets, so it is not `Debug`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Options {
    /// One of [`PREFIXES`].
    pub(super) prefix: &'static str,
    /// By canonical name. The options of the HTTP client have no prefix.
    pub(super) values: Variables,
    /// Additional CAs in PEM, by the variable that supplied them.
    pub(super) authorities: Variables,
    /// Unknown names in the environment or a profile, which other programs share.
    pub(super) unknown: Vec<String>,
}

/// The process's variables that can concern a store.
pub(super) fn environment() -> Variables {
    let mut variables = Variables::new();
    for (name, value) in std::env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        let upper = name.to_ascii_uppercase();
        let name = match name {
            "IDENTITY_ENDPOINT" => "AZURE_MSI_ENDPOINT",
            "SERVICE_ACCOUNT" => "GOOGLE_SERVICE_ACCOUNT_PATH",
            _ if upper.ends_with("_PROXY") => upper.as_str(),
            _ if name == "HOME" || PREFIXES.iter().any(|it| name.starts_with(*it)) => name,
            _ => continue,
        };
        if !value.is_empty() {
            variables.insert(name.to_owned(), value.trim().to_owned());
        }
    }
    variables
}

fn has_any(variables: &Variables, names: &str) -> bool {
    names.split(' ').any(|name| variables.get(name).is_some_and(|it| !it.is_empty()))
}

fn canonical(prefix: &str, name: &str) -> Option<String> {
    let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, it)| *it);
    if COMMON.contains(&name)
        || [OWN, PROFILE, UNSUPPORTED].iter().flat_map(|it| it.split(' ')).any(|it| it == name)
    {
        return Some(name.to_owned());
    }
    let (lower, bare) = (name.to_ascii_lowercase(), name.strip_prefix(prefix)?);
    if bare.to_ascii_lowercase().parse::<ClientConfigKey>().is_ok() {
        return Some(bare.to_owned());
    }
    Some(match prefix {
        "AWS_" => lower.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_ascii_uppercase(),
        "AZURE_" => lower.parse::<AzureConfigKey>().ok()?.as_ref().to_ascii_uppercase(),
        _ => lower.parse::<GoogleConfigKey>().ok()?.as_ref().to_ascii_uppercase(),
    })
}

/// Gives one source's variables their canonical names. Also returns the unknown names.
fn normalize(prefix: &str, mut source: Variables) -> Result<(Variables, Vec<String>), String> {
    source.retain(|name, _| name.starts_with(prefix) || COMMON.contains(&name.as_str()));
    source.retain(|name, _| DESCRIPTIVE.split(' ').all(|it| it != name.as_str()));
    let connection = source.remove(CONNECTION_STRING).unwrap_or_default();
    let (mut values, mut unknown) = (Variables::new(), Vec::new());
    for (name, value) in source {
        match canonical(prefix, &name) {
            Some(known) if known != name && values.contains_key(&known) => {}
            Some(known) => drop(values.insert(known, value)),
            None if value.is_empty() => {}
            None => unknown.push(name),
        }
    }
    let connection = files::parse_connection_string(&connection)?;
    // Another program's connection string must not redirect a backup whose account is named.
    let account = "AZURE_STORAGE_ACCOUNT_NAME";
    if !connection.is_empty()
        && values.contains_key(account)
        && values.get(account) != connection.get(account)
    {
        unknown.push(format!("{CONNECTION_STRING} beside another {account}"));
        return Ok((values, unknown));
    }
    Ok((overlay(connection, values), unknown))
}

/// An empty value in `stronger` unsets the variable.
fn overlay(mut weaker: Variables, stronger: Variables) -> Variables {
    for (_, hidden) in HIDES.iter().filter(|(names, _)| has_any(&stronger, names)) {
        hidden.split(' ').for_each(|name| drop(weaker.remove(name)));
    }
    weaker.extend(stronger);
    weaker
}

fn profile_name(variables: &Variables) -> &str {
    variables.get("AWS_PROFILE").map_or("default", String::as_str)
}

impl Options {
    pub(super) fn load(
        prefix: &'static str,
        url: &str,
        environment: &Variables,
        file: Option<&Path>,
        disk: &dyn Disk,
    ) -> Result<Self, String> {
        let (mut inherited, mut own) = (environment.clone(), Variables::new());
        if let Some(path) = file {
            let unusable =
                |why: String| format!("cannot use backup.credentials_file {}: {why}", path.display());
            let text = files::read_text(disk, path).map_err(|why| unusable(why.to_string()))?;
            let parsed = files::parse_credentials(&files::section_for(&text, url), profile_name(environment));
            let (values, unknown) = parsed.and_then(|it| normalize(prefix, it)).map_err(unusable)?;
            if !unknown.is_empty() {
                return Err(unusable(format!(
                    "{} is not supported; correct or remove it",
                    unknown.join(", ")
                )));
            }
            own = values;
        }
        if own.contains_key("AZURE_STORAGE_ACCOUNT_NAME") {
            inherited.remove(CONNECTION_STRING);
        }
        let (inherited, unknown) = normalize(prefix, inherited)?;
        let mut values = overlay(inherited, own);
        values.retain(|_, value| !value.is_empty());
        // The client would append an empty path segment.
        if let Some(endpoint) = values.get_mut("AZURE_STORAGE_ENDPOINT") {
            endpoint.truncate(endpoint.trim_end_matches('/').len());
        }
        let mut options = Self { prefix, values, unknown, ..Self::default() };
        if has_any(&options.values, PROFILE) {
            options.add_profile(environment.get("HOME").map_or("", String::as_str), disk)?;
        }
        for name in ["AWS_CA_BUNDLE", "SSL_CERT_FILE", "PROXY_CA_CERTIFICATE"] {
            let Some(mut value) = options.values.remove(name) else { continue };
            if !value.contains("-----BEGIN") {
                value = files::read_text(disk, Path::new(&value))
                    .map_err(|why| format!("cannot read {} {value}: {why}", options.full_name(name)))?;
            }
            options.authorities.insert(options.full_name(name), value);
        }
        options.validate()?;
        Ok(options)
    }

    fn add_profile(&mut self, home: &str, disk: &dyn Disk) -> Result<(), String> {
        let (name, mut profile, mut searched) =
            (profile_name(&self.values).to_owned(), Variables::new(), Vec::new());
        for (variable, file) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let path = self.get(variable).map_or_else(|| format!("{home}/.aws/{file}"), str::to_owned);
            let path = path.strip_prefix("~/").map_or_else(|| path.clone(), |rest| format!("{home}/{rest}"));
            let text = files::read_text(disk, Path::new(&path)).map_err(|why| why.to_string());
            searched.push(match text.and_then(|text| files::parse_profile(&text, &name)) {
                Ok(found) => {
                    profile.extend(found.unwrap_or_default());
                    path
                }
                Err(why) => format!("{path} ({why})"),
            });
        }
        let needs_tool = "AWS_CREDENTIAL_PROCESS AWS_SSO_ROLE_NAME AWS_SOURCE_PROFILE AWS_CREDENTIAL_SOURCE";
        if !has_any(&self.values, AWS_IDENTITIES) {
            if profile.is_empty() && has_any(&self.values, "AWS_PROFILE AWS_SHARED_CREDENTIALS_FILE") {
                return Err(format!("the AWS profile {name:?} is not in {}", searched.join(" or ")));
            } else if has_any(&profile, needs_tool) {
                return Err(format!(
                    "the AWS profile {name:?} uses SSO, a process or role chaining, which is not supported; write \
                     the output of `aws configure export-credentials` to backup.credentials_file"
                ));
            }
        }
        let (mut profile, unknown) = normalize(self.prefix, profile)?;
        let has_region = self.values.contains_key("AWS_DEFAULT_REGION");
        profile.retain(|name, value| !(value.is_empty() || (has_region && name == "AWS_REGION")));
        self.unknown.extend(unknown);
        PROFILE.split(' ').for_each(|name| drop(self.values.remove(name)));
        self.values = overlay(profile, std::mem::take(&mut self.values));
        Ok(())
    }

    /// `object_store` panics on a value that does not fit into a URL or a header.
    fn validate(&self) -> Result<(), String> {
        for (name, value) in &self.values {
            let is_endpoint = ["AWS_ENDPOINT", "AZURE_STORAGE_ENDPOINT", "GOOGLE_BASE_URL"]
                .iter()
                .any(|it| name.starts_with(*it));
            let is_word =
                name.ends_with("_REGION") || name.ends_with("_TOKEN") || name.contains("ACCESS_KEY");
            if is_word
                && !value.chars().all(|it| it.is_ascii_graphic() || (it == ' ' && name.contains("SECRET")))
            {
                return Err(format!("{name} contains a space or a character that is not printable ASCII"));
            } else if is_endpoint {
                let url =
                    url::Url::parse(value).ok().filter(|it| it.password().is_none() && it.query().is_none());
                match url.as_ref().filter(|_| value.parse::<http::Uri>().is_ok()).map(url::Url::scheme) {
                    Some("http") if self.flag("ALLOW_HTTP")? == Some(false) => {
                        return Err(format!("{name} uses http://, which {}ALLOW_HTTP forbids", self.prefix));
                    }
                    Some("http" | "https") => {}
                    _ => {
                        return Err(format!(
                            "{name} must be an http:// or https:// URL without a password or query"
                        ));
                    }
                }
            }
        }
        if self.flag("AWS_EC2_METADATA_DISABLED")? == Some(true)
            && !has_any(&self.values, AWS_IDENTITIES)
            && self.flag("AWS_SKIP_SIGNATURE")? != Some(true)
        {
            return Err("AWS_EC2_METADATA_DISABLED is set, and AWS_ACCESS_KEY_ID is not".to_owned());
        }
        Ok(())
    }

    /// Names an option that is set and would have no effect.
    pub(super) fn ineffective(&self) -> Option<String> {
        let is_on = |name: &&str| self.get(name).is_some() && self.flag(name) != Ok(Some(false));
        if let Some(name) = UNSUPPORTED.split(' ').find(is_on) {
            let advice = match name {
                "ALLOW_INVALID_CERTIFICATES" => "name the store's CA in SSL_CERT_FILE instead",
                "READ_TIMEOUT" => "set backup.request_timeout instead",
                _ if name.ends_with("ENDPOINT") => "set AWS_ENDPOINT_URL instead",
                _ => "remove it",
            };
            return Some(format!("{} is not supported; {advice}", self.full_name(name)));
        }
        let (name, needed) =
            REQUIRES.iter().find(|(name, needed)| is_on(name) && self.get(needed).is_none())?;
        Some(format!("{name} has no effect without {needed}"))
    }

    /// The name as the user wrote it.
    pub(super) fn full_name(&self, name: &str) -> String {
        let is_complete = name.starts_with(self.prefix) || COMMON.contains(&name);
        format!("{}{name}", if is_complete { "" } else { self.prefix })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Parses an option if it is set. `expected` describes valid values.
    pub(super) fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let invalid = || format!("{} must be {expected}", self.full_name(name));
        self.get(name).map(|value| parse(value).ok_or_else(invalid)).transpose()
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        self.parse(name, "true or false", |value| match value.to_ascii_lowercase().as_str() {
            "1" | "true" | "on" | "yes" | "y" => Some(true),
            "0" | "false" | "off" | "no" | "n" => Some(false),
            _ => None,
        })
    }

    pub(super) fn duration(&self, name: &str) -> Result<Option<std::time::Duration>, String> {
        self.parse(name, "a duration such as 30s", |it| api::duration::parse_or_seconds(it).ok())
    }

    /// The values that no message may contain.
    pub(super) fn secrets(&self) -> Vec<String> {
        let is_secret =
            |name: &str| ["_KEY", "_TOKEN", "_SECRET", "_BASE64"].iter().any(|it| name.ends_with(*it));
        self.values.iter().filter(|(name, _)| is_secret(name)).map(|(_, value)| value.clone()).collect()
    }
}
