//! Forgetting agents (removing their records from the fleet), and what happens when they connect again.

use ampora_test_kit::eventually;
use http::StatusCode;

use crate::agent::{Agent, Via};
use crate::deadline::until;
use crate::messages;
use crate::server::Server;
use crate::ws::End;

/// The tests by name.
pub(crate) const FORGOTTEN_AGENT_TESTS: &[(&str, fn())] = &[
    ("restarts_with_a_new_uid_leave_one_agent", restarts_with_a_new_uid_leave_one_agent),
    ("forgetting_a_silent_agent_closes_its_socket", forgetting_a_silent_agent_closes_its_socket),
    ("a_forgotten_agent_resends_its_full_state", a_forgotten_agent_resends_its_full_state),
    ("a_forgotten_agent_makes_room_for_another", a_forgotten_agent_makes_room_for_another),
    ("a_token_at_its_limit_evicts_its_own_disconnected_agent", a_token_at_its_limit_evicts_its_own_disconnected_agent),
    ("a_team_evicts_only_its_own_agents", a_team_evicts_only_its_own_agents),
];

fn forget(server: &Server, agent: &Agent<'_>) -> StatusCode {
    let path = format!("/agents/{}", agent.uid);
    let status = server.delete(&path).status;
    StatusCode::from_u16(status).unwrap()
}

/// A collector's OpAMP extension uses a new UID after every restart unless a UID is configured.
fn restarts_with_a_new_uid_leave_one_agent() {
    let server = Server::start(&["agents.forget_after_seconds=10"]);
    let total = || server.get("/agents")["total"].as_u64();
    for _ in 0..99 {
        drop(Agent::introduced(&server, Via::WebSocket));
    }
    let mut last = Agent::introduced(&server, Via::WebSocket);
    assert!(total() > Some(1), "disconnected agents are kept for a while");
    eventually("one agent", || {
        assert_eq!(last.send_heartbeat().error_response, None);
        total() == Some(1)
    });
    let remaining = server.get("/agents");
    assert_eq!(remaining["items"][0]["instance_uid"], last.uid.to_string());
    assert_eq!(remaining["items"][0]["state"], "connected");
    let index = server.metric("ampora_raft_last_log_index");
    assert!(index < 1_000.0, "{index} entries for a hundred agents");
}

/// An agent that is silent for too long is disconnected, and can be forgotten although its socket is still open.
fn forgetting_a_silent_agent_closes_its_socket() {
    let server = Server::start(&["opamp.heartbeat_window_seconds=1", "opamp.ping_interval_seconds=600"]);
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    agent.send_heartbeats(2);
    assert_eq!(forget(&server, &agent), StatusCode::CONFLICT);
    server.wait_for_agent("the timeout", agent.uid, |agent| agent["state"] == "disconnected");
    assert_eq!(forget(&server, &agent), StatusCode::NO_CONTENT);
    assert_eq!(agent.end(), End::Close(1008), "the agent must open another connection");
    agent.reconnect();
    assert_resends_full_state(agent);
}

/// The session outlives the connection because it waits for the result of a restart. Forgetting the agent must discard
/// the session's state together with the record.
fn a_forgotten_agent_resends_its_full_state() {
    let server = Server::start(&[]);
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    server.dispatch("restart", agent.uid).expect_status(202);
    agent.next_matching("a restart", |message| message.command.is_some());
    let (uid, label, sequence) = (agent.uid, agent.label.clone(), agent.sequence);
    drop(agent);
    server.wait_for_agent("the disconnect", uid, |agent| agent["state"] == "disconnected");
    server.delete(&format!("/agents/{uid}")).expect_status(204);
    let mut agent = Agent::with_uid(&server, Via::WebSocket, uid, label);
    agent.sequence = sequence;
    assert_resends_full_state(agent);
}

/// Sends heartbeats as a forgotten agent until the server requests the full state, then reports it.
fn assert_resends_full_state(mut agent: Agent<'_>) {
    until("a request for the full state", || messages::requests_full_state(&agent.send_heartbeat()));
    agent.hello();
    agent.wait_for_session();
}

fn a_forgotten_agent_makes_room_for_another() {
    let server = Server::start(&["agents.max=1"]);
    let mut first = Agent::introduced(&server, Via::WebSocket);
    let mut second = Agent::new(&server, Via::WebSocket);
    let before = server.rejected_count("overload");
    assert!(messages::error(&second.hello()).is_some(), "the limit is reached");
    assert_eq!(server.rejected_count("overload"), before + 1.0);
    assert_eq!(forget(&server, &first), StatusCode::CONFLICT);
    first.send_part(messages::goodbye);
    server.wait_for_agent("its goodbye", first.uid, |agent| agent["state"] == "disconnected");
    assert_eq!(forget(&server, &first), StatusCode::NO_CONTENT);
    assert_eq!(forget(&server, &first), StatusCode::NOT_FOUND);
    assert_eq!(messages::error(&second.hello()), None);
    second.wait_for_session();
}

fn enroll_and_disconnect<'a>(server: &'a Server, token: &str) -> Agent<'a> {
    let mut agent = Agent::with_token(server, Via::Http, messages::uid(), token);
    until("the enrollment", || {
        let reply = agent.hello();
        messages::error(&reply).is_none() && reply.flags == 0
    });
    agent.wait_for_session();
    agent.send_part(messages::goodbye);
    server.wait_for_agent("its goodbye", agent.uid, |agent| agent["state"] == "disconnected");
    agent
}

fn a_token_at_its_limit_evicts_its_own_disconnected_agent() {
    let server = Server::start(&["opamp.auth=token", "agents.max=2", "agents.max_per_token=1"]);
    let labels = serde_json::json!({"labels": {"team": "core"}});
    let tokens = [(); 2].map(|()| server.create_enrollment_token(&labels).1);
    let [other, replaced, _] = [0, 1, 1].map(|token| enroll_and_disconnect(&server, &tokens[token]));
    assert_eq!(forget(&server, &replaced), StatusCode::NOT_FOUND);
    assert_eq!(forget(&server, &other), StatusCode::NO_CONTENT);
    for warning in ["1 of 1 agents are known", "2 of 2 agents are known"] {
        until(warning, || server.log().contains(warning));
    }
}

fn a_team_evicts_only_its_own_agents() {
    let server = Server::start(&["opamp.auth=token", "agents.max=2"]);
    for team in ["pay", "web"] {
        server.put(&format!("/teams/{team}"), &serde_json::json!({})).expect_status(201);
    }
    // The agent of `web` has been away longest. Each agent has a token of its own.
    let agents = ["web", "pay", "pay"].map(|team| {
        let (_, token) = server.create_enrollment_token(&serde_json::json!({"team": team}));
        enroll_and_disconnect(&server, &token).uid
    });
    assert_eq!(agents.map(|uid| server.has_agent(uid)), [true, false, true]);
}
