//! A node with an identity provider, and the steps of a sign-in there.

use ampora_base::config::{OidcSection, Secret};
use ampora_oidc::RelyingParty;
use ampora_test_kit::TestProvider;
use http::Method;
use serde_json::{Value, json};

use super::{TestApp, TestRequest, TestResponse};
use crate::http::settings::Settings;

const PUBLIC_URL: &str = "https://ampora.example";

impl TestApp {
    pub(crate) fn with_provider() -> (TestApp, TestProvider) {
        let provider = TestProvider::start();
        let oidc = OidcSection {
            issuer: Some(provider.url.clone()),
            client_id: Some(TestProvider::CLIENT_ID.to_owned()),
            client_secret: Some(Secret::new(TestProvider::CLIENT_SECRET.to_owned())),
            ..OidcSection::default()
        };
        let (relying_party, public_url) = (RelyingParty::new(&oidc, PUBLIC_URL), Some(PUBLIC_URL.to_owned()));
        (TestApp::with(Settings { relying_party, public_url, ..Settings::default() }), provider)
    }

    /// Builds a request as an administrator. The path is relative to `/api/v1`.
    pub(crate) fn as_admin(&self, method: Method, path: &str) -> TestRequest<'_> {
        self.request(method, &format!("/api/v1{path}")).role("admin")
    }

    pub(crate) async fn put_binding(&self, name: &str, binding: &Value) -> TestResponse {
        self.as_admin(Method::PUT, &format!("/role-bindings/{name}")).json(binding).send().await
    }

    /// Begins a sign-in, lets the provider vouch for `claims`, and returns the body that finishes the sign-in.
    pub(crate) async fn provider_answer(&self, provider: &TestProvider, claims: &Value) -> Value {
        let begin = self.request(Method::POST, "/api/v1/session/provider").json(&json!({"return_to": "/"}));
        let attempt = begin.send().await.ok(200);
        let (state, code) = provider.authorize(attempt["url"].as_str().unwrap(), claims);
        json!({"provider": {"code": code, "state": state, "secret": attempt["secret"]}})
    }
}
