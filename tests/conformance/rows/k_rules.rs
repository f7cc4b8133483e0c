//! K. When a remote configuration is offered, and when not.

use ampora_proto::wire::RemoteConfigStatuses::{Applied, Applying, Failed, Unset};
use ampora_test_kit::Stopwatch;
use serde_json::json;

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(118, "MUST", "Without AcceptsRemoteConfig nothing is offered.", c_118_offers_require_the_capability),
    row!(119, "MUST", "Every offer has its hash.", c_119_hash_is_set),
    row!(
        120,
        "must",
        "Different contents have different hashes, which do not change after a restart.",
        c_120_different_contents_have_different_hashes
    ),
    row!(
        121,
        "MUST",
        "The configuration is offered if the reported hash differs from its hash, but not to a starting supervisor.",
        c_121_reported_hash_is_compared
    ),
    row!(
        122,
        "derived",
        "A configuration whose hash the agent reports is not offered again, except once after FAILED if the agent is healthy, or after a restart during APPLYING.",
        c_122_equal_hash_is_not_offered_again
    ),
    row!(123, "SHOULD NOT", "An unchanged configuration is sent once.", c_123_sent_once),
    row!(
        124,
        "derived",
        "An agent that never reports a hash also receives an offer only once.",
        c_124_agent_that_never_reports
    ),
    row!(125, "derived", "A new agent with an empty hash receives an offer once.", c_125_fresh_agent),
    row!(
        126,
        "MUST",
        "An omitted status is unchanged, and the previous one is used for comparisons.",
        c_126_omitted_status
    ),
    row!(
        127,
        "may",
        "A new configuration is pushed immediately, or delivered with the next poll.",
        c_127_new_configuration_is_sent_promptly
    ),
    row!(128, "derived", "After several quick changes, the agent has the last one.", c_128_quick_changes),
    row!(129, "derived", "A status for an older hash does not apply to the newer one.", c_129_status_for_an_older_hash),
    row!(130, "derived", "The status and the error are stored for each hash.", c_130_status_by_hash),
    row!(131, "derived", "An agent that rolls a failed configuration back is not offered it again.", c_131_rollback),
];

/// Connects an agent that has received an offer and has not responded to it.
fn agent_with_offer(server: &Server, via: Via) -> (Agent<'_>, Vec<u8>) {
    let mut agent = Agent::introduced(server, via);
    let hash = server.assign_yaml(&agent.label, "first: 1\n");
    assert_eq!(agent.offer().config_hash, hash);
    (agent, hash)
}

/// Disconnects the agent, waits until its session has ended, and connects it again.
fn leave_and_reconnect(server: &Server, agent: &mut Agent<'_>) {
    agent.send_part(messages::goodbye);
    server.wait_for_agent("no node owns the session", agent.uid, |agent| agent["owner_node"].is_null());
    agent.reconnect();
    let before = agent.offers_seen;
    agent.send_heartbeat();
    assert_eq!(agent.offers_seen, before, "{:?}: after the reconnect", agent.via);
}

fn assert_nothing_offered(agent: &mut Agent<'_>, heartbeats: usize) {
    let before = agent.offers_seen;
    agent.send_heartbeats(heartbeats);
    assert_eq!(agent.offers_seen, before, "{:?}: nothing is offered", agent.via);
}

fn c_118_offers_require_the_capability() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities &= !0x2;
        agent.hello();
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.wait_for_desired(&hash);
        assert_nothing_offered(&mut agent, 5);
        agent.report(b"other", Applied);
        assert_nothing_offered(&mut agent, 5);
    }
}

fn c_119_hash_is_set() {
    // the `invariants` module checks this for every message in the suite, including these
    let server = server::shared();
    for via in BOTH {
        let (_, hash) = agent_with_offer(&server, via);
        assert_eq!(hash.len(), 32);
    }
}

