//! `/enrollment-rules`: manages the rules that admit agents by a certificate of another authority, or by a JWT.

use std::sync::Arc;

use ampora_api_types::enrollment_rules::{
    self as rest, CertificateRule, DELETE_ENROLLMENT_RULE, EnrollmentRuleList, JwtRule, LIST_ENROLLMENT_RULES,
    NewEnrollmentRule, PUT_ENROLLMENT_RULE, SHOW_ENROLLMENT_RULE,
};
use ampora_api_types::problem::ROOT_POINTER;
use ampora_base::config::check_issuer;
use ampora_changes::names::validate_name;
use ampora_credentials::{rules, x509};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DeleteEnrollmentRule, PutEnrollmentRule};
use ampora_fleet::records::{Attestation, EnrollmentRule, FORGET_AFTER_LABEL, TEAM_LABEL, forget_after_seconds};
use ampora_fleet::state::Fleet;
use ampora_oidc::KeySet;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::enrollment_tokens::validate_labels;
use super::role_bindings::{check_claims, check_text, invalid};
use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route};

pub(super) const RESOURCE: Resource = Resource {
    tag: "enrollment-rules",
    text: "Rules that admit agents by a certificate of another authority, or by a JWT.",
    routes_open_to_teams: &[],
    routes_denied_to_teams: &[routes],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_ENROLLMENT_RULES, ADMIN, list).returns(200, "A page of results"),
        Route::new(SHOW_ENROLLMENT_RULE, ADMIN, show).returns(200, "The rule").errors(&[Code::EnrollmentRuleNotFound]),
        Route::write(PUT_ENROLLMENT_RULE, ADMIN, put)
            .description(
                "The uids of the rule's agents follow from its name. After a change, agents with a certificate connect \
                 again and are judged anew. Agents with a JWT keep their credentials until they enroll again.",
            )
            .example(json!({
                "jwt": {
                    "issuer": "https://oidc.example.com", "audience": "ampora", "identity": "kubernetes.io.node.name",
                    "claims": {"sub": "system:serviceaccount:collectors:collector"},
                },
                "labels": {"k8s.node.name": "{kubernetes.io.node.name}"},
            }))
            .returns(200, "The rule was replaced")
            .returns(201, "The rule was created")
            .errors(&[Code::TeamNotFound, Code::ValidationFailed]),
        Route::write(DELETE_ENROLLMENT_RULE, ADMIN, delete)
            .description("Immediately disconnects the agents that the rule has admitted, and ends their credentials.")
            .returns(204, "The rule was deleted")
            .errors(&[Code::EnrollmentRuleNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<EnrollmentRuleList> {
    let view = api.backend.view();
    let rules = view.fleet.enrollment_rules(after.as_deref());
    page.respond(view.applied_index, rules, |rule| rule.name.as_bytes(), |rule| describe(rule))
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<rest::EnrollmentRule>, Problem> {
    let found = api.backend.view().fleet.enrollment_rule(&name).map(|rule| describe(rule));
    Ok(Json(found.ok_or_else(|| Rejection::UnknownEnrollmentRule(name.into()))?))
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::EnrollmentRule>), Problem> {
    let rule = validate(&api.backend.view().fleet, validate_name(&name, "/path/name")?, write.json()?)?;
    let exists = api.backend.view().fleet.enrollment_rule(&rule.name).is_some();
    let body = describe(&rule);
    write.propose(&api, PutEnrollmentRule { rule }).await?;
    Ok((if exists { StatusCode::OK } else { StatusCode::CREATED }, Json(body)))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeleteEnrollmentRule { name: name.into(), is_pruned: false }).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn validate(fleet: &Fleet, name: Arc<str>, form: NewEnrollmentRule) -> Result<EnrollmentRule, Problem> {
    let labels = validate_labels(form.labels, form.team.as_ref(), form.forget_after_seconds)?;
    let mut used = Vec::new();
    for (key, template) in &labels {
        let names = rules::placeholders(template).filter(|names| names.is_empty() || **key != *TEAM_LABEL);
        let rule = "braces in a value must enclose a name, and the team must be written out";
        used.extend(names.ok_or_else(|| invalid("/labels", rule))?);
    }
    let attestation = match (form.certificate, form.jwt) {
        (Some(certificate), None) => for_certificates(certificate, &used)?,
        (None, Some(jwt)) => for_jwts(jwt)?,
        (Some(_), Some(_)) | (None, None) => {
            return Err(invalid(ROOT_POINTER, "a rule has either `certificate` or `jwt`"));
        }
    };
    let rule = EnrollmentRule { name, attestation, labels, created_index: 0, resource_version: 0 };
    refuse_duplicate(fleet, &rule)?;
    Ok(rule)
}

/// Refuses a rule that accepts the same JWTs as another, because the rule whose name sorts first would admit the agents
/// of both. A stored rule that already accepts these JWTs can still be changed.
fn refuse_duplicate(fleet: &Fleet, rule: &EnrollmentRule) -> Result<(), Problem> {
    let accepts_same_jwts = |other: &&Arc<EnrollmentRule>| match (&rule.attestation, &other.attestation) {
        (
            Attestation::Jwt { issuer, audience, claims, keys, .. },
            Attestation::Jwt { issuer: its_issuer, audience: its_audience, claims: its_claims, keys: its_keys, .. },
        ) => (issuer, audience, claims, keys) == (its_issuer, its_audience, its_claims, its_keys),
        (Attestation::Certificate { .. }, _) | (_, Attestation::Certificate { .. }) => false,
    };
    let is_stored = fleet.enrollment_rule(&rule.name).filter(accepts_same_jwts).is_some();
    if is_stored {
        return Ok(());
    }
    let Some(duplicate) = fleet.enrollment_rules(None).find(accepts_same_jwts) else { return Ok(()) };
    let advice = "another cluster needs its own --issuer, or its --keys if both issuers have the same URL";
    Err(invalid("/jwt", format_args!("the rule {} accepts the same JWTs: {advice}", duplicate.name)))
}

/// Validates a rule for certificates. `used` are the placeholders in the rule's labels, which the pattern must define.
fn for_certificates(
    CertificateRule { authorities, pattern }: CertificateRule,
    used: &[&str],
) -> Result<Attestation, Problem> {
    let authorities = x509::parse_authorities(&authorities)
        .ok_or_else(|| invalid("/certificate/authorities", "expected certificates of authorities, in PEM"))?;
    check_text("/certificate/pattern", &pattern)?;
    let defined = rules::pattern_placeholders(&pattern)
        .ok_or_else(|| invalid("/certificate/pattern", "each `{NAME}` needs a name and a segment of its own"))?;
    if let Some(unknown) = used.iter().find(|name| !defined.contains(name)) {
        return Err(invalid("/labels", format_args!("the pattern has no placeholder `{{{unknown}}}`")));
    }
    Ok(Attestation::Certificate { authorities, pattern })
}

fn for_jwts(JwtRule { issuer, audience, claims, identity, keys }: JwtRule) -> Result<Attestation, Problem> {
    for (pointer, text) in [("/jwt/issuer", &issuer), ("/jwt/audience", &audience), ("/jwt/identity", &identity)] {
        check_text(pointer, text)?;
    }
    check_claims("/jwt/claims", &issuer, &claims)?;
    match &keys {
        // The nodes do not call this issuer, so its name need not be a URL.
        Some(keys) if KeySet::parse(keys).is_some() => {}
        Some(_) => return Err(invalid("/jwt/keys", "expected a JWK set with a key for signatures")),
        None => check_issuer(&issuer).map_err(|rule| invalid("/jwt/issuer", rule))?,
    }
    Ok(Attestation::Jwt { issuer, audience, claims: claims.into_iter().collect(), identity, keys })
}

fn describe(rule: &EnrollmentRule) -> rest::EnrollmentRule {
    let (certificate, jwt) = match rule.attestation.clone() {
        Attestation::Certificate { authorities, pattern } => {
            let authorities = authorities.iter().map(|der| x509::to_pem(der)).collect();
            (Some(CertificateRule { authorities, pattern }), None)
        }
        Attestation::Jwt { issuer, audience, claims, identity, keys } => {
            (None, Some(JwtRule { issuer, audience, claims: claims.into_iter().collect(), identity, keys }))
        }
    };
    let labels =
        rule.labels.iter().filter(|(key, _)| ![TEAM_LABEL, FORGET_AFTER_LABEL].contains(&&**key)).cloned().collect();
    rest::EnrollmentRule {
        name: Arc::clone(&rule.name),
        certificate,
        jwt,
        labels,
        forget_after_seconds: forget_after_seconds(&rule.labels),
        team: rule.team().cloned(),
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::{Value, json};

    use crate::testing::TestApp;

    fn jwt_rule() -> Value {
        let jwt = json!({"issuer": "https://k.example", "audience": "a", "claims": {"sub": "c"}, "identity": "node"});
        json!({"jwt": jwt, "labels": {"node": "{node}"}})
    }

    #[tokio::test]
    async fn a_rule_is_created_replaced_and_deleted() {
        let app = TestApp::new();
        let call = |method| app.request(method, "/api/v1/enrollment-rules/pods").role("admin");
        for status in [201, 200] {
            assert_eq!(call(Method::PUT).json(&jwt_rule()).send().await.ok(status)["labels"], jwt_rule()["labels"]);
        }
        assert_eq!(call(Method::GET).send().await.ok(200)["jwt"]["identity"], "node");
        assert_eq!(call(Method::DELETE).send().await.status, 204);
        call(Method::GET).send().await.problem(404, "enrollment_rule_not_found");
    }

    #[tokio::test]
    async fn two_rules_do_not_accept_the_same_jwts() {
        let app = TestApp::new();
        let put = |name: &str| app.request(Method::PUT, &format!("/api/v1/enrollment-rules/{name}")).role("admin");
        let mut rule = jwt_rule();
        put("local").json(&rule).send().await.ok(201);
        rule["jwt"]["identity"] = "pod".into();
        let refused = put("eu").json(&rule).send().await.problem(422, "validation_failed");
        assert!(refused["detail"].as_str().unwrap().contains("the rule local accepts"), "{refused}");
        rule["jwt"]["keys"] = r#"{"keys": [{"kty": "EC", "crv": "P-521", "x": "AA", "y": "AA"}]}"#.into();
        put("eu").json(&rule).send().await.ok(201);
    }

    #[tokio::test]
    async fn a_rule_that_is_too_wide_or_could_never_match_is_refused() {
        let app = TestApp::new();
        app.request(Method::POST, "/api/v1/authorities").role("admin").json(&json!({})).send().await.ok(201);
        let authorities = app.get("/authorities").await.ok(200)["items"][0]["certificate"].clone();
        let changed = |pointer: &str, value: Value| {
            let mut rule = jwt_rule();
            *rule.pointer_mut(pointer).unwrap() = value;
            rule
        };
        for rule in [
            changed("/jwt", Value::Null),
            changed("/jwt/claims", json!({})),
            changed("/jwt/issuer", json!("http://k.example")),
            changed("/labels", json!({"node": "{node"})),
            changed("/labels", json!({"ampora.team": "{node}"})),
            json!({"certificate": {"authorities": "none", "pattern": "{a}.example"}}),
            json!({"certificate": {"authorities": authorities, "pattern": "*.example"}}),
            json!({"certificate": {"authorities": authorities, "pattern": "{a}.example"}, "labels": {"b": "{b}"}}),
        ] {
            let request = app.request(Method::PUT, "/api/v1/enrollment-rules/pods").role("admin");
            request.json(&rule).send().await.problem(422, "validation_failed");
        }
    }
}
