//! T. Available components: a hash identifies an agent's list, and the server requests the list if the hash is unknown.
//!
//! A server remembers the lists of other agents, so each row starts one of its own.

use ampora_proto::wire::{AgentToServer, AvailableComponents, ComponentDetails, ServerToAgent};
use prost::Message;

use crate::agent::{Agent, BOTH};
use crate::messages;
use crate::row::{Row, row};
use crate::server;

pub(crate) const ROWS: &[Row] = &[
    row!(255, "may", "If the hash is unknown, the reply requests the list.", c_255_unknown_hash_is_asked_for),
    row!(
        256,
        "MUST",
        "An agent without the capability is never asked for its components.",
        c_256_request_requires_the_capability
    ),
    row!(257, "may", "If the hash is known, the list is not requested.", c_257_known_hash),
    row!(258, "must", "The agent chooses the hash, which may have any form.", c_258_opaque_hash),
    row!(259, "derived", "A hash without a list does not remove the known list.", c_259_hash_without_list),
    row!(260, "derived", "The full state contains the complete list, which is large.", c_260_full_state_with_the_list),
    row!(261, "derived", "Components nest, up to the depth that messages may have.", c_261_nested_components),
];

fn component_list(hash: &[u8], names: &[&str]) -> AvailableComponents {
    let leaf = ComponentDetails {
        metadata: vec![messages::text("code.namespace", "example.org/collector")],
        ..ComponentDetails::default()
    };
    AvailableComponents {
        hash: hash.to_vec().into(),
        components: names.iter().map(|name| ((*name).to_owned(), leaf.clone())).collect(),
    }
}

/// Connects an agent that can report components and has already reported the rest of its state.
fn reporting_agent(server: &server::Server, via: crate::agent::Via) -> Agent<'_> {
    let mut agent = Agent::introduced(server, via);
    agent.capabilities |= 0x4000;
    agent
}

fn send_components(agent: &mut Agent<'_>, components: AvailableComponents) -> ServerToAgent {
    agent.send_part(|message: &mut AgentToServer| message.available_components = Some(components))
}

fn c_255_unknown_hash_is_asked_for() {
    let server = server::Server::start(&[]);
    for via in BOTH {
        let mut agent = reporting_agent(&server, via);
        let reply = send_components(&mut agent, component_list(&[1; 32], &[]));
        assert!(messages::requests_components(&reply), "{via:?}: {reply:?}");
        let reply = send_components(&mut agent, component_list(&[1; 32], &["receivers", "exporters"]));
        assert!(!messages::requests_components(&reply));
        let resource = server.wait_for_resource("the list", agent.uid, "/components", |resource| {
            resource["components"]["receivers"].is_object()
        });
        assert_eq!(resource["hash"], hex::encode([1; 32]));
        assert!(agent.send_heartbeats(3).iter().all(|reply| reply.flags == 0));
    }
}

fn c_256_request_requires_the_capability() {
    let server = server::Server::start(&[]);
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let reply = send_components(&mut agent, component_list(&[2; 32], &[]));
        assert!(!messages::requests_components(&reply), "{via:?}");
        assert!(agent.send_heartbeats(3).iter().all(|reply| !messages::requests_components(reply)));
    }
}

fn c_257_known_hash() {
    let server = server::Server::start(&[]);
    for via in BOTH {
        let mut agent = reporting_agent(&server, via);
        send_components(&mut agent, component_list(&[3; 32], &["receivers"]));
        server.wait_for_resource("the list", agent.uid, "/components", |resource| {
            resource["components"]["receivers"].is_object()
        });
        assert!(!messages::requests_components(&send_components(&mut agent, component_list(&[3; 32], &[]))), "{via:?}");
        agent.reconnect();
        assert!(
            !messages::requests_components(&send_components(&mut agent, component_list(&[3; 32], &[]))),
            "{via:?}: reconnected"
        );
        assert!(
            messages::requests_components(&send_components(&mut agent, component_list(&[4; 32], &[]))),
            "{via:?}: a new hash"
        );
    }
}

fn c_258_opaque_hash() {
    let server = server::Server::start(&[]);
    for via in BOTH {
        for hash in [&b"0123456789abcdef"[..], &[0xFF], &[7; 64]] {
            let mut agent = reporting_agent(&server, via);
            assert!(messages::requests_components(&send_components(&mut agent, component_list(hash, &[]))));
            send_components(&mut agent, component_list(hash, &["extensions"]));
            server.wait_for_resource("the hash", agent.uid, "/components", |resource| {
                resource["hash"] == hex::encode(hash)
            });
        }
    }
}

fn c_259_hash_without_list() {
    let server = server::Server::start(&[]);
    for via in BOTH {
        let mut agent = reporting_agent(&server, via);
        send_components(&mut agent, component_list(&[5; 32], &["receivers"]));
        send_components(&mut agent, component_list(&[5; 32], &[]));
        let resource = server.wait_for_resource("the list", agent.uid, "/components", |_| true);
        assert!(resource["components"]["receivers"].is_object(), "{via:?}: {resource}");
        assert!(messages::requests_components(&send_components(&mut agent, component_list(&[6; 32], &[]))));
        send_components(&mut agent, component_list(&[6; 32], &["connectors"]));
        server.wait_for_resource("the other list", agent.uid, "/components", |resource| {
            resource["components"]["connectors"].is_object() && resource["components"]["receivers"].is_null()
        });
    }
}

fn c_261_nested_components() {
    let server = server::Server::start(&[]);
    let nested = |levels: usize| {
        let mut details = ComponentDetails::default();
        for _ in 1..levels {
            details = ComponentDetails {
                sub_component_map: [("c".to_owned(), details)].into(),
                ..ComponentDetails::default()
            };
        }
        AvailableComponents { hash: vec![8; 32].into(), components: [("c".to_owned(), details)].into() }
    };
    for via in BOTH {
        let mut agent = reporting_agent(&server, via);
        assert_eq!(send_components(&mut agent, nested(30)).error_response, None);
        server.wait_for_resource("the list", agent.uid, "/components", |resource| {
            resource["components"]["c"]["components"]["c"].is_object()
        });
        let mut message = agent.message();
        message.available_components = Some(nested(200));
        assert!(messages::is_bad_request(&agent.request_bytes(&message.encode_to_vec())));
    }
}

fn c_260_full_state_with_the_list() {
    const COMPONENTS: usize = 5_000;
    let server = server::Server::start(&[]);
    let names: Vec<String> = (0..COMPONENTS).map(|n| format!("receiver-{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for via in BOTH {
        let mut agent = reporting_agent(&server, via);
        agent.sequence += 1;
        let reply = send_components(&mut agent, component_list(&[6; 32], &[]));
        // the list is not requested separately, because the full state includes it
        assert!(messages::requests_full_state(&reply) && !messages::requests_components(&reply));
        let before = server.metric("ampora_opamp_full_state_bytes_total");
        let mut full = agent.full();
        full.available_components = Some(component_list(&[6; 32], &names));
        let size = full.encoded_len();
        assert!(size > 200_000, "{size} bytes");
        let reply = agent.request(&full);
        assert_eq!((reply.error_response, reply.flags), (None, 0), "{via:?}");
        let measured = server.metric("ampora_opamp_full_state_bytes_total") - before;
        assert_eq!(measured, size as f64, "the size is counted");
        server.wait_for_resource("the list", agent.uid, "/components", |resource| {
            let resource = resource["components"].as_object();
            resource.is_some_and(|components| components.len() == COMPONENTS)
        });
        assert!(agent.send_heartbeats(3).iter().all(|reply| reply.flags == 0));
    }
}
