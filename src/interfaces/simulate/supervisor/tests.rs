//! Compares the simulated supervisor with the messages of a real one, and pins the sizes that measurements rely on.

use std::collections::BTreeSet;

use ampora_time::WallTime;
use bytes::Bytes;

use super::*;
use crate::message::decode_frame;

const ASK_FOR_COMPONENTS: u64 = 2;
const ASK_FOR_FULL_STATE: u64 = 1;
const OFFERED: &str = "exporters: {debug: }\nservice: {extensions: [pprof], pipelines: {traces: {exporters: [debug]}}}";

fn plan() -> SimulationPlan {
    SimulationPlan { profile: Profile::Supervisor, labels: Vec::new(), ..SimulationPlan::example() }
}

/// Returns a message that was captured from opampsupervisor 0.149.0.
fn captured(number: u8) -> wire::AgentToServer {
    let path = format!("{}/../../../proto/tests/vectors/supervisor-in-{number:02}.bin", env!("CARGO_MANIFEST_DIR"));
    decode_frame(&std::fs::read(path).unwrap())
}

fn flags(flags: u64) -> wire::ServerToAgent {
    wire::ServerToAgent { flags, ..Default::default() }
}

fn offer(body: &'static str) -> wire::ServerToAgent {
    let config = Some(single_file(Bytes::from(body), "text/yaml"));
    let config_hash = vec![u8::try_from(body.len()).unwrap(); 32].into();
    wire::ServerToAgent { remote_config: Some(wire::AgentRemoteConfig { config, config_hash }), ..Default::default() }
}

/// Delivers a message. Returns the responses, followed by all messages that become due later.
fn deliver(supervisor: &mut Supervisor, message: wire::ServerToAgent) -> Vec<wire::AgentToServer> {
    let mut frames = supervisor.receive(&plan(), message, WallTime::from_ms(1_000)).responses;
    frames.extend(std::iter::from_fn(|| supervisor.due_message(WallTime::MAX)));
    frames.iter().map(|frame| decode_frame(frame)).collect()
}

/// Starts a supervisor, and returns it with the messages of its start.
fn start(number: usize) -> (Supervisor, Vec<wire::AgentToServer>) {
    let mut supervisor = Supervisor::new(&plan(), number, Arc::new(Distribution::new().unwrap()));
    let mut messages = vec![decode_frame(&supervisor.first_message(&plan(), WallTime::from_ms(1_000)))];
    messages.extend(deliver(&mut supervisor, flags(ASK_FOR_COMPONENTS)));
    (supervisor, messages)
}

fn effective(message: &wire::AgentToServer) -> String {
    let files = message.effective_config.as_ref().unwrap().config_map.as_ref().unwrap();
    String::from_utf8(files.config_map[""].body.to_vec()).unwrap()
}

/// Describes every kind of node in a tree of health, without times and without the names of pipelines and components.
fn health_shape(path: &str, health: &wire::ComponentHealth) -> BTreeSet<String> {
    let times = [health.start_time_unix_nano, health.status_time_unix_nano].map(|time| time > 0);
    let mut nodes = BTreeSet::from([format!("{path} {} {} {times:?}", health.healthy, health.status)]);
    for (name, child) in &health.component_health_map {
        nodes.extend(health_shape(&format!("{path}/{}", name.split(':').next().unwrap()), child));
    }
    nodes
}

/// Describes a message without what depends on the host, the configuration or the build of the collector.
fn shape(message: &wire::AgentToServer) -> String {
    let identity = message.agent_description.as_ref().map(|description| {
        description.identifying_attributes.iter().map(|attribute| &attribute.key).collect::<BTreeSet<_>>()
    });
    let files = message.effective_config.as_ref().map(|config| {
        let files = config.config_map.iter().flat_map(|files| &files.config_map);
        files.map(|(name, file)| (name, &file.content_type, file.body.is_empty())).collect::<Vec<_>>()
    });
    let health = message.health.as_ref().map(|health| health_shape("", health));
    let status = message.remote_config_status.as_ref().map(|it| (it.status, it.last_remote_config_hash.len()));
    let components =
        message.available_components.as_ref().map(|it| (it.hash.len(), Vec::from_iter(it.components.keys())));
    format!("{:?}", (message.capabilities, identity, health, files, status, &message.package_statuses, components))
}

