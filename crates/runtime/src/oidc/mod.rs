//! Authentication with the JWTs of OpenID Connect providers.
//!
//! Each node caches the provider's keys in memory and verifies tokens locally. Only a token that no cached key
//! verifies waits for the provider. Nothing is replicated, so none of this needs a quorum.

mod claims;
mod client;
mod crypto;
mod keys;
mod names;
mod providers;
mod sign_in;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::catalog::CredentialView;
use engine::time::Timestamp;
use platform::Disk;
use tokio::sync::{Notify, watch};

use self::client::Client;
use self::keys::KeySet;
pub use self::names::person;
pub use self::providers::Providers;
use crate::config::Oidc;
use crate::observe::codes;
use crate::retry::RetryPolicy;
use crate::tasks::Task;

/// Bounds how long a withdrawn key is still trusted.
const REFRESH_EVERY: Duration = Duration::from_secs(5 * 60);
const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(2), Duration::from_secs(15));
/// Minimum pause between fetches, since any caller can present an unknown key.
const REFRESH_PAUSE: Duration = Duration::from_secs(2);
/// How long such a caller waits for the next fetch.
const REFRESH_WAIT: Duration = Duration::from_secs(5);
const CACHED_TOKENS_MAX: usize = 4_096;

/// Why a JWT was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is malformed, unsigned, or not signed with RSA, ECDSA or Ed25519")]
    Malformed,
    #[error("the token's signature matches no key of the OIDC provider")]
    Signature,
    #[error("the token's issuer is not the issuer of [oidc] or of an [oidc.NAME] section")]
    Issuer,
    #[error("the token's audience is not in the `audience` setting of its OIDC provider")]
    Audience,
    #[error("the token lacks iss, aud, exp or the claim named by its OIDC provider's `name_claim` setting")]
    MissingClaim,
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet; check the clocks")]
    NotYetValid,
    #[error("the token has no role: its OIDC provider's `roles` setting maps no value of its `role_claims`")]
    NoRole,
    #[error("the token cannot be checked, because the OIDC provider's keys are unavailable")]
    ProviderUnavailable,
}

impl TokenError {
    /// Whether newer keys might verify the token.
    pub fn needs_keys(self) -> bool {
        matches!(self, Self::Signature | Self::ProviderUnavailable)
    }
}

/// The result of the latest fetch.
#[derive(Debug, Default)]
struct State {
    /// After a failure, the keys from before it.
    keys: Arc<KeySet>,
    failure: Option<String>,
    has_pairwise_names: bool,
    /// By token hash. Saves a signature check on each call, and is dropped with the keys that verified it.
    verified: Mutex<BTreeMap<[u8; 32], Arc<CredentialView>>>,
}

/// The provider of one section of the settings.
#[derive(Debug)]
pub struct Provider {
    config: Oidc,
    client: Client,
    disk: Arc<dyn Disk>,
    state: watch::Sender<Arc<State>>,
    refresh: Notify,
    issues_object_ids: AtomicBool,
}

impl Provider {
    /// `None` if OIDC is not configured. There are no keys until [`Self::follow_keys`] runs.
    fn new(config: &Oidc, disk: &Arc<dyn Disk>) -> Option<Self> {
        let state =
            State { failure: Some("the first request is in progress".to_owned()), ..State::default() };
        Some(Self {
            client: Client::new(config.issuer.as_deref()?),
            config: config.clone(),
            disk: Arc::clone(disk),
            state: watch::Sender::new(Arc::new(state)),
            refresh: Notify::new(),
            issues_object_ids: AtomicBool::new(false),
        })
    }

    fn state(&self) -> Arc<State> {
        Arc::clone(&self.state.borrow())
    }

    /// Whether one person can have several names.
    fn has_pairwise_names(&self) -> bool {
        self.state().has_pairwise_names && !self.issues_object_ids.load(Ordering::Relaxed)
    }

    /// Why the keys could not be fetched, if the latest attempt failed.
    fn failure(&self) -> Option<String> {
        self.state().failure.clone()
    }

    /// Verifies a token with the cached keys.
    fn authenticate(&self, token: &str, now: Timestamp) -> Result<Arc<CredentialView>, TokenError> {
        let (state, hash) = (self.state(), *blake3::hash(token.as_bytes()).as_bytes());
        let verified = || state.verified.lock().unwrap_or_else(PoisonError::into_inner);
        let unexpired = |credential: Arc<CredentialView>| {
            if credential.expires > Some(now) { Ok(credential) } else { Err(TokenError::Expired) }
        };
        if let Some(credential) = verified().get(&hash) {
            return unexpired(Arc::clone(credential));
        }
        let claims = match state.keys.verify(token, &self.config) {
            Err(TokenError::Signature) if state.failure.is_some() => {
                return Err(TokenError::ProviderUnavailable);
            }
            result => result?,
        };
        self.issues_object_ids.fetch_or(claims::object_id(&claims).is_some(), Ordering::Relaxed);
        let credential = unexpired(Arc::new(claims::credential(&claims, &self.config, now)?))?;
        let mut verified = verified();
        if verified.len() >= CACHED_TOKENS_MAX {
            verified.clear();
        }
        verified.insert(hash, Arc::clone(&credential));
        Ok(credential)
    }

    /// Requests a fetch and waits briefly for its result.
    async fn refresh_keys(&self) {
        let mut state = self.state.subscribe();
        self.refresh.notify_one();
        drop(tokio::time::timeout(REFRESH_WAIT, state.changed()).await);
    }

    /// Keeps the keys current until cancelled.
    async fn follow_keys(&self, task: &Task) {
        loop {
            let (keys, has_pairwise_names, failure) = match self.fetch_keys().await {
                Ok((keys, is_pairwise)) => (Arc::new(keys), is_pairwise, None),
                Err(why) => (Arc::clone(&self.state().keys), self.state().has_pairwise_names, Some(why)),
            };
            if failure.is_some() && failure != self.failure() {
                let (code, why) = (codes::OIDC_UNAVAILABLE.id, failure.as_deref());
                tracing::warn!(code, why, "failed to fetch the OIDC provider's keys");
            }
            let interval = if let Some(why) = &failure {
                RETRY.delay(task.failed(why), None)
            } else {
                task.succeeded();
                REFRESH_EVERY
            };
            self.state.send_replace(Arc::new(State {
                keys,
                failure,
                has_pairwise_names,
                verified: Mutex::default(),
            }));
            tokio::time::sleep(REFRESH_PAUSE).await;
            drop(tokio::time::timeout(interval, self.refresh.notified()).await);
        }
    }

    async fn fetch_keys(&self) -> Result<(KeySet, bool), String> {
        let document = self.client.discover().await?;
        let url = self.client.endpoint_in(&document, "jwks_uri")?;
        let jwks = self.client.get(url.as_str()).await?;
        let keys = KeySet::parse(&jwks).ok_or_else(|| format!("{url}: not a JSON Web Key Set"))?;
        Ok((keys, claims::has_pairwise_names(&document, &self.config)))
    }
}
