//! The REST client with the command line's additions: the option `--region`, and hints in errors.

use ampora_api_types::client::{self, CallError, ClientOptions, Reply};
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::problem::Code;
use ampora_api_types::rollouts::START_ROLLOUT;
use ampora_base::entropy;
use ampora_base::net::trust;
use serde::de::DeserializeOwned;

use super::connect::{ClientSettings, TokenLookup};
use super::error::ClientError;
use super::problem::Refusal;

/// A REST client for one node. Its methods are those of [`client::Client`].
#[derive(Debug)]
pub(super) struct Client {
    rest: client::Client,
    token: TokenLookup,
    /// The region to which all calls are directed, if any.
    pub(super) region: Option<String>,
}

impl Client {
    /// Creates a client without connecting.
    pub(super) fn new(ClientSettings { url, token, trust, identity }: ClientSettings) -> Result<Self, ClientError> {
        let tls = (url.scheme() == "https").then(|| trust::client_settings(&trust, identity.as_deref())).transpose()?;
        let secret = match &token {
            TokenLookup::Found { text, .. } => Some(text.expose().as_str()),
            TokenLookup::Missing { .. } => None,
        };
        let rest = client::Client::new(ClientOptions { url, token: secret, tls, seed: entropy::bytes() })?;
        Ok(Self { rest, token, region: None })
    }

    pub(super) fn base_url(&self) -> &str {
        self.rest.base_url()
    }

    /// Returns a warning if a response since the last call of this function may be outdated.
    pub(super) fn take_stale_warning(&self) -> Option<&'static str> {
        let warning =
            "warning: this may be outdated, because the node that answered cannot reach a majority of its cluster";
        self.rest.take_staleness().then_some(warning)
    }

    pub(super) async fn call<R: DeserializeOwned, Q, B>(&self, call: Call<R, Q, B>) -> Result<Reply<R>, ClientError> {
        let call = Call::<R>::from(self.in_region(call.request));
        self.rest.call(call).await.map_err(|error| self.explain(error))
    }

    /// Makes a call that needs no token. If it is refused, the error has no hint about a missing or invalid token.
    pub(super) async fn call_anonymously<R: DeserializeOwned, Q, B>(
        &self,
        call: Call<R, Q, B>,
    ) -> Result<Reply<R>, ClientError> {
        Ok(self.rest.call(call).await?)
    }

    /// Fetches up to `limit` items of a list whose items are in the field `items`.
    pub(super) async fn list<R: DeserializeOwned, Q>(
        &self,
        call: Call<R, Q>,
        limit: Option<u32>,
    ) -> Result<Reply<R>, ClientError> {
        self.pages(call, "items", limit).await
    }

    pub(super) async fn pages<R: DeserializeOwned, Q>(
        &self,
        call: Call<R, Q>,
        field: &str,
        limit: Option<u32>,
    ) -> Result<Reply<R>, ClientError> {
        let call = Call::<R>::from(self.in_region(call.request));
        self.rest.pages(call, field, limit).await.map_err(|error| self.explain(error))
    }

    pub(super) async fn probe<R: DeserializeOwned, Q>(
        &self,
        call: Call<R, Q>,
    ) -> Result<Option<Reply<R>>, ClientError> {
        Ok(self.rest.probe(call).await?)
    }

    /// Sends a large body with one more header.
    pub(super) async fn upload<R: DeserializeOwned>(
        &self,
        call: Call<R>,
        header: (&str, &str),
    ) -> Result<Reply<R>, ClientError> {
        self.rest.upload(self.in_region(call.request).into(), header).await.map_err(|error| self.explain(error))
    }

    /// Streams a response body of any size to `on_chunk`.
    pub(super) async fn download(
        &self,
        request: Request,
        mut on_chunk: impl FnMut(&[u8]) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let mut download = self.rest.download(&self.in_region(request)).await.map_err(|error| self.explain(error))?;
        while let Some(chunk) = download.chunk().await? {
            on_chunk(&chunk)?;
        }
        Ok(())
    }

    fn in_region(&self, mut request: Request) -> Request {
        // The request that creates a rollout has its region in the body instead of the query.
        let start = START_ROLLOUT.signature;
        let has_region_in_body = request.method == start.method && request.path == start.path;
        if self.region.is_some() && !has_region_in_body {
            request.set("region", self.region.clone());
        }
        request
    }

    /// Adds to a refusal where the token came from, or where none was found.
    fn explain(&self, error: CallError) -> ClientError {
        match (error, &self.token) {
            (CallError::Refused(problem), TokenLookup::Missing { searched, cause })
                if problem.is(Code::Unauthenticated) =>
            {
                ClientError::NoToken { url: self.base_url().to_owned(), searched: searched.clone(), cause: *cause }
            }
            (CallError::Refused(problem), TokenLookup::Found { from, .. }) => {
                ClientError::Refused(Refusal { problem, token_from: Some(from.clone()) })
            }
            (error, _) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_api_types::problem::ProblemBody;
    use ampora_base::config::Secret;

    use super::*;
    use crate::client::connect::TokenSource;
    use crate::client::error::MissingToken;

    fn explained(token: TokenLookup, error: CallError) -> String {
        let url = "http://127.0.0.1:1".parse().unwrap();
        let settings = ClientSettings { url, token, trust: trust::ServerTrust::System, identity: None };
        Client::new(settings).unwrap().explain(error).to_string()
    }

    fn missing() -> TokenLookup {
        TokenLookup::Missing { searched: vec!["AMPORA_TOKEN is not set".to_owned()], cause: MissingToken::NotGiven }
    }

    #[test]
    fn missing_and_rejected_tokens_give_different_errors() {
        let code = Code::Unauthenticated.as_str().to_owned();
        let refused = || CallError::Refused(Box::new(ProblemBody { code: code.clone(), ..ProblemBody::default() }));
        assert!(explained(missing(), refused()).contains("none was found:\n  AMPORA_TOKEN is not set"));
        let found = TokenLookup::Found { text: Secret::new("amp_x".to_owned()), from: TokenSource::named("--token") };
        assert!(explained(found, refused()).contains("the token from --token"));
    }

    #[test]
    fn only_a_lost_answer_to_a_change_says_that_it_may_have_been_made() {
        let lost = |is_change| CallError::NoResponse { url: String::new(), reason: String::new(), is_change };
        assert!(explained(missing(), lost(true)).contains("may have been made"));
        assert!(!explained(missing(), lost(false)).contains("hint"));
        let unreachable = CallError::Unreachable { url: String::new(), reason: String::new() };
        assert!(explained(missing(), unreachable).contains("ampora serve"));
    }
}
