//! Verifies JWTs with the keys that their issuers publish, and caches those keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::{BootTime, WallTime};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

use crate::claims::Claims;
use crate::error::{OidcError, Refusal, quoted};
use crate::fetch::Fetcher;
use crate::jwt::{Jwt, Key};
use crate::kubernetes::OwnCluster;

/// The age at which keys are fetched again. A key that its issuer has withdrawn works for at most this long.
pub(crate) const FRESH_MS: u64 = 5 * 60_000;

/// The age up to which keys are used while their issuer does not answer.
pub(crate) const USABLE_MS: u64 = 60 * 60_000;

/// The minimum time between two fetches from one issuer that unauthenticated callers can cause.
pub(crate) const PAUSE_MS: u64 = 5_000;

/// The maximum number of keys of one issuer. A JWT that names no key is tried with each.
const KEYS_MAX: usize = 64;

/// The readings of the two clocks that a verification needs.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The clock for the age of cached keys.
    pub boot_time: BootTime,
    /// The clock for the times in a JWT.
    pub wall_time: WallTime,
}

/// The discovery document of an issuer. An issuer at which nobody signs in has no endpoints.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Metadata {
    issuer: String,
    jwks_uri: String,
    pub(crate) authorization_endpoint: Option<String>,
    pub(crate) token_endpoint: Option<String>,
    pub(crate) userinfo_endpoint: Option<String>,
    pub(crate) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The public keys of an issuer, which it publishes as a JWK set.
#[derive(Debug, Deserialize)]
#[serde(from = "JwkSet")]
pub struct KeySet(Vec<Key>);

#[derive(Deserialize)]
struct JwkSet {
    keys: Vec<Value>,
}

impl From<JwkSet> for KeySet {
    fn from(set: JwkSet) -> Self {
        Self(set.keys.into_iter().filter_map(Key::parse).take(KEYS_MAX).collect())
    }
}

impl KeySet {
    /// Parses a JWK set that an administrator has supplied. Returns `None` unless it has a key for signatures.
    pub fn parse(json: &str) -> Option<Self> {
        serde_json::from_str(json).ok().filter(|set: &Self| !set.0.is_empty())
    }

    /// Like [`Issuers::verify`], for an issuer that has these keys and that the node cannot call.
    ///
    /// # Errors
    /// Fails if the JWT is not valid.
    pub fn verify(&self, jwt: &Jwt<'_>, issuer: &str, audiences: &[&str], now: WallTime) -> Result<Claims, OidcError> {
        if jwt.alleged_issuer() != issuer {
            return Err(Refusal::untrusted(jwt).into());
        }
        check_claims(jwt.signed_claims(&self.0)?, audiences, now)
    }
}

/// The documents of an issuer at one time.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) metadata: Metadata,
    keys: Vec<Key>,
    fetched_at: BootTime,
}

/// The state of one issuer.
#[derive(Debug, Default)]
struct Cached {
    /// The result of the last successful fetch.
    published: Mutex<Option<Arc<Published>>>,
    /// The last fetch that ran to its end. The lock is held during a fetch, so that only one runs at a time.
    last_fetch: tokio::sync::Mutex<Option<Fetch>>,
}

#[derive(Debug)]
struct Fetch {
    began_at: BootTime,
    result: Result<Arc<Published>, OidcError>,
}

/// The issuers that this node has dealt with.
#[derive(Debug, Default)]
pub struct Issuers {
    pub(crate) fetcher: Fetcher,
    own_cluster: Option<OwnCluster>,
    by_url: Mutex<BTreeMap<String, Arc<Cached>>>,
}

impl Issuers {
    /// Creates the cache for a node in Kubernetes. The keys of `cluster`'s own issuer are fetched from its API server.
    pub fn in_kubernetes(cluster: OwnCluster) -> Self {
        Self { own_cluster: Some(cluster), ..Self::default() }
    }

    /// Verifies that `issuer` has signed a JWT for one of the `audiences`, and that the JWT is valid now.
    ///
    /// The node calls `issuer`, so that URL must come from an administrator and never from the JWT alone.
    ///
    /// # Errors
    /// Fails if the JWT is not valid, or if the issuer's keys are needed and cannot be fetched.
    pub async fn verify(
        &self,
        jwt: &Jwt<'_>,
        issuer: &str,
        audiences: &[&str],
        now: Moment,
    ) -> Result<Claims, OidcError> {
        self.verify_with_pause(jwt, issuer, audiences, now, PAUSE_MS).await
    }

