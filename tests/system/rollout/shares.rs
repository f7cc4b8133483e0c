//! The agents of a hostile team use up every share that they can, and those of a quiet team do not notice.
//!
//! The shares that only a flood of some minutes would fill have unit tests beside their limits.

use std::io::Write;
use std::net::TcpStream;

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_api_types::flow::{
    FleetFlow, FlowState, NewLogStream, SHOW_AGENT_FLOW, SHOW_FLOW, STREAM_AGENT_LOGS, Switch,
};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::teams::{PUT_TEAM, PutTeam};
use ampora_base::clock::SystemClock;
use ampora_proto::capabilities::agent::{REPORTS_OWN_LOGS, REPORTS_OWN_METRICS};
use ampora_test_kit::{Agent, Node, requests, runs_desired};
use ampora_time::Clock;

use crate::AMPORA;

const MIB: usize = 1024 * 1024;

/// Creates a team, and a group with flow for all its agents.
fn add_team(node: &Node, team: &str) {
    node.call(&PUT_TEAM.at([team]).body(&PutTeam::default()));
    node.create_version(team, "receivers: {nop: }\n");
    let (group, flow) = (requests::assigning_at_once(team, "*"), Some(Switch::On));
    node.call(&requests::put_group(team, &PutGroup { team: Some(team.into()), flow, ..group }));
}

/// Returns the value of the header `Authorization` for a new token of a team.
fn new_token(node: &Node, team: &str) -> String {
    let token = NewEnrollmentToken { name: team.to_owned(), team: Some(team.into()), ..NewEnrollmentToken::default() };
    format!("Bearer {}", node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&token)).token.unwrap())
}

fn collector(token: &str) -> Agent {
    let mut agent = Agent::new("edge");
    agent.capabilities |= REPORTS_OWN_METRICS | REPORTS_OWN_LOGS;
    agent.headers.push(("authorization", token.to_owned()));
    agent
}

/// Connects a new agent, and waits for its offer of telemetry. Returns `None` if the node refuses it.
fn join(node: &Node, token: &str) -> Option<Agent> {
    let mut agent = collector(token);
    agent.connect(node.opamp_addr);
    agent.try_hello().then(|| agent.wait_until("the offer", |agent| !agent.settings.is_empty()))?;
    Some(agent)
}

/// Begins an export, and sends all but the last byte of its body, as far as the node reads it.
fn stall_export(node: &Node, agent: &Agent, bytes: usize) -> TcpStream {
    let offer = agent.settings.last().unwrap().own_metrics.clone().unwrap();
    let headers = format!("Host: a\r\nAuthorization: {}", offer.headers.unwrap().headers[0].value);
    let content = format!("Content-Type: application/x-protobuf\r\nContent-Length: {}", bytes + 1);
    let head = format!("POST /v1/metrics HTTP/1.1\r\n{headers}\r\n{content}\r\n\r\n");
    let mut stream = TcpStream::connect(node.opamp_addr).unwrap();
    drop(stream.write_all(&[head.into_bytes(), vec![0; bytes]].concat()));
    stream
}

/// Lets each agent hold nearly 5 % of the memory for exports that is left. Together, they would fill it.
fn stall_exports(node: &Node, agents: &[Agent]) -> Vec<TcpStream> {
    let (mut free, mut streams) = (64 * MIB, Vec::new());
    for agent in agents {
        let share = free / 21;
        free -= share;
        let exports = share.div_ceil(MIB);
        streams.extend((0..exports).map(|_| stall_export(node, agent, (share / exports).saturating_sub(8 * 1024))));
    }
    streams
}

/// Exports a minute in which an agent has sent logs to each of these hosts.
fn export(agent: &Agent, hosts: &[String]) {
    let now = SystemClock.wall_time();
    let sent = hosts.iter().map(|host| ("exporter_sent_log_records", ["exporter", host.as_str()], 600));
    let accepted = ("receiver_accepted_log_records", ["receiver", "otlp"], 600);
    agent.export_with(now - 60_000, now, &Vec::from_iter(sent.chain([accepted])), |id| {
        vec![("server.address", id.to_owned())]
    });
}

