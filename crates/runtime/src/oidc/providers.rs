//! The set of trusted providers. A token is checked only with the keys and rules of the issuer that it names.

use std::sync::Arc;

use base64_simd::URL_SAFE_NO_PAD;
use engine::catalog::CredentialView;
use engine::time::Timestamp;
use futures_util::future::join_all;
use platform::Disk;
use serde_json::Value;

use super::names::section;
use super::{Provider, TokenError, person};
use crate::config::Config;
use crate::tasks::Supervisor;

/// At least one provider.
#[derive(Debug)]
pub struct Providers(Vec<Arc<Provider>>);

impl Providers {
    /// `None` if OIDC is not configured. There are no keys until [`Self::spawn`] is called.
    pub fn new(config: &Config, disk: &Arc<dyn Disk>) -> Option<Self> {
        let sections = std::iter::once(&config.oidc).chain(&config.named_oidc);
        let all: Vec<_> = sections.filter_map(|it| Provider::new(it, disk)).map(Arc::new).collect();
        (!all.is_empty()).then_some(Self(all))
    }

    /// Keeps each provider's keys current.
    pub fn spawn(&self, tasks: &Supervisor) {
        for provider in &self.0 {
            let name = format!("OIDC keys {}", provider.config.section);
            tasks.spawn(name.trim_end(), provider, |provider, task| async move {
                provider.follow_keys(&task).await
            });
        }
    }

    /// The provider at which users sign in to the explorer.
    pub fn for_explorer(&self) -> &Provider {
        &self.0[0]
    }

    /// Why keys could not be fetched, for each provider whose latest attempt failed.
    pub fn failure(&self) -> Option<String> {
        self.0.iter().filter_map(|it| it.failure()).reduce(|all, next| format!("{all}; {next}"))
    }

    /// Verifies a token with the cached keys.
    pub fn authenticate(&self, token: &str, now: Timestamp) -> Result<Arc<CredentialView>, TokenError> {
        if let [only] = &self.0[..] {
            return only.authenticate(token, now);
        }
        let claims = unverified_claims(token).ok_or(TokenError::Malformed)?;
        let named = self.0.iter().find(|it| it.config.issuer.as_deref() == claims["iss"].as_str());
        named.ok_or(TokenError::Issuer)?.authenticate(token, now)
    }

    /// Requests fresh keys and waits briefly for them.
    pub async fn refresh_keys(&self) {
        join_all(self.0.iter().map(|it| it.refresh_keys())).await;
    }

    /// Why two callers with different names do not count as two people, if so.
    pub fn approval_conflict(&self, requester: &str, approver: &str) -> Option<String> {
        if person(requester)? == person(approver)? {
            return Some("the same person made this request through another OIDC provider".to_owned());
        }
        let has_both =
            |it: &&Arc<Provider>| [requester, approver].map(section) == [it.config.section.as_str(); 2];
        let issuer =
            self.0.iter().find(has_both).filter(|it| it.has_pairwise_names())?.config.issuer.as_ref()?;
        Some(format!(
            "{issuer} gives a person another `sub` in each application; \
             set its name_claim to a claim that is the same in all of a person's tokens"
        ))
    }
}

fn unverified_claims(token: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode_to_vec(token.split('.').nth(1)?).ok()?).ok()
}
