//! Z. Protection against agents and operators that are not fully trusted.

use ampora_proto::wire::RemoteConfigStatuses;
use ampora_proto::wire::ServerErrorResponseType::Unavailable;
use ampora_proto::wire::server_error_response::Details;
use serde_json::json;

use crate::agent::{Agent, BOTH};
use crate::http;
use crate::messages;
use crate::row::{Row, elsewhere, open, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(321, "recommended", "An agent may reject a request, and its reason is shown.", c_321_refusal_is_shown),
    crate::row::elsewhere!(
        322,
        "recommended",
        "Keys for code signing are not on the server.",
        "tests/conformance/rows/q_packages.rs",
        ["c_236_signatures"]
    ),
    open!(323, "recommended", "The key of the authority for client certificates is stored separately.", "see C-177"),
    row!(
        324,
        "derived",
        "Inbound data is escaped when it is shown, and limited per field and per credential.",
        c_324_inbound_data_is_escaped_and_capped
    ),
    elsewhere!(
        325,
        "derived",
        "Tenants are separated from each other.",
        "src/interfaces/api/router/teams_tests.rs",
        ["no_route_shows_or_changes_anything_outside_the_team"]
    ),
    row!(
        326,
        "derived",
        "The audit log records which operator assigned which configuration to which agents.",
        c_326_assignments_are_audited
    ),
];

fn c_321_refusal_is_shown() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.offer();
        agent.send_part(|message| {
            message.remote_config_status =
                Some(messages::status(&hash, RemoteConfigStatuses::Failed, "refused by <policy> & \"rule 7\""));
        });
        server.wait_for_agent("the reason", agent.uid, |agent| {
            agent["config"]["reported_status"] == "failed"
                && agent["config"]["error"] == "refused by <policy> & \"rule 7\""
        });
    }
}

fn c_324_inbound_data_is_escaped_and_capped() {
    let server = Server::start(&["opamp.auth=token", "agents.max_per_token=2"]);
    let (_, token) = server.create_enrollment_token(&json!({}));
    let script = "<script>alert(1)</script>";
    let mut connected = Vec::new();
    for via in BOTH {
        let mut agent = Agent::with_token(&server, via, messages::uid(), &token);
        let long = "x".repeat(100_000);
        let reply = agent.hello_with(|message| {
            let labels = [("conf", script), ("long", &long)];
            message.agent_description = Some(messages::description(&labels));
        });
        assert_eq!(messages::error(&reply), None);
        // the value is data in a JSON document, and browsers do not interpret it as HTML
        server.wait_for_agent("the label", agent.uid, |agent| {
            agent["reported_labels"]["conf"] == script && agent["reported_labels"]["long"].is_null()
        });
        let bearer = format!("Bearer {}", server.token.as_str());
        let headers = [("Authorization", bearer.as_str()), ("Connection", "close")];
        let path = format!("/api/v1/agents/{}", agent.uid);
        let response = http::once(server.admin_addr, "GET", &path, &headers, b"");
        assert_eq!(response.header("content-type"), Some("application/json"));
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
        connected.push(agent);
    }
    let before = server.rejected_count("overload");
    for via in BOTH {
        let mut one_more = Agent::with_token(&server, via, messages::uid(), &token);
        let refused = one_more.hello();
        let error = refused.error_response.expect("a refusal");
        assert_eq!(error.r#type(), Unavailable);
        let Some(Details::RetryInfo(retry)) = error.details else {
            panic!("the response has no retry time: {error:?}");
        };
        assert!(retry.retry_after_nanoseconds >= 30_000_000_000);
        assert!(!server.has_agent(one_more.uid));
    }
    assert!(server.rejected_count("overload") >= before + 2.0, "each message is counted");
}

fn c_326_assignments_are_audited() {
    let server = server::shared();
    let agent = Agent::introduced(&server, BOTH[0]);
    let hash = server.assign_yaml(&agent.label, "a: 326\n");
    let path = format!("/audit?target={}&action=group.put", agent.label);
    let records = server.get(&path);
    let record = &records["items"][0];
    let settled = &record["after"]["assignment"]["settled"];
    assert_eq!(settled["hash"], hex::encode(&hash), "{record}");
    assert_eq!(record["after"]["selector"], format!("conf={}", agent.label));
    assert_eq!(record["actor"], "admin");
    assert_eq!(record["from"], "127.0.0.1");
    let verified = server.get("/audit/verify");
    assert_eq!(verified["ok"], true, "{verified}");
}
