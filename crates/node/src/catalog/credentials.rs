//! This node's cache of the cluster's credentials.
//!
//! If the catalog is unreachable the node keeps using the cache, also after a restart, so a control
//! plane outage stops no work. It refreshes every two seconds and on every catalog change
//! notification, so revocation is prompt. New credentials work immediately, because a cache miss
//! queries the catalog.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use engine::catalog::{self, CredentialView};
use engine::time::Timestamp;
use futures_util::future::join;
use partition::messages::Unavailable;
use platform::Clock;
use runtime::oidc::{Providers, TokenError};
use runtime::tasks::{Supervisor, Task};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::sync::{Mutex, watch};
use webpki::EndEntityCert;

use crate::catalog::CatalogClient;
use crate::catalog::catalog_cache::CacheFileState;
use crate::time::TrustedTime;

/// Makes tokens recognisable to people and secret scanners.
pub const TOKEN_PREFIX: &str = "olt_";
/// The refresh interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum delay before unknown credentials trigger another refresh, since any caller can present
/// them.
const MISS_REFRESH_DELAY: Duration = Duration::from_millis(50);
/// How long a caller with unknown credentials waits for that refresh.
const MISS_REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// Length of the hash prefix used for lookup. The full hash is compared afterwards.
const PLACE_BYTES: usize = 8;

/// Why authentication failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// Credentials have not been loaded from the catalog yet.
    #[error("this node has not loaded the cluster's credentials yet")]
    NotReady,
    /// The caller presented no credentials.
    #[error("the request has no credentials")]
    Missing,
    /// A request without credentials reached a loopback listener through a proxy.
    #[error("the request was forwarded by a proxy and has no credentials")]
    Forwarded,
    /// A request without credentials reached a loopback listener that does not trust its user.
    #[error("the request has no credentials, and this node trusts only its own user and root without them")]
    UntrustedUser,
    /// No credential matches.
    #[error("unknown token or certificate; it may have been revoked")]
    Unknown,
    /// The credential has expired.
    #[error("the credential has expired")]
    Expired,
    /// An OIDC token was not accepted.
    #[error(transparent)]
    Oidc(TokenError),
}

/// When a node starts to refresh its credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refresh {
    /// At startup.
    FromStart,
    /// With the first [`Access::catch_up`], on a node whose callers need no credentials.
    OnFirstUse,
}

/// The hash that is stored instead of the token.
pub fn token_hash(token: &str) -> [u8; 32] {
    *blake3::hash(token.as_bytes()).as_bytes()
}

/// Where [`Access`] reads the credentials, and the time by which they expire.
#[derive(Debug)]
pub struct CredentialSource {
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) catalog: Arc<CatalogClient>,
}

/// The credential cache against which callers are authenticated.
#[derive(Debug, Default)]
pub struct Access {
    known: watch::Sender<Option<Arc<Credentials>>>,
    /// The credentials of this node's hosted processes. No other node accepts them.
    local: watch::Sender<Vec<Arc<CredentialView>>>,
    /// Serialises refreshes, so that an older result never overwrites a newer one in memory or on
    /// disk.
    asks: Mutex<CacheFileState>,
    /// Counts cache misses, each of which may be a new credential.
    cache_misses: watch::Sender<u64>,
    /// How many of those misses a later refresh has covered.
    settled: watch::Sender<u64>,
    /// The node's clock, so that credentials expire in cluster time. A held time would keep expired ones valid.
    pub clock: OnceLock<Arc<dyn Clock>>,
    /// Set at startup if OIDC is configured.
    pub oidc: OnceLock<Providers>,
}

#[derive(Debug, PartialEq, Eq)]
struct Credentials {
    by_token: BTreeMap<[u8; PLACE_BYTES], Arc<CredentialView>>,
    by_certificate: Vec<Arc<CredentialView>>,
}

impl Credentials {
    fn of(credentials: Vec<CredentialView>) -> Self {
        let mut new = Self { by_token: BTreeMap::new(), by_certificate: Vec::new() };
        for credential in credentials.into_iter().map(Arc::new) {
            match credential.secret_hash.first_chunk() {
                Some(place) => drop(new.by_token.insert(*place, credential)),
                None => new.by_certificate.push(credential),
            }
        }
        new
    }
}

/// A credential that exists only in this node's memory. Dropping it revokes it.
#[derive(Debug)]
pub struct LocalCredential {
    access: Arc<Access>,
    credential: Arc<CredentialView>,
}

