//! Restores a real backup of version 0.4.0, with the database of its cluster. `backup-0.4/make.py` has made both, and has
//! recorded what the old cluster told its agents and operators.

use std::path::{Path, PathBuf};

use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_proto::wire::{AgentRemoteConfig, AgentToServer, ServerToAgent};
use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::requests::{one_agent, push_config};
use ampora_test_kit::{Node, block_on, eventually, http_client, runs_desired};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::setup::{history, postgres_setting, wait_for_export};
use super::tables::Tables;
use crate::AMPORA;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/system/history/backup-0.4").join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(fixture(name)).unwrap()
}

fn expected() -> Value {
    serde_json::from_str(&read("expected.json")).unwrap()
}

/// Restores the backup as the guide says, and starts its node.
fn restore(settings: &[&str]) -> (TempDir, Node) {
    let home = tempfile::tempdir().unwrap();
    let backup = fixture("fleet.backup");
    AMPORA
        .run(home.path(), &["cluster", "backup", "restore", backup.to_str().unwrap(), "--data-dir", "data"])
        .succeeded();
    ampora_files::replace(&home.path().join("data/secrets.key"), read("secrets.key").as_bytes()).unwrap();
    // The backup grows older with every run of this test.
    let lasting = [
        "opamp.auth=token",
        "agents.forget_after_seconds=0",
        "history.retention_days=36500",
        "audit.retention_days=36500",
    ];
    let node = AMPORA.start_in(home.path(), &[&lasting, settings].concat());
    (home, node)
}

/// An agent of the old cluster, which goes on polling with the same credential and the same report.
struct OldAgent {
    name: String,
    uid: String,
    token: String,
    report: AgentToServer,
    /// The last configuration that it has applied.
    applied: AgentRemoteConfig,
}

impl OldAgent {
    fn new(recorded: &Value) -> Self {
        let text = |field: &str| recorded[field].as_str().unwrap().to_owned();
        let bytes = |field: &str| BASE64_STANDARD.decode(text(field)).unwrap();
        Self {
            name: text("name"),
            uid: text("uid"),
            token: text("token"),
            report: AgentToServer::decode(&*bytes("message")).unwrap(),
            applied: AgentRemoteConfig::decode(&*bytes("offer")).unwrap(),
        }
    }

    /// Returns the reply, or the status with which the node refuses the agent.
    fn poll(&mut self, node: &Node) -> Result<ServerToAgent, u16> {
        self.report.sequence_num += 1;
        let request = http_client().post(format!("http://{}/v1/opamp", node.opamp_addr)).bearer_auth(&self.token);
        // Files with taps contain the address by which the agent reaches the node. This is that of the old cluster.
        let request = request.header("host", "127.0.0.1:4320");
        let request = request.header("content-type", "application/x-protobuf").body(self.report.encode_to_vec());
        block_on(async {
            let response = request.send().await.unwrap();
            if response.status().is_success() {
                Ok(ServerToAgent::decode(response.bytes().await.unwrap()).unwrap())
            } else {
                Err(response.status().as_u16())
            }
        })
    }
}

#[test]
fn agents_keep_their_credentials_and_are_offered_the_same_files_under_the_same_hash() {
    let (_home, node) = restore(&[]);
    let expected = expected();
    // The part of the agent `temporary` has ended by the time of most runs.
    let recorded = expected["agents"].as_array().unwrap().iter().filter(|agent| agent["name"] != "temporary");
    let mut agents: Vec<_> = recorded.map(OldAgent::new).collect();
    assert_eq!(agents.len(), 11);
    for agent in &mut agents {
        let name = agent.name.clone();
        // Any offer would restart a collector.
        eventually(&format!("{name} is connected, and its report has reached the log"), || {
            assert_eq!(agent.poll(&node).unwrap().remote_config, None, "{name}");
            let stored = node.agent(&agent.uid);
            // After a restore, nothing is desired for an agent until it has said what it runs.
            stored.owner_node.is_some() && stored.config.desired_hash.is_some()
        });
        assert_eq!(agent.poll(&node).unwrap().remote_config, None, "{name}");
        // These have refused the blocked revision, and have gone back.
        if name.starts_with("blocked") {
            continue;
        }
        assert!(runs_desired(&node.agent(&agent.uid)), "{name}");

        node.call(&push_config(one_agent(&agent.uid)));
        let offer = eventually(&format!("{name} is sent its files again"), || agent.poll(&node).unwrap().remote_config);
        assert_eq!(offer, agent.applied, "{name}");
    }
    let secret = agents.iter().find(|agent| agent.name == "enrolled").unwrap();
    assert!(String::from_utf8_lossy(&secret.applied.encode_to_vec()).contains("second-example-value"));

    let refusal = OldAgent::new(&expected["revoked"]).poll(&node);
    assert!(refusal.is_err() || refusal.is_ok_and(|reply| reply.error_response.is_some()));
}

