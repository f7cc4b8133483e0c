//! G. Capabilities: which ones the server announces, and how it respects the agent's.

use ampora_proto::wire::{PackageStatuses, RemoteConfigStatuses};

use crate::agent::{Agent, BOTH};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        73,
        "MUST",
        "The first message to an agent carries capabilities, AcceptsStatus among them.",
        c_073_first_message
    ),
    row!(
        74,
        "derived",
        "The first message of each connection and after a restart of the server also carries capabilities.",
        c_074_first_of_each_connection
    ),
    row!(
        75,
        "MAY",
        "Later messages may set the capabilities to 0, which means that they are unchanged.",
        c_075_later_messages
    ),
    row!(76, "MUST", "Undefined capability bits are 0.", c_076_defined_bits),
    row!(77, "derived", "Only implemented capabilities are announced.", c_077_announced_is_implemented),
    row!(78, "derived", "Unknown capability bits of an agent are tolerated and stored.", c_078_unknown_bits),
    row!(79, "MUST", "The server never sends anything that the agent does not support.", c_079_nothing_unsupported),
    row!(
        80,
        "MUST",
        "Capabilities may change with any message and take effect immediately.",
        c_080_changing_capabilities
    ),
    row!(81, "derived", "A missing ReportsStatus is tolerated.", c_081_without_reports_status),
    row!(
        82,
        "derived",
        "Message parts whose capability was not announced are tolerated and cause no offer.",
        c_082_parts_without_their_capability
    ),
];

fn c_073_first_message() {
    let server = server::shared();
    for via in BOTH {
        let reply = Agent::new(&server, via).hello();
        assert_eq!(reply.capabilities & 0x1, 0x1, "{via:?}: {reply:?}");
        let reply = Agent::new(&server, via).send_heartbeat();
        assert_eq!(reply.capabilities & 0x1, 0x1, "{via:?} without a report");
    }
}

fn c_074_first_of_each_connection() {
    let server = Server::start(&[]);
    let mut saved_agents = Vec::new();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.reconnect();
        assert_eq!(agent.send_heartbeat().capabilities & 0x1, 0x1, "{via:?}, another connection");
        saved_agents.push((via, agent.uid, agent.sequence, agent.label.clone()));
    }
    let server = server.kill_and_restart();
    for (via, uid, sequence, label) in saved_agents {
        let mut agent = Agent::with_uid(&server, via, uid, label);
        agent.sequence = sequence;
        assert_eq!(agent.send_heartbeat().capabilities & 0x1, 0x1, "{via:?}, after a restart");
    }
}

fn c_075_later_messages() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let first = agent.hello().capabilities;
        for reply in agent.send_heartbeats(5) {
            assert!(reply.capabilities == 0 || reply.capabilities == first);
        }
    }
}

fn c_076_defined_bits() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities = u64::MAX;
        assert_eq!(agent.hello().capabilities & !0x7F, 0);
    }
    assert!(
        crate::invariants::checked_messages() > 0,
        "the `invariants` module should check every message for undefined bits"
    );
}

fn c_077_announced_is_implemented() {
    let server = server::shared();
    // The server offers configurations, packages and connection settings. It accepts status, effective configurations, the status
    // of packages, and requests for connection settings.
    for via in BOTH {
        assert_eq!(Agent::new(&server, via).hello().capabilities, 0x7F);
    }
}

fn c_078_unknown_bits() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities = u64::MAX;
        assert_eq!(agent.hello().error_response, None);
        let view = server.wait_for_agent("64 bits", agent.uid, |agent| {
            agent["capabilities"].as_array().is_some_and(|names| names.len() == 64)
        });
        assert_eq!(view["capabilities"][63], "bit63");
    }
}

fn c_079_nothing_unsupported() {
    let server = server::shared();
    for via in BOTH {
        let mut capable_agent = Agent::introduced(&server, via);
        let mut agent = Agent::with_uid(&server, via, messages::uid(), capable_agent.label.clone());
        agent.capabilities = 0x1;
        agent.send_part(|message| {
            message.agent_description = Some(messages::description(&[("conf", &capable_agent.label)]));
            message.available_components =
                Some(ampora_proto::wire::AvailableComponents { hash: vec![99; 32].into(), ..Default::default() });
        });
        agent.wait_for_session();
        let hash = server.assign_yaml(&capable_agent.label, "a: 1\n");
        agent.wait_for_desired(&hash);
        capable_agent.offer();
        server.dispatch("restart", agent.uid).expect_status(409);
        server.dispatch("push_config", agent.uid).expect_status(409);
        for message in agent.send_heartbeats(5) {
            assert_eq!((message.remote_config, message.command), (None, None));
            assert_eq!((message.connection_settings, message.packages_available), (None, None));
            assert_eq!((message.custom_message, message.custom_capabilities), (None, None));
            assert_eq!(message.flags & 0x2, 0, "the components are not requested either");
        }
    }
}

fn c_080_changing_capabilities() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let all_capabilities = agent.capabilities;
        agent.capabilities &= !0x2;
        agent.send_heartbeat();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.wait_for_desired(&hash);
        let messages = agent.send_heartbeats(5);
        assert!(messages.iter().all(|message| message.remote_config.is_none()));
        agent.capabilities = all_capabilities;
        agent.send_heartbeat();
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: the offer resumes");
    }
}

fn c_081_without_reports_status() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities = 0x2;
        assert_eq!(agent.hello().error_response, None);
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.offer().config_hash, hash);
    }
}

fn c_082_parts_without_their_capability() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        agent.capabilities = 0x1;
        let mut message = agent.full();
        message.package_statuses = Some(PackageStatuses::default());
        message.remote_config_status = Some(messages::status(b"", RemoteConfigStatuses::Unset, ""));
        let reply = agent.request(&message);
        assert_eq!((reply.error_response, reply.remote_config), (None, None));
        agent.wait_for_session();
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.wait_for_desired(&hash);
        let reply = agent.report(b"", RemoteConfigStatuses::Unset);
        assert_eq!((reply.error_response, reply.remote_config), (None, None));
        assert!(agent.send_heartbeats(3).iter().all(|reply| reply.remote_config.is_none()));
    }
}
