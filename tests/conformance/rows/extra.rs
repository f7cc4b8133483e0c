//! Requirements that the conformance checklist does not cover, for example that heartbeats cause no writes and that no
//! input crashes the server.

use ampora_proto::wire::RemoteConfigStatuses::{Applied, Applying, Failed};
use ampora_test_kit::{Stopwatch, pause};
use prost::Message;

use super::v_enrollment;
use crate::agent::{Agent, BOTH, PROTOBUF, Via};
use crate::deadline::WAIT_TIMEOUT;
use crate::http::{self, Http};
use crate::messages;
use crate::server::Server;
use crate::ws::{self, BINARY, UPGRADE, Ws};

/// The tests by name.
pub(crate) const EXTRA_TESTS: &[(&str, fn())] = &[
    ("heartbeats_write_nothing", heartbeats_write_nothing),
    ("the_last_of_several_quick_reports_is_stored", the_last_of_several_quick_reports_is_stored),
    ("a_gateway_can_serve_many_agents_over_time", a_gateway_can_serve_many_agents_over_time),
    ("agents_beyond_the_limit_write_nothing", agents_beyond_the_limit_write_nothing),
    ("random_input_does_not_crash_the_server", random_input_does_not_crash_the_server),
    ("a_restart_keeps_agents_and_assignments", a_restart_keeps_agents_and_assignments),
    ("uses_of_a_token_count_distinct_agents", v_enrollment::uses_of_a_token_count_distinct_agents),
    ("an_expired_token_rejects_only_new_agents", v_enrollment::an_expired_token_rejects_only_new_agents),
    ("token_labels_override_reported_labels", v_enrollment::token_labels_override_reported_labels),
    ("enrollments_survive_a_crash", v_enrollment::enrollments_survive_a_crash),
    ("an_assigned_uid_is_bound_to_its_token", v_enrollment::an_assigned_uid_is_bound_to_its_token),
    ("requesting_a_uid_counts_as_one_token_use", v_enrollment::requesting_a_uid_counts_as_one_token_use),
];

/// Maximum number of log entries that an idle node writes within a few seconds, with a margin.
const IDLE_ENTRIES_MAX: f64 = 10.0;

fn log_index(server: &Server) -> f64 {
    server.metric("ampora_raft_last_log_index")
}

/// Waits until the log has not grown for 6 s and returns its last index.
///
/// The server delays writing a report for less than that time.
fn wait_for_idle_log(server: &Server) -> f64 {
    let began = Stopwatch::now();
    let (mut last, mut since) = (log_index(server), Stopwatch::now());
    while since.elapsed().as_secs() < 6 {
        // on a slow machine, late reports may restart the 6 s wait several times
        assert!(began.elapsed() < 3 * WAIT_TIMEOUT, "the log is never idle");
        pause();
        let now = log_index(server);
        if now > last {
            (last, since) = (now, Stopwatch::now());
        }
    }
    last
}

fn heartbeats_write_nothing() {
    let server = Server::start(&[]);
    let mut agents = BOTH.map(|via| Agent::introduced(&server, via));
    let last = wait_for_idle_log(&server);
    assert!(last > 0.0, "the metric exists");
    for _ in 0..1000 {
        for agent in &mut agents {
            let reply = agent.send_heartbeat();
            assert_eq!((reply.error_response, reply.flags), (None, 0));
        }
    }
    for _ in 0..10 {
        pause();
        let written = log_index(&server) - last;
        assert!(written < IDLE_ENTRIES_MAX, "2000 heartbeats wrote {written} entries");
    }
}

/// An agent may report faster than the log is written. Its last report must still become the stored state.
fn the_last_of_several_quick_reports_is_stored() {
    let server = crate::server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    // Bad health that begins three times after the offer would be a failure.
    agent.send_part(|message| message.health = Some(messages::health(false, "earlier report")));
    let hash = server.assign_yaml(&agent.label, "a: 1\n");
    agent.apply_offer();
    for round in 0..5 {
        for config_status in [Applying, Applied] {
            let mut message = agent.message();
            message.remote_config_status = Some(messages::status(&hash, config_status, ""));
            let body = message.encode_to_vec();
            agent.ws().send_body(&body);
        }
        agent.next();
        agent.next();
        let healthy = round % 2 == 0;
        agent.send_part(|message| message.health = Some(messages::health(healthy, "later report")));
        let view = server.wait_for_agent("the later report", agent.uid, |agent| agent["health"]["healthy"] == healthy);
        assert_eq!(view["config"]["reported_status"], "applied", "round {round}");
    }
}

