//! Tests of verification and of the code flow, against a provider that the tests control.

use ampora_base::config::{OidcSection, Secret};
use ampora_test_kit::TestProvider;
use ampora_time::{BootTime, WallTime};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::issuers::{FRESH_MS, PAUSE_MS, USABLE_MS};
use crate::{Attempt, Claims, Issuers, Jwt, Moment, OidcError, OwnCluster, Refusal, RelyingParty};

/// The wall time of all tests, in seconds.
const NOW: u64 = 1_700_000_000;
const ATTEMPT: Attempt<'static> = Attempt { secret: "the long and random secret of one browser" };

fn at(boot_ms: u64) -> Moment {
    Moment { boot_time: BootTime::from_ms(boot_ms), wall_time: WallTime::from_ms(NOW * 1_000) }
}

struct Fixture {
    provider: TestProvider,
    issuers: Issuers,
}

impl Fixture {
    fn new() -> Self {
        Self { provider: TestProvider::start(), issuers: Issuers::default() }
    }

    async fn verify(&self, jwt: &str, boot_ms: u64) -> Result<Claims, OidcError> {
        self.issuers.verify(&Jwt::parse(jwt)?, &self.provider.url, &[TestProvider::CLIENT_ID], at(boot_ms)).await
    }

    fn party(&self, client_secret: &str) -> RelyingParty {
        let oidc = OidcSection {
            issuer: Some(self.provider.url.clone()),
            client_id: Some(TestProvider::CLIENT_ID.to_owned()),
            client_secret: Some(Secret::new(client_secret.to_owned())),
            scopes: vec!["groups openid".to_owned()],
        };
        RelyingParty::new(&oidc, "https://ampora.example").unwrap()
    }

    /// Begins a sign-in on another node, and returns its code.
    async fn code_for(&self, claims: &Value) -> String {
        let party = self.party(TestProvider::CLIENT_SECRET);
        let url = party.begin(&Issuers::default(), ATTEMPT, at(0).boot_time).await.unwrap();
        assert!(url.as_str().contains("&scope=openid+groups&"), "{url}");
        let (state, code) = self.provider.authorize(url.as_str(), claims);
        ATTEMPT.code(&state, Some(&code), None).unwrap().to_owned()
    }

    async fn finish(&self, attempt: Attempt<'_>, code: &str) -> Result<Claims, OidcError> {
        self.party(TestProvider::CLIENT_SECRET).finish(&self.issuers, attempt, code, at(0)).await
    }
}

fn quoted(text: &str) -> String {
    format!("{text:?}")
}

#[tokio::test]
async fn each_wrong_claim_is_refused_with_its_reason() {
    let fixture = Fixture::new();
    for (claims, refusal) in [
        (json!({"aud": ["other", "ampora"], "exp": NOW - 59, "nbf": NOW + 60, "iat": 0.5}), None),
        (json!({"iss": "https://other.example"}), Some(Refusal::Issuer(quoted("https://other.example")))),
        (json!({"iss": [fixture.provider.url]}), Some(Refusal::Claim("iss"))),
        (json!({"aud": "other\n"}), Some(Refusal::Audience(quoted("other\n")))),
        (json!({"aud": null}), Some(Refusal::Claim("aud"))),
        (json!({"sub": null}), Some(Refusal::Claim("sub"))),
        (json!({"exp": null}), Some(Refusal::Claim("exp"))),
        (json!({"nbf": "soon"}), Some(Refusal::Claim("nbf"))),
        (json!({"exp": NOW - 60}), Some(Refusal::Expired(60))),
        (json!({"nbf": NOW + 61}), Some(Refusal::Early(61))),
        (json!({"iat": NOW + 61}), Some(Refusal::Early(61))),
    ] {
        let error = fixture.verify(&fixture.provider.jwt(&claims), 0).await.err();
        assert_eq!(error, refusal.map(OidcError::Refused), "{claims}");
    }
}

