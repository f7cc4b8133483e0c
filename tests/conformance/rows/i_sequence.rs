//! I. Sequence numbers: a gap leads to one request for the full state.

use ampora_proto::wire::ServerToAgent;
use ampora_test_kit::{Signal, Stopwatch, pause};

use crate::agent::{Agent, BOTH, PROTOBUF, Via};
use crate::http;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        94,
        "MUST",
        "If a sequence number is not the next one, the reply requests the full state.",
        c_094_gap_asks_for_full_state
    ),
    row!(
        95,
        "MUST",
        "An unknown agent that does not report its full state is asked for it.",
        c_095_unknown_agent_is_asked
    ),
    row!(
        96,
        "derived",
        "If a message contains the full state, the reply does not request it.",
        c_096_complete_message_is_enough
    ),
    row!(
        97,
        "derived",
        "An agent that starts again from 0 with a full report is accepted without a request.",
        c_097_agent_restarts_from_zero
    ),
    row!(98, "derived", "After a full report, replies no longer request the full state.", c_098_flag_is_cleared),
    row!(99, "derived", "A gap causes only one request for the full state.", c_099_one_gap_one_request),
    row!(
        100,
        "derived",
        "An unanswered request for the full state is repeated at a limited rate.",
        c_100_repeated_requests_are_rate_limited
    ),
    row!(
        101,
        "derived",
        "A node that takes over an agent either has its sequence number or requests the full state once.",
        c_101_agents_that_move_to_another_node
    ),
    row!(
        102,
        "MUST",
        "After a reconnect, the first message may be nearly empty and have the next number.",
        c_102_reconnect_without_report
    ),
    row!(
        103,
        "derived",
        "After a reconnect, the first message may also be a full report.",
        c_103_reconnect_with_report
    ),
    row!(104, "derived", "A message is processed completely or not at all.", c_104_all_or_nothing),
    row!(
        105,
        "derived",
        "After the server has dropped a message, the next one reveals the gap.",
        c_105_dropped_message_is_a_gap
    ),
];

/// Sends heartbeats with these sequence numbers. Returns whether each reply requests the full state.
fn full_state_requests(agent: &mut Agent<'_>, numbers: &[u64]) -> Vec<bool> {
    let mut replies: Vec<ServerToAgent> = Vec::new();
    for number in numbers {
        agent.sequence = *number;
        replies.push(agent.send_heartbeat());
    }
    assert!(replies.iter().all(|reply| reply.error_response.is_none()));
    replies.iter().map(messages::requests_full_state).collect()
}

fn c_094_gap_asks_for_full_state() {
    let server = server::shared();
    for via in BOTH {
        for (numbers, expected) in
            [(&[1, 3][..], &[false, true][..]), (&[1, 2, 4], &[false, false, true]), (&[5], &[true])]
        {
            let mut agent = Agent::introduced(&server, via);
            assert_eq!(full_state_requests(&mut agent, numbers), expected, "{via:?}: 0, {numbers:?}");
        }
        // the same number with other content is not a repetition
        let mut agent = Agent::introduced(&server, via);
        agent.sequence = 1;
        agent.send_heartbeat();
        agent.sequence = 1;
        let reply = agent.send_part(|message| message.health = Some(messages::health(false, "x")));
        assert!(messages::requests_full_state(&reply), "{via:?}: 0, 1, 1");
        // the number goes backwards
        let mut agent = Agent::new(&server, via);
        agent.sequence = 5;
        agent.hello();
        assert_eq!(full_state_requests(&mut agent, &[2]), [true], "{via:?}: 5, 2");
        // the largest number has no successor
        let mut agent = Agent::new(&server, via);
        agent.sequence = u64::MAX;
        assert_eq!(agent.hello().error_response, None);
        assert_eq!(full_state_requests(&mut agent, &[0]), [true], "{via:?}: wrap");
    }
}

fn c_095_unknown_agent_is_asked() {
    let server = Server::start(&[]);
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        assert_eq!(full_state_requests(&mut agent, &[57]), [true], "{via:?}");
        let mut agent = Agent::new(&server, via);
        assert_eq!(full_state_requests(&mut agent, &[0]), [true], "{via:?}: a message with only a UID");
    }
    let saved_agents: Vec<_> = BOTH
        .map(|via| {
            let mut agent = Agent::introduced(&server, via);
            agent.send_heartbeats(3);
            (via, agent.uid, agent.sequence, agent.label.clone())
        })
        .into();
    let server = server.kill_and_restart();
    for (via, uid, sequence, label) in saved_agents {
        let mut agent = Agent::with_uid(&server, via, uid, label);
        agent.sequence = sequence;
        // a crash loses the sequence numbers but not the records, so there is at most one request
        let replies = agent.send_heartbeats(4);
        let requests = replies.iter().filter(|reply| messages::requests_full_state(reply)).count();
        assert!(requests <= 1, "{via:?}: {requests}");
        agent.wait_for_session();
    }
}

fn c_096_complete_message_is_enough() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        assert!(!messages::requests_full_state(&agent.hello()), "{via:?}");
        agent.sequence = 9;
        assert!(!messages::requests_full_state(&agent.hello()), "{via:?}: a full report after a gap");
    }
}

fn c_097_agent_restarts_from_zero() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_heartbeats(3);
        agent.reconnect();
        agent.sequence = 0;
        let mut message = agent.full();
        message.health = Some(messages::health(false, "StatusStarting"));
        let reply = agent.request(&message);
        assert_eq!((reply.error_response, reply.flags), (None, 0));
        assert!(agent.send_heartbeats(3).iter().all(|reply| reply.flags == 0), "{via:?}: no loop");
        server.wait_for_agent("the new state", agent.uid, |agent| {
            agent["health"]["status"] == "StatusStarting" && agent["state"] == "connected"
        });
    }
}

