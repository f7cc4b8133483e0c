//! F. Instance UIDs: they have 16 bytes, and the server assigns one on request.

use std::collections::BTreeSet;

use ampora_proto::wire::{AgentToServer, RemoteConfigStatuses};
use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server;

pub(crate) const ROWS: &[Row] = &[
    row!(
        61,
        "MUST",
        "A UID has 16 bytes and may be any kind of UUID; any other length is malformed.",
        c_061_uid_length
    ),
    row!(62, "derived", "An all-zero UID is refused.", c_062_zero_uid),
    row!(63, "MAY", "The 26 bytes of an old ULID are malformed.", c_063_old_ulid),
    row!(
        64,
        "MUST",
        "Every message to an agent contains the UID that the agent has sent.",
        c_064_messages_contain_the_agents_uid
    ),
    row!(65, "must", "An agent that requests a UID gets one.", c_065_requested_uid),
    row!(66, "MUST", "A new UID is a UUIDv7.", c_066_new_uid_is_version_7),
    row!(67, "derived", "New UIDs are unique (this test covers a single node).", c_067_unique_uids),
    row!(
        68,
        "derived",
        "The old UID is accepted for a while, and the record moves to the new one.",
        c_068_record_moves
    ),
    row!(
        69,
        "derived",
        "After a UID change, sequence numbers may continue or start again.",
        c_069_sequence_numbers_after_uid_change
    ),
    row!(70, "derived", "A repeated request for a UID results in the same UID.", c_070_same_uid_again),
    row!(71, "derived", "A new UID is never short or zero.", c_071_usable_uids),
    row!(72, "derived", "`service.instance.id` is not used as the UID.", c_072_service_instance_id_is_not_the_uid),
];

fn message_with_uid(uid: &[u8]) -> AgentToServer {
    AgentToServer {
        instance_uid: Bytes::copy_from_slice(uid),
        agent_description: Some(messages::description(&[])),
        ..AgentToServer::default()
    }
}

/// Checks that a message is rejected and counted, and that the agent can continue.
fn assert_uid_rejected(via: Via, uid: &[u8]) {
    let server = server::shared();
    let before = server.rejected_count("malformed");
    let mut agent = Agent::new(&server, via);
    let reply = agent.request(&message_with_uid(uid));
    assert!(messages::is_bad_request(&reply), "{via:?} {}: {reply:?}", uid.len());
    assert!(server.rejected_count("malformed") > before);
    assert_eq!(agent.hello().error_response, None, "the connection can still be used");
}

fn c_061_uid_length() {
    for via in BOTH {
        for length in [0, 1, 15, 17, 32, 5000] {
            assert_uid_rejected(via, &vec![1; length]);
        }
        let server = server::shared();
        for version in [1, 4, 7] {
            let mut agent = Agent::new(&server, via);
            let mut bytes: [u8; 16] = ampora_base::entropy::bytes();
            bytes[6] = bytes[6] & 0x0F | version << 4;
            agent.uid = Uuid::from_bytes(bytes);
            assert_eq!(agent.hello().error_response, None, "version {version}");
        }
    }
}

fn c_062_zero_uid() {
    for via in BOTH {
        assert_uid_rejected(via, &[0; 16]);
    }
    assert!(!server::shared().has_agent(Uuid::nil()));
}

fn c_063_old_ulid() {
    for via in BOTH {
        assert_uid_rejected(via, b"01ARZ3NDEKTSV4RRFFQ69G5FAV");
    }
}

fn c_064_messages_contain_the_agents_uid() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let uid = Bytes::copy_from_slice(agent.uid.as_bytes());
        let mut received = vec![agent.hello()];
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        received.push(agent.next_matching("the offer", |message| message.remote_config.is_some()));
        received.push(agent.report(&hash, RemoteConfigStatuses::Applied));
        assert_eq!(server.dispatch("restart", agent.uid).status, 202);
        received.push(agent.next_matching("the command", |message| message.command.is_some()));
        let mut broken = agent.message().encode_to_vec();
        broken.extend_from_slice(&[0x1A, 0x7F]);
        received.push(agent.request_bytes(&broken));
        assert!(received.last().is_some_and(messages::is_bad_request));
        received.push(agent.send_part(|message| message.flags = 1));
        assert!(received.last().is_some_and(|reply| reply.agent_identification.is_some()));
        assert!(received.iter().all(|message| message.instance_uid == uid), "{received:?}");
    }
}

