//! Calls the endpoints of `ampora_rest` with its client.

use std::fmt::Debug;
use std::sync::Arc;

use ampora_rest::client::{CallError, Client, ClientOptions};
use ampora_rest::endpoint::Call;
use rustls::{ClientConfig, RootCertStore};
use serde::de::DeserializeOwned;

use super::api::block_on;
use crate::{Api, eventually};

impl Api {
    /// Makes a call that must succeed. Repeats it while its outcome is unknown, because a busy machine may be electing
    /// a leader. A change takes effect only once.
    #[track_caller]
    pub fn call<R: DeserializeOwned + Send, Q, B>(&self, call: &Call<R, Q, B>) -> R {
        let (seed, target) = (rand::random(), call.request.target());
        eventually(&target, || match self.attempt(seed, call) {
            Err(error) if !is_transient(&error) => panic!("{target}: {error}"),
            result => result,
        })
    }

    /// Makes a call that may fail.
    pub fn try_call<R: DeserializeOwned + Send, Q, B>(&self, call: &Call<R, Q, B>) -> Result<R, CallError> {
        self.attempt(rand::random(), call)
    }

    /// Repeats a call until it succeeds with a response that meets a condition, and returns that response.
    #[track_caller]
    pub fn call_until<R: DeserializeOwned + Debug + Send, Q, B>(
        &self,
        call: &Call<R, Q, B>,
        what: &str,
        mut condition: impl FnMut(&R) -> bool,
    ) -> R {
        eventually(what, || match self.try_call(call) {
            Ok(response) if condition(&response) => Ok(response),
            other => Err(format!("{other:#?}")),
        })
    }

    /// Makes a call with a new client, so that it reaches the current port. Attempts with the same seed have the same
    /// idempotency key.
    fn attempt<R: DeserializeOwned + Send, Q, B>(&self, seed: [u8; 16], call: &Call<R, Q, B>) -> Result<R, CallError> {
        let client =
            Client::new(ClientOptions { url: self.url(), token: Some(&self.token), tls: Some(trust_nobody()), seed })?;
        Ok(block_on(client.call(call.clone()))?.body)
    }

    fn url(&self) -> reqwest::Url {
        self.admin_url().parse().unwrap()
    }
}

fn is_transient(error: &CallError) -> bool {
    matches!(error, CallError::Unreachable { .. } | CallError::NoResponse { .. })
        || matches!(error, CallError::Refused(problem) if matches!(problem.status, 503 | 504))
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
