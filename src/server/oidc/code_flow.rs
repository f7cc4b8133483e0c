//! The authorization code flow with PKCE.
//!
//! The browser keeps one secret, from which the state, the nonce and the PKCE verifier derive. Any node can therefore
//! finish a sign-in that another has begun, and a sign-in that is never finished costs nothing.

use ampora_base::config::{OidcSection, Secret};
use ampora_time::BootTime;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::{Method, RequestBuilder, header};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::claims::Claims;
use crate::error::{OidcError, Refusal, quoted};
use crate::fetch::protected_url;
use crate::issuers::{Issuers, Metadata, Moment};
use crate::jwt::Jwt;

/// The page of the dashboard to which the provider sends the browser back.
const CALLBACK_PATH: &str = "/sign-in/callback";

/// The minimum length of the secret of an attempt.
const SECRET_BYTES_MIN: usize = 32;

/// One sign-in, identified by a random secret that only its browser has.
#[derive(Clone, Copy)]
pub struct Attempt<'a> {
    /// At least 256 random bits, as text.
    pub secret: &'a str,
}

impl Attempt<'_> {
    /// Checks the parameters with which the provider has sent the browser back, and returns the code.
    ///
    /// # Errors
    /// Fails if they belong to another attempt, or if the provider has not signed the person in.
    pub fn code<'a>(self, state: &str, code: Option<&'a str>, error: Option<&str>) -> Result<&'a str, Refusal> {
        // A browser that has begun no sign-in sends no secret. Anybody could compute the state for an empty secret.
        if self.secret.len() < SECRET_BYTES_MIN || state != self.derive("state") {
            return Err(Refusal::State);
        }
        match code {
            Some(code) if error.is_none() => Ok(code),
            Some(_) | None => Err(Refusal::Denied(quoted(error.unwrap_or_default()))),
        }
    }

    fn derive(self, purpose: &str) -> String {
        digest(&format!("{purpose}:{}", self.secret))
    }
}

fn digest(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

/// This cluster as a client of the identity provider.
#[derive(Clone, Debug)]
pub struct RelyingParty {
    /// The URL of the provider.
    pub issuer: String,
    /// The ID of the client.
    pub client_id: String,
    client_secret: Option<Secret<String>>,
    /// The scopes, separated by spaces.
    scope: String,
    redirect_uri: String,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: String,
}

impl RelyingParty {
    /// Creates the client for the dashboard at `public_url`. Returns `None` if no provider is configured.
    pub fn new(oidc: &OidcSection, public_url: &str) -> Option<Self> {
        let scopes = oidc.scopes.iter().flat_map(|scopes| scopes.split_whitespace());
        let scopes: Vec<_> = ["openid"].into_iter().chain(scopes.filter(|scope| *scope != "openid")).collect();
        Some(Self {
            issuer: oidc.issuer.clone()?,
            client_id: oidc.client_id.clone()?,
            client_secret: oidc.client_secret.clone(),
            scope: scopes.join(" "),
            redirect_uri: format!("{public_url}{CALLBACK_PATH}"),
        })
    }

    /// Returns the authorization URL to which the browser is sent for an attempt.
    ///
    /// # Errors
    /// Fails if the provider's documents are needed and cannot be fetched.
    pub async fn begin(&self, issuers: &Issuers, attempt: Attempt<'_>, now: BootTime) -> Result<Url, OidcError> {
        let published = issuers.published(&self.issuer, now).await?;
        let mut url = protected_url(required(published.metadata.authorization_endpoint.as_deref())?)?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", &self.redirect_uri),
            ("scope", &self.scope),
            ("state", &attempt.derive("state")),
            ("nonce", &attempt.derive("nonce")),
            ("code_challenge", &digest(&attempt.derive("verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url)
    }

    /// Redeems the code of an attempt, and returns the claims of the person.
    ///
    /// # Errors
    /// Fails if the provider does not answer or refuses the code, or if its ID token is not valid for this attempt.
    pub async fn finish(
        &self,
        issuers: &Issuers,
        attempt: Attempt<'_>,
        code: &str,
        now: Moment,
    ) -> Result<Claims, OidcError> {
        let published = issuers.published(&self.issuer, now.boot_time).await?;
        let tokens = self.redeem(issuers, &published.metadata, attempt, code).await?;
        // The token comes from the provider itself, so an unknown key may cause a fetch without the usual pause.
        let jwt = Jwt::parse(&tokens.id_token)?;
        let mut claims = issuers.verify_with_pause(&jwt, &self.issuer, &[&self.client_id], now, 0).await?;
        if let Some(party) = claims.text("azp").filter(|party| *party != self.client_id) {
            return Err(Refusal::Audience(quoted(party)).into());
        }
        if claims.text("nonce") != Some(&attempt.derive("nonce")) {
            return Err(Refusal::Nonce.into());
        }
        if let Some(endpoint) = &published.metadata.userinfo_endpoint {
            match user_info(issuers, endpoint, &tokens.access_token).await {
                Ok(more) if more.subject() == claims.subject() => claims.complete_with(more),
                Ok(_) => return Err(Refusal::Claim("sub").into()),
                Err(error) => tracing::warn!(%error, "a sign-in continues with only the claims of the ID token"),
            }
        }
        Ok(claims)
    }

    async fn redeem(
        &self,
        issuers: &Issuers,
        metadata: &Metadata,
        attempt: Attempt<'_>,
        code: &str,
    ) -> Result<Tokens, OidcError> {
        let endpoint = required(metadata.token_endpoint.as_deref())?;
        let complete = |request| self.token_request(request, metadata, attempt, code);
        let answer = issuers.fetcher.call(Method::POST, endpoint, complete).await?;
        if !answer.status.is_client_error() {
            return answer.json();
        }
        let body = serde_json::from_slice::<Value>(&answer.body).unwrap_or_default();
        match body["error"].as_str() {
            Some(error @ "invalid_grant") => Err(Refusal::Code(quoted(error)).into()),
            Some(error) => Err(OidcError::Unavailable(format!(
                "the provider refused this client with the error {}; check `oidc.client_id` and its secret",
                quoted(error)
            ))),
            None => answer.json(),
        }
    }

    /// Adds the form and the client's credentials. These use HTTP Basic if the provider supports it, or else the form.
    fn token_request(
        &self,
        request: RequestBuilder,
        metadata: &Metadata,
        attempt: Attempt<'_>,
        code: &str,
    ) -> RequestBuilder {
        let mut form = Serializer::new(String::new());
        form.extend_pairs([
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.redirect_uri),
            ("code_verifier", &attempt.derive("verifier")),
        ]);
        let request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        let offers_header = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        match self.client_secret.as_ref().map(Secret::expose) {
            Some(secret) if offers_header => {
                request.basic_auth(encoded(&self.client_id), Some(encoded(secret))).body(form.finish())
            }
            secret => {
                form.append_pair("client_id", &self.client_id);
                request.body(form.extend_pairs(secret.map(|secret| ("client_secret", secret))).finish())
            }
        }
    }
}

/// Fetches the claims that many providers leave out of an ID token, such as groups.
async fn user_info(issuers: &Issuers, endpoint: &str, access_token: &str) -> Result<Claims, OidcError> {
    let answer = issuers.fetcher.call(Method::GET, endpoint, |request| request.bearer_auth(access_token)).await?;
    answer.json().map(Claims::new)
}

fn required(endpoint: Option<&str>) -> Result<&str, OidcError> {
    endpoint.ok_or_else(|| OidcError::Unavailable("the issuer publishes no endpoints for signing in".to_owned()))
}