#[test]
fn a_restored_revision_with_flow_gets_no_reader_in_its_files() {
    let (_home, node) = restore(&[]);
    let expected = expected();
    let recorded = expected["agents"].as_array().unwrap().iter().find(|agent| agent["name"] == "volume");
    let mut agent = OldAgent::new(recorded.unwrap());
    agent.report.capabilities |= REPORTS_OWN_METRICS;
    // Its files contain the credential, so they accompany the offer of telemetry.
    let reply = eventually("the offer of telemetry", || {
        let reply = agent.poll(&node).unwrap();
        reply.connection_settings.as_ref().is_some_and(|offers| offers.own_metrics.is_some()).then_some(reply)
    });
    assert_eq!(reply.remote_config, Some(agent.applied));
}

#[test]
fn operators_find_their_tokens_revisions_rules_and_audit() {
    let (home, node) = restore(&[]);
    let expected = expected();
    let token = expected["admin_token"].as_str().unwrap();
    let audit = AMPORA
        .run(home.path(), &["admin", "audit", "export", "--url", &node.admin_url(), "--token", token])
        .succeeded();
    assert!(audit.ends_with(&read("audit.jsonl")), "the old records are exported byte for byte");
    node.run(&["admin", "audit", "verify"]);

    for (group, revisions) in expected["revisions"].as_object().unwrap() {
        let listed = node.get(&format!("/groups/{group}/revisions"));
        let listed = listed["items"].as_array().unwrap().iter();
        let listed: Vec<_> = listed.map(|revision| json!([revision["number"], revision["summary"]])).collect();
        assert_eq!(&listed, revisions.as_array().unwrap(), "{group}");
    }
    let timeline = node.run(&["timeline", "--group", "variables", "--since", "36500d"]);
    assert!(
        timeline.contains("Created variables revision 2") && timeline.contains("a number in a header"),
        "{timeline}"
    );

    // A record keeps the old name of its action, but is found and shown under the new one.
    assert_eq!(&*node.audit_of("group.block")[0].action, "group.quarantine");
    assert_eq!(&*node.audit_of("change.skip_approval")[0].action, "change.emergency");
    let timeline = node.run(&["timeline", "--group", "blocked", "--since", "36500d"]);
    assert!(timeline.contains("A gate has blocked blocked revision 2"), "{timeline}");

    // Exporting the fleet and applying the result makes no new revision, and the source has not drifted.
    node.run(&["export", "fleet"]);
    node.run(&["apply", "-f", "fleet", "--dry-run"]);
    assert!(node.run(&["groups", "show", "guarded-by-approval-07"]).contains("in sync"));

    // The policy applies to changes that reach a connected agent.
    let recorded = expected["agents"].as_array().unwrap().iter().find(|agent| agent["name"] == "labels");
    let mut agent = OldAgent::new(recorded.unwrap());
    eventually("the agent is connected", || {
        agent.poll(&node).unwrap();
        node.agent(&agent.uid).owner_node.is_some()
    });
    let denied = node.try_run(&["groups", "put", "labels", "--config", "plain", "--dry-run"]).failed(1);
    assert!(denied.contains("Use stages."), "{denied}");
    assert_eq!(node.get("/notifications/chat")["kinds"], json!(["rollout.*", "data_loss"]));
    assert_eq!(node.get("/notifications/pager")["group"], "lossy");
}

#[test]
fn the_history_in_postgres_is_read_and_continued() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    server.run_file(&database.name, &fixture("postgres.sql"));
    let tables = Tables { server, database: &database };
    let old_records = tables.verified_audit_records();
    assert!(old_records > 100);

    let (_home, node) = restore(&[&postgres_setting(&database.url)]);
    wait_for_export(&node);
    let agent = OldAgent::new(&expected()["agents"][0]);
    assert_eq!(node.agent(&agent.uid).group.as_deref(), Some("plain"));
    let events = node.read(&history(&agent.uid)).items;
    assert!(events.iter().any(|event| event.kind.as_str() == "config_status"), "{events:?}");

    node.put_group("after-the-restore");
    eventually("the new records follow the old ones", || {
        tables.number("SELECT count(*) FROM audit_events WHERE target = 'after-the-restore'") == 1
    });
    assert!(tables.verified_audit_records() > old_records);
}
