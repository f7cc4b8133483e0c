//! Agents behind Bindplane's OpAMP gateway, which asks the server before it lets an agent connect.
//!
//! The tests imitate the messages of the gateway.

use ampora_proto::wire::{AgentToServer, CustomMessage, ServerToAgent};
use prost::Message;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::agent::{Agent, Via};
use crate::deadline::until;
use crate::messages;
use crate::server::{self, Server};
use crate::ws::{End, Ws};

/// The tests by name.
pub(crate) const GATEWAY_TESTS: &[(&str, fn())] = &[
    ("agents_behind_a_gateway_enroll_with_their_own_tokens", agents_behind_a_gateway_enroll_with_their_own_tokens),
    ("agents_behind_a_gateway_use_their_own_secrets", agents_behind_a_gateway_use_their_own_secrets),
    ("a_gateway_cannot_reach_agents_of_other_tokens", a_gateway_cannot_reach_agents_of_other_tokens),
    ("failures_behind_a_gateway_are_counted_and_limited", failures_behind_a_gateway_are_counted_and_limited),
    ("a_gateway_needs_no_tokens_if_agents_need_none", a_gateway_needs_no_tokens_if_agents_need_none),
];

const CAPABILITY: &str = "com.bindplane.opamp-gateway";

/// A gateway's connection to the server.
struct Gateway(Ws);

impl Gateway {
    /// Connects with a new token.
    fn connect(server: &Server) -> Gateway {
        let (_, token) = server.create_enrollment_token(&json!({}));
        let authorization = format!("Bearer {token}");
        Gateway(Ws::try_open(server.opamp_addr, Server::PATH, &[("Authorization", &authorization)]).unwrap())
    }

