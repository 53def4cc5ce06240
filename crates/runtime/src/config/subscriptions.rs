//! Webhook subscriptions: `[events.NAME]` sections and variables such as `OUTLAST_EVENTS__NAME__SECRET`.
//!
//! A hub's own subscriptions are parsed here too, by the same rules. The settings of `[events]` itself are declared in `settings`.

use std::collections::BTreeMap;

use engine::catalog::{SUBSCRIPTION_BYTES_MAX, SUBSCRIPTIONS_MAX, Webhook, is_subscription_name};
use engine::partition::feed::Lifecycle;
use http::{HeaderMap, HeaderName, Uri};
use prost::Message as _;

use super::load::Origin;
use super::problem::Problem;
use crate::observe::codes;
use crate::webhook::cluster::ClusterEvent;
use crate::webhook::envelope::{self, Format};
use crate::webhook::secrets::{HEADER_VALUE_RULE, SecretSource, Secrets, parse_header_value};
use crate::webhook::signature::{SECRET_RULE, Secret};

const NAME_RULE: &str = "named with 1 to 64 letters, digits, `-` or `_`";
const HEADER_NAME_RULE: &str = "is not a header name, or is one that Outlast sets itself";
/// Parts of the names of query parameters that hold a credential.
const CREDENTIAL_WORDS: [&str; 6] = ["code", "key", "password", "secret", "sig", "token"];

/// One receiver of a hub's lifecycle events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// Identifies the subscription's stored delivery progress.
    pub name: String,
    /// The task hub.
    pub hub: String,
    /// Where events are posted.
    pub url: Uri,
    /// The signing key and further headers.
    pub secrets: SecretSource,
    /// Event types to deliver. Empty means all.
    pub wanted: Vec<Lifecycle>,
    /// Node and quorum events to deliver. They must be requested by name.
    pub cluster: Vec<ClusterEvent>,
    /// Envelope format.
    pub format: Format,
    /// Maximum events per request.
    pub batch: usize,
}

impl Subscription {
    /// False if it asks only for node and quorum events, which need no feed.
    pub fn reads_feed(&self) -> bool {
        self.cluster.is_empty() || !self.wanted.is_empty()
    }

    /// Parses a subscription that is set on a hub. Errors quote no value, since one may be a misplaced secret.
    pub fn of_hub(hub: &str, name: &str, webhook: &Webhook) -> Result<Self, String> {
        if !is_subscription_name(name) {
            return Err(format!("a subscription is {NAME_RULE}"));
        }
        if webhook.encoded_len() > SUBSCRIPTION_BYTES_MAX {
            return Err(format!("its fields exceed {SUBSCRIPTION_BYTES_MAX} bytes"));
        }
        let url = parse_public_url(&webhook.url).map_err(|why| format!("url: {why}"))?;
        let headers =
            webhook.header_files.iter().map(|(name, file)| Some((parse_header_name(name)?, file.clone())));
        let headers: Vec<_> = headers
            .collect::<Option<_>>()
            .ok_or_else(|| format!("header_files: a name {HEADER_NAME_RULE}"))?;
        let key = Some(webhook.secret_file.clone()).filter(|file| !file.is_empty());
        if key.is_none() && headers.is_empty() {
            return Err("secret_file is required, unless a header authenticates the requests".to_owned());
        }
        if !key.iter().chain(webhook.header_files.values()).all(|file| is_secret_file_name(file)) {
            return Err(
                "secret_file and header_files take the name of a file within events.secrets_dir, not a \
                        path or the secret itself"
                    .to_owned(),
            );
        }
        let is_topic = is_event_grid_topic(&url, headers.iter().map(|(name, _)| name));
        let types = webhook.types.join(",");
        Ok(Self {
            name: name.to_owned(),
            hub: hub.to_owned(),
            url,
            secrets: SecretSource::Files { key, headers },
            wanted: parse_types(&types).map_err(|why| format!("types: {why}"))?,
            cluster: parse_cluster_types(&types),
            format: parse_format(&webhook.format, is_topic).map_err(|why| format!("format: {why}"))?,
            batch: parse_batch(&webhook.batch.to_string()).map_err(|why| format!("batch: {why}"))?,
        })
    }
}

