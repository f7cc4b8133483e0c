//! Calls an issuer over HTTP, within limits of time and size.

use std::error::Error;
use std::sync::OnceLock;
use std::time::Duration;

use ampora_base::config::is_https_or_loopback;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder, StatusCode, header, redirect};
use serde::de::DeserializeOwned;
use url::Url;

use crate::error::{OidcError, quoted};

/// The time for one call, including the body of its answer.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The maximum size of an answer.
const BODY_BYTES_MAX: usize = 512 * 1024;

/// The value of the `Accept` header. Kubernetes refuses a request for its keys without the second type.
const ACCEPTED: &str = "application/json, application/jwk-set+json";

/// An HTTP client that trusts the system's certificate authorities and follows no redirect. It is built on first use,
/// because a node that calls no issuer needs no authorities.
#[derive(Debug, Default)]
pub(crate) struct Fetcher(OnceLock<Client>);

/// The answer to a call.
pub(crate) struct Answer {
    url: Url,
    pub(crate) status: StatusCode,
    pub(crate) body: Vec<u8>,
}

impl Fetcher {
    /// Returns a fetcher that calls with a client from [`client_builder`].
    pub(crate) fn with(client: Client) -> Self {
        Self(client.into())
    }

    /// Fetches a JSON document.
    pub(crate) async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T, OidcError> {
        self.call(Method::GET, url, |request| request).await?.json()
    }

    /// Makes a call. `complete` adds headers and a body.
    pub(crate) async fn call(
        &self,
        method: Method,
        url: &str,
        complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> Result<Answer, OidcError> {
        let url = protected_url(url)?;
        let failed = |error: reqwest::Error| unavailable(&url, &causes(&error.without_url()));
        let request = self.client().map_err(failed)?.request(method, url.clone());
        let mut response = complete(request.header(header::ACCEPT, ACCEPTED)).send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > BODY_BYTES_MAX {
                return Err(unavailable(&url, &format!("the answer exceeds {BODY_BYTES_MAX} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Answer { url, status: response.status(), body })
    }

    fn client(&self) -> reqwest::Result<&Client> {
        if let Some(client) = self.0.get() {
            return Ok(client);
        }
        let client = client_builder().build()?;
        Ok(self.0.get_or_init(|| client))
    }
}

pub(crate) fn client_builder() -> ClientBuilder {
    Client::builder()
        .user_agent(concat!("ampora/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .timeout(TIMEOUT)
        // Calls are rare, and an authorization code cannot be sent again if an idle connection turns out to be closed.
        .pool_max_idle_per_host(0)
}

impl Answer {
    /// Parses the body of a successful answer. An error does not quote the body, which may contain tokens.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, OidcError> {
        if !self.status.is_success() {
            return Err(unavailable(&self.url, &format!("the status is {}", self.status)));
        }
        serde_json::from_slice(&self.body).map_err(|_| unavailable(&self.url, "the answer is not the expected JSON"))
    }
}

/// Parses a URL that an issuer has published, and checks that it uses HTTPS or a loopback host.
pub(crate) fn protected_url(text: &str) -> Result<Url, OidcError> {
    let url = Url::parse(text).ok().filter(is_https_or_loopback);
    url.ok_or_else(|| OidcError::Unavailable(format!("the issuer names {}, which is not an https URL", quoted(text))))
}

fn unavailable(url: &Url, reason: &str) -> OidcError {
    OidcError::Unavailable(format!("cannot use {url}: {reason}"))
}

fn causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