    fn ask(&mut self, request_uid: &str, headers: &Value) {
        let data = json!({"request_uid": request_uid, "remote_address": "192.0.2.7:50000", "headers": headers});
        let custom_message =
            CustomMessage { capability: CAPABILITY.into(), r#type: "connect".into(), data: data.to_string().into() };
        self.0.send_body(&AgentToServer { custom_message: Some(custom_message), ..Default::default() }.encode_to_vec());
    }

    /// Reads the next message, which must be the answer to this request.
    fn answer(&mut self, request_uid: &str) -> Value {
        let custom_message = self.0.message().custom_message.expect("a custom message");
        assert_eq!((&*custom_message.capability, &*custom_message.r#type), (CAPABILITY, "connectResult"));
        let result: Value = serde_json::from_slice(&custom_message.data).expect("JSON");
        assert_eq!(result["request_uid"], request_uid);
        assert_eq!(result["accept"], result["http_status_code"] == 200);
        result
    }

    /// Forwards a description and reads the next message.
    fn forward(&mut self, uid: Uuid, sequence: u64) -> ServerToAgent {
        let agent_description = Some(messages::description(&[]));
        self.0.send_body(&AgentToServer { agent_description, ..messages::bare(uid, sequence) }.encode_to_vec());
        self.0.message()
    }

    /// Repeats an agent's description until the server lists it, and returns its token's label `zone`.
    fn zone(&mut self, server: &Server, uid: Uuid) -> Value {
        let mut sequence = 0;
        until("the agent is listed", || {
            sequence += 1;
            assert_eq!(self.forward(uid, sequence).error_response, None);
            server.has_agent(uid)
        });
        server.wait_for_agent("the agent", uid, |_| true)["token_labels"]["zone"].clone()
    }
}

fn bearer(token: &str) -> Value {
    json!({"Authorization": [format!("Bearer {token}")]})
}

fn agents_behind_a_gateway_enroll_with_their_own_tokens() {
    let server = server::with_token_auth();
    let [(_, blue), (green_id, green)] =
        ["blue", "green"].map(|zone| server.create_enrollment_token(&json!({"labels": {"zone": zone}})));
    let (blue_uid, green_uid) = (messages::uid(), messages::uid());
    let mut gateway = Gateway::connect(&server);
    gateway.ask("1", &bearer(&blue));
    gateway.ask("2", &bearer(&green));
    assert_eq!(gateway.answer("1")["accept"], true);
    assert_eq!(gateway.0.drain(), [], "the second agent waits until the first has sent its uid");
    assert_eq!(gateway.forward(blue_uid, 0).instance_uid, blue_uid.as_bytes()[..]);
    assert_eq!(gateway.answer("2")["accept"], true);
    gateway.forward(green_uid, 0);
    assert_eq!(gateway.zone(&server, blue_uid), "blue");
    assert_eq!(gateway.zone(&server, green_uid), "green");
    assert!(messages::is_bad_request(&gateway.forward(messages::uid(), 0)), "no request announced this agent");

    server.revoke_enrollment(&green_id);
    assert_eq!(gateway.0.end(), End::Close(1008));
    let mut gateway = Gateway::connect(&server);
    gateway.ask("3", &bearer(&green));
    assert_eq!(gateway.answer("3")["http_status_code"], 401);
    gateway.ask("4", &bearer(&blue));
    assert_eq!(gateway.answer("4")["accept"], true);
    assert_eq!(gateway.zone(&server, blue_uid), "blue");
}

fn agents_behind_a_gateway_use_their_own_secrets() {
    let server = server::with_token_auth();
    let [(first, first_secret), (second, second_secret), (absent, _)] = [(); 3].map(|()| server.issue_secret());
    let mut gateway = Gateway::connect(&server);
    for (request, secret) in [("1", &first_secret), ("2", &second_secret)] {
        gateway.ask(request, &bearer(secret));
        assert_eq!(gateway.answer(request)["accept"], true, "a secret names its agent, so it needs no turn");
    }
    gateway.zone(&server, second);
    gateway.zone(&server, first);
    assert!(messages::is_bad_request(&gateway.forward(absent, 0)));
    server.revoke_agent(first);
    assert_eq!(gateway.0.end(), End::Close(1008), "the revoked host could otherwise send a neighbor's uid");
    let mut gateway = Gateway::connect(&server);
    for (request, secret, is_accepted) in [("3", &first_secret, false), ("4", &second_secret, true)] {
        gateway.ask(request, &bearer(secret));
        assert_eq!(gateway.answer(request)["accept"], is_accepted);
    }
    assert_eq!(gateway.forward(second, 100).error_response, None);
}

fn a_gateway_cannot_reach_agents_of_other_tokens() {
    let server = server::with_token_auth();
    let [(_, own), (_, other)] = [(); 2].map(|()| server.create_enrollment_token(&json!({})));
    let mut victim = Agent::with_token(&server, Via::WebSocket, messages::uid(), &other);
    victim.hello();
    victim.wait_for_session();
    let mut gateway = Gateway::connect(&server);
    gateway.ask("1", &bearer(&own));
    gateway.answer("1");
    assert!(messages::is_bad_request(&gateway.forward(victim.uid, 0)));
}

fn failures_behind_a_gateway_are_counted_and_limited() {
    let server = Server::start(&["opamp.auth=token"]);
    let mut gateway = Gateway::connect(&server);
    gateway.ask("none", &Value::Null);
    assert_eq!(gateway.answer("none")["response_headers"]["www-authenticate"], "Bearer realm=\"ampora agents\"");
    let limited = (2..10_000).find_map(|failures| {
        gateway.ask("guess", &bearer("amp_guess"));
        let answer = gateway.answer("guess");
        (answer["http_status_code"] != 401).then_some((failures, answer))
    });
    let (failures, answer) = limited.expect("a limit");
    assert!(answer["http_status_code"] == 429 && answer["response_headers"]["retry-after"].is_string(), "{answer}");
    until("the metric", || server.rejected_count("auth") == f64::from(failures));
    assert!(messages::is_bad_request(&gateway.forward(messages::uid(), 0)), "the gateway's own token is not used");
    gateway.ask("valid", &bearer(&server.create_enrollment_token(&json!({})).1));
    assert_eq!(gateway.answer("valid")["accept"], true);
}

fn a_gateway_needs_no_tokens_if_agents_need_none() {
    let server = server::shared();
    let mut gateway = Gateway(Ws::open(server.opamp_addr, Server::PATH));
    gateway.ask("page", &json!({"Origin": ["http://example.com"]}));
    assert_eq!(gateway.answer("page")["http_status_code"], 403);
    gateway.ask("agent", &json!({}));
    assert_eq!(gateway.answer("agent")["accept"], true);
    assert_eq!(gateway.forward(messages::uid(), 0).error_response, None);
}
