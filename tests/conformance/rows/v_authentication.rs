//! V. Authentication of agents by enrollment tokens, if `opamp.auth` is `token`.

use std::fs;
use std::path::Path;

use prost::Message;
use serde_json::json;

use crate::agent::{Agent, BOTH, PROTOBUF, Via};
use crate::deadline::until;
use crate::http::{self, Http, Response};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{End, UPGRADE, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(282, "MAY", "Clients are authenticated before the upgrade.", c_282_before_the_upgrade),
    row!(283, "MUST", "Failed authentication is answered with 401.", c_283_status_401),
    row!(284, "derived", "A 401 response names the authentication scheme.", c_284_challenge),
    row!(285, "derived", "Every poll is authenticated.", c_285_every_poll_is_authenticated),
    row!(
        286,
        "derived",
        "A WebSocket is closed when its credentials become invalid.",
        c_286_revocation_closes_the_websocket
    ),
    row!(287, "derived", "A credential can be bound to an agent.", c_287_bound_to_the_agent),
    row!(
        288,
        "derived",
        "Tokens are compared in constant time and never logged; TLS is 1.2 or newer.",
        c_288_secrets_are_never_exposed
    ),
    row!(289, "derived", "Header names match in any case.", c_289_any_case),
    row!(290, "derived", "Repeated authentication failures are rate-limited.", c_290_failures_are_rate_limited),
];

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

/// Returns the response to an upgrade.
fn upgrade(server: &Server, headers: &[(&str, &str)]) -> Response {
    let mut http = Http::connect(server.opamp_addr);
    http.request("GET", Server::PATH, &[&UPGRADE, headers].concat(), b"");
    http.response()
}

/// Returns the response to a poll of a new agent.
fn poll(server: &Server, headers: &[(&str, &str)]) -> Response {
    let body = messages::bare(messages::uid(), 0).encode_to_vec();
    let headers = [&[PROTOBUF], headers].concat();
    http::once(server.opamp_addr, "POST", Server::PATH, &headers, &body)
}

fn c_282_before_the_upgrade() {
    let server = server::with_token_auth();
    let (_, token) = server.create_enrollment_token(&json!({}));
    let before = server.rejected_count("auth");
    assert_eq!(upgrade(&server, &[]).status, 401);
    assert_eq!(poll(&server, &[]).status, 401);
    assert!(server.rejected_count("auth") >= before + 2.0, "each is counted");
    for via in BOTH {
        let mut agent = Agent::with_token(&server, via, messages::uid(), &token);
        assert_eq!(messages::error(&agent.hello()), None);
        agent.wait_for_session();
    }
    // without authentication, any header is accepted
    let open_server = server::shared();
    let credentials = bearer(&token);
    let headers = [("Authorization", credentials.as_str())];
    assert!(Ws::try_open(open_server.opamp_addr, Server::PATH, &headers).is_ok());
    assert_eq!(poll(&open_server, &headers).status, 200);
}

fn c_283_status_401() {
    let server = server::with_token_auth();
    let (id, token) = server.create_enrollment_token(&json!({}));
    server.revoke_enrollment(&id);
    let wrong = format!("amp_{}", "A".repeat(43));
    for credentials in
        [bearer(&token), bearer(&wrong), bearer(server.token.as_str()), "Basic YTpi".to_owned(), "Bearer".to_owned()]
    {
        let headers = [("Authorization", credentials.as_str())];
        assert_eq!(upgrade(&server, &headers).status, 401, "{credentials}");
        assert_eq!(poll(&server, &headers).status, 401, "{credentials}");
    }
}

fn c_284_challenge() {
    let server = server::with_token_auth();
    for response in [upgrade(&server, &[]), poll(&server, &[])] {
        assert_eq!(response.status, 401);
        let challenge = response.header("www-authenticate").expect("a challenge");
        assert!(challenge.starts_with("Bearer "), "{challenge}");
    }
}

/// Adds a server label, because an unlabelled agent would be removed together with its token.
fn add_server_label(server: &Server, agent: &Agent<'_>) {
    let path = format!("/agents/{}/labels", agent.uid);
    server.put(&path, &json!({"team": "core"})).expect_status(200);
}

