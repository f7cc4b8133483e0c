//! New agents.
//!
//! They are members of a group and included in lists and counts only after they have reported their description.

use std::thread;

use ampora_proto::wire::RemoteConfigStatuses::Applied;
use serde_json::json;

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until_true;
use crate::messages;
use crate::server::Server;

/// The tests by name.
pub(crate) const NEWCOMERS: &[(&str, fn())] = &[
    (
        "new_agents_are_offered_what_their_own_group_runs",
        new_agents_are_offered_what_their_own_group_runs,
    ),
    (
        "an_agent_without_a_description_is_in_no_list",
        an_agent_without_a_description_is_in_no_list,
    ),
    (
        "another_description_leads_to_the_other_group_alone",
        another_description_leads_to_the_other_group_alone,
    ),
    (
        "the_first_of_two_that_start_alike_describes_itself_again",
        the_first_of_two_that_start_alike_describes_itself_again,
    ),
];

/// Number of threads that connect agents at the same time.
const THREADS: usize = 10;
/// Number of agents that each thread connects, one after another.
const AGENTS_PER_THREAD: usize = 20;

/// Creates a group for all agents, and one with a higher priority for `conf=prod`. Returns the configuration hash of
/// the latter.
fn create_groups(server: &Server) -> Vec<u8> {
    let file = |body: &'static str| [("", "text/yaml", body.as_bytes())];
    for (name, selector, body) in [
        ("everyone", "*", "everyone: 1\n"),
        ("negative", "conf!=prod, !legacy", "negative: 1\n"),
    ] {
        let (version, _) = server.version(name, &file(body));
        let configuration = json!({"name": name, "version": version});
        server.group(
            name,
            &json!({"selector": selector, "configuration": configuration}),
        );
    }
    let (version, hash) = server.version("prod", &file("prod: 1\n"));
    let configuration = json!({"name": "prod", "version": version});
    let group = json!({"selector": "conf=prod", "priority": 10, "configuration": configuration});
    server.group("prod", &group);
    hash
}

fn new_agents_are_offered_what_their_own_group_runs() {
    let server = Server::start(&[]);
    let hash = create_groups(&server);
    let connect_agents = |via: Via| {
        for _ in 0..AGENTS_PER_THREAD / BOTH.len() {
            let mut agent = Agent::with_uid(&server, via, messages::uid(), "prod".to_owned());
            agent.hello();
            assert_eq!(agent.offer().config_hash, hash, "{via:?}: the first offer");
            agent.report(&hash, Applied);
            agent.send_heartbeats(2);
            assert_eq!(agent.offers_seen, 1, "{via:?}: there is no other");
        }
    };
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| BOTH.into_iter().for_each(connect_agents));
        }
    });
    until_true("all agents are connected", || {
        server.get("/agents")["total"] == THREADS * AGENTS_PER_THREAD
    });
}

/// Some clients lose their first message before the connection is open.
fn an_agent_without_a_description_is_in_no_list() {
    let server = Server::start(&[]);
    let hash = create_groups(&server);
    for via in BOTH {
        let total = server.get("/agents")["total"].as_u64();
        let mut agent = Agent::with_uid(&server, via, messages::uid(), "prod".to_owned());
        agent.sequence = 2;
        assert!(
            messages::requests_full_state(&agent.send_heartbeat()),
            "{via:?}"
        );
        let gauge = "ampora_agents_undescribed";
        until_true("a line in the log", || {
            agent.send_heartbeat();
            server.metric(gauge) == 1.0 && server.log().contains(&agent.uid.to_string())
        });
        assert_eq!(agent.offers_seen, 0, "{via:?}: nothing is offered");
        assert!(!server.has_agent(agent.uid), "{via:?}");
        assert_eq!(server.get("/agents")["total"].as_u64(), total, "{via:?}");
        assert_eq!(server.get("/groups/everyone")["matched"], 0, "{via:?}");
        assert_eq!(server.dispatch("restart", agent.uid).0, 404, "{via:?}");
        let body = json!({"action": {"restart": {}}, "target": {"selector": "*"}});
        let (_, dispatch) = server.request("POST", "/dispatches", &body);
        let restarted = dispatch["deliveries"].as_array().expect("a list").iter();
        let mut restarted = restarted.map(|delivery| &delivery["agent"]);
        assert!(restarted.all(|uid| *uid != agent.uid.to_string()));
        agent.hello();
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: its own group");
        agent.wait_for_session();
        until_true("no agent is left", || server.metric(gauge) == 0.0);
        agent.send_part(messages::goodbye);
    }
}

/// The reports of an agent that changes often reach the fleet only after some seconds.
fn another_description_leads_to_the_other_group_alone() {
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
        server.group(
            "empty",
            &json!({"selector": "conf=none", "priority": priority}),
        );
        agent.send_heartbeat();
    }
    agent.wait_for_session();
    agent.send_heartbeats(2);
    assert_eq!(agent.offers_seen, 2, "nothing from the previous group");
}

/// Two agents on cloned machines: the next sequence number of the first one continues that of its clone.
fn the_first_of_two_that_start_alike_describes_itself_again() {
    let server = Server::start(&[]);
    let prod = create_groups(&server);
    let mut first = Agent::with_uid(&server, Via::WebSocket, messages::uid(), "prod".to_owned());
    first.hello();
    assert_eq!(first.offer().config_hash, prod);
    first.wait_for_session();
    let mut clone = Agent::with_uid(&server, Via::WebSocket, first.uid, "staging".to_owned());
    clone.hello();
    clone.wait_for_session();
    assert_eq!(
        first.sequence, clone.sequence,
        "both start with the same numbers"
    );
    let reply = first.send_heartbeat();
    assert!(messages::requests_full_state(&reply), "{reply:?}");
    assert_eq!(first.offers_seen, 1, "no configuration of its clone");
    first.hello();
    first.wait_for_session();
    server.agent("its group", first.uid, |agent| agent["group"] == "prod");
}
