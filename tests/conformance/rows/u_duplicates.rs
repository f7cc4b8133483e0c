//! U. Two connected agents with the same UID.

use ampora_proto::wire::ServerToAgent;
use uuid::Uuid;

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, open, row};
use crate::server;

pub(crate) const ROWS: &[Row] = &[
    row!(273, "SHOULD", "Two connected agents with the same UID are detected.", c_273_duplicates_are_found),
    row!(
        274,
        "SHOULD",
        "The second agent gets another UID. An agent that reconnects keeps its UID.",
        c_274_second_agent_gets_a_new_uid
    ),
    open!(
        275,
        "MAY",
        "Duplicates may be disconnected or rejected instead.",
        "not implemented: they get another UID (C-274)"
    ),
    row!(
        276,
        "derived",
        "Duplicates are also detected over plain HTTP (this test covers a single node).",
        c_276_duplicates_over_http
    ),
];

/// Reports the full state of an agent, with `host` as its host name.
fn report(agent: &mut Agent<'_>, host: &str) -> ServerToAgent {
    let mut message = agent.full();
    message.agent_description = Some(messages::description(&[("host.name", host), ("conf", &agent.label)]));
    let reply = agent.request(&message);
    assert_eq!(reply.error_response, None);
    reply
}

fn assigned_uid(reply: &ServerToAgent) -> Option<Uuid> {
    let identification = reply.agent_identification.as_ref()?;
    Some(Uuid::from_slice(&identification.new_instance_uid).unwrap())
}

/// Lets two agents with one UID send messages in turn until one of them receives another UID. Returns whether that
/// agent was `first`, and the new UID.
fn alternate_until_reassigned(first: &mut Agent<'_>, second: &mut Agent<'_>) -> (bool, Uuid) {
    report(first, "first");
    first.wait_for_session();
    for _ in 0..6 {
        if let Some(uid) = assigned_uid(&report(second, "second")) {
            return (false, uid);
        }
        if let Some(uid) = assigned_uid(&report(first, "first")) {
            return (true, uid);
        }
    }
    panic!("no agent received a new UID")
}

fn c_273_duplicates_are_found() {
    let server = server::shared();
    let mut first = Agent::new(&server, Via::WebSocket);
    let mut second = Agent::with_uid(&server, Via::WebSocket, first.uid, first.label.clone());
    alternate_until_reassigned(&mut first, &mut second);
    let uid = first.uid.to_string();
    until("a log message for the operator", || {
        let log = server.log();
        let mut lines = log.lines();
        lines.any(|line| line.contains("two live agents") && line.contains(&uid))
    });
    for via in BOTH {
        assert_five_clones_get_distinct_uids(&server, via);
    }
}

fn assert_five_clones_get_distinct_uids(server: &server::Server, via: Via) {
    let first = Agent::new(server, via);
    let (shared, label) = (first.uid, first.label.clone());
    let others = (1..5).map(|_| Agent::with_uid(server, via, shared, label.clone()));
    let hosts = (0..).map(|number| format!("clone-{number}-{shared}"));
    let mut clones: Vec<_> = [first].into_iter().chain(others).zip(hosts).collect();
    for (clone, host) in &mut clones {
        report(clone, host);
        clone.wait_for_session();
    }
    until("each clone has a uid of its own", || {
        for (clone, host) in &mut clones {
            let reply = clone.send_heartbeat();
            clone.uid = assigned_uid(&reply).unwrap_or(clone.uid);
            if reply.flags != 0 {
                clone.uid = assigned_uid(&report(clone, host)).unwrap_or(clone.uid);
            }
        }
        clones[1..].iter().all(|(clone, _)| clone.uid != shared)
    });
    assert_eq!(clones[0].0.uid, shared, "{via:?}");
    for (clone, host) in &mut clones {
        report(clone, host);
        server.wait_for_agent("the clone", clone.uid, |agent| agent["name"] == **host);
        until("a warning that names the clone", || clone.uid == shared || server.log().contains(&**host));
    }
}

fn c_274_second_agent_gets_a_new_uid() {
    let server = server::shared();
    let mut first = Agent::new(&server, Via::WebSocket);
    let mut second = Agent::with_uid(&server, Via::WebSocket, first.uid, first.label.clone());
    let (first_was_reassigned, uid) = alternate_until_reassigned(&mut first, &mut second);
    assert!(!first_was_reassigned, "the first agent keeps the UID");
    assert_eq!(uid.get_version_num(), 7);
    second.uid = uid;
    report(&mut second, "second");
    for _ in 0..3 {
        assert_eq!(assigned_uid(&report(&mut first, "first")), None);
        assert_eq!(assigned_uid(&report(&mut second, "second")), None);
    }
    server.wait_for_agent("the first", first.uid, |agent| agent["name"] == "first" && agent["state"] == "connected");
    server.wait_for_agent("the second", uid, |agent| agent["name"] == "second" && agent["state"] == "connected");
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        for _ in 0..3 {
            agent.reconnect();
            agent.sequence = 0;
            assert_eq!(assigned_uid(&agent.hello()), None, "{via:?}: a reconnect");
            assert!(agent.send_heartbeats(2).iter().all(|reply| assigned_uid(reply).is_none()));
        }
    }
}

fn c_276_duplicates_over_http() {
    let server = server::shared();
    for (first_via, second_via) in [(Via::Http, Via::Http), (Via::WebSocket, Via::Http), (Via::Http, Via::WebSocket)] {
        let mut first = Agent::new(&server, first_via);
        let mut second = Agent::with_uid(&server, second_via, first.uid, first.label.clone());
        let (first_was_reassigned, uid) = alternate_until_reassigned(&mut first, &mut second);
        assert!(!first_was_reassigned, "{first_via:?}, {second_via:?}: the first agent keeps the UID");
        second.uid = uid;
        report(&mut second, "second");
        report(&mut first, "first");
        // neither agent is asked for its full state at every poll
        for _ in 0..5 {
            assert_eq!(first.send_heartbeat().flags, 0, "{first_via:?}, {second_via:?}");
            assert_eq!(second.send_heartbeat().flags, 0, "{first_via:?}, {second_via:?}");
        }
    }
}