fn c_120_different_contents_have_different_hashes() {
    let server = Server::start(&[]);
    let variants: [&crate::server::Files<'_>; 9] = [
        &[("a", "text/yaml", b"x: 1"), ("b", "text/yaml", b"y: 1")],
        &[("a", "text/yaml", b"y: 1"), ("b", "text/yaml", b"x: 1")],
        &[("a", "text/yaml", b"x: 1"), ("c", "text/yaml", b"y: 1")],
        &[("a", "text/plain", b"x: 1"), ("b", "text/yaml", b"y: 1")],
        &[("a", "text/yaml", b"x: 1")],
        &[("", "text/yaml", b"x: 1")],
        &[("ax", "text/yaml", b"y: 1")],
        &[("a", "text/yaml", b"xy: 1")],
        &[("a", "text/yaml", b"x: 1 ")],
    ];
    let hashes = |server: &Server, name: &str| variants.map(|files| server.create_version_of(name, files).1).to_vec();
    let first = hashes(&server, "one");
    let mut distinct = first.clone();
    distinct.sort();
    distinct.dedup();
    assert_eq!(distinct.len(), variants.len(), "every difference changes the hash");
    let server = server.kill_and_restart();
    assert_eq!(hashes(&server, "two"), first, "after a restart, under another name");
    let reordered = [("b", "text/yaml", b"y: 1".as_slice()), ("a", "text/yaml", b"x: 1")];
    assert_eq!(server.create_version_of("three", &reordered).1, first[0], "the order of files does not matter");
}

fn c_121_reported_hash_is_compared() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        assert_nothing_offered(&mut agent, 3);
        // the agent now runs another configuration
        let reply = agent.report(&[7; 32], Applied);
        let offer = reply.remote_config.expect("the offer in the same reply");
        assert_eq!(offer.config_hash, hash);
        let reply = agent.report(&hash, Applied);
        assert_eq!(reply.remote_config, None, "{via:?}: the hashes are equal");
        assert_nothing_offered(&mut agent, 3);
    }
}

fn c_122_equal_hash_is_not_offered_again() {
    let server = server::shared();
    for via in BOTH {
        for status in [Applied, Applying, Failed, Unset] {
            let (mut agent, hash) = agent_with_offer(&server, via);
            assert_eq!(agent.report(&hash, status).remote_config, None, "{via:?}: {status:?}");
            assert_nothing_offered(&mut agent, 3);
            leave_and_reconnect(&server, &mut agent);
            assert_nothing_offered(&mut agent, 3);
        }
        // a collector starts so slowly that its supervisor times out and reports a failure
        let (mut agent, hash) = agent_with_offer(&server, via);
        agent.send_part(|message| message.health = Some(messages::health(false, "starting")));
        agent.report(&hash, Failed);
        assert_nothing_offered(&mut agent, 3);
        agent.send_part(|message| message.health = Some(messages::health(true, "StatusOK")));
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: once healthy");
        agent.report(&hash, Applied);
        server.wait_for_agent("the applied status", agent.uid, |agent| {
            agent["config"]["reported_status"] == "applied" && agent["config"]["outdated"] == false
        });
        assert_nothing_offered(&mut agent, 3);
    }
}

fn c_123_sent_once() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        agent.send_heartbeats(20);
        agent.reconnect();
        agent.send_heartbeats(3);
        assert_eq!(agent.offers_seen, 1, "{via:?}");
    }
}

fn c_124_agent_that_never_reports() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities &= !0x1000;
        agent.hello();
        agent.wait_for_session();
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.offer();
        agent.send_heartbeats(10);
        // a supervisor that does not report the status sends UNSET in every full report
        let full = agent.full();
        agent.request(&full);
        agent.send_heartbeats(3);
        server.wait_for_agent("the offer counts as applied", agent.uid, |agent| agent["config"]["outdated"] == false);
        agent.reconnect();
        agent.send_heartbeats(3);
        assert_eq!(agent.offers_seen, 1, "{via:?}");
        let hash = server.assign_yaml(&agent.label, "a: 2\n");
        agent.offers.clear();
        assert_eq!(agent.offer().config_hash, hash, "a change is offered");
    }
}

fn c_125_fresh_agent() {
    let server = server::shared();
    for via in BOTH {
        let label = messages::name();
        let hash = server.assign_yaml(&label, "a: 1\n");
        let mut agent = Agent::with_uid(&server, via, messages::uid(), label);
        agent.hello();
        assert_eq!(agent.offer().config_hash, hash);
        agent.report(&hash, Applying);
        agent.report(&hash, Applied);
        agent.send_heartbeats(5);
        assert_eq!(agent.offers_seen, 1, "{via:?}");
    }
}

fn c_126_omitted_status() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        assert_nothing_offered(&mut agent, 5);
        let hash = server.assign_yaml(&agent.label, "a: 2\n");
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: a change is offered although the agent omits its status");
    }
}

fn c_127_new_configuration_is_sent_promptly() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        // try up to three times, because a stall of the machine may delay an offer
        let is_prompt = (1..=3).any(|number| {
            let hash = server.assign_yaml(&agent.label, &format!("a: {number}\n"));
            let since = Stopwatch::now();
            assert_eq!(agent.offer().config_hash, hash);
            let took = since.elapsed();
            agent.report(&hash, Applied);
            // the target is one second; the rest is a margin for concurrent tests on a small machine
            took.as_millis() < 3000
        });
        assert!(is_prompt, "{via:?}: three offers were late");
    }
}