fn c_285_every_poll_is_authenticated() {
    let server = server::with_token_auth();
    let (id, token) = server.create_enrollment_token(&json!({}));
    let (_, next) = server.create_enrollment_token(&json!({}));
    let mut agent = Agent::with_token(&server, Via::Http, messages::uid(), &token);
    assert_eq!(messages::error(&agent.hello()), None);
    agent.wait_for_session();
    add_server_label(&server, &agent);
    let status = |agent: &mut Agent<'_>, token: Option<&str>| {
        let credentials = token.map(bearer);
        let mut headers = vec![PROTOBUF];
        headers.extend(credentials.iter().map(|text| ("Authorization", text.as_str())));
        let body = agent.message().encode_to_vec();
        let response = http::once(server.opamp_addr, "POST", Server::PATH, &headers, &body);
        response.status
    };
    assert_eq!(status(&mut agent, None), 401);
    assert_eq!(status(&mut agent, Some(&token)), 200);
    server.revoke_enrollment(&id);
    assert_eq!(status(&mut agent, Some(&token)), 401);
    server.wait_for_agent("the disconnect", agent.uid, |agent| agent["owner_node"].is_null());
    // the agent is served again once it polls with a valid token
    agent.token = Some(next);
    agent.reconnect();
    assert_eq!(messages::error(&agent.hello()), None);
    assert_eq!(messages::error(&agent.send_heartbeat()), None);
}

fn c_286_revocation_closes_the_websocket() {
    let server = server::with_token_auth();
    let (id, token) = server.create_enrollment_token(&json!({}));
    let (_, other) = server.create_enrollment_token(&json!({}));
    let mut bystander = Agent::with_token(&server, Via::WebSocket, messages::uid(), &other);
    let mut agent = Agent::with_token(&server, Via::WebSocket, messages::uid(), &token);
    // an agent that has sent nothing yet is disconnected as well
    let mut silent = Agent::with_token(&server, Via::WebSocket, messages::uid(), &token);
    for agent in [&mut bystander, &mut agent] {
        assert_eq!(messages::error(&agent.hello()), None);
        agent.wait_for_session();
    }
    add_server_label(&server, &agent);
    server.revoke_enrollment(&id);
    assert_eq!(agent.end(), End::Close(1008));
    assert_eq!(silent.end(), End::Close(1008));
    server.wait_for_agent("the disconnect", agent.uid, |agent| agent["state"] == "disconnected");
    let credentials = bearer(&token);
    let headers = [("Authorization", credentials.as_str())];
    assert_eq!(upgrade(&server, &headers).status, 401);
    assert_eq!(messages::error(&bystander.send_heartbeat()), None);
}

fn c_287_bound_to_the_agent() {
    let server = server::with_token_auth();
    let (_, token) = server.create_enrollment_token(&json!({}));
    let (_, foreign) = server.create_enrollment_token(&json!({}));
    for (agent_via, thief_via) in [
        (Via::WebSocket, Via::Http),
        (Via::WebSocket, Via::WebSocket),
        (Via::Http, Via::WebSocket),
        (Via::Http, Via::Http),
    ] {
        let mut agent = Agent::with_token(&server, agent_via, messages::uid(), &token);
        assert_eq!(messages::error(&agent.hello()), None);
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "secret: 1\n");
        let mut thief = Agent::with_token(&server, thief_via, agent.uid, &foreign);
        let refused = thief.hello();
        assert!(messages::is_bad_request(&refused), "{refused:?}");
        assert_eq!(refused.remote_config, None);
        assert!(messages::is_bad_request(&thief.send_part(messages::goodbye)));
        // the thief's messages have no effect on the agent
        assert_eq!(agent.offer().config_hash, hash);
        let view = server.get(&format!("/agents/{}", agent.uid));
        assert_eq!(view["state"], "connected");
        assert_eq!(view["reported_labels"]["conf"], agent.label.as_str());
    }
}