/// Unparsed values by field name.
pub(super) type Fields = BTreeMap<String, (Result<String, &'static str>, Origin)>;

const FIELDS: [&str; 6] = ["hub", "url", "secret", "types", "format", "batch"];

/// Splits a subscription key into its name and field.
pub(super) fn split(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix("events.")?.split_once('.')
}

/// Builds the subscriptions and records a problem for each invalid field.
pub(super) fn build(sources: BTreeMap<String, Fields>, problems: &mut Vec<Problem>) -> Vec<Subscription> {
    let mut subscriptions = Vec::new();
    for (count, (name, fields)) in sources.into_iter().enumerate() {
        let place = fields.values().next().map_or_else(String::new, |(_, origin)| origin.to_string());
        let mut wrong = |field: &str, detail: String| {
            let at = fields.get(field).map_or(&place, |_| &place).clone();
            let at = fields.get(field).map_or(at, |(_, origin)| origin.to_string());
            let detail = format!("events.{name}.{field}: {detail}");
            problems.push(Problem { code: &codes::CONFIG_VALUE, place: at, detail });
        };
        if count >= SUBSCRIPTIONS_MAX || !is_subscription_name(&name) {
            wrong("hub", format!("at most {SUBSCRIPTIONS_MAX} subscriptions, {NAME_RULE}"));
            continue;
        }
        subscriptions.extend(one(&name, &fields, &mut wrong));
    }
    subscriptions
}

fn is_secret_file_name(file: &str) -> bool {
    let is_part = |part: &str| is_subscription_name(&part.replace('.', "-")) && !part.starts_with('.');
    file.split('/').all(is_part) && !file.starts_with("whsec_")
}

fn one(name: &str, fields: &Fields, wrong: &mut impl FnMut(&str, String)) -> Option<Subscription> {
    for field in
        fields.keys().filter(|field| !FIELDS.contains(&field.as_str()) && !field.starts_with("headers."))
    {
        wrong(field, format!("unknown setting; allowed: {}, headers.NAME", FIELDS.join(", ")));
    }
    let headers = parse_headers(fields, wrong);
    let mut text = |field: &str| match fields.get(field) {
        Some((Ok(text), _)) => Some(text.clone()),
        Some((Err(what), _)) => {
            wrong(field, format!("{what} is not a valid value"));
            None
        }
        None => None,
    };
    let (hub, url, secret) = (text("hub"), text("url"), text("secret"));
    let (types, format, batch) = (text("types"), text("format"), text("batch"));
    let mut check = |field: &str, found: Result<(), &str>| {
        if let Err(detail) = found {
            wrong(field, detail.to_owned());
        }
    };
    let url = url.as_deref().map_or(Err("the webhook URL is required"), parse_url);
    let is_topic = url.as_ref().is_ok_and(|url| is_event_grid_topic(url, headers.keys()));
    let unsigned = if is_topic || !headers.is_empty() { Ok(None) } else { Err(SECRET_RULE) };
    let secret =
        secret.as_deref().map_or(unsigned, |text| Secret::parse(text.trim()).map(Some).ok_or(SECRET_RULE));
    let wanted = types.as_deref().map_or(Ok(Vec::new()), parse_types);
    let format = format.as_deref().map_or(Ok(Format::CloudEvents), |text| parse_format(text, is_topic));
    let batch = batch.as_deref().map_or(Ok(1), parse_batch);
    let hub = hub.unwrap_or_else(|| "default".to_owned());
    check("hub", if engine::catalog::is_hub_name(&hub) { Ok(()) } else { Err("invalid task hub name") });
    check("url", url.as_ref().map(drop).map_err(|why| *why));
    check("secret", secret.as_ref().map(drop).map_err(|why| *why));
    check("types", wanted.as_ref().map(drop).map_err(|why| *why));
    check("format", format.map(drop));
    check("batch", batch.map(drop));
    Some(Subscription {
        name: name.to_owned(),
        hub,
        url: url.ok()?,
        secrets: SecretSource::Settings(Secrets { key: secret.ok()?, headers }),
        wanted: wanted.ok()?,
        cluster: parse_cluster_types(&types.unwrap_or_default()),
        format: format.ok()?,
        batch: batch.ok()?,
    })
}

fn parse_header_name(name: &str) -> Option<HeaderName> {
    const RESERVED: [&str; 8] = [
        "connection",
        "content-length",
        "content-type",
        "host",
        "transfer-encoding",
        "webhook-id",
        "webhook-signature",
        "webhook-timestamp",
    ];
    name.parse::<HeaderName>().ok().filter(|name| !RESERVED.contains(&name.as_str()))
}

/// Reads the `headers.NAME` fields. Errors never quote a value.
fn parse_headers(fields: &Fields, wrong: &mut impl FnMut(&str, String)) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (field, (text, origin)) in fields {
        let Some(name) = field.strip_prefix("headers.") else { continue };
        // A variable's name cannot contain `-`. Its field sorts after the file's, and so overrides it.
        let name =
            if matches!(origin, Origin::Variable(_)) { name.replace('_', "-") } else { name.to_owned() };
        match (parse_header_name(&name), text.as_deref().ok().and_then(parse_header_value)) {
            (Some(name), Some(value)) => drop(headers.insert(name, value)),
            (None, _) => wrong(field, HEADER_NAME_RULE.to_owned()),
            (_, None) => wrong(field, HEADER_VALUE_RULE.to_owned()),
        }
    }
    headers
}

