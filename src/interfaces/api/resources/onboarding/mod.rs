//! `GET /onboarding/{kind}`: returns the files and commands that connect an agent to this cluster.

mod kubernetes;
mod texts;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ampora_api_types::onboarding::{AgentKind, Onboarding, OnboardingQuery, OnboardingStep, SHOW_ONBOARDING};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use serde_json::json;
use url::{Host, Url};

use super::enrollment_tokens::OPERATOR_TTL_SECONDS_MAX;
use crate::Api;
use crate::http::browser::RequestedUrl;
use crate::http::extract::{PathParams, QueryParams};
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{Route, VIEWER};

const LOOPBACK_NOTE: &str =
    "Only agents on the same machine can reach this address. For others, set opamp.listen and opamp.public_url.";

const NO_TEAM_NOTE: &str = "With opamp.auth: open, a new agent has no team. You see it once an administrator of the \
                            cluster has set its label ampora.team.";

pub(super) const RESOURCE: Resource = Resource {
    tag: "onboarding",
    text: "Instructions for connecting agents.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter {
        path_suffix: "{kind}",
        text: "The kind of agent.",
        example: "supervisor",
        schema: || json!({"type": "string", "enum": AgentKind::ALL}),
    }],
};

fn routes() -> Vec<Route> {
    vec![Route::new(SHOW_ONBOARDING, VIEWER, show).returns(200, "The instructions")]
}

/// `GET /onboarding/{kind}`.
async fn show(
    State(api): State<Api>,
    PathParams(kind): PathParams<AgentKind>,
    QueryParams(query): QueryParams<OnboardingQuery>,
    url: RequestedUrl,
) -> Result<Json<Onboarding>, Problem> {
    let labels: BTreeMap<String, String> = serde_json::from_str(query.labels.as_deref().unwrap_or("{}"))
        .map_err(|error| Problem::at(Code::InvalidParameter, "/query/labels", error))?;
    let view = api.backend.view();
    let node = view.fleet.node(api.backend.status().node);
    let node = node.ok_or_else(|| Problem::new(Code::Unavailable, "the node is starting"))?;
    let address = reachable_address(&node.opamp_address, url.authority.host());
    let scheme = if api.settings.opamp_tls || address.ends_with(":443") { "https" } else { "http" };
    let origin = api.settings.opamp_url.clone().unwrap_or_else(|| format!("{scheme}://{address}"));
    let is_tls = origin.starts_with("https");
    let endpoint = origin.replacen("http", "ws", 1) + &api.settings.opamp_path;
    let needs_token = api.settings.agents_enroll && kind != AgentKind::Kubernetes;
    let label_options: String = labels.iter().map(|(key, value)| option("label", &format!("{key}={value}"))).collect();
    let steps = texts::steps(kind, api.settings.agents_enroll).iter().map(|&(title, text)| {
        let lines = text.split_inclusive('\n').filter(|line| needs_token || !line.contains("{{token}}"));
        let text = lines
            .collect::<String>()
            .replace("{{endpoint}}", &endpoint)
            .replace("{{origin}}", &origin)
            .replace("{{http_endpoint}}", &endpoint.replacen("ws", "http", 1))
            .replace("{{insecure}}", &(!is_tls).to_string());
        // JSON is valid YAML. Only one replacement applies, so that neither finds a placeholder in a label.
        let text = if text.contains("{{labels}}") {
            text.replace("{{labels}}", &json!(labels).to_string())
        } else {
            text.replace("{{label_options}}", &label_options)
        };
        OnboardingStep { text, title: title.to_owned() }
    });
    let team_note = (!api.settings.agents_enroll && api.team().is_some()).then_some(NO_TEAM_NOTE);
    let mut onboarding = Onboarding {
        about: texts::about(kind).to_owned(),
        at: rfc3339(api.backend.now().wall_time),
        steps: steps.collect(),
        endpoint,
        needs_rule: false,
        rule: None,
        needs_token,
        token_exchange_only: kind == AgentKind::Supervisor,
        token_ttl_seconds: OPERATOR_TTL_SECONDS_MAX,
        note: team_note.or(is_loopback(&origin).then_some(LOOPBACK_NOTE)).map(str::to_owned),
    };
    if kind == AgentKind::Kubernetes {
        kubernetes::complete(&mut onboarding, &api, &query, labels).await?;
    } else if query.role.is_some() || query.helm_values.is_some() || query.cluster.or(query.issuer).is_some() {
        let detail = "a role, Helm values, a cluster and an issuer apply only to the kind kubernetes";
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    Ok(Json(onboarding))
}

/// Returns an option of a command, with a space before it and its value quoted for the shell.
fn option(name: &str, value: &str) -> String {
    format!(" --{name}='{}'", value.replace('\'', r"'\''"))
}

/// Returns whether the host of a URL is `localhost`, a loopback address or a wildcard address.
fn is_loopback(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback() || address.is_unspecified(),
        Some(Host::Ipv6(address)) => address.is_loopback() || address.is_unspecified(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    })
}