/// Returns whether any file below `dir`, except `admin.token`, contains these bytes.
fn any_file_contains(dir: &Path, bytes: &[u8]) -> bool {
    fs::read_dir(dir).unwrap().any(|entry| {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            return any_file_contains(&path, bytes);
        }
        let is_token_file = path.file_name().is_some_and(|name| name == "admin.token");
        let text = fs::read(&path).unwrap_or_default();
        !is_token_file && text.windows(bytes.len()).any(|window| window == bytes)
    })
}

fn c_288_secrets_are_never_exposed() {
    let server = Server::start(&["opamp.auth=token", "log.level=trace"]);
    let mut secrets = vec![server.token.as_str().to_owned()];
    let operator = json!({"name": "conformance", "role": "viewer"});
    let created = server.post("/tokens", &operator).expect_status(201);
    secrets.push(created["token"].as_str().expect("a token").to_owned());
    let (id, token) = server.create_enrollment_token(&json!({"max_uses": 1}));
    let wrong = format!("amp_{}", "w".repeat(43));
    let mut outputs = Vec::new();
    for secret in [&token, &wrong] {
        let credentials = bearer(secret);
        let headers = [("Authorization", credentials.as_str())];
        outputs.push(format!("{:?}", poll(&server, &headers)));
        outputs.push(format!("{:?}", poll(&server, &headers)));
        let headers = [&headers[..], &[("Connection", "close")]].concat();
        let path = "/api/v1/agents";
        outputs.push(format!("{:?}", http::once(server.admin_addr, "GET", path, &headers, b"")));
    }
    secrets.extend([token, wrong]);
    for path in ["/tokens", "/enrollment-tokens"] {
        outputs.push(server.get(path).to_string());
    }
    server.revoke_enrollment(&id);
    let audit = server.get("/audit").to_string();
    for action in ["token.create", "enrollment_token.create", "enrollment_token.revoke"] {
        assert!(audit.contains(action), "{audit}");
    }
    outputs.push(audit);
    let metrics = http::once(server.admin_addr, "GET", "/metrics", &[("Connection", "close")], b"");
    outputs.push(String::from_utf8(metrics.body).expect("valid UTF-8"));
    until("a log", || server.log().contains("request answered"));
    outputs.push(server.log());
    let data = server.data_dir();
    let server = server.stop_and_restart();
    outputs.push(server.log());
    for secret in &secrets {
        for text in &outputs {
            assert!(!text.contains(secret.as_str()), "{secret} appears in: {text}");
        }
        assert!(!any_file_contains(&data, secret.as_bytes()), "{secret} is stored");
    }
}

fn c_289_any_case() {
    let server = server::with_token_auth();
    let (_, token) = server.create_enrollment_token(&json!({}));
    for name in ["Authorization", "authorization", "AUTHORIZATION", "aUtHoRiZaTiOn"] {
        for scheme in ["Bearer", "bearer", "BEARER"] {
            let credentials = format!("{scheme} {token}");
            let headers =
                [(name, credentials.as_str()), ("X-Custom-Header", "anything"), ("Secret-Key", "of another server")];
            assert!(Ws::try_open(server.opamp_addr, Server::PATH, &headers).is_ok());
            assert_eq!(poll(&server, &headers).status, 200);
        }
    }
}

fn c_290_failures_are_rate_limited() {
    let server = Server::start(&["opamp.auth=token"]);
    let (_, token) = server.create_enrollment_token(&json!({}));
    let mut agent = Agent::with_token(&server, Via::WebSocket, messages::uid(), &token);
    assert_eq!(messages::error(&agent.hello()), None);
    let retry_after_seconds = |response: Response| match response.status {
        401 => None,
        429 => response.header("retry-after").map(|text| text.parse::<u64>().unwrap()),
        other => panic!("{other}"),
    };
    for request in [upgrade, poll] {
        let retry_after = (0..200).find_map(|_| retry_after_seconds(request(&server, &[])));
        assert!(retry_after.expect("a Retry-After header") >= 1);
    }
    // a client with a valid token is not delayed
    assert_eq!(messages::error(&agent.send_heartbeat()), None);
    agent.reconnect();
    assert_eq!(messages::error(&agent.send_heartbeat()), None);
    server.try_get("/agents").expect_status(200);
}
