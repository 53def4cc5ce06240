//! `[oidc]`: the trusted OpenID Connect provider, and the roles of its users.

use std::path::PathBuf;

use engine::catalog::{Role, is_hub_name};

use super::subscriptions::parse_url;
use super::typed::{Read, Tls};
use crate::auth::{ROLES, role_name};

/// `[oidc]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oidc {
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