fn c_128_quick_changes() {
    let server = server::shared();
    for via in BOTH {
        let (mut agent, first) = agent_with_offer(&server, via);
        agent.report(&first, Applying);
        server.assign_yaml(&agent.label, "a: 2\n");
        server.assign_yaml(&agent.label, "a: 3\n");
        let last = server.assign_yaml(&agent.label, "a: 4\n");
        crate::deadline::until("the last version", || agent.offer().config_hash == last);
        agent.report(&first, Applied);
        agent.report(&last, Applying);
        agent.report(&last, Applied);
        server.wait_for_agent("the last version", agent.uid, |agent| {
            agent["config"]["reported_hash"] == hex::encode(&last) && agent["config"]["outdated"] == false
        });
        assert_nothing_offered(&mut agent, 3);
    }
}

fn c_129_status_for_an_older_hash() {
    let server = server::shared();
    for via in BOTH {
        let (mut agent, first) = agent_with_offer(&server, via);
        let second = server.assign_yaml(&agent.label, "second: 2\n");
        assert_eq!(agent.offer().config_hash, second);
        agent.report(&first, Applying);
        let view =
            server.wait_for_agent("the status", agent.uid, |agent| agent["config"]["reported_status"] == "applying");
        assert_eq!(view["config"]["reported_hash"], hex::encode(&first));
        assert_eq!(view["config"]["outdated"], true, "{via:?}");
        agent.report(&first, Applied);
        let view =
            server.wait_for_agent("the status", agent.uid, |agent| agent["config"]["reported_status"] == "applied");
        assert_eq!(view["config"]["outdated"], true, "{via:?}: not the desired version");
    }
}

fn c_130_status_by_hash() {
    let server = server::shared();
    for via in BOTH {
        let (mut agent, first) = agent_with_offer(&server, via);
        agent.report(&first, Failed);
        let view =
            server.wait_for_agent("the failure", agent.uid, |agent| agent["config"]["reported_status"] == "failed");
        assert_eq!(view["config"]["error"], "does not parse");
        assert_eq!(view["config"]["reason"], "failed", "{via:?}");
        let second = server.assign_yaml(&agent.label, "second: 2\n");
        agent.offer();
        agent.report(&second, Applied);
        let view = server.wait_for_agent("success", agent.uid, |agent| agent["config"]["reported_status"] == "applied");
        assert_eq!(view["config"]["error"], "", "{via:?}: the error belongs to the first hash");
        assert_eq!(view["config"]["outdated"], false);
    }
}

fn c_131_rollback() {
    let server = server::shared();
    for via in BOTH {
        let (mut agent, first) = agent_with_offer(&server, via);
        agent.report(&first, Applied);
        server.wait_for_agent("the status", agent.uid, |agent| agent["config"]["reported_status"] == "applied");
        let second = server.assign_yaml(&agent.label, "second: [broken]\n");
        assert_eq!(agent.offer().config_hash, second);
        agent.report(&second, Applying);
        agent.report(&second, Failed);
        assert_eq!(agent.offer().config_hash, first, "{via:?}: the rollback target is offered");
        agent.report(&first, Applied);
        let before = agent.offers_seen;
        for _ in 0..5 {
            agent.report(&first, Applied);
            agent.send_heartbeats(2);
        }
        assert_eq!(agent.offers_seen, before, "{via:?}: the failed version is not offered");
        server.wait_for_agent("the error is still stored", agent.uid, |agent| {
            agent["config"]["reported_hash"] == hex::encode(&first) && agent["config"]["error"] == "does not parse"
        });
        // the server remembers the failure despite a new connection, a restart of the agent and a new session
        agent.reconnect();
        agent.send_heartbeats(3);
        agent.sequence = 0;
        let mut full = agent.full();
        full.remote_config_status = Some(messages::status(&first, Applied, ""));
        agent.request(&full);
        agent.send_heartbeats(3);
        leave_and_reconnect(&server, &mut agent);
        agent.report(&first, Applied);
        agent.send_heartbeats(3);
        assert_eq!(agent.offers_seen, before, "{via:?}: in a new session");
        let third = server.assign_yaml(&agent.label, "third: 3\n");
        agent.offers.clear();
        assert_eq!(agent.offer().config_hash, third, "another configuration is offered");
        let none = json!({"configuration": null});
        server.put_group_with(&agent.label, &none);
    }
}