/// Requests a new UID and returns it. The caller decides when the agent starts to use it.
fn request_new_uid(agent: &mut Agent<'_>) -> Uuid {
    let mut message = agent.full();
    message.flags = 1;
    let reply = agent.request(&message);
    assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..], "the reply is addressed to the old UID");
    let assigned = reply.agent_identification.unwrap().new_instance_uid;
    Uuid::from_slice(&assigned).unwrap()
}

fn c_065_requested_uid() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let temporary = agent.uid;
        assert_ne!(request_new_uid(&mut agent), temporary);
        let mut other = Agent::new(&server, via);
        assert_eq!(other.hello().agent_identification, None, "an agent gets a UID only on request");
    }
}

fn c_066_new_uid_is_version_7() {
    let server = server::shared();
    for via in BOTH {
        let uid = request_new_uid(&mut Agent::new(&server, via));
        assert_eq!(uid.get_version_num(), 7);
        assert_eq!(uid.get_variant(), uuid::Variant::RFC4122);
    }
}

fn c_067_unique_uids() {
    let server = server::shared();
    let mut agent = Agent::new(&server, Via::WebSocket);
    let mut uids = BTreeSet::new();
    for _ in 0..200 {
        agent.uid = messages::uid();
        let mut message = messages::bare(agent.uid, 0);
        message.flags = 1;
        let reply = agent.request(&message);
        uids.insert(reply.agent_identification.unwrap().new_instance_uid);
    }
    assert_eq!(uids.len(), 200);
}

fn c_068_record_moves() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let old = agent.uid;
        let new = request_new_uid(&mut agent);
        for _ in 0..2 {
            let reply = agent.send_heartbeat();
            assert_eq!(reply.instance_uid, old.as_bytes()[..]);
            assert_eq!(reply.error_response, None, "messages in transit are accepted");
        }
        agent.uid = new;
        assert_eq!(agent.send_heartbeat().error_response, None);
        agent.wait_for_session();
        assert!(!server.has_agent(old), "{via:?}: the old record is removed");
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.offer().config_hash, hash);
        agent.report(&hash, ampora_proto::wire::RemoteConfigStatuses::Applied);
        server.wait_for_agent("the status", new, |agent| agent["config"]["reported_status"] == "applied");
    }
}

fn c_069_sequence_numbers_after_uid_change() {
    let server = server::shared();
    for via in BOTH {
        for keeps_sequence in [true, false] {
            let mut agent = Agent::introduced(&server, via);
            agent.send_heartbeats(3);
            agent.uid = request_new_uid(&mut agent);
            let first = if keeps_sequence {
                agent.send_heartbeat()
            } else {
                agent.sequence = 0;
                agent.hello()
            };
            let mut replies = vec![first];
            replies.extend(agent.send_heartbeats(3));
            let asked = replies.iter().filter(|reply| messages::requests_full_state(reply)).count();
            assert!(asked <= 1, "{via:?}, keeps_sequence={keeps_sequence}: {asked} requests for the full state");
            assert!(replies.iter().all(|reply| reply.error_response.is_none()));
        }
    }
}

fn c_070_same_uid_again() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let first = request_new_uid(&mut agent);
        assert_eq!(request_new_uid(&mut agent), first);
        agent.reconnect();
        assert_eq!(request_new_uid(&mut agent), first, "the same UID on another connection");
    }
}

fn c_071_usable_uids() {
    // the `invariants` module checks this for every message in the suite, including these
    let server = server::shared();
    for via in BOTH {
        let uid = request_new_uid(&mut Agent::new(&server, via));
        assert!(!uid.is_nil());
    }
}

fn c_072_service_instance_id_is_not_the_uid() {
    let server = server::shared();
    let id = messages::uid().to_string();
    let mut agents: Vec<_> = BOTH.map(|via| Agent::new(&server, via)).into();
    for (index, agent) in agents.iter_mut().enumerate() {
        let mut message = agent.full();
        let description = message.agent_description.get_or_insert_default();
        description.identifying_attributes.push(messages::text("service.instance.id", &id));
        message.health = Some(messages::health(index == 0, "its own"));
        assert_eq!(agent.request(&message).agent_identification, None);
    }
    for (index, agent) in agents.iter().enumerate() {
        server.wait_for_agent("its own health", agent.uid, |view| {
            view["reported_labels"]["service.instance.id"] == id.as_str() && view["health"]["healthy"] == (index == 0)
        });
    }
}
