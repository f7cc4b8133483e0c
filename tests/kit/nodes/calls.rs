//! Calls the endpoints of `ampora_api_types` with its client.

use std::fmt::Debug;
use std::sync::Arc;

use ampora_api_types::client::{CallError, Client, ClientOptions, Reply};
use ampora_api_types::endpoint::Call;
use ampora_api_types::problem::{Code, ProblemBody};
use reqwest::Method;
use rustls::{ClientConfig, RootCertStore};
use serde::de::DeserializeOwned;

use super::api::block_on;
use crate::{Api, within};

/// Returns a client for the node at `url`, for callers that are asynchronous.
pub fn client(url: &str, token: &str) -> Client {
    let (url, tls) = (url.parse().unwrap(), Some(trust_nobody()));
    Client::new(ClientOptions { url, token: Some(token), tls, seed: rand::random() }).unwrap()
}

/// Asserts that a call was refused with this code, and returns the problem.
#[track_caller]
pub fn refusal<R: Debug>(result: Result<R, CallError>, code: Code) -> ProblemBody {
    match result {
        Err(CallError::Refused(problem)) if problem.is(code) => *problem,
        other => panic!("expected {}: {other:#?}", code.as_str()),
    }
}

impl Api {
    /// Makes a call that must succeed. Repeats it after a transient failure, because a busy machine may be electing a
    /// leader. A change takes effect only once.
    #[track_caller]
    pub fn call<R: DeserializeOwned + Send, Q, B>(&self, call: &Call<R, Q, B>) -> R {
        match self.outcome(call) {
            Ok(response) => response,
            Err(error) => panic!("{}: {error}", call.request.target()),
        }
    }

    /// Like [`Self::call`], for a call that may be refused.
    #[track_caller]
    pub fn outcome<R: DeserializeOwned + Send, Q, B>(&self, call: &Call<R, Q, B>) -> Result<R, CallError> {
        let key = (call.request.method != Method::GET).then(|| format!("{:032x}", rand::random::<u128>()));
        within(self.limit).until(&call.request.target(), || match self.attempt(call, key.as_deref()) {
            Err(error) if is_transient(&error) => Err(error),
            result => Ok(result.map(|reply| reply.body)),
        })
    }

    /// Makes a call once.
    pub fn try_call<R: DeserializeOwned + Send, Q, B>(&self, call: &Call<R, Q, B>) -> Result<R, CallError> {
        Ok(self.attempt(call, None)?.body)
    }

    /// Makes a call that must succeed at the first attempt.
    #[track_caller]
    pub fn read<R: DeserializeOwned + Send, Q>(&self, call: &Call<R, Q>) -> R {
        self.try_call(call).unwrap()
    }

    /// Reads all pages of a list, each at the first attempt.
    #[track_caller]
    pub fn read_pages<R: DeserializeOwned + Send, Q>(&self, call: &Call<R, Q>) -> Vec<R> {
        let mut replies = vec![self.attempt(call, None).unwrap()];
        while let Some(token) = replies[replies.len() - 1].continue_token() {
            replies.push(self.attempt(&call.clone().after(token), None).unwrap());
        }
        replies.into_iter().map(|reply| reply.body).collect()
    }

    /// Repeats a call until it succeeds with a response that meets a condition, and returns that response.
    #[track_caller]
    pub fn call_until<R: DeserializeOwned + Debug + Send, Q, B>(
        &self,
        call: &Call<R, Q, B>,
        what: &str,
        mut condition: impl FnMut(&R) -> bool,
    ) -> R {
        within(self.limit).until(what, || match self.try_call(call) {
            Ok(response) if condition(&response) => Ok(response),
            other => Err(format!("{other:#?}")),
        })
    }

    /// Makes a call once, with an idempotency key if one is given, and returns the status too.
    pub fn attempt<R: DeserializeOwned + Send, Q, B>(
        &self,
        call: &Call<R, Q, B>,
        key: Option<&str>,
    ) -> Result<Reply<R>, CallError> {
        // A new client reaches the current port.
        block_on(client(&self.admin_url(), &self.token).call_once(call.clone(), key))
    }
}

/// Returns whether the same call may succeed later.
pub fn is_transient(error: &CallError) -> bool {
    matches!(error, CallError::Unreachable { .. } | CallError::NoResponse { .. })
        || matches!(error, CallError::Refused(problem) if problem.retryable)
}

/// Returns TLS settings without authorities, because loading those of the system takes long.
fn trust_nobody() -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}
