//! X. Responses of an overloaded server.

use std::collections::BTreeSet;

use ampora_proto::wire::server_error_response::Details;
use ampora_proto::wire::{RemoteConfigStatuses, ServerErrorResponseType};
use ampora_test_kit::eventually;
use serde_json::json;

use crate::agent::{Agent, BOTH, PROTOBUF, Via};
use crate::http::{self, Response};
use crate::messages;
use crate::row::{Row, open, row};
use crate::server::Server;
use crate::ws::UPGRADE;

pub(crate) const ROWS: &[Row] = &[
    row!(
        300,
        "SHOULD",
        "An agent that cannot be served on an open connection gets the error UNAVAILABLE.",
        c_300_unavailable
    ),
    row!(
        301,
        "may",
        "UNAVAILABLE contains a retry time in nanoseconds. BadRequest does not.",
        c_301_retry_in_nanoseconds
    ),
    row!(302, "MAY", "A request or upgrade that cannot be served is answered with 503.", c_302_status_503),
    row!(303, "MAY", "A 503 has a Retry-After in whole seconds.", c_303_retry_after),
    open!(
        304,
        "recommended",
        "There are at least 30 s between attempts.",
        "implemented for UNAVAILABLE; retries of rejected connections are spread over the time needed to accept them, which may be less"
    ),
    row!(
        305,
        "derived",
        "Retry-After is randomized, so that rejected clients do not return at the same time.",
        c_305_retry_after_is_randomized
    ),
    row!(307, "derived", "The body of a 503 is small and not marked as gzip.", c_307_small_body),
    row!(
        309,
        "derived",
        "New connections are rejected before existing ones are closed.",
        c_309_existing_connections_stay_open
    ),
    row!(311, "derived", "Configurations are sent to many agents at a limited rate.", c_311_slow_start),
];

/// Slow start first offers the configuration to three agents, and to about half and then all as they confirm it.
fn c_311_slow_start() {
    // On a shared server, each stage would wait for the changes and rollouts of all other tests.
    let server = Server::start(&[]);
    let label = messages::name();
    let mut agents: Vec<_> =
        (0..25).map(|_| Agent::with_uid(&server, Via::WebSocket, messages::uid(), label.clone())).collect();
    for agent in &mut agents {
        assert_eq!(messages::error(&agent.hello()), None);
        agent.wait_for_session();
        // report an arbitrary configuration, because slow start does not delay agents that have none
        agent.report(&[7; 32], RemoteConfigStatuses::Applied);
        server.wait_for_agent("its report", agent.uid, |agent| agent["config"]["reported_hash"].is_string());
    }
    let (version, hash) = server.create_version_of(&label, &[("", "text/yaml", b"a: 1\n")]);
    let configuration = json!({"name": label, "version": version});
    let group = json!({
        "selector": format!("conf={label}"), "configuration": configuration, "plan": "slow-start",
    });
    server.put_group_with(&label, &group);
    let mut offered = BTreeSet::new();
    for window in [3, 13, 25] {
        eventually("the next stage", || {
            for (number, agent) in agents.iter_mut().enumerate() {
                let messages = agent.drain();
                if messages.iter().any(|message| message.remote_config.is_some()) {
                    offered.insert(number);
                }
            }
            assert!(offered.len() <= window, "{} of {window}", offered.len());
            if offered.len() == window { Ok(()) } else { Err(format!("{} of {window} offers", offered.len())) }
        });
        for (number, agent) in agents.iter_mut().enumerate() {
            let replies = agent.send_heartbeats(2);
            let has_offer = replies.iter().any(|reply| reply.remote_config.is_some());
            assert!(!has_offer, "extra offer to agent {number}, window {window}");
        }
        for number in &offered {
            agents[*number].report(&hash, RemoteConfigStatuses::Applied);
        }
    }
}

fn c_300_unavailable() {
    let server = Server::start(&["agents.max=1"]);
    let mut first = Agent::introduced(&server, Via::WebSocket);
    for via in BOTH {
        let reply = Agent::new(&server, via).hello();
        assert_eq!(messages::error(&reply), Some(ServerErrorResponseType::Unavailable), "{via:?}");
    }
    assert_eq!(first.send_heartbeat().error_response, None);
}

fn c_301_retry_in_nanoseconds() {
    let server = Server::start(&["agents.max=1"]);
    let _connected = Agent::introduced(&server, Via::WebSocket);
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let error = agent.hello().error_response.unwrap();
        let Some(Details::RetryInfo(retry)) = error.details else { panic!("{error:?}") };
        assert!(retry.retry_after_nanoseconds >= 30_000_000_000, "{retry:?}");
        let error = agent.request_bytes(&[0xFF; 9]).error_response.unwrap();
        assert_eq!(error.details, None);
    }
}

/// Starts a server whose only connection slot is in use, sends it further upgrades and polls, and calls `check` with
/// each response.
fn for_each_refusal(settings: &[&str], check: impl Fn(Response)) {
    let server = Server::start(&[&["opamp.max_connections=1"], settings].concat());
    let mut holder = Agent::introduced(&server, Via::WebSocket);
    for _ in 0..30 {
        check(http::once(server.opamp_addr, "GET", Server::PATH, &UPGRADE, b""));
        let body = prost::Message::encode_to_vec(&messages::bare(messages::uid(), 0));
        check(http::once(server.opamp_addr, "POST", Server::PATH, &[PROTOBUF], &body));
    }
    assert_eq!(holder.send_heartbeat().error_response, None);
}

fn c_302_status_503() {
    for_each_refusal(&[], |refused| assert_eq!(refused.status, 503, "{refused:?}"));
}

fn c_303_retry_after() {
    for_each_refusal(&[], |refused| {
        let wait = refused.header("retry-after").expect("a Retry-After header");
        assert!(wait.parse::<u32>().is_ok(), "{wait}");
    });
}

fn c_305_retry_after_is_randomized() {
    let waits = std::cell::RefCell::new(BTreeSet::new());
    for_each_refusal(&["opamp.accept_rate_per_second=2"], |refused| {
        let wait = refused.header("retry-after").expect("a Retry-After header");
        waits.borrow_mut().insert(wait.parse::<u32>().unwrap());
    });
    assert!(waits.borrow().len() >= 5, "{waits:?}");
}

fn c_307_small_body() {
    for_each_refusal(&[], |refused| {
        assert!(refused.body.len() < 300, "{}", refused.body.len());
        assert_eq!(refused.header("content-encoding"), None);
    });
}

fn c_309_existing_connections_stay_open() {
    let server = Server::start(&["opamp.max_connections=5"]);
    let mut connected: Vec<_> = (0..5).map(|_| Agent::introduced(&server, Via::WebSocket)).collect();
    for _ in 0..50 {
        let refused = http::once(server.opamp_addr, "GET", Server::PATH, &UPGRADE, b"");
        assert_eq!(refused.status, 503);
        for agent in &mut connected {
            assert_eq!(agent.send_heartbeat().error_response, None);
        }
    }
}