impl Drop for LocalCredential {
    fn drop(&mut self) {
        self.access.local.send_modify(|all| all.retain(|it| *it != self.credential));
    }
}

impl Access {
    pub fn add_local(self: &Arc<Self>, credential: CredentialView) -> LocalCredential {
        let credential = Arc::new(credential);
        self.local.send_modify(|all| all.push(Arc::clone(&credential)));
        LocalCredential { access: Arc::clone(self), credential }
    }

    /// Replaces the cached credentials.
    pub fn learn(&self, credentials: Vec<CredentialView>) {
        let new = Credentials::of(credentials);
        // Wake streams only on a change.
        self.known.send_if_modified(|known| {
            let is_new = known.as_deref() != Some(&new);
            if is_new {
                *known = Some(Arc::new(new));
            }
            is_new
        });
    }

    /// Refreshes the cache from the catalog.
    pub async fn submit(&self, source: &CredentialSource) -> Result<(), Unavailable> {
        self.clock.get_or_init(|| source.time.clock_within(Duration::MAX));
        self.learn_from(source.catalog.unless_older(source.catalog.credentials()), |on_disk, now| {
            source.catalog.cache_credentials(on_disk, now)
        })
        .await
    }

    async fn learn_from(
        &self,
        pending: impl Future<Output = Result<Vec<CredentialView>, Unavailable>>,
        keep: impl FnOnce(&mut CacheFileState, &[CredentialView]),
    ) -> Result<(), Unavailable> {
        let mut on_disk = self.asks.lock().await;
        let credentials = pending.await?;
        self.learn(credentials.clone());
        keep(&mut on_disk, &credentials);
        Ok(())
    }

    /// Changes credentials, with immediate effect on this node and shortly after on the others.
    pub async fn change(
        &self,
        source: &CredentialSource,
        command: catalog::Command,
    ) -> Result<catalog::Reply, Unavailable> {
        let reply = source.catalog.propose(command).await?;
        if reply == catalog::Reply::Noted {
            source.catalog.announce_change();
            // The change is committed regardless, and `follow` retries the refresh.
            let _not_yet_here = self.submit(source).await;
        }
        Ok(reply)
    }

    /// Waits until credentials created earlier through any node are cached, or the catalog fails to
    /// respond.
    pub async fn catch_up(&self) {
        self.cache_misses.send_modify(|count| *count += 1);
        let (invalidations, mut settled) = (*self.cache_misses.borrow(), self.settled.subscribe());
        drop(
            tokio::time::timeout(MISS_REFRESH_TIMEOUT, settled.wait_for(|settled| *settled >= invalidations))
                .await,
        );
    }

    /// Whether a [`Self::catch_up`] has been served, so that the cache is kept current from now on.
    pub fn has_caught_up(&self) -> bool {
        *self.settled.borrow() > 0
    }

    /// Starts keeping the credentials current.
    pub fn spawn(self: &Arc<Self>, source: &Arc<CredentialSource>, tasks: &Supervisor, start: Refresh) {
        let context = (Arc::clone(self), Arc::clone(source));
        tasks.spawn("credentials", &context, move |(access, source), task| async move {
            if start == Refresh::OnFirstUse {
                drop(access.cache_misses.subscribe().wait_for(|misses| *misses > 0).await);
            }
            access.follow(&source, &task).await
        });
    }

    async fn follow(&self, source: &CredentialSource, task: &Task) {
        let (mut moved, mut invalidations) = (source.catalog.watch(), self.cache_misses.subscribe());
        let following = async {
            loop {
                let before = *invalidations.borrow_and_update();
                source.catalog.report_attempt(task, &self.submit(source).await);
                self.settled.send_replace(before);
                let invalidated = async {
                    tokio::time::sleep(MISS_REFRESH_DELAY).await;
                    invalidations.changed().await
                };
                // Either event triggers a refresh.
                tokio::select! {
                    biased;
                    _moved = tokio::time::timeout(REFRESH_INTERVAL, moved.next_layout()) => {}
                    _doubted = invalidated => {}
                }
            }
        };
        let load_cached = async {
            if let Some(kept) = source.catalog.cached_credentials().await {
                // A refresh may have completed meanwhile.
                self.known.send_modify(|known| {
                    known.get_or_insert_with(|| Arc::new(Credentials::of(kept)));
                });
            }
        };
        join(following, load_cached).await;
    }