/// The limit on agents per connection counts only connected agents, so a gateway may serve more of them over time.
fn a_gateway_can_serve_many_agents_over_time() {
    let server = Server::start(&[]);
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    for _ in 0..500 {
        let uids: Vec<_> = (0..10).map(|_| messages::uid()).collect();
        for uid in &uids {
            ws.send_body(&messages::bare(*uid, 0).encode_to_vec());
            let mut message = messages::bare(*uid, 1);
            messages::goodbye(&mut message);
            ws.send_body(&message.encode_to_vec());
        }
        for _ in 0..20 {
            assert_eq!(ws.message().error_response, None);
        }
    }
}

fn agents_beyond_the_limit_write_nothing() {
    let server = Server::start(&["agents.max=1"]);
    let mut first = Agent::introduced(&server, Via::WebSocket);
    let last = wait_for_idle_log(&server);
    let mut others = BOTH.map(|via| Agent::new(&server, via));
    for _ in 0..100 {
        for agent in &mut others {
            assert!(messages::error(&agent.send_heartbeat()).is_some(), "agents beyond `agents.max` are rejected");
        }
    }
    let written = log_index(&server) - last;
    assert!(written < IDLE_ENTRIES_MAX, "200 refusals wrote {written} entries");
    assert_eq!(first.send_heartbeat().error_response, None);
}

/// A deterministic generator of pseudorandom numbers.
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() >> 1).unwrap() % bound
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.next().to_le_bytes()[3]).collect()
    }
}

fn random_input_does_not_crash_the_server() {
    let server = Server::start(&[]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let state_of = |server: &Server, agent: &Agent<'_>| {
        let agent = server.wait_for_agent("the agent", agent.uid, |_| true);
        (agent["reported_labels"].clone(), agent["health"].clone(), agent["config"].clone())
    };
    let before = state_of(&server, &bystander);
    let initial_peak = server.peak_memory();
    let mut rng = Rng(0x9E37_79B9_7F4A_7C15);
    let valid = Agent::new(&server, Via::Http).full().encode_to_vec();
    for round in 0..300 {
        let length = rng.below(400);
        let mut bytes = if round % 2 == 0 { rng.bytes(length) } else { valid.clone() };
        if round % 2 == 1 {
            for _ in 0..=rng.below(4) {
                let at = rng.below(bytes.len());
                bytes[at] = rng.bytes(1)[0];
            }
        }
        match round % 5 {
            // any reply or the end of the connection is acceptable
            0 | 1 => {
                let status = http::once(server.opamp_addr, "POST", Server::PATH, &[PROTOBUF], &bytes).status;
                assert_eq!(status, 200);
            }
            2 => {
                let mut ws = Ws::open(server.opamp_addr, Server::PATH);
                ws.send(BINARY, &ws::with_header(&bytes));
                ws.message();
            }
            3 => {
                let mut ws = Ws::open(server.opamp_addr, Server::PATH);
                ws.http.try_send(&bytes);
            }
            _ => {
                let mut http = Http::connect(server.opamp_addr);
                let head = [http::head("GET", Server::PATH, &UPGRADE), bytes].concat();
                http.try_send(&head);
                http.shutdown_write();
                http.try_response();
            }
        }
    }
    assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
    assert_eq!(state_of(&server, &bystander), before, "the state of other agents is unchanged");
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
    assert_eq!(http::once(server.admin_addr, "GET", "/health/ready", &[], b"").status, 200);
}

fn a_restart_keeps_agents_and_assignments() {
    let mut server = Server::start(&[]);
    let mut saved_agents = Vec::new();
    for (via, config_status) in [(Via::WebSocket, Applied), (Via::Http, Failed)] {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.offer().config_hash, hash);
        agent.report(&hash, config_status);
        let status = if config_status == Applied { "applied" } else { "failed" };
        server.wait_for_agent("the status", agent.uid, |agent| agent["config"]["reported_status"] == status);
        saved_agents.push((via, status, hash, agent.uid, agent.label.clone(), agent.sequence));
    }
    for kill in [true, false, true] {
        server = if kill { server.kill_and_restart() } else { server.stop_and_restart() };
        for (via, status, hash, uid, label, sequence) in &mut saved_agents {
            let mut agent = Agent::with_uid(&server, *via, *uid, label.clone());
            agent.sequence = *sequence;
            let replies = agent.send_heartbeats(3);
            agent.wait_for_session();
            let later = agent.send_heartbeats(3);
            let mut all_replies = replies.iter().chain(&later);
            assert!(
                all_replies.all(|reply| reply.remote_config.is_none()),
                "{status}: the configuration is not offered again"
            );
            let view = server.wait_for_agent("the agent", *uid, |_| true);
            assert_eq!(view["config"]["reported_hash"], hex::encode(hash));
            assert_eq!(view["config"]["reported_status"], *status);
            *sequence = agent.sequence;
        }
    }
}
