//! Tests starting and ending, the conversation with the server, and the change from and to a stock supervisor.

use std::fs;

use ampora_proto::wire::RemoteConfigStatuses::{Applied, Failed};
use ampora_proto::wire::{
    AgentIdentification, ConnectionSettingsOffers, CustomMessage, OpAmpConnectionSettings, ServerToAgent,
    ServerToAgentFlags, TelemetryConnectionSettings,
};
use prost::Message as _;
use rustix::process::Signal;
use tokio_tungstenite::tungstenite;

use crate::host::{Host, remote_config};

const UID: &str = "01234567-89ab-7def-8123-456789abcdef";

#[test]
fn a_killed_supervisor_leaves_no_collector() {
    let mut host = Host::working();
    host.until_running("own");
    host.end(Signal::KILL);
    host.until("the end of the collector", || host.collector().is_none().then_some(()));
}

#[test]
fn the_collector_of_a_killed_supervisor_shuts_down_before_the_next_one_starts() {
    let mut host = Host::working();
    host.apply("linger: own", None);
    let collector = host.until_running("own");
    host.end(Signal::KILL);
    host.until("the shutdown", || host.path("ending").is_file().then_some(()));
    host.start();
    host.until("the wait", || host.read("log").contains("waiting for the collector").then_some(()));
    assert_eq!(host.until_running("own"), collector);
    host.write("may-end", "");
    host.until("the next collector", || host.collector().filter(|(_, pid)| *pid != collector));
}

#[test]
fn the_collector_of_a_killed_supervisor_is_killed_if_it_does_not_shut_down() {
    let mut host = Host::new();
    host.write("config.yaml", host.read("config.yaml").replace("period: 30s", "period: 100ms"));
    host = host.configured();
    host.apply("linger: own", None);
    host.end(Signal::KILL);
    host.until("the end of the collector", || host.collector().is_none().then_some(()));
}

#[test]
fn only_an_answer_of_the_server_tells_enroll_that_the_supervisor_has_connected() {
    let mut host = Host::new();
    host.start();
    host.until("a message", || host.server.last(|message| &message.health));
    assert!(!host.path("store/ampora_connected").is_file());
    host.apply("first", None);
    assert!(host.path("store/ampora_connected").is_file());
}

#[test]
fn a_host_without_a_collector_connects_and_can_be_repaired() {
    let mut host = Host::new();
    fs::remove_file(host.path("own")).unwrap();
    host.start();
    host.until("the error", || host.server.last(|it| &it.health).filter(|it| it.last_error.contains("No such file")));
    host.apply("first", Some(&host.store("new")));
}

#[test]
fn an_exit_is_reported_with_the_log_once_the_previous_configuration_runs() {
    let host = Host::working();
    host.offer("exit: own", None);
    let expected = "exited: the collector exited unexpectedly, exit code=3\nCollector log tail:\ncannot read the state";
    assert_eq!(host.until_config("exit: own", Failed), expected);
    let collector = host.until_running("own");
    host.apply("first", None);
    assert_eq!(host.until_running("own"), collector);
}

#[test]
fn the_log_of_the_collector_is_bounded() {
    let host = Host::working();
    host.apply("chatter: own", None);
    let sizes = ["agent.log", "agent.log.1"].map(|name| host.path("store").join(name).metadata().unwrap().len());
    assert!(sizes.iter().sum::<u64>() < 17 << 20, "{sizes:?}");
}

#[test]
fn the_local_endpoint_refuses_a_client_without_the_token() {
    let host = Host::working();
    let files = host.read("store/effective.yaml");
    let address = files.split_once("ws://").unwrap().1.split_once('/').unwrap().0;
    let stream = std::net::TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    let error = tungstenite::client(format!("ws://{address}/v1/opamp"), stream).unwrap_err();
    assert!(error.to_string().contains("401"), "{error}");
}

#[test]
fn the_requests_of_the_server_are_followed_over_both_transports() {
    for scheme in ["ws", "http"] {
        let mut host = Host::new();
        host.set_server(&format!("endpoint: '{scheme}://{}/v1/opamp'", host.server.address));
        let opamp = Some(OpAmpConnectionSettings { heartbeat_interval_seconds: 1, ..Default::default() });
        let connection_settings = Some(ConnectionSettingsOffers { opamp, ..Default::default() }.into());
        host.server.say(ServerToAgent { connection_settings, ..Default::default() });
        host = host.configured();
        assert_eq!(host.server.last(|it| &it.custom_message).unwrap().capability, "c");

        let custom_message = Some(CustomMessage { capability: "greeting".to_owned(), ..Default::default() });
        let flags = ServerToAgentFlags::ReportFullState as u64;
        host.server.script().heard.clear();
        host.server.say(ServerToAgent { flags, custom_message, ..Default::default() });
        host.until("the full state", || host.server.last(|it| &it.agent_description));
        host.until("the custom message", || host.read("heard").contains("greeting").then_some(()));

        let new_instance_uid = UID.parse::<uuid::Uuid>().unwrap().as_bytes().to_vec().into();
        let agent_identification = Some(AgentIdentification { new_instance_uid });
        host.server.say(ServerToAgent { agent_identification, ..Default::default() });
        host.until("the new uid", || host.read("store/effective.yaml").contains(UID).then_some(()));
        assert!(host.read("store/persistent_state.yaml").contains(UID));

        host.end(Signal::TERM);
        host.until("the goodbye", || host.server.last(|it| &it.agent_disconnect));
        assert_eq!(hex::encode(&host.server.script().heard.last().unwrap().instance_uid), UID.replace('-', ""));
    }
}

/// Writes the files that a stock supervisor has after it has applied a configuration.
fn apply_as_stock(host: &Host, line: &str) {
    let status = format!("{{status: 1, last_remote_config_hash: '{}'}}", hex::encode(line));
    host.write("store/persistent_state.yaml", format!("instance_id: {UID}\nlast_remote_config_status: {status}"));
    host.write("store/last_recv_remote_config.dat", remote_config(line, None).encode_to_vec());
}

#[test]
fn it_takes_turns_with_a_stock_supervisor() {
    let mut host = Host::new();
    fs::create_dir(host.path("store")).unwrap();
    apply_as_stock(&host, "stock");
    let own_metrics =
        Some(TelemetryConnectionSettings { destination_endpoint: "http://sink".to_owned(), ..Default::default() });
    let telemetry = ConnectionSettingsOffers { own_metrics, ..Default::default() };
    host.write("store/last_recv_own_telemetry_config.dat", telemetry.encode_to_vec());
    host.start();
    host.until_config("stock", Applied);
    host.until_running("own");
    assert!([UID, "# stock", "http://sink"].iter().all(|text| host.read("store/effective.yaml").contains(text)));

    host.apply("ours", Some(&host.store("new")));
    host.end(Signal::TERM);
    let (state, files) = (host.read("store/persistent_state.yaml"), host.read("store/last_recv_remote_config.dat"));
    assert!(state.contains(UID) && !state.contains(&hex::encode("ours")), "{state}");
    assert!(files.contains("# stock"), "the stock supervisor gets what its collector has run: {files}");

    apply_as_stock(&host, "stock again");
    host.start();
    host.until_config("stock again", Applied);
    host.until_running("own");
}