    /// Like [`Self::verify`]. An unknown key causes a fetch, unless the last fetch began within `pause_ms`.
    pub(crate) async fn verify_with_pause(
        &self,
        jwt: &Jwt<'_>,
        issuer: &str,
        audiences: &[&str],
        now: Moment,
        pause_ms: u64,
    ) -> Result<Claims, OidcError> {
        if jwt.alleged_issuer() != issuer {
            return Err(Refusal::untrusted(jwt).into());
        }
        let claims = match jwt.signed_claims(&self.published(issuer, now.boot_time).await?.keys) {
            // The issuer may have a new key, under a new ID or under the old one.
            Err(Refusal::UnknownKey(_) | Refusal::Signature) => {
                jwt.signed_claims(&self.refresh(issuer, now.boot_time, pause_ms).await?.keys)?
            }
            checked => checked?,
        };
        check_claims(claims, audiences, now.wall_time)
    }

    /// Returns the documents of an issuer, from the cache if they are fresh or the issuer does not answer.
    pub(crate) async fn published(&self, issuer: &str, now: BootTime) -> Result<Arc<Published>, OidcError> {
        let cached = self.cached(issuer, now);
        let Some(usable) = cached.usable(now) else {
            return self.refresh(issuer, now, PAUSE_MS).await;
        };
        // If a fetch is already running, use the cached keys, so that only one caller waits for an issuer that hangs.
        if now.ms_since(usable.fetched_at) < FRESH_MS || cached.last_fetch.try_lock().is_err() {
            return Ok(usable);
        }
        Ok(self.refresh(issuer, now, PAUSE_MS).await.unwrap_or(usable))
    }

    /// Fetches the documents of an issuer, or returns the result of a fetch that began within `pause_ms`.
    async fn refresh(&self, issuer: &str, now: BootTime, pause_ms: u64) -> Result<Arc<Published>, OidcError> {
        let cached = self.cached(issuer, now);
        let mut last_fetch = cached.last_fetch.lock().await;
        if let Some(recent) = last_fetch.as_ref().filter(|fetch| now.ms_since(fetch.began_at) < pause_ms) {
            return recent.result.clone();
        }
        let result = self.fetch(issuer, now).await;
        match &result {
            Ok(published) => *cached.published.lock() = Some(Arc::clone(published)),
            Err(error) => tracing::warn!(issuer, %error, "failed to fetch the keys of an issuer"),
        }
        *last_fetch = Some(Fetch { began_at: now, result: result.clone() });
        result
    }

    async fn fetch(&self, issuer: &str, now: BootTime) -> Result<Arc<Published>, OidcError> {
        if let Some(cluster) = &self.own_cluster
            && cluster.issuer().await.as_deref() == Some(issuer)
        {
            let KeySet(keys) = cluster.keys().await?;
            return Ok(Arc::new(Published { metadata: Metadata::default(), keys, fetched_at: now }));
        }
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let metadata: Metadata = self.fetcher.get(&url).await?;
        if metadata.issuer != issuer {
            let own_name = quoted(&metadata.issuer);
            return Err(OidcError::Unavailable(format!("the issuer calls itself {own_name}, not {issuer:?}")));
        }
        let KeySet(keys) = self.fetcher.get(&metadata.jwks_uri).await?;
        Ok(Arc::new(Published { metadata, keys, fetched_at: now }))
    }

    /// Returns the state of an issuer. A new issuer displaces those that have not been called for an hour.
    fn cached(&self, issuer: &str, now: BootTime) -> Arc<Cached> {
        let mut by_url = self.by_url.lock();
        if !by_url.contains_key(issuer) {
            by_url.retain(|_, cached| Arc::strong_count(cached) > 1 || cached.is_recent(now));
        }
        Arc::clone(by_url.entry(issuer.to_owned()).or_default())
    }
}

/// Checks the audience, the subject and the times of signed claims.
fn check_claims(claims: Claims, audiences: &[&str], now: WallTime) -> Result<Claims, OidcError> {
    if !audiences.iter().any(|audience| claims.has("aud", audience)) {
        let audience = claims.get("aud").ok_or(Refusal::Claim("aud"))?;
        let audience = audience.as_str().map_or_else(|| audience.to_string(), str::to_owned);
        return Err(Refusal::Audience(quoted(&audience)).into());
    }
    if claims.subject().is_empty() {
        return Err(Refusal::Claim("sub").into());
    }
    claims.check_time(now)?;
    Ok(claims)
}

impl Cached {
    fn usable(&self, now: BootTime) -> Option<Arc<Published>> {
        self.published.lock().clone().filter(|published| now.ms_since(published.fetched_at) < USABLE_MS)
    }

    fn is_recent(&self, now: BootTime) -> bool {
        let is_recent = |fetch: &Fetch| now.ms_since(fetch.began_at) < USABLE_MS;
        self.last_fetch.try_lock().is_ok_and(|last| last.as_ref().is_some_and(is_recent))
    }
}

impl Refusal {
    /// Returns the refusal of a JWT whose issuer is not trusted.
    pub fn untrusted(jwt: &Jwt<'_>) -> Self {
        Self::Issuer(quoted(jwt.alleged_issuer()))
    }
}