#[tokio::test]
async fn the_own_cluster_tells_its_keys_through_its_api_and_no_other_issuer_gets_its_token() {
    const ISSUER: &str = "https://kubernetes.invalid";
    let (api, other, account) = (TestProvider::start(), TestProvider::start(), tempfile::tempdir().unwrap());
    let jwt = || api.jwt(&json!({"iss": ISSUER}));
    let token = jwt();
    std::fs::write(account.path().join("token"), &token).unwrap();
    std::fs::write(account.path().join("ca.crt"), "").unwrap();
    let issuers =
        Issuers::in_kubernetes(OwnCluster { account: account.path().into(), keys_url: format!("{}/keys", api.url) });
    let verify = async |jwt: String, issuer: &str, boot_ms| {
        issuers.verify(&Jwt::parse(&jwt).unwrap(), issuer, &[TestProvider::CLIENT_ID], at(boot_ms)).await.map(drop)
    };
    assert_eq!(verify(jwt(), ISSUER, 0).await, Ok(()));
    api.rotate_key();
    assert_eq!(verify(jwt(), ISSUER, PAUSE_MS).await, Ok(()));
    assert_eq!(verify(other.jwt(&json!({})), &other.url, PAUSE_MS).await, Ok(()));
    assert_eq!((api.last_authorization(), other.last_authorization()), (Some(format!("Bearer {token}")), None));
}

#[tokio::test]
async fn only_the_key_of_the_issuer_with_its_own_algorithm_is_accepted() {
    let (fixture, stranger) = (Fixture::new(), TestProvider::start());
    let valid = fixture.provider.jwt(&json!({}));
    let with_algorithm = |name: &str| {
        let header = URL_SAFE_NO_PAD.encode(json!({"alg": name, "kid": "0"}).to_string());
        format!("{header}.{}", valid.split_once('.').unwrap().1)
    };
    for (jwt, refusal) in [
        (stranger.jwt(&json!({"iss": fixture.provider.url})), Refusal::Signature),
        (with_algorithm("none"), Refusal::Malformed),
        (with_algorithm("HS256"), Refusal::Algorithm("HS256".to_owned())),
        (with_algorithm("RS256"), Refusal::Algorithm("RS256".to_owned())),
        (with_algorithm("ES384"), Refusal::Algorithm("ES384".to_owned())),
        (fixture.provider.jwt(&json!({"padding": "x".repeat(50_000)})), Refusal::Malformed),
    ] {
        assert_eq!(fixture.verify(&jwt, 0).await, Err(refusal.into()));
    }
    assert_eq!(stranger.key_fetches(), 0);
}

#[tokio::test]
async fn a_new_key_is_fetched_but_strangers_cannot_cause_a_flood_of_fetches() {
    let fixture = Fixture::new();
    let old = fixture.provider.jwt(&json!({}));
    fixture.verify(&old, 0).await.unwrap();
    fixture.provider.rotate_key();
    let new = fixture.provider.jwt(&json!({}));
    assert_eq!(fixture.verify(&new, PAUSE_MS - 1).await, Err(Refusal::UnknownKey(quoted("1")).into()));
    fixture.verify(&new, PAUSE_MS).await.unwrap();
    assert_eq!(fixture.verify(&old, PAUSE_MS).await, Err(Refusal::UnknownKey(quoted("0")).into()));
    assert_eq!(fixture.provider.key_fetches(), 2);
}

#[tokio::test]
async fn a_withdrawn_key_stops_working_within_minutes() {
    let fixture = Fixture::new();
    let jwt = fixture.provider.jwt(&json!({}));
    fixture.verify(&jwt, 0).await.unwrap();
    fixture.provider.rotate_key();
    fixture.verify(&jwt, FRESH_MS - 1).await.unwrap();
    assert_eq!(fixture.verify(&jwt, FRESH_MS).await, Err(Refusal::UnknownKey(quoted("0")).into()));
}

#[tokio::test]
async fn known_keys_bridge_an_hour_in_which_the_issuer_is_down() {
    let fixture = Fixture::new();
    let jwt = fixture.provider.jwt(&json!({}));
    fixture.verify(&jwt, 0).await.unwrap();
    fixture.provider.set_down(true);
    fixture.verify(&jwt, USABLE_MS - 1).await.unwrap();
    assert!(matches!(fixture.verify(&jwt, USABLE_MS).await, Err(OidcError::Unavailable(_))));
    fixture.provider.set_down(false);
    fixture.verify(&jwt, USABLE_MS + PAUSE_MS).await.unwrap();
}

