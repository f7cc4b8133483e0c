//! An identity provider that a test controls. It signs whatever the test asks for, and has no page for signing in.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::oneshot;
use url::form_urlencoded;

/// The credentials `ampora` and `client secret`, in the form of RFC 6749 §2.3.1.
const CLIENT_CREDENTIALS: &str = "Basic YW1wb3JhOmNsaWVudCtzZWNyZXQ=";

/// An issuer of JWTs on a loopback port. It stops when it is dropped.
pub struct TestProvider {
    /// The URL of the issuer.
    pub url: String,
    state: Arc<Mutex<State>>,
    _stop: oneshot::Sender<()>,
}

struct State {
    url: String,
    /// The key, whose ID is `rotations`.
    key: EncodingKey,
    rotations: u32,
    key_fetches: u32,
    last_authorization: Option<String>,
    is_down: bool,
    user_info: Value,
    /// The query of the authorization request and the ID token, by unused code.
    grants: BTreeMap<String, (BTreeMap<String, String>, String)>,
}

impl TestProvider {
    /// The ID of the only client.
    pub const CLIENT_ID: &str = "ampora";
    /// The secret of that client.
    pub const CLIENT_SECRET: &str = "client secret";

    /// Starts the provider on a thread of its own.
    pub fn start() -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State {
            url: url.clone(),
            key: new_key(),
            rotations: 0,
            key_fetches: 0,
            last_authorization: None,
            is_down: false,
            user_info: json!({"sub": "1"}),
            grants: BTreeMap::new(),
        }));
        let shared = Arc::clone(&state);
        let router = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: String| {
            let (status, body) = lock(&shared).answer(uri.path(), &headers, &body);
            std::future::ready((status, Json(body)))
        });
        let (stop, stopped) = oneshot::channel();
        std::thread::spawn(move || {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                tokio::select! {
                    served = axum::serve(listener, router).into_future() => served.unwrap(),
                    _ = stopped => {}
                }
            });
        });
        Self { url, state, _stop: stop }
    }

    /// Signs a JWT about the subject `1` for the client, valid until the year 2100. `claims` add to these defaults or
    /// replace them, and null removes one.
    pub fn jwt(&self, claims: &Value) -> String {
        let mut all = json!({"iss": self.url, "sub": "1", "aud": Self::CLIENT_ID, "exp": 4_102_444_800_u64});
        let fields = all.as_object_mut().unwrap();
        fields.extend(claims.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let state = lock(&self.state);
        let header = Header { kid: Some(state.rotations.to_string()), ..Header::new(Algorithm::ES256) };
        jsonwebtoken::encode(&header, &all, &state.key).unwrap()
    }

    /// Signs a person in at the page `url`, and returns the state and the code. `claims` are as for [`Self::jwt`].
    pub fn authorize(&self, url: &str, claims: &Value) -> (String, String) {
        let query = parse_form(url.strip_prefix(&format!("{}/authorize?", self.url)).unwrap());
        let mut claims = claims.clone();
        claims.as_object_mut().unwrap().entry("nonce").or_insert(json!(query["nonce"]));
        let (state, id_token) = (query["state"].clone(), self.jwt(&claims));
        let code = URL_SAFE_NO_PAD.encode(Sha256::digest(&id_token));
        let mut own = lock(&self.state);
        own.user_info["sub"] = claims.get("sub").cloned().unwrap_or(json!("1"));
        own.grants.insert(code.clone(), (query, id_token));
        (state, code)
    }

    /// Sets a claim that only the endpoint for user information returns.
    pub fn set_user_info(&self, name: &str, value: Value) {
        lock(&self.state).user_info[name] = value;
    }

    /// Replaces the key, and withdraws the old one.
    pub fn rotate_key(&self) {
        let mut state = lock(&self.state);
        state.key = new_key();
        state.rotations += 1;
    }

    /// Makes every request fail, or succeed again.
    pub fn set_down(&self, is_down: bool) {
        lock(&self.state).is_down = is_down;
    }

    /// Returns how often the keys have been fetched.
    pub fn key_fetches(&self) -> u32 {
        lock(&self.state).key_fetches
    }

    /// Returns the header `Authorization` of the last request that had one.
    pub fn last_authorization(&self) -> Option<String> {
        lock(&self.state).last_authorization.clone()
    }
}

impl State {
    fn answer(&mut self, path: &str, headers: &HeaderMap, body: &str) -> (StatusCode, Value) {
        if let Some(value) = headers.get("authorization") {
            self.last_authorization = Some(value.to_str().unwrap().to_owned());
        }
        let url = &self.url;
        let document = match path {
            _ if self.is_down => return (StatusCode::SERVICE_UNAVAILABLE, Value::Null),
            "/.well-known/openid-configuration" => json!({
                "issuer": url,
                "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"),
                "userinfo_endpoint": format!("{url}/user"),
            }),
            // Kubernetes does so too.
            "/keys" if !headers["accept"].to_str().unwrap().contains("application/jwk-set+json") => {
                return (StatusCode::NOT_ACCEPTABLE, Value::Null);
            }
            "/keys" => {
                self.key_fetches += 1;
                let mut key = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
                key.common.key_id = Some(self.rotations.to_string());
                json!({"keys": [{"kty": "of the future"}, key]})
            }
            "/token" => return self.redeem(headers, &parse_form(body)),
            "/user" => self.user_info.clone(),
            _ => return (StatusCode::NOT_FOUND, Value::Null),
        };
        (StatusCode::OK, document)
    }

    fn redeem(&mut self, headers: &HeaderMap, form: &BTreeMap<String, String>) -> (StatusCode, Value) {
        if headers.get("authorization").is_none_or(|credentials| credentials != CLIENT_CREDENTIALS) {
            return (StatusCode::UNAUTHORIZED, json!({"error": "invalid_client"}));
        }
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
        match self.grants.remove(&form["code"]) {
            Some((query, id_token))
                if query["code_challenge"] == challenge && query["redirect_uri"] == form["redirect_uri"] =>
            {
                (StatusCode::OK, json!({"id_token": id_token, "access_token": "opaque"}))
            }
            Some(_) | None => (StatusCode::BAD_REQUEST, json!({"error": "invalid_grant"})),
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn new_key() -> EncodingKey {
    EncodingKey::from_ec_der(&rcgen::KeyPair::generate().unwrap().serialize_der())
}

fn parse_form(text: &str) -> BTreeMap<String, String> {
    form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}
