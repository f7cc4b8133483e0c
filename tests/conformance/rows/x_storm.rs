//! X. Severe overload: many connections, many requests for full states, and a slow client.

use std::time::Duration;

use ampora_test_kit::{Stopwatch, pause};
use prost::Message;
use tokio::net::TcpSocket;

use crate::agent::{Agent, PROTOBUF, Via};
use crate::deadline::{Latencies, until};
use crate::http;
use crate::messages;
use crate::row::{Row, row};
use crate::server::Server;
use crate::ws::{UPGRADE, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(
        306,
        "SHOULD",
        "Throttled agents do not count as disconnected while they wait.",
        c_306_throttled_agents_stay_connected
    ),
    row!(
        308,
        "derived",
        "Under a connection storm, excess connections are rejected quickly and accepted ones are served.",
        c_308_storm_of_connections
    ),
    row!(
        310,
        "derived",
        "After a loss of state, the server requests full states at a limited rate.",
        c_310_full_states_within_their_budget
    ),
    row!(
        312,
        "derived",
        "The queue to a slow client is bounded and contains only the newest request of each kind.",
        c_312_queue_to_a_slow_client
    ),
];

fn c_306_throttled_agents_stay_connected() {
    let server = Server::start(&[
        "opamp.heartbeat_window_seconds=5",
        "opamp.max_connections=1",
        "opamp.accept_rate_per_second=5",
    ]);
    let mut throttled = Agent::introduced(&server, Via::Http);
    let uid = throttled.uid.to_string();
    let body = throttled.message().encode_to_vec();
    // the agent disconnects, and another one takes the only connection slot
    drop(throttled.link);
    let mut holder = None;
    until("the connection slot is taken", || {
        holder = Ws::try_open(server.opamp_addr, Server::PATH, &[]).ok();
        holder.is_some()
    });
    // other rejected clients raise the agent's `Retry-After` above the heartbeat window
    for _ in 0..30 {
        http::once(server.opamp_addr, "GET", Server::PATH, &UPGRADE, b"");
    }
    let headers = [PROTOBUF, ("OpAMP-Instance-UID", uid.as_str())];
    let (since, wait) = loop {
        // start timing before the request, so that this wait cannot end later than the server's
        let since = Stopwatch::now();
        let refused = http::once(server.opamp_addr, "POST", Server::PATH, &headers, &body);
        assert_eq!(refused.status, 503);
        let wait = refused.header("retry-after").expect("a Retry-After header");
        let wait = wait.parse::<u64>().unwrap();
        if wait >= 9 {
            break (since, wait);
        }
    };
    loop {
        let view = server.get(&format!("/agents/{uid}"));
        if since.elapsed().as_secs() >= wait {
            break;
        }
        assert_eq!(view["state"], "connected", "{view}");
        pause();
    }
    server.wait_for_agent("the eventual timeout", throttled.uid, |agent| agent["state"] != "connected");
}

fn c_308_storm_of_connections() {
    const CONNECTIONS: usize = 600;
    const DELAY_MAX: Duration = Duration::from_secs(5);
    let server = Server::start(&["opamp.accept_rate_per_second=30"]);
    let mut accepted: Vec<_> = (0..10).map(|_| Agent::introduced(&server, Via::WebSocket)).collect();
    let before = server.rejected_count("overload");
    let stopwatch = Stopwatch::now();
    let refused: usize = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..6)
            .map(|_| {
                scope.spawn(|| {
                    let (mut refused, mut latencies) = (0, Latencies::default());
                    for _ in 0..CONNECTIONS / 6 {
                        let since = Stopwatch::now();
                        let response = http::once(server.opamp_addr, "GET", Server::PATH, &UPGRADE, b"");
                        latencies.record(since.elapsed());
                        if response.status == 503 {
                            let wait = response.header("retry-after").expect("a Retry-After header");
                            assert!(wait.parse::<u64>().unwrap() >= 1);
                            refused += 1;
                        }
                    }
                    latencies.assert_at_most_one_reaches(DELAY_MAX);
                    refused
                })
            })
            .collect();
        let mut latencies = Latencies::default();
        while clients.iter().any(|client| !client.is_finished()) {
            for agent in &mut accepted {
                let since = Stopwatch::now();
                assert_eq!(agent.send_heartbeat().error_response, None, "connected agents are served");
                latencies.record(since.elapsed());
                latencies.assert_at_most_one_reaches(DELAY_MAX);
            }
        }
        latencies.assert_progress();
        let results = clients.into_iter().map(|client| client.join());
        results.map(|result| result.expect("no client panics")).sum()
    });
    let allowed = 30.0 * (stopwatch.elapsed().as_secs_f64() + 1.0) + 1.0;
    assert!(refused > 0 && (CONNECTIONS - refused) as f64 <= allowed, "{refused} of {CONNECTIONS} were refused");
    assert!(server.rejected_count("overload") >= before + refused as f64);
}

/// Agents that continue their sessions after the server has lost some or all of their state.
struct ReturningAgents<'a> {
    agents: Vec<Agent<'a>>,
    /// Size of one full state in bytes.
    size: usize,
}