#[tokio::test]
async fn an_issuer_must_call_itself_by_the_configured_url() {
    let fixture = Fixture::new();
    let url = format!("{}/", fixture.provider.url);
    let jwt = fixture.provider.jwt(&json!({"iss": url}));
    let error = fixture.issuers.verify(&Jwt::parse(&jwt).unwrap(), &url, &["ampora"], at(0)).await.unwrap_err();
    assert!(error.to_string().starts_with("the issuer calls itself"), "{error}");
}

#[tokio::test]
async fn a_code_works_once_on_any_node_and_only_for_its_own_attempt() {
    let fixture = Fixture::new();
    let refused = Err(Refusal::Code(quoted("invalid_grant")).into());
    let code = fixture.code_for(&json!({})).await;
    assert_eq!(fixture.finish(ATTEMPT, &code).await.unwrap().subject(), "1");
    assert_eq!(fixture.finish(ATTEMPT, &code).await, refused);
    let stolen = fixture.code_for(&json!({})).await;
    assert_eq!(fixture.finish(Attempt { secret: "another" }, &stolen).await, refused);
    assert_eq!(ATTEMPT.code("another state", Some(&code), None), Err(Refusal::State));
}

#[tokio::test]
async fn an_id_token_must_be_for_this_attempt_and_this_client() {
    let fixture = Fixture::new();
    for (claims, refusal) in [
        (json!({"nonce": "another"}), Refusal::Nonce),
        (json!({"nonce": null}), Refusal::Nonce),
        (json!({"aud": ["ampora", "other"], "azp": "other"}), Refusal::Audience(quoted("other"))),
        (json!({"iss": "https://other.example"}), Refusal::Issuer(quoted("https://other.example"))),
    ] {
        assert_eq!(fixture.finish(ATTEMPT, &fixture.code_for(&claims).await).await, Err(refusal.into()));
    }
}

#[tokio::test]
async fn a_sign_in_works_at_once_after_a_rotation_of_the_keys() {
    let fixture = Fixture::new();
    for _ in 0..2 {
        fixture.finish(ATTEMPT, &fixture.code_for(&json!({})).await).await.unwrap();
        fixture.provider.rotate_key();
    }
}

#[tokio::test]
async fn user_information_adds_claims_about_the_same_subject() {
    let fixture = Fixture::new();
    fixture.provider.set_user_info("groups", json!(["ops"]));
    fixture.provider.set_user_info("team", json!("other"));
    let claims = fixture.finish(ATTEMPT, &fixture.code_for(&json!({"team": "pay"})).await).await.unwrap();
    assert!(claims.has("groups", "ops") && claims.has("team", "pay"), "{claims:?}");
    let code = fixture.code_for(&json!({})).await;
    fixture.provider.set_user_info("sub", json!("2"));
    assert_eq!(fixture.finish(ATTEMPT, &code).await, Err(Refusal::Claim("sub").into()));
}

#[tokio::test]
async fn a_wrong_client_secret_is_not_blamed_on_the_person() {
    let fixture = Fixture::new();
    let code = fixture.code_for(&json!({})).await;
    let error = fixture.party("wrong").finish(&fixture.issuers, ATTEMPT, &code, at(0)).await.unwrap_err();
    assert!(matches!(&error, OidcError::Unavailable(text) if text.contains("invalid_client")), "{error}");
}

#[tokio::test]
async fn a_browser_without_an_attempt_cannot_be_signed_in_as_a_stranger() {
    let (fixture, attempt) = (Fixture::new(), Attempt { secret: "" });
    let url = fixture.party("").begin(&fixture.issuers, attempt, at(0).boot_time).await.unwrap();
    let (state, code) = fixture.provider.authorize(url.as_str(), &json!({}));
    assert_eq!(attempt.code(&state, Some(&code), None), Err(Refusal::State));
}
