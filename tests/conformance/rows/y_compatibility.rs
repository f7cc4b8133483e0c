//! Y. Older and newer clients.

use ampora_proto::wire::{AgentToServer, RemoteConfigStatus, RemoteConfigStatuses};
use bytes::Bytes;
use prost::Message;

use crate::agent::{Agent, BOTH};
use crate::messages;
use crate::row::{Row, elsewhere, row};
use crate::server;

pub(crate) const ROWS: &[Row] = &[
    row!(313, "must", "Unknown fields are ignored.", c_313_unknown_fields),
    row!(314, "derived", "Unknown enum numbers are not fatal.", c_314_unknown_enums),
    row!(315, "MUST", "Reserved bits and fields are not used for private data.", c_315_no_private_fields),
    row!(
        316,
        "derived",
        "Fields may have any order, and repeated message fields are merged.",
        c_316_order_and_repetition
    ),
    row!(
        317,
        "derived",
        "Clients from 2022 work, which send no UID header and no field numbered 11 or higher.",
        c_317_old_clients
    ),
    row!(318, "derived", "Clients of newer versions work.", c_318_new_clients),
    row!(
        319,
        "MUST",
        "Fields that are still in development are only sent to agents that announce support for them.",
        c_319_no_fields_in_development
    ),
    elsewhere!(
        320,
        "derived",
        "CI tests at least one client that is not written in Go.",
        "tests/system/interop/libraries.rs",
        [
            "node_http::receives_configurations",
            "python_http::receives_configurations",
            "java_websocket::receives_configurations",
            "java_http::receives_configurations"
        ]
    ),
];

/// Returns unknown fields of every wire type, including a group.
fn unknown_fields() -> Vec<u8> {
    let mut bytes = Vec::new();
    let key = |number: u32, wire: u32, bytes: &mut Vec<u8>| {
        prost::encoding::encode_varint(u64::from(number << 3 | wire), bytes);
    };
    for number in [16, 100, 536_870_911] {
        key(number, 0, &mut bytes);
        bytes.extend_from_slice(&[0xFF, 0xFF, 0x03]);
        key(number, 1, &mut bytes);
        bytes.extend_from_slice(&[7; 8]);
        bytes.extend(messages::field(number, b"anything"));
        key(number, 5, &mut bytes);
        bytes.extend_from_slice(&[7; 4]);
        key(number, 3, &mut bytes);
        bytes.extend(messages::field(1, b"inside"));
        key(number, 4, &mut bytes);
    }
    bytes
}

fn c_313_unknown_fields() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        // add unknown fields at three levels of nesting
        let mut body = agent.message().encode_to_vec();
        body.extend(unknown_fields());
        let description = messages::description(&[("conf", &agent.label)]);
        body.extend(messages::field(3, &[description.encode_to_vec(), unknown_fields()].concat()));
        let leaf = [messages::health(true, "StatusOK").encode_to_vec(), unknown_fields()].concat();
        let entry = [messages::field(1, b"leaf"), messages::field(2, &leaf), unknown_fields()].concat();
        let tree = [messages::health(false, "odd").encode_to_vec(), messages::field(6, &entry)].concat();
        body.extend(messages::field(5, &tree));
        let reply = agent.request_bytes(&body);
        assert_eq!(reply.error_response, None, "{via:?}");
        agent.wait_for_session();
        server.wait_for_resource("the tree", agent.uid, "/health", |tree| {
            tree["status"] == "odd" && tree["components"]["leaf"]["healthy"] == true
        });
    }
}

fn c_314_unknown_enums() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let reply = agent.send_part(|message: &mut AgentToServer| {
            message.remote_config_status = Some(RemoteConfigStatus {
                status: 77,
                last_remote_config_hash: Bytes::from_static(&[4; 32]),
                ..RemoteConfigStatus::default()
            });
            let package = ampora_proto::wire::PackageStatus { status: -3, ..Default::default() };
            message.package_statuses = Some(ampora_proto::wire::PackageStatuses {
                packages: [("p".to_owned(), package)].into(),
                ..Default::default()
            });
            message.health = Some(messages::health(false, "with unknown numbers"));
        });
        assert_eq!(reply.error_response, None, "{via:?}");
        let view =
            server.wait_for_agent("the report", agent.uid, |agent| agent["health"]["status"] == "with unknown numbers");
        assert_eq!(view["config"]["reported_hash"], hex::encode([4; 32]));
        assert_eq!(view["config"]["reported_status"], "unset");
        assert_eq!(view["packages"]["pending"], 1);
    }
}

fn c_315_no_private_fields() {
    // the `invariants` module detects fields outside the schema by comparing each message's size before and after
    // decoding
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.offer();
        agent.report(&hash, RemoteConfigStatuses::Applied);
        server.dispatch("restart", agent.uid);
        agent.next_matching("the command", |message| message.command.is_some());
        agent.send_part(|message| message.flags = 1);
        agent.request_bytes(&[0xFF; 9]);
    }
    assert!(crate::invariants::checked_messages() > 10);
}

fn c_316_order_and_repetition() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let first = messages::description(&[("conf", &agent.label)]);
        let second = messages::description(&[("second", "half")]);
        let heartbeat = agent.message();
        let mut body = messages::field(5, &messages::health(true, "first of all").encode_to_vec());
        body.extend(messages::field(3, &second.encode_to_vec()));
        body.extend_from_slice(&[0x10, 9]);
        body.extend(heartbeat.encode_to_vec());
        body.extend_from_slice(&[0x10, 0]);
        body.extend(messages::field(3, &first.encode_to_vec()));
        let reply = agent.request_bytes(&body);
        assert_eq!((reply.error_response, reply.instance_uid), (None, agent.uid.as_bytes().to_vec().into()));
        server.wait_for_agent("both halves", agent.uid, |view| {
            view["reported_labels"]["conf"] == agent.label.as_str()
                && view["reported_labels"]["second"] == "half"
                && view["health"]["status"] == "first of all"
        });
    }
}

fn c_317_old_clients() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities = 0x1807;
        let full = agent.full();
        let reply = agent.request(&full);
        assert_eq!((reply.error_response, reply.flags), (None, 0), "{via:?}");
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.apply_offer(), hash);
    }
}

fn c_318_new_clients() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        // capability bits of an experimental protocol, and a role for each file
        agent.capabilities |= 0x3_0000;
        let reply = agent.send_part(|message| {
            let mut config = messages::effective(&[("main", b"a: 1\n")]);
            let files = &mut config.config_map.get_or_insert_default().config_map;
            files.values_mut().for_each(|file| file.role = "collector".to_owned());
            message.effective_config = Some(config);
        });
        assert_eq!(reply.error_response, None);
        server.wait_for_resource("the file", agent.uid, "/effective-config", |config| {
            config["files"][0]["name"] == "main"
        });
    }
}

fn c_319_no_fields_in_development() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        for message in agent.send_heartbeats(10) {
            assert_eq!((message.custom_capabilities, message.custom_message), (None, None));
            assert_eq!((message.connection_settings, message.packages_available), (None, None));
            assert_eq!(message.flags & !0x1, 0);
        }
    }
}