/// Tells a topic from an event handler by its host name or its kind of key.
fn is_event_grid_topic<'a>(url: &Uri, mut headers: impl Iterator<Item = &'a HeaderName>) -> bool {
    url.host().is_some_and(|host| host.to_ascii_lowercase().contains(".eventgrid.azure."))
        || url.query().is_some_and(|query| query.contains("aeg-sas-key="))
        || headers.any(|name| name.as_str().starts_with("aeg-sas-"))
}

/// Parses a receiver URL that viewers can read and backups hold.
fn parse_public_url(text: &str) -> Result<Uri, &'static str> {
    let url = parse_url(text)?;
    let query = url.query().unwrap_or_default().to_ascii_lowercase();
    let mut names = query.split('&').filter_map(|pair| pair.split('=').next());
    if names.any(|name| CREDENTIAL_WORDS.iter().any(|word| name.contains(word))) {
        return Err(
            "its query seems to hold a credential, which viewers and backups would get; send that in a \
                    header, or subscribe in the node settings",
        );
    }
    Ok(url)
}

/// Parses a receiver URL. Plain HTTP is allowed only on loopback, because it can be read and forged in
/// transit.
pub fn parse_url(text: &str) -> Result<Uri, &'static str> {
    let url: Uri = text.parse().map_err(|_| "is not a valid URL")?;
    let authority = url.authority().map_or("", |authority| authority.as_str());
    if authority.contains('@') {
        return Err("must not contain a user name or password");
    }
    if url.port_u16().is_none()
        && Some(authority.trim_end_matches(':')) != url.host()
        && !authority.is_empty()
    {
        return Err("must have a port from 0 to 65535");
    }
    match url.scheme_str() {
        Some("https") => return Ok(url),
        Some("http") => {}
        Some(_) | None => return Err("must begin with https://"),
    }
    if url.host().is_some_and(super::peers::is_loopback) {
        Ok(url)
    } else {
        Err("plain http is allowed only for localhost or a loopback address; use https")
    }
}

fn parse_cluster_types(text: &str) -> Vec<ClusterEvent> {
    text.split(',').map(str::trim).filter_map(ClusterEvent::parse).collect()
}

fn parse_types(text: &str) -> Result<Vec<Lifecycle>, &'static str> {
    let words =
        text.split(',').map(str::trim).filter(|word| !word.is_empty() && ClusterEvent::parse(word).is_none());
    let found: Option<Vec<Lifecycle>> = words.map(envelope::parse).collect();
    found.ok_or(
        "allowed: started, suspended, resumed, stuck, completed, failed, terminated, purged, rewound, restored; of the hub's \
         lease: handover_started, handover_completed, handover_aborted, failover, released, lost, acquired, unowned, \
         refused_worker, several_apps; of its backup: backup_lagging, backup_gap, backup_verification_failed, backup_recovered; \
         of its link: link_switchover_started, link_switchover_completed, link_switchover_aborted, link_failover, \
         link_loss_reported, link_lagging, link_recovered; \
         of the cluster: node_down, node_up, quorum_lost, quorum_restored",
    )
}

fn parse_format(text: &str, is_topic: bool) -> Result<Format, &'static str> {
    let grid = if is_topic { Format::EventGridTopic } else { Format::EventGrid };
    let formats = [
        ("cloudevents", Format::CloudEvents),
        ("event-grid", grid),
        ("event-grid-topic", Format::EventGridTopic),
    ];
    let found = formats.into_iter().find(|(name, _)| api::is_keyword(text, name));
    found.map(|(_, format)| format).ok_or("allowed: cloudevents, event-grid, event-grid-topic")
}

