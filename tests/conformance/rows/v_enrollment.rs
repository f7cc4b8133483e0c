//! Behaviour of enrollment tokens that the checklist does not cover: use limits, expiry, labels, and persistence.

use ampora_proto::wire::ServerToAgent;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until;
use crate::messages;
use crate::server::{self, Server};

fn is_served(reply: &ServerToAgent) -> bool {
    messages::error(reply).is_none()
}

fn token_uses(server: &Server, id: &str) -> Value {
    let listed = server.get("/enrollment-tokens?limit=1000");
    let mut items = listed["items"].as_array().unwrap().iter();
    let found = items.find(|item| item["id"] == id);
    found.expect("the token")["used"].clone()
}

pub(crate) fn uses_of_a_token_count_distinct_agents() {
    let server = server::with_token_auth();
    let (id, token) = server.create_enrollment_token(&json!({"max_uses": 2}));
    let uids = [messages::uid(), messages::uid()];
    for (uid, via) in uids.into_iter().zip(BOTH) {
        for _ in 0..2 {
            let mut agent = Agent::with_token(&server, via, uid, &token);
            assert!(is_served(&agent.hello()), "within the limit of uses");
        }
    }
    assert_eq!(token_uses(&server, &id), 2);
    for via in BOTH {
        let mut late = Agent::with_token(&server, via, messages::uid(), &token);
        for _ in 0..3 {
            assert!(
                messages::is_bad_request(&late.hello()),
                "a third agent is rejected each time, but its connection stays open"
            );
        }
        assert!(!server.has_agent(late.uid));
    }
    let mut enrolled = Agent::with_token(&server, Via::WebSocket, uids[1], &token);
    assert!(is_served(&enrolled.hello()));
    assert_eq!(token_uses(&server, &id), 2);
}

pub(crate) fn an_expired_token_rejects_only_new_agents() {
    let server = server::with_token_auth();
    let (id, token) = server.create_enrollment_token(&json!({"ttl_seconds": 8}));
    let mut agent = Agent::with_token(&server, Via::WebSocket, messages::uid(), &token);
    assert!(is_served(&agent.hello()));
    agent.wait_for_session();
    until("the token has expired", || {
        let listed = server.get("/enrollment-tokens?limit=1000");
        let mut items = listed["items"].as_array().unwrap().iter();
        items.any(|item| item["id"] == id.as_str() && item["state"] == "expired")
    });
    for via in BOTH {
        let mut late = Agent::with_token(&server, via, messages::uid(), &token);
        assert!(messages::is_bad_request(&late.hello()));
        assert!(messages::is_bad_request(&late.send_heartbeat()));
    }
    assert!(is_served(&agent.send_heartbeat()), "an enrolled agent stays connected");
    agent.reconnect();
    assert!(is_served(&agent.send_heartbeat()), "an enrolled agent can reconnect");
}

pub(crate) fn token_labels_override_reported_labels() {
    let server = server::with_token_auth();
    let site = messages::name();
    let labels = json!({"conf": site, "tier": "edge"});
    let (_, token) = server.create_enrollment_token(&json!({"labels": labels}));
    let hash = server.assign_yaml(&site, "a: 1\n");
    for via in BOTH {
        let mut agent = Agent::with_token(&server, via, messages::uid(), &token);
        agent.label = "claimed".to_owned();
        assert!(is_served(&agent.hello()));
        let view = server.wait_for_agent("the labels", agent.uid, |agent| {
            agent["reported_labels"]["conf"] == "claimed" && agent["server_labels"] == labels
        });
        assert_eq!(view["group"], site.as_str());
        assert_eq!(agent.offer().config_hash, hash);
        // operators cannot remove or change the token's labels either
        let path = format!("/agents/{}/labels", agent.uid);
        for (requested, expected) in
            [(json!({"note": "x"}), json!({"conf": site, "tier": "edge", "note": "x"})), (json!({}), labels.clone())]
        {
            let view = server.put(&path, &requested);
            assert_eq!((view.status, &view["server_labels"]), (200, &expected), "{requested}");
            assert_eq!(view["token_labels"], labels);
            assert_eq!(view["group"], site.as_str());
        }
        server.put(&path, &json!({"conf": "other"})).expect_status(422);
    }
}

pub(crate) fn enrollments_survive_a_crash() {
    let server = Server::start(&["opamp.auth=token"]);
    let (id, token) = server.create_enrollment_token(&json!({"max_uses": 1}));
    let (other_id, other) = server.create_enrollment_token(&json!({}));
    let uid = messages::uid();
    let mut agent = Agent::with_token(&server, Via::WebSocket, uid, &token);
    assert!(is_served(&agent.hello()));
    agent.wait_for_session();
    let server = server.kill_and_restart();
    assert_eq!(token_uses(&server, &id), 1);
    let mut again = Agent::with_token(&server, Via::WebSocket, uid, &token);
    assert!(is_served(&again.hello()));
    let mut foreign = Agent::with_token(&server, Via::WebSocket, uid, &other);
    assert!(messages::is_bad_request(&foreign.hello()));
    server.revoke_enrollment(&other_id);
    let server = server.stop_and_restart();
    let mut late = Agent::with_token(&server, Via::Http, messages::uid(), &token);
    assert!(messages::is_bad_request(&late.hello()));
    server.delete(&format!("/enrollment-tokens/{other_id}")).expect_status(404);
}

/// C-065: the agent connects with a temporary UID and receives a new UID.
pub(crate) fn requesting_a_uid_counts_as_one_token_use() {
    let server = server::with_token_auth();
    for via in BOTH {
        let (id, token) = server.create_enrollment_token(&json!({"max_uses": 1}));
        let mut agent = Agent::with_token(&server, via, messages::uid(), &token);
        let reply = agent.hello_with(|message| message.flags = 0x1);
        let assigned = reply.agent_identification.unwrap();
        agent.uid = Uuid::from_slice(&assigned.new_instance_uid).unwrap();
        assert!(is_served(&agent.hello()));
        agent.wait_for_session();
        assert_eq!(token_uses(&server, &id), 1);
    }
}

/// A server-assigned UID stays bound to its agent, even if another agent connects with the original UID.
pub(crate) fn an_assigned_uid_is_bound_to_its_token() {
    let server = server::with_token_auth();
    let (_, token) = server.create_enrollment_token(&json!({}));
    let (_, foreign) = server.create_enrollment_token(&json!({}));
    for via in BOTH {
        let old = messages::uid();
        let mut agent = Agent::with_token(&server, via, old, &token);
        let reply = agent.hello_with(|message| message.flags = 0x1);
        let assigned = reply.agent_identification.unwrap();
        agent.uid = Uuid::from_slice(&assigned.new_instance_uid).unwrap();
        assert!(is_served(&agent.hello()));
        agent.wait_for_session();
        let before = server.get(&format!("/agents/{}", agent.uid));
        let mut thief = Agent::with_token(&server, via, old, &foreign);
        let mut uid_request = thief.full();
        uid_request.flags = 0x1;
        assert!(messages::is_bad_request(&thief.request(&uid_request)));
        let view = server.get(&format!("/agents/{}", agent.uid));
        assert_eq!(view["reported_labels"]["conf"], agent.label.as_str());
        assert!(is_served(&agent.send_heartbeat()));
        agent.wait_for_session();
        let after = server.get(&format!("/agents/{}", agent.uid));
        assert_eq!(before["fence"], after["fence"], "no other agent took the session");
    }
}