fn c_098_flag_is_cleared() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        assert_eq!(full_state_requests(&mut agent, &[7]), [true]);
        let mut replies = vec![agent.hello()];
        replies.extend(agent.send_heartbeats(5));
        assert!(replies.iter().all(|reply| reply.flags == 0), "{via:?}: {replies:?}");
    }
}

fn c_099_one_gap_one_request() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        assert_eq!(full_state_requests(&mut agent, &[5, 6, 7]), [true, false, false], "{via:?}");
    }
}

fn c_100_repeated_requests_are_rate_limited() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    assert_eq!(full_state_requests(&mut agent, &[9]), [true]);
    let since = Stopwatch::now();
    let mut requests = 0;
    while since.elapsed().as_millis() < 8000 {
        requests += usize::from(messages::requests_full_state(&agent.send_heartbeat()));
        pause();
    }
    assert!((1..=3).contains(&requests), "{requests} requests in 8 s");
    assert_eq!(agent.hello().flags, 0);
}

fn c_101_agents_that_move_to_another_node() {
    // a node hands over the sequence numbers when it shuts down, but not when it is killed
    for (end_node, requests_max) in [(stop as fn(Server), 0), (drop, 1)] {
        let [remaining_node, leaving_node] = Server::start_pair(&[]);
        let moving_agents = BOTH.map(|via| {
            let mut agent = Agent::introduced(&leaving_node, via);
            agent.send_heartbeats(3);
            let before = remaining_node.wait_for_agent("its record", agent.uid, |view| {
                view["reported_labels"]["conf"] == agent.label.as_str()
            });
            (via, agent.uid, agent.sequence, agent.label.clone(), before)
        });
        end_node(leaving_node);
        for (via, uid, sequence, label, before) in moving_agents {
            let mut agent = Agent::with_uid(&remaining_node, via, uid, label);
            agent.sequence = sequence;
            let replies = agent.send_heartbeats(4);
            let requests = replies.iter().filter(|reply| messages::requests_full_state(reply));
            let requests = requests.count();
            assert!(requests <= requests_max, "{via:?}: asked {requests} times");
            agent.wait_for_session();
            let after = remaining_node.wait_for_agent("its new owner", uid, |view| {
                view["owner_node"].is_u64() && view["owner_node"] != before["owner_node"]
            });
            for part in ["reported_labels", "health", "first_seen", "config"] {
                assert_eq!(before[part], after[part], "{via:?}: {part}");
            }
        }
    }
}

/// Shuts a node down.
fn stop(server: Server) {
    server.process.signal(Signal::TERM);
    assert!(server.process.wait_for_exit().success(), "a successful shutdown");
}

fn c_102_reconnect_without_report() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_heartbeats(2);
        let before = server.wait_for_agent("the agent", agent.uid, |_| true);
        agent.reconnect();
        let reply = agent.send_heartbeat();
        assert_eq!((reply.error_response, reply.flags), (None, 0), "{via:?}");
        let after = server.wait_for_agent("the agent", agent.uid, |agent| agent["state"] == "connected");
        for part in ["reported_labels", "health", "first_seen", "config"] {
            assert_eq!(before[part], after[part], "{via:?}: {part}");
        }
    }
}

fn c_103_reconnect_with_report() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        for _ in 0..3 {
            agent.reconnect();
            let reply = agent.hello();
            assert_eq!((reply.error_response, reply.flags), (None, 0), "{via:?}");
            assert_eq!(reply.agent_identification, None, "the agent keeps its identity");
        }
        agent.wait_for_session();
    }
}

fn c_104_all_or_nothing() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let before = server.wait_for_agent("the agent", agent.uid, |_| true);
        let mut message = agent.message();
        message.agent_description = Some(messages::description(&[("conf", "changed")]));
        message.health = Some(messages::health(false, "changed"));
        let mut broken = prost::Message::encode_to_vec(&message);
        // the status of the configuration contains invalid UTF-8
        broken.extend(messages::field(7, &messages::field(3, &[0xC3, 0x28])));
        assert!(messages::is_bad_request(&agent.request_bytes(&broken)));
        // once this valid report is stored, the valid parts of the malformed message must still be absent
        agent.send_part(|message| {
            message.remote_config_status =
                Some(messages::status(b"other", ampora_proto::wire::RemoteConfigStatuses::Applied, ""))
        });
        let after =
            server.wait_for_agent("the status", agent.uid, |agent| agent["config"]["reported_status"] == "applied");
        assert_eq!(before["reported_labels"], after["reported_labels"], "{via:?}");
        assert_eq!(before["health"], after["health"], "{via:?}");
    }
}

fn c_105_dropped_message_is_a_gap() {
    let server = server::with_small_limit();
    let mut agent = Agent::introduced(&server, Via::Http);
    let mut dropped = prost::Message::encode_to_vec(&agent.message());
    dropped.extend(messages::field(200, &[0; 70_000]));
    let status = http::once(server.opamp_addr, "POST", Server::PATH, &[PROTOBUF], &dropped).status;
    assert_eq!(status, 413);
    assert!(messages::requests_full_state(&agent.send_heartbeat()), "the dropped message is detected");
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let malformed = [prost::Message::encode_to_vec(&agent.message()), vec![0x1A, 9]].concat();
    assert!(messages::is_bad_request(&agent.request_bytes(&malformed)));
    assert!(messages::requests_full_state(&agent.send_heartbeat()), "a malformed message is detected as well");
}