fn parse_batch(text: &str) -> Result<usize, &'static str> {
    text.parse().ok().filter(|batch| (1..=100).contains(batch)).ok_or("allowed: 1 to 100")
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Profile};

    use super::*;

    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

    #[test]
    fn a_subscription_is_read_from_file_and_variables() {
        let file = "[events.mail]\nhub = \"orders\"\nurl = \"http://127.0.0.1:9/hook\"\ntypes = [\"completed\", \"failed\"]\nformat = \"event-grid\"\nbatch = 10\n";
        let secret = ("OUTLAST_EVENTS__MAIL__SECRET".to_owned(), SECRET.to_owned());
        let loader = Loader::new(Profile::Serve).file("o.toml", file).environment([secret]);
        let found = loader.load().expect("it loads").config.events.subscriptions;
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].name.as_str(), found[0].hub.as_str(), found[0].batch), ("mail", "orders", 10));
        assert_eq!(found[0].wanted, [Lifecycle::Completed, Lifecycle::Failed]);
        assert_eq!(found[0].format, Format::EventGrid);
    }

    #[test]
    fn unknown_event_type_error_lists_all_valid_types() {
        let why = parse_types("ended").expect_err("there is no such type");
        let unnamed = Lifecycle::ALL.into_iter().find(|what| !why.contains(envelope::word(*what)));
        assert_eq!(unnamed, None, "{why}");
    }

    #[test]
    fn every_subscription_problem_is_reported_with_its_source() {
        let file = "[events.mail]\nurl = \"ftp://example.com\"\ntypes = \"ended\"\nsecrte = \"x\"\n";
        let found = Loader::new(Profile::Serve).file("o.toml", file).load().expect_err("it is wrong").0;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found.len(), 4, "{found:?}");
        assert!(found[0].starts_with("OL-1013: o.toml:4: events.mail.secrte: unknown setting"), "{found:?}");
        assert!(found[1].contains("o.toml:2: events.mail.url: must begin with https://"), "{found:?}");
        assert!(found[2].contains("events.mail.secret: must be `whsec_`"), "{found:?}");
        assert!(found[3].contains("events.mail.types: allowed: started"), "{found:?}");
        let outside = "[events.mail]\nurl = \"http://10.0.0.1/\"\nsecret = \"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\"\n";
        let found = Loader::new(Profile::Serve).file("o.toml", outside).load().expect_err("it is wrong").0;
        assert!(found[0].detail.contains("plain http is allowed only for localhost"), "{found:?}");
    }

    #[test]
    fn a_subscription_that_could_never_deliver_is_refused() {
        for url in ["https://ann:secret@example.com/", "https://example.com:99999/"] {
            assert!(parse_url(url).is_err(), "{url}");
        }
        assert!(parse_url("http://0.0.0.0/").is_err());
        for url in
            ["https://example.com:8443/a@b", "https://example.com:/", "http://[::1]/", "http://[::1]:80/"]
        {
            assert!(parse_url(url).is_ok(), "{url}");
        }
        let file = format!("[events.mail]\nhub = \"no hub!\"\nurl = \"https://a/\"\nsecret = \"{SECRET}\"\n");
        let found = Loader::new(Profile::Serve).file("o.toml", &file).load().expect_err("it is wrong").0;
        assert!(found[0].to_string().contains("events.mail.hub: invalid task hub"), "{found:?}");
    }

    #[test]
    fn subscription_on_another_hub_does_not_retire_one_of_the_same_name() {
        let table = "[events.mail]\nhub = 'order'\nurl = 'http://localhost/'\nsecret = 'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'";
        let events = |file: &str| {
            Loader::new(Profile::Serve).file("o.toml", file).load().expect("it loads").config.events
        };
        assert!(events(table).names("order", "mail") && !events(table).names("orders", "mail"));
        assert!(
            events(&table.replace("[events.mail]", "[events]\nretired = ['mail']\n[events.mail]"))
                .names("orders", "mail")
        );
    }

    #[test]
    fn headers_are_validated_and_never_printed() {
        let file =
            "[events.grid]\nurl = 'http://localhost/'\nformat = 'EventGrid'\nheaders.Aeg-Sas-Key = 'old'";
        let load = |name: &str, value: &str| {
            let variable = (format!("OUTLAST_EVENTS__GRID__HEADERS__{name}"), value.to_owned());
            Loader::new(Profile::Serve).file("o.toml", file).environment([variable]).load()
        };
        let loaded = load("AEG_SAS_KEY", "hunter2").unwrap();
        let grid = &loaded.config.events.subscriptions[0];
        assert_eq!(grid.format, Format::EventGridTopic);
        assert_eq!(grid.secrets.load(None).unwrap().headers["aeg-sas-key"], "hunter2");
        assert!(!format!("{loaded:?}").contains("hunter2"));
        for (name, value) in [("HOST", "hunter2"), ("KEY", "hunter2\nmore")] {
            assert!(!load(name, value).unwrap_err().to_string().contains("hunter2"));
        }
    }
}