impl<'a> ReturningAgents<'a> {
    /// Creates agents that the server does not know.
    fn unknown(server: &'a Server, count: usize, size: usize) -> ReturningAgents<'a> {
        let agents = (0..count).map(|_| {
            let mut agent = Agent::new(server, Via::WebSocket);
            agent.sequence = 57;
            agent
        });
        ReturningAgents { agents: agents.collect(), size }
    }

    /// Sends heartbeats until every agent was asked for its full state and has sent it. Checks that the server
    /// stays within both rate limits.
    fn resend_full_states(mut self, agents_per_second: usize, bytes_per_second: usize) {
        let since = Stopwatch::now();
        let (mut asked, mut bytes) = (0, 0);
        until("every agent was asked", || {
            let mut not_asked = Vec::new();
            for mut agent in self.agents.drain(..) {
                let reply = agent.send_heartbeat();
                assert_eq!(reply.error_response, None);
                if !messages::requests_full_state(&reply) {
                    not_asked.push(agent);
                    continue;
                }
                asked += 1;
                let mut full = agent.full();
                full.effective_config = Some(messages::effective(&[("", &vec![b'#'; self.size])]));
                bytes += full.encoded_len();
                // an agent is only asked once, and its report is sufficient
                assert_eq!(agent.request(&full).flags & 1, 0);
                let seconds = since.elapsed().as_secs_f64() + 1.0;
                let limit = seconds * agents_per_second as f64 + 1.0;
                assert!(f64::from(asked) <= limit, "{asked} in {seconds} s");
                // allow six extra reports, because the server initially underestimates their size
                let limit = seconds * bytes_per_second as f64 + 6.0 * full.encoded_len() as f64;
                assert!(bytes as f64 <= limit, "{bytes} bytes in {seconds} s");
            }
            self.agents = not_asked;
            self.agents.is_empty()
        });
    }
}

fn c_310_full_states_within_their_budget() {
    let settings = |agents: usize, bytes: usize| {
        [format!("opamp.full_states_per_second={agents}"), format!("opamp.full_state_bytes_per_second={bytes}")]
    };
    let start = |settings: [String; 2]| Server::start(&settings.each_ref().map(String::as_str));
    // many small reports, to a server that has lost everything
    let server = start(settings(3, 64 << 20));
    ReturningAgents::unknown(&server, 30, 100).resend_full_states(3, 64 << 20);
    assert_eq!(server.metric("ampora_opamp_full_states_asked_total"), 30.0);
    assert!(server.metric("ampora_opamp_full_states_deferred_total") > 0.0);
    // large reports, so that the limit in bytes applies; the server underestimates the first ones
    let server = start(settings(1_000, 256 << 10));
    ReturningAgents::unknown(&server, 24, 100_000).resend_full_states(1_000, 256 << 10);
    // the metric may lag: the last reply that an agent read may answer an earlier message, not its full state
    until("every full state was counted", || server.metric("ampora_opamp_full_state_bytes_total") > 2_400_000.0);
    // known agents and a server that was killed: it has their records but not their sequence numbers
    let server = start(settings(30, 64 << 20));
    let saved_agents: Vec<_> = (0..60)
        .map(|_| {
            let mut agent = Agent::new(&server, Via::WebSocket);
            assert_eq!(agent.hello().error_response, None);
            agent.send_heartbeat();
            // the connection must stay open until the server is killed
            (agent.uid, agent.label, agent.sequence, agent.link)
        })
        .collect();
    until("all agents are known", || {
        server.get("/agents?limit=1000")["items"].as_array().is_some_and(|items| items.len() == saved_agents.len())
    });
    let server = server.kill_and_restart();
    let agents = saved_agents.into_iter().map(|(uid, label, sequence, _)| {
        let mut agent = Agent::with_uid(&server, Via::WebSocket, uid, label);
        agent.sequence = sequence;
        agent
    });
    ReturningAgents { agents: agents.collect(), size: 100 }.resend_full_states(30, 64 << 20);
}

fn c_312_queue_to_a_slow_client() {
    const CHANGES: usize = 24;
    let server = Server::start(&["opamp.write_timeout_seconds=600", "opamp.ping_interval_seconds=600"]);
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    // Linux may otherwise grow the receive buffer until it holds all offers.
    let socket = agent.ws().http.stream.try_clone().expect("a socket");
    TcpSocket::from_std_stream(socket).set_recv_buffer_size(256 << 10).expect("the receive buffer size is set");
    let change = |agent: &Agent<'_>, number: usize| {
        let mut body = format!("change: {number}\n").into_bytes();
        // The server would check text as YAML, which takes an unoptimized build several seconds.
        body.resize(900_000, 0xff);
        let hash = server.assign_files(&agent.label, &[("", "application/octet-stream", &body)]);
        agent.wait_for_desired(&hash);
        hash
    };
    // offer more data than the socket buffers can hold, while the agent does not read
    let mut last = Vec::new();
    for number in 0..CHANGES {
        last = change(&agent, number);
    }
    let mut offered = Vec::new();
    while offered.last() != Some(&last) {
        offered.push(agent.offer().config_hash.to_vec());
    }
    assert!(offered.len() < CHANGES, "{} offers", offered.len());
    let more = agent.send_heartbeats(3);
    assert!(more.iter().all(|reply| reply.remote_config.is_none()));
}
