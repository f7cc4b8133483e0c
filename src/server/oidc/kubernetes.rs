//! Reads the signing keys of the Kubernetes cluster in which this node runs.
//!
//! Such a cluster usually has a private issuer, whose keys only the API server serves, and only to its own service
//! accounts. The pod's token and the cluster's CA are used only for the API server's fixed URL, never for a URL from a
//! rule, a JWT or a response.

use std::path::PathBuf;

use reqwest::{Certificate, Method};

use crate::error::OidcError;
use crate::fetch::{Fetcher, client_builder};
use crate::issuers::KeySet;
use crate::jwt::Jwt;

/// The Kubernetes cluster in which this node may be running.
#[derive(Clone, Debug)]
pub struct OwnCluster {
    /// The directory with the files `token` and `ca.crt` of the pod's service account.
    pub account: PathBuf,
    /// The address of the key set at the API server.
    pub keys_url: String,
}

impl Default for OwnCluster {
    fn default() -> Self {
        Self {
            account: "/var/run/secrets/kubernetes.io/serviceaccount".into(),
            keys_url: "https://kubernetes.default.svc/openid/v1/jwks".to_owned(),
        }
    }
}

impl OwnCluster {
    /// Returns the issuer of the cluster's tokens; `None` unless the node runs in a pod that has one.
    pub async fn issuer(&self) -> Option<String> {
        Some(Jwt::parse(self.read("token").await.ok()?.trim()).ok()?.alleged_issuer().to_owned())
    }

    /// Fetches the keys. The kubelet replaces both files from time to time, so each call reads them.
    pub(crate) async fn keys(&self) -> Result<KeySet, OidcError> {
        let token = self.read("token").await?;
        let authorities = self.read("ca.crt").await?;
        let client = Certificate::from_pem_bundle(authorities.as_bytes())
            .and_then(|authorities| client_builder().no_proxy().tls_certs_only(authorities).build())
            .map_err(|error| OidcError::Unavailable(format!("cannot use the CA of the pod's cluster: {error}")))?;
        let fetcher = Fetcher::with(client);
        fetcher.call(Method::GET, &self.keys_url, |request| request.bearer_auth(token.trim())).await?.json()
    }

    async fn read(&self, name: &str) -> Result<String, OidcError> {
        let path = self.account.join(name);
        let text = tokio::fs::read_to_string(&path).await;
        text.map_err(|error| OidcError::Unavailable(format!("cannot read {}: {error}", path.display())))
    }
}