/// Replaces a wildcard listen address with the host at which the client reached this node.
fn reachable_address(advertised: &str, host: &str) -> String {
    match advertised.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => format!("{host}:{}", address.port()),
        _ => advertised.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::json;

    use super::reachable_address;
    use crate::http::settings::Settings;
    use crate::testing::TestApp;

    #[tokio::test]
    async fn instructions_have_no_placeholder_other_than_a_required_token() {
        for agents_enroll in [false, true] {
            let app = TestApp::with(Settings { agents_enroll, ..Settings::default() });
            for kind in ["supervisor", "extension", "kubernetes", "client"] {
                let path = format!("/onboarding/{kind}?labels=%7B%22site%22:%22oslo%22%7D");
                let steps = app.get(&path).await.ok(200)["steps"].to_string();
                // The token of a supervisor carries the labels, and so does the rule of a pod.
                let has_labels =
                    steps.contains("oslo") || agents_enroll && ["supervisor", "kubernetes"].contains(&kind);
                assert!(steps.contains("ws://127.0.0.1:4320/v1/opamp") && has_labels, "{steps}");
                assert_eq!(steps.contains("{{token}}"), agents_enroll && kind != "kubernetes");
                assert!(!steps.replace("{{token}}", "").contains("{{"), "{steps}");
            }
            app.get("/onboarding/client?role=node").await.problem(400, "invalid_parameter");
            app.get("/onboarding/other").await.problem(400, "invalid_parameter");
        }
    }

    #[tokio::test]
    async fn instructions_use_the_public_url_and_warn_if_other_hosts_cannot_reach_it() {
        for (url, endpoint, is_local) in [
            (None, "ws://127.0.0.1:4320/v1/opamp", true),
            (Some("http://localhost:80"), "ws://localhost:80/v1/opamp", true),
            (Some("https://opamp.example.com"), "wss://opamp.example.com/v1/opamp", false),
        ] {
            let app = TestApp::with(Settings { opamp_url: url.map(str::to_owned), ..Settings::default() });
            let answer = app.get("/onboarding/supervisor").await;
            let shown = answer.ok(200);
            assert_eq!((shown["endpoint"].as_str(), shown["note"].is_string()), (Some(endpoint), is_local));
        }
    }

    #[test]
    fn a_label_cannot_leave_its_quotes() {
        assert_eq!(super::option("label", "a=it's $(b)"), r" --label='a=it'\''s $(b)'");
    }

    #[test]
    fn a_wildcard_address_is_replaced_with_the_request_host() {
        assert_eq!(reachable_address("[::]:4320", "a.example"), "a.example:4320");
        assert_eq!(reachable_address("b.example:443", "a.example"), "b.example:443");
    }

    #[tokio::test]
    async fn operators_can_only_create_enrollment_tokens_that_expire_within_a_day() {
        let app = TestApp::new();
        for (ttl, status) in [(Some(86_400), 201), (Some(86_401), 403), (None, 403)] {
            let request = app.request(Method::POST, "/api/v1/enrollment-tokens").role("operator");
            request.json(&json!({"name": "a", "ttl_seconds": ttl})).send().await.ok(status);
        }
    }
}
