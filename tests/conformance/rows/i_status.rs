//! I. Compressed status: a part that a message omits is unchanged, and a part that it includes replaces the old one.

use ampora_proto::wire::{
    AgentToServer, AvailableComponents, ComponentDetails, EffectiveConfig, PackageStatus, PackageStatuses,
    RemoteConfigStatuses,
};
use serde_json::{Value, json};

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        91,
        "MUST",
        "An omitted part is unchanged (for the six parts that the REST API exposes).",
        c_091_omitted_is_unchanged
    ),
    row!(92, "derived", "A part that is present replaces the previous one completely.", c_092_present_replaces),
    row!(93, "derived", "An empty part removes the previous one.", c_093_empty_replaces),
];

fn components(hash: u8, names: &[&str]) -> AvailableComponents {
    AvailableComponents {
        hash: vec![hash; 32].into(),
        components: names.iter().map(|name| ((*name).to_owned(), ComponentDetails::default())).collect(),
    }
}

fn packages(names: &[&str]) -> PackageStatuses {
    PackageStatuses {
        server_provided_all_packages_hash: vec![9; 4].into(),
        packages: names
            .iter()
            .map(|name| {
                let status = PackageStatus { name: (*name).to_owned(), ..PackageStatus::default() };
                ((*name).to_owned(), status)
            })
            .collect(),
        ..PackageStatuses::default()
    }
}

/// Returns each part that the agent has reported, as the REST API returns it.
fn reported_state(server: &Server, agent: &Agent<'_>) -> Vec<(&'static str, Value)> {
    let record = server.wait_for_agent("the agent", agent.uid, |_| true);
    let resource = |path| server.wait_for_resource("a body", agent.uid, path, |_| true);
    vec![
        ("labels", record["reported_labels"].clone()),
        ("health", resource("/health")),
        ("packages", record["packages"].clone()),
        ("status", record["config"]["reported_status"].clone()),
        ("reported", record["config"]["reported_hash"].clone()),
        ("effective", resource("/effective-config")["files"].clone()),
        ("components", resource("/components")),
    ]
}

/// Connects an agent that has reported every part.
fn agent_with_all_parts(server: &Server, via: Via) -> Agent<'_> {
    let mut agent = Agent::new(server, via);
    agent.capabilities |= 0x10 | 0x4000;
    let mut full = agent.full();
    full.package_statuses = Some(packages(&["a", "b"]));
    full.available_components = Some(components(1, &["receivers", "exporters"]));
    full.remote_config_status = Some(messages::status(&[5; 32], RemoteConfigStatuses::Applied, ""));
    assert_eq!(agent.request(&full).error_response, None);
    server.wait_for_agent("all parts", agent.uid, |agent| {
        agent["packages"]["installed"] == 2 && agent["config"]["reported_status"] == "applied"
    });
    agent
}

/// A function that changes one part, and the entries of [`reported_state`] that should change with it.
type Change = (fn(&mut AgentToServer), &'static [&'static str]);

const CHANGES: [Change; 6] = [
    (|message| message.health = Some(messages::health(false, "changed")), &["health"]),
    (|message| message.agent_description = Some(messages::description(&[("only", "one")])), &["labels"]),
    (|message| message.effective_config = Some(messages::effective(&[("other", b"b: 2\n")])), &["effective"]),
    (
        |message| message.remote_config_status = Some(messages::status(&[6; 32], RemoteConfigStatuses::Failed, "no")),
        &["status", "reported"],
    ),
    (|message| message.package_statuses = Some(packages(&["a"])), &["packages"]),
    (|message| message.available_components = Some(components(2, &["receivers"])), &["components"]),
];

fn c_091_omitted_is_unchanged() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = agent_with_all_parts(&server, via);
        for (change, parts) in CHANGES {
            let before = reported_state(&server, &agent);
            assert_eq!(agent.send_part(change).error_response, None);
            let changed_parts = || {
                let after = reported_state(&server, &agent);
                let pairs = before.iter().zip(&after).filter(|(old, new)| old.1 != new.1);
                pairs.map(|(old, _)| old.0).collect::<Vec<_>>()
            };
            crate::deadline::until("the change", || !changed_parts().is_empty());
            assert_eq!(changed_parts(), parts, "{via:?}: the other parts are unchanged");
        }
    }
}

fn c_092_present_replaces() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let mut full = agent.full();
        full.agent_description = Some(messages::description(&[("a", "1"), ("b", "2"), ("c", "3")]));
        let tree = full.health.get_or_insert_default();
        for name in ["pipeline:traces", "extensions"] {
            tree.component_health_map.insert(name.to_owned(), messages::health(true, "StatusOK"));
        }
        full.effective_config = Some(messages::effective(&[("a", b"a: 1\n"), ("b", b"b: 1\n")]));
        agent.request(&full);
        server.wait_for_agent("the first report", agent.uid, |agent| agent["reported_labels"]["c"] == "3");
        agent.send_part(|message| {
            message.agent_description = Some(messages::description(&[("a", "1")]));
            let mut tree = messages::health(true, "StatusOK");
            tree.component_health_map.insert("extensions".to_owned(), messages::health(true, "StatusOK"));
            message.health = Some(tree);
            message.effective_config = Some(messages::effective(&[("b", b"b: 2\n")]));
        });
        let labels = json!({"a": "1", "service.name": "conformance"});
        server.wait_for_agent("labels", agent.uid, |agent| agent["reported_labels"] == labels);
        server.wait_for_resource("the tree", agent.uid, "/health", |tree| {
            tree["components"].as_object().is_some_and(|map| map.len() == 1)
        });
        server.wait_for_resource("the files", agent.uid, "/effective-config", |config| {
            config["files"].as_array().is_some_and(|files| files.len() == 1) && config["files"][0]["body"] == "b: 2\n"
        });
    }
}

fn c_093_empty_replaces() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = agent_with_all_parts(&server, via);
        agent.send_part(|message| {
            message.effective_config = Some(EffectiveConfig::default());
            message.agent_description = Some(Default::default());
            message.package_statuses = Some(PackageStatuses::default());
        });
        server.wait_for_resource("no files", agent.uid, "/effective-config", |config| {
            config["files"].as_array().is_some_and(Vec::is_empty)
        });
        server.wait_for_agent("no labels", agent.uid, |agent| {
            agent["reported_labels"] == json!({}) && agent["packages"]["installed"] == 0
        });
    }
}