    /// Looks up a token's credential, comparing the full hash in constant time.
    pub fn by_token(&self, token: &str, now: Timestamp) -> Result<Arc<CredentialView>, AuthError> {
        // Local tokens contain no dot.
        if let Some(provider) = self.oidc.get().filter(|_| token.contains('.')) {
            return provider.authenticate(token, now).map_err(AuthError::Oidc);
        }
        let hash = blake3::hash(token.as_bytes());
        if let Some(local) = self.local.borrow().iter().find(|it| hash == *it.secret_hash.as_ref()) {
            return Ok(Arc::clone(local));
        }
        let known = self.known.borrow();
        let known = known.as_ref().ok_or(AuthError::NotReady)?;
        let place = hash.as_bytes().first_chunk().ok_or(AuthError::Unknown)?;
        let found = known.by_token.get(place).filter(|found| hash == *found.secret_hash.as_ref());
        in_time(found.ok_or(AuthError::Unknown)?, now)
    }

    /// The first credential, by name, that the certificate names. The TLS handshake has verified
    /// the CA.
    pub fn by_certificate(
        &self,
        certificate: &CertificateDer<'_>,
        now: Timestamp,
    ) -> Result<Arc<CredentialView>, AuthError> {
        let known = self.known.borrow();
        let known = known.as_ref().ok_or(AuthError::NotReady)?;
        let parsed = EndEntityCert::try_from(certificate).map_err(|_| AuthError::Unknown)?;
        let names = |credential: &&Arc<CredentialView>| has_name(&parsed, &credential.name);
        in_time(known.by_certificate.iter().find(names).ok_or(AuthError::Unknown)?, now)
    }

    /// Waits until `credential` is revoked or replaced.
    pub async fn until_revoked(&self, credential: &CredentialView) {
        if !credential.oidc_grants.is_empty() {
            // A JWT can only expire.
            return std::future::pending().await;
        }
        drop(self.local.subscribe().wait_for(|local| local.iter().all(|it| **it != *credential)).await);
        let is_gone = |known: &Option<Arc<Credentials>>| {
            known.as_ref().is_some_and(|known| {
                let mut all = known.by_token.values().chain(&known.by_certificate);
                !all.any(|found| **found == *credential)
            })
        };
        // The sender lives as long as the listeners do.
        drop(self.known.subscribe().wait_for(is_gone).await);
    }
}

/// Wildcards never match: `*.example.com` must not authenticate as `admin.example.com`.
fn has_name(certificate: &EndEntityCert<'_>, name: &str) -> bool {
    match ServerName::try_from(name) {
        Ok(ServerName::DnsName(_)) => {
            certificate.valid_dns_names().any(|own| own.eq_ignore_ascii_case(name.trim_end_matches('.')))
        }
        Ok(address) => certificate.verify_is_valid_for_subject_name(&address).is_ok(),
        Err(_) => false,
    }
}

fn in_time(found: &Arc<CredentialView>, now: Timestamp) -> Result<Arc<CredentialView>, AuthError> {
    if found.expires.is_some_and(|expires| expires <= now) {
        return Err(AuthError::Expired);
    }
    Ok(Arc::clone(found))
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn late_refresh_does_not_restore_a_revoked_credential() {
        let ann = CredentialView {
            app: String::new(),
            name: "ann".to_owned(),
            secret_hash: token_hash("ann").to_vec().into(),
            roles: Vec::new(),
            hubs: Vec::new(),
            expires: None,
            created: Timestamp::ZERO,
            oidc_grants: Vec::new(),
        };
        let (access, (answer, late)) = (Access::default(), oneshot::channel());
        let before = access.learn_from(async { Ok(late.await.expect("it is answered")) }, |_, _| {});
        let after = access.learn_from(async { Ok(Vec::new()) }, |_, _| {});
        let (before, after, ()) =
            tokio::join!(before, after, async { answer.send(vec![ann]).expect("it waits") });
        assert_eq!((before, after), (Ok(()), Ok(())));
        assert_eq!(access.by_token("ann", Timestamp::ZERO), Err(AuthError::Unknown));
    }

    #[test]
    fn certificate_matches_only_its_literal_names() {
        let names = ["*.corp.example", "shop.example", "10.0.0.1"].map(str::to_owned);
        let created = rcgen::generate_simple_self_signed(names).expect("a certificate");
        let certificate = EndEntityCert::try_from(created.cert.der()).expect("it can be read");
        let has = ["admin.corp.example", "Shop.example", "10.0.0.1", "10.0.0.2"]
            .map(|name| has_name(&certificate, name));
        assert_eq!(has, [false, true, true, false]);
    }
}