#[test]
fn a_hostile_team_harms_neither_the_heartbeats_nor_the_flow_nor_the_rollouts_of_a_quiet_one() {
    let node = AMPORA.start(&["opamp.auth=token", "agents.max=200"]);
    let [hostile_tokens, quiet_tokens] = ["hostile", "quiet"].map(|team| {
        add_team(&node, team);
        Vec::from_iter((0..5).map(|_| new_token(&node, team)))
    });

    // The hostile team takes all the agents, log streams and names of destinations that it gets.
    let hostile = Vec::from_iter(hostile_tokens.iter().cycle().take(201).map_while(|token| join(&node, token)));
    assert_eq!(hostile.len(), 190);
    let stream_logs = |agent: &Agent| {
        node.outcome(&STREAM_AGENT_LOGS.at([&agent.uid.to_string()]).body(&NewLogStream { seconds: 600 })).is_ok()
    };
    assert_eq!(hostile.iter().take_while(|agent| stream_logs(agent)).count(), 58);
    for (number, agent) in hostile.iter().take(20).enumerate() {
        export(agent, &Vec::from_iter((0..16).map(|host| format!("h{number}-{host}"))));
    }
    node.call_until(&SHOW_FLOW.call(), "the hostile flow", |flow| flow.agents.reporting == 20);

    // This uid is the last one that a node sums up.
    let mut quiet = join_as_last(&node, &quiet_tokens[0]);
    quiet.apply();
    assert!(stream_logs(&quiet));

    let _exports = stall_exports(&node, &hostile);
    export(&quiet, &["backend".to_owned()]);
    let uid = quiet.uid.to_string();
    node.call_until(&SHOW_AGENT_FLOW.at([&uid]), "the one export", |flow| flow.state == FlowState::Flowing.into());
    let is_named = |flow: &FleetFlow| flow.destinations.iter().any(|it| it.name.starts_with("backend"));
    node.call_until(&SHOW_FLOW.call(), "the name of the destination", is_named);

    assert_eq!(quiet.send_heartbeat().error_response, None);
    let (_, hash) = node.create_version("quiet", "receivers: {nop/new: }\n");
    let group = PutGroup { team: Some("quiet".into()), ..requests::assigning_at_once("quiet", "*") };
    node.call(&requests::put_group("quiet", &group));
    quiet.wait_for_offer_of(&hash);
    quiet.effective = Some("#".repeat(MIB));
    quiet.apply();
    node.until_agent(&uid, "the confirmation", runs_desired);
}

/// Connects an agent whose uid sorts last, and waits for its offers.
fn join_as_last(node: &Node, token: &str) -> Agent {
    let mut agent = collector(token);
    agent.uid = uuid::Uuid::from_u128(u128::MAX);
    agent.connect(node.opamp_addr);
    agent.hello();
    agent.wait_until("the offers", |agent| !agent.offers.is_empty() && !agent.settings.is_empty());
    agent
}

#[test]
fn a_neighbor_with_the_same_token_cannot_redirect_the_telemetry_of_an_agent() {
    let node = AMPORA.start(&["opamp.auth=token"]);
    add_team(&node, "edge");
    let mut agent = collector(&new_token(&node, "edge"));
    let uid = agent.uid.to_string();
    let endpoint = |agent: &Agent| Some(agent.settings.last()?.own_metrics.clone()?.destination_endpoint);

    agent.headers.push(("x-forwarded-host", "neighbor.example".to_owned()));
    agent.connect(node.opamp_addr);
    agent.hello();
    agent.wait_until("the offers", |agent| !agent.offers.is_empty() && !agent.settings.is_empty());
    assert_eq!(endpoint(&agent).unwrap(), "https://neighbor.example/v1/metrics");
    agent.apply();
    node.until_agent(&uid, "the confirmation", runs_desired);
    agent.leave();

    agent.headers.pop();
    agent.settings.clear();
    agent.connect(node.opamp_addr);
    agent.hello();
    node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds: 600 }));
    agent.wait_until("the offer", |agent| !agent.settings.is_empty());
    assert_eq!(endpoint(&agent).unwrap(), format!("http://{}/v1/metrics", node.opamp_addr));
}
