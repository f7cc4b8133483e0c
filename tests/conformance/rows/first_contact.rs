//! Tests of newly connected agents.
//!
//! An agent joins a group and appears in lists and counts only after it has reported its description.

use std::thread;

use ampora_proto::wire::RemoteConfigStatuses::Applied;
use serde_json::json;

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until;
use crate::messages;
use crate::server::Server;

/// The tests by name.
pub(crate) const NEW_AGENT_TESTS: &[(&str, fn())] = &[
    ("new_agents_get_only_their_own_groups_configuration", new_agents_get_only_their_own_groups_configuration),
    ("an_agent_without_a_description_is_not_listed", an_agent_without_a_description_is_not_listed),
    ("a_changed_description_gets_only_the_new_groups_offer", a_changed_description_gets_only_the_new_groups_offer),
    ("a_cloned_agent_is_asked_for_its_full_state", a_cloned_agent_is_asked_for_its_full_state),
];

/// Number of threads that connect agents at the same time.
const THREADS: usize = 10;
/// Number of agents that each thread connects, one after another.
const AGENTS_PER_THREAD: usize = 20;

/// Creates two groups that an agent without labels would match, and a group with a higher priority for `conf=prod`.
/// Returns the configuration hash of the `prod` group.
fn create_groups(server: &Server) -> Vec<u8> {
    let file = |body: &'static str| [("", "text/yaml", body.as_bytes())];
    for (name, selector, body) in
        [("everyone", "*", "everyone: 1\n"), ("negative", "conf!=prod, !legacy", "negative: 1\n")]
    {
        let (version, _) = server.create_version_of(name, &file(body));
        let configuration = json!({"name": name, "version": version});
        server.put_group_with(name, &json!({"selector": selector, "configuration": configuration}));
    }
    let (version, hash) = server.create_version_of("prod", &file("prod: 1\n"));
    let configuration = json!({"name": "prod", "version": version});
    let group = json!({"selector": "conf=prod", "priority": 10, "configuration": configuration});
    server.put_group_with("prod", &group);
    hash
}

fn new_agents_get_only_their_own_groups_configuration() {
    let server = Server::start(&[]);
    let hash = create_groups(&server);
    let connect_agents = |via: Via| {
        for _ in 0..AGENTS_PER_THREAD / BOTH.len() {
            let mut agent = Agent::with_uid(&server, via, messages::uid(), "prod".to_owned());
            agent.hello();
            assert_eq!(agent.offer().config_hash, hash, "{via:?}: the first offer");
            agent.report(&hash, Applied);
            agent.send_heartbeats(2);
            assert_eq!(agent.offers_seen, 1, "{via:?}: there is no second offer");
        }
    };
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| BOTH.into_iter().for_each(connect_agents));
        }
    });
    until("all agents are connected", || server.get("/agents")["total"] == THREADS * AGENTS_PER_THREAD);
}

/// Some clients lose their first message before the connection is open.
fn an_agent_without_a_description_is_not_listed() {
    let server = Server::start(&[]);
    let hash = create_groups(&server);
    for via in BOTH {
        let total = server.get("/agents")["total"].as_u64();
        let mut agent = Agent::with_uid(&server, via, messages::uid(), "prod".to_owned());
        agent.sequence = 2;
        assert!(messages::requests_full_state(&agent.send_heartbeat()), "{via:?}");
        let gauge = "ampora_agents_undescribed";
        until("the log message", || {
            agent.send_heartbeat();
            server.metric(gauge) == 1.0 && server.log().contains(&agent.uid.to_string())
        });
        assert_eq!(agent.offers_seen, 0, "{via:?}: nothing is offered");
        assert!(!server.has_agent(agent.uid), "{via:?}");
        assert_eq!(server.get("/agents")["total"].as_u64(), total, "{via:?}");
        assert_eq!(server.get("/groups/everyone")["agents"], 0, "{via:?}");
        assert_eq!(server.dispatch("restart", agent.uid).status, 404, "{via:?}");
        let body = json!({"action": {"restart": {}}, "target": {"selector": "*"}});
        let dispatch = server.post("/dispatches", &body).body;
        let restarted = dispatch["deliveries"].as_array().expect("a list").iter();
        let mut restarted = restarted.map(|delivery| &delivery["agent"]);
        assert!(restarted.all(|uid| *uid != agent.uid.to_string()));
        agent.hello();
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: its own group");
        agent.wait_for_session();
        until("every agent has a description", || server.metric(gauge) == 0.0);
        agent.send_part(messages::goodbye);
    }
}

/// The reports of an agent that changes often reach the fleet only after some seconds.
fn a_changed_description_gets_only_the_new_groups_offer() {
    let server = Server::start(&[]);
    let prod = create_groups(&server);
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let other = agent.offer().config_hash;
    assert_ne!(other, prod);
    agent.report(&other, Applied);
    agent.label = "prod".to_owned();
    agent.hello_with(|message| {
        message.remote_config_status = Some(messages::status(&other, Applied, ""));
    });
    assert_eq!(agent.offer().config_hash, prod);
    agent.report(&prod, Applied);
    // after every change of a group, the server determines the configurations of its agents again
    for priority in 20..40 {
        server.put_group_with("empty", &json!({"selector": "conf=none", "priority": priority}));
        agent.send_heartbeat();
    }
    agent.wait_for_session();
    agent.send_heartbeats(2);
    assert_eq!(agent.offers_seen, 2, "nothing from the previous group");
}

/// Two agents on cloned machines share a UID and sequence numbers, so the server sees no gap between their messages.
fn a_cloned_agent_is_asked_for_its_full_state() {
    let server = Server::start(&[]);
    let prod = create_groups(&server);
    let mut first = Agent::with_uid(&server, Via::WebSocket, messages::uid(), "prod".to_owned());
    first.hello();
    assert_eq!(first.offer().config_hash, prod);
    first.wait_for_session();
    let mut clone = Agent::with_uid(&server, Via::WebSocket, first.uid, "staging".to_owned());
    clone.hello();
    clone.wait_for_session();
    assert_eq!(first.sequence, clone.sequence, "both start with the same numbers");
    // Its messages count only once its socket has answered a ping.
    ampora_test_kit::eventually("a request for the full state", || {
        messages::requests_full_state(&first.send_heartbeat())
    });
    assert_eq!(first.offers_seen, 1, "no configuration of its clone");
    first.hello();
    first.wait_for_session();
    server.wait_for_agent("its group", first.uid, |agent| agent["group"] == "prod");
}