#[track_caller]
fn assert_like_captured(messages: &[wire::AgentToServer], numbers: &[u8]) {
    let expected: Vec<_> = numbers.iter().map(|number| shape(&captured(*number))).collect();
    assert_eq!(messages.iter().map(shape).collect::<Vec<_>>(), expected);
}

#[test]
fn messages_have_the_order_and_shape_of_a_real_supervisor() {
    let (mut supervisor, mut messages) = start(0);
    assert_like_captured(&messages, &[1, 2, 6, 7, 9, 10]);
    let restart = wire::ServerToAgent { command: Some(Default::default()), ..Default::default() };
    for (message, numbers) in [
        (offer(OFFERED), &[4, 5, 6, 7, 9, 10, 11][..]),
        (offer(OFFERED), &[]),
        (flags(ASK_FOR_FULL_STATE), &[25]),
        (restart, &[5, 6, 7, 9, 10]),
    ] {
        let sent = deliver(&mut supervisor, message);
        assert_like_captured(&sent, numbers);
        messages.extend(sent);
    }
    assert!(messages.iter().zip(0..).all(|(message, sequence)| message.sequence_num == sequence));
}

#[test]
fn reports_have_the_sizes_of_a_contrib_collector() {
    let (_, messages) = start(0);
    assert_eq!(messages[0].agent_description.as_ref().unwrap().non_identifying_attributes.len(), 9);
    let [hash_only, list] = [0, 1].map(|index| messages[index].available_components.as_ref().unwrap());
    assert_eq!(hash_only.hash, list.hash);
    assert_eq!(list.components.values().map(|kind| kind.sub_component_map.len()).sum::<usize>(), 300);
    assert_eq!(effective(&messages[3]).len() / 1_000, 24);
    let groups = messages[5].health.as_ref().unwrap().component_health_map.values();
    assert_eq!(groups.map(|group| group.component_health_map.len()).collect::<Vec<_>>(), [1, 4, 5, 4]);
}

#[test]
fn the_effective_configuration_follows_the_offer_and_differs_only_in_the_uid() {
    let [first, second] = [0, 1].map(|number| {
        let (mut supervisor, at_start) = start(number);
        let change = deliver(&mut supervisor, offer(OFFERED));
        assert_eq!(effective(&change[0]), effective(&at_start[3]));
        assert!(change[5].health.as_ref().unwrap().component_health_map.contains_key("pipeline:traces"));
        (supervisor.uid().to_string(), effective(&change[3]))
    });
    assert_ne!(first.1, second.1);
    assert_eq!(first.1.replace(&first.0, &second.0), second.1);
    assert_eq!(first.1.len() / 1_000, 24);
    let config: serde_json::Value = yaml_serde::from_str(&first.1).unwrap();
    assert_eq!(config["service"]["pipelines"]["traces"]["exporters"][0], "debug");
    assert_eq!(config["service"]["extensions"], serde_json::json!(["pprof", "opamp"]));
    assert_eq!(config["extensions"]["opamp"]["instance_uid"], first.0);
}

#[test]
fn applied_is_reported_five_seconds_after_the_offer() {
    let (mut supervisor, _) = start(0);
    supervisor.receive(&plan(), offer(OFFERED), WallTime::from_ms(10_000));
    assert_eq!(std::iter::from_fn(|| supervisor.due_message(WallTime::from_ms(14_999))).count(), 5);
    assert_eq!(supervisor.next_due(), Some(WallTime::from_ms(15_000)));
}

#[test]
fn an_offer_that_is_not_yaml_fails_without_a_restart() {
    let (mut supervisor, _) = start(0);
    assert_like_captured(&deliver(&mut supervisor, offer("a: [")), &[18]);
}

#[test]
fn supervisors_with_the_same_offer_share_a_collector() {
    let (mut first, _) = start(0);
    let mut second = Supervisor::new(&plan(), 1, first.distribution.clone());
    for supervisor in [&mut first, &mut second] {
        deliver(supervisor, offer(OFFERED));
    }
    assert!(Arc::ptr_eq(&first.collector, &second.collector));
}
