//! P. Heartbeats, and the handling of silent agents.

use std::time::Duration;

use ampora_proto::capabilities::agent::REPORTS_HEARTBEAT;
use ampora_proto::wire::OpAmpConnectionSettings;
use ampora_test_kit::Stopwatch;
use prost::Message;

use crate::AMPORA;
use crate::agent::{Agent, BOTH, Via};
use crate::deadline::{Latencies, until};
use crate::messages;
use crate::row::{Row, elsewhere, row};
use crate::server::{self, Server};
use crate::ws::{PING, PONG};

pub(crate) const ROWS: &[Row] = &[
    row!(
        205,
        "should not",
        "Silence is no sign of failure if an agent on a WebSocket has never sent heartbeats.",
        c_205_silence_without_heartbeats
    ),
    row!(206, "MAY", "The heartbeat interval may be offered.", c_206_the_interval_is_offered_alone),
    elsewhere!(
        207,
        "derived",
        "Every offer for the OpAMP connection contains the heartbeat interval.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    elsewhere!(
        208,
        "derived",
        "The interval is always explicit.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    elsewhere!(
        209,
        "derived",
        "Plain-HTTP clients refuse an interval of 0.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    row!(
        210,
        "should not",
        "The server assumes no particular heartbeat interval: it tolerates 90 s of silence by default.",
        c_210_generous_window
    ),
    row!(211, "MUST", "Any message with a UID is a heartbeat, and is answered.", c_211_heartbeat_is_answered),
    row!(
        212,
        "MUST",
        "If a heartbeat reveals a gap, the reply requests the full state.",
        c_212_gap_seen_on_a_heartbeat
    ),
    row!(213, "derived", "A half-open connection is detected by pings and closed.", c_213_half_open_connection),
    row!(214, "may", "An agent that stops polling becomes stale, then disconnected.", c_214_agent_that_stops_polling),
    row!(215, "derived", "Simultaneous heartbeats of many agents are served.", c_215_simultaneous_heartbeats),
];

fn c_205_silence_without_heartbeats() {
    let server = server::with_short_timeouts();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    // six pings span three heartbeat windows, in which the agent sends nothing but pongs
    for _ in 0..6 {
        let ws = agent.ws();
        let frame = ws.frame().unwrap();
        assert_eq!(frame.opcode, PING);
        ws.send(PONG, &frame.payload);
    }
    let view = server.wait_for_agent("the agent", agent.uid, |_| true);
    assert_eq!(view["state"], "connected", "{view}");
}

fn c_210_generous_window() {
    let directory = tempfile::TempDir::new().unwrap();
    let output = AMPORA.command(directory.path()).args(["serve", "--check"]).output().expect("the binary runs");
    let text = String::from_utf8(output.stdout).expect("valid UTF-8");
    assert!(text.contains("heartbeat_window_seconds: 90"), "{text}");
}

fn c_211_heartbeat_is_answered() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        for reply in agent.send_heartbeats(10) {
            assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
            assert_eq!((reply.error_response, reply.flags), (None, 0));
        }
    }
}

fn c_212_gap_seen_on_a_heartbeat() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.sequence += 1;
        assert!(messages::requests_full_state(&agent.send_heartbeat()), "{via:?}");
    }
}

fn c_213_half_open_connection() {
    let server = server::with_short_timeouts();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    // the client reads but answers no pings: TCP works, but the agent does not
    until("the connection is closed", || agent.ws().frame().is_none());
    server.wait_for_agent("the disconnect", agent.uid, |agent| agent["state"] == "disconnected");
}

fn c_214_agent_that_stops_polling() {
    let server = server::with_short_timeouts();
    let mut agent = Agent::introduced(&server, Via::Http);
    // retry, because the check misses the stale state if the machine stalls for a whole heartbeat window
    let was_stale = (0..3).any(|_| {
        agent.send_heartbeat();
        server.wait_for_agent("the heartbeat", agent.uid, |agent| agent["state"] == "connected");
        let silent = server.wait_for_agent("silence", agent.uid, |agent| agent["state"] != "connected");
        silent["state"] == "stale"
    });
    assert!(was_stale, "the agent was never stale");
    server.wait_for_agent("disconnected", agent.uid, |agent| agent["state"] == "disconnected");
    assert_eq!(agent.send_heartbeat().error_response, None);
    server.wait_for_agent("the reconnect", agent.uid, |agent| agent["state"] == "connected");
}

fn c_215_simultaneous_heartbeats() {
    const AGENTS: usize = 300;
    let server = Server::start(&[]);
    let mut agents: Vec<_> = (0..AGENTS)
        .map(|_| {
            let mut agent = Agent::new(&server, Via::WebSocket);
            assert_eq!(agent.hello().error_response, None);
            agent
        })
        .collect();
    let mut latencies = Latencies::default();
    for _ in 0..5 {
        let since = Stopwatch::now();
        for agent in &mut agents {
            let body = agent.message().encode_to_vec();
            agent.ws().send_body(&body);
        }
        for agent in &mut agents {
            let reply = agent.ws().message();
            assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
            assert_eq!((reply.error_response, reply.flags), (None, 0));
        }
        latencies.record(since.elapsed());
        latencies.assert_at_most_one_reaches(Duration::from_secs(5));
    }
    let sessions = "ampora_opamp_active_sessions{transport=\"websocket\"}";
    until("all sessions are counted", || server.metric(sessions) == AGENTS as f64);
}

fn c_206_the_interval_is_offered_alone() {
    let server = Server::start(&["opamp.heartbeat_interval_seconds=45"]);
    for via in BOTH {
        assert_eq!(Agent::new(&server, via).hello().connection_settings, None, "the agent sends no heartbeats");
        let mut agent = Agent::new(&server, via);
        agent.capabilities |= REPORTS_HEARTBEAT;
        let alone = OpAmpConnectionSettings { heartbeat_interval_seconds: 45, ..Default::default() };
        assert_eq!(agent.first_settings().opamp, Some(alone));
        assert!(agent.send_heartbeats(2).iter().all(|reply| reply.connection_settings.is_none()));
    }
    let default = server::shared();
    let mut agent = Agent::new(&default, Via::Http);
    agent.capabilities |= REPORTS_HEARTBEAT;
    assert_eq!(agent.hello().connection_settings, None, "an agent keeps its own interval by default");
}
