//! `[oidc]` and `[oidc.NAME]`: the trusted OpenID Connect providers, and the roles of their users.

use std::collections::BTreeMap;
use std::path::PathBuf;

use engine::catalog::{Role, is_hub_name};

use super::load::Origin;
use super::problem::Problem;
use super::settings::{Profile, SETTINGS};
use super::subscriptions::{Fields, parse_url};
use super::typed::{Config, Read, Tls};
use super::value::Value;
use crate::auth::{ROLES, role_name};
use crate::observe::codes;

/// The settings of `[oidc.NAME]`. The explorer signs in only through `[oidc]`.
const FIELDS: [&str; 6] = ["issuer", "audience", "role_claims", "roles", "name_claim", "app_claim"];
/// Leaves room for the caller in a name of 64 bytes.
const SECTION_BYTES_MAX: usize = 12;

/// `[oidc]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oidc {
    /// The `NAME` of `[oidc.NAME]`; empty for `[oidc]`.
    pub section: String,
    /// `oidc.issuer`
    pub issuer: Option<String>,
    /// `oidc.audience`
    pub audience: Vec<String>,
    /// `oidc.role_claims`
    pub role_claims: Vec<String>,
    /// `oidc.roles`
    pub roles: Vec<String>,
    /// `oidc.name_claim`
    pub name_claim: String,
    /// `oidc.app_claim`
    pub app_claim: Option<String>,
    /// `oidc.explorer_client_id`
    pub client_id: Option<String>,
    /// `oidc.explorer_secret_file`
    pub secret_file: Option<PathBuf>,
    /// `oidc.explorer_redirect_url`
    pub redirect_url: String,
    /// `oidc.explorer_scopes`
    pub scopes: Vec<String>,
}

/// An entry of `oidc.roles`: `VALUE=ROLE` or `VALUE=ROLE@HUB`.
#[derive(Debug)]
pub struct RoleRule<'a> {
    pub value: &'a str,
    pub role: Role,
    pub hub: Option<&'a str>,
}

impl<'a> RoleRule<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (value, grant) = text.rsplit_once('=')?;
        let (role, hub) = grant.split_once('@').map_or((grant, None), |(role, hub)| (role, Some(hub.trim())));
        let role = ROLES.into_iter().find(|it| api::is_keyword(role, role_name(*it)))?;
        let value = value.trim();
        (!value.is_empty() && hub.is_none_or(is_hub_name)).then_some(Self { value, role, hub })
    }
}

impl Oidc {
    pub(super) fn read(read: &Read<'_>) -> Self {
        let optional = |key| Some(read.text(key)).filter(|text| text != "none");
        Self {
            section: String::new(),
            issuer: optional("oidc.issuer"),
            audience: read.texts("oidc.audience"),
            role_claims: read.texts("oidc.role_claims"),
            roles: read.texts("oidc.roles"),
            name_claim: read.text("oidc.name_claim"),
            app_claim: optional("oidc.app_claim"),
            client_id: optional("oidc.explorer_client_id"),
            secret_file: read.file("oidc.explorer_secret_file"),
            redirect_url: read.text("oidc.explorer_redirect_url"),
            scopes: read.texts("oidc.explorer_scopes"),
        }
    }

    pub fn rules(&self) -> impl Iterator<Item = RoleRule<'_>> {
        self.roles.iter().filter_map(|text| RoleRule::parse(text))
    }

    /// The first invalid setting and the reason.
    pub(super) fn complaint(&self, tls: Option<&Tls>) -> Option<(&'static str, String)> {
        if let Some(rule) = self.roles.iter().find(|text| RoleRule::parse(text).is_none()) {
            let roles = ROLES.map(role_name).join(", ");
            return Some((
                "oidc.roles",
                format!("{rule:?} is not VALUE=ROLE or VALUE=ROLE@HUB; roles: {roles}"),
            ));
        }
        let has_audience = !self.audience.is_empty() || self.client_id.is_some();
        let is_callback =
            self.redirect_url.starts_with("https://") && self.redirect_url.ends_with("/sso-callback");
        let (key, why) = match self.issuer.as_deref().map(parse_url) {
            None if has_audience || !self.roles.is_empty() => {
                ("oidc.issuer", "is required by the other oidc settings")
            }
            Some(Err(why)) => ("oidc.issuer", why),
            Some(_) if tls.is_none() => {
                ("oidc.issuer", "only TLS listeners check tokens; set tls.certificate and tls.key")
            }
            Some(_) if !has_audience => {
                ("oidc.audience", "is required, so that other services' tokens are rejected")
            }
            Some(_) if self.roles.is_empty() => ("oidc.roles", "needs a rule such as `sre=operator`"),
            Some(_) if self.client_id.is_some() && !is_callback => {
                ("oidc.explorer_redirect_url", "must look like https://HOST/ui/sso-callback")
            }
            Some(_) | None => return None,
        };
        Some((key, why.to_owned()))
    }
}

/// Splits a key of `[oidc.NAME]` into the name and the field.
pub(super) fn split(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix("oidc.")?.split_once('.')
}

/// Adds the provider of an `[oidc.NAME]` section. It inherits nothing from `[oidc]`, least of all its roles.
pub(super) fn add_section(config: &mut Config, name: &str, fields: &Fields) -> Result<(), Problem> {
    let wrong = |key: &str, why: String| {
        let field = key.trim_start_matches("oidc.");
        let place = fields.get(field).or(fields.values().next()).map(|(_, origin)| origin.to_string());
        let detail = format!("oidc.{name}.{field}: {why}");
        Problem { code: &codes::CONFIG_VALUE, place: place.unwrap_or_default(), detail }
    };
    if let Some(field) = fields.keys().find(|it| !FIELDS.contains(&it.as_str())) {
        return Err(wrong(field, format!("unknown setting; allowed: {}", FIELDS.join(", "))));
    }
    if !(1..=SECTION_BYTES_MAX).contains(&name.len())
        || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    {
        return Err(wrong(
            "issuer",
            format!("name the section with at most {SECTION_BYTES_MAX} letters, digits, `-` or `_`"),
        ));
    }
    let mut values = BTreeMap::new();
    for setting in SETTINGS {
        let Some(field) = setting.key.strip_prefix("oidc.") else { continue };
        let value = match fields.get(field) {
            Some((Ok(text), _)) => Value::parse(setting.kind, text),
            Some((Err(what), _)) => Err(format!("{what} is not a valid value")),
            None => Value::parse(setting.kind, setting.default_for(Profile::Serve)),
        };
        values.insert(setting.key, (value.map_err(|why| wrong(field, why))?, Origin::Default));
    }
    let provider = Oidc { section: name.to_owned(), ..Oidc::read(&Read(&values)) };
    if let Some((key, why)) = provider.complaint(config.tls.as_ref()) {
        return Err(wrong(key, why));
    }
    if provider.issuer.is_none()
        || config.named_oidc.iter().chain([&config.oidc]).any(|it| it.issuer == provider.issuer)
    {
        return Err(wrong("issuer", "each section needs an issuer of its own".to_owned()));
    }
    config.named_oidc.push(provider);
    Ok(())
}
