//! Tests which texts lose their values, and whose texts are withheld.

use std::time::Duration;

use ampora_fleet::proposal::{Edit, PutGroup, PutSecret, PutTeam};
use ampora_fleet::records::{Condition, ConfigStatus, Health, SHUTDOWN_ERROR};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Restore;
use ampora_flow::{Kind, Reading, Signal};
use ampora_ids::NodeId;
use ampora_time::WallTime;

use super::*;
use crate::testing::{TTL, TestAgent, TestNodes, run, until};

const VALUE: &str = "first-value";
const REFERENCE: &str = "${ampora:secret.key}";
const ACCOUNT: &str = "account-0123456789";

async fn put_secret(nodes: &TestNodes, name: &str, text: &str) {
    let (vault, fleet) = (&nodes.node(1).node.vault, || nodes.consensus.view().fleet.clone());
    if fleet().keyring().key.is_none() {
        nodes.propose(vault.new_keyring(&fleet()).unwrap().into()).await.check().unwrap();
    }
    let value = vault.contents(&fleet()).seal(fleet().keyring(), name, text).unwrap();
    let put = PutSecret { name: name.into(), value: Some(value), ..PutSecret::default() };
    nodes.propose(Edit::PutSecret(put).into()).await.check().unwrap();
}

async fn put_group(nodes: &TestNodes, name: &str, selector: &str) {
    let put = PutGroup { name: name.into(), selector: Selector::parse(selector).ok(), ..PutGroup::default() };
    nodes.propose(Edit::PutGroup(put).into()).await.check().unwrap();
}

/// Starts a node that has the secret `key`, and returns its sessions and the scrub for one of its agents.
async fn scrub_with_secret() -> (Arc<Sessions>, Scrub) {
    let nodes = TestNodes::start(1).await;
    put_secret(&nodes, "key", VALUE).await;
    let sessions = &nodes.node(1).sessions;
    (Arc::clone(sessions), Scrub::of(sessions, InstanceUid::from_u128(1)).unwrap())
}

/// Returns a message with a text in a nested attribute of a component's health, and in a custom message.
fn message_with(text: &str) -> wire::AgentToServer {
    let any = |value| wire::AnyValue { value: Some(value) };
    let values = vec![any(Value::StringValue(text.to_owned())), any(Value::BytesValue(text.to_owned().into()))];
    let list = any(Value::ArrayValue(wire::ArrayValue { values }));
    let attributes = vec![wire::KeyValue { key: "detail".to_owned(), value: Some(list) }];
    let component = wire::ComponentHealth { attributes, ..Default::default() };
    let component_health_map = [("exporter".to_owned(), component)].into();
    wire::AgentToServer {
        health: Some(wire::ComponentHealth { component_health_map, ..Default::default() }),
        custom_message: Some(wire::CustomMessage { data: text.to_owned().into(), ..Default::default() }),
        ..Default::default()
    }
}

#[test]
fn attributes_of_health_and_custom_messages_lose_a_value() {
    let ((sessions, scrub), mut message) = (run(scrub_with_secret()), message_with(VALUE));
    scrub.message(&sessions, &mut message);
    assert_eq!(message, message_with(REFERENCE));

    let mut message = message_with("second-value");
    Scrub { withholds: true, ..scrub }.message(&sessions, &mut message);
    assert!(!format!("{message:?}").contains("second-value"), "{message:?}");
}

#[test]
fn a_destination_that_may_have_a_value_is_dropped() {
    let kept = |scrub: &Scrub| {
        let reading = |host| Reading {
            destination: Some(format!("{host}.example:443").into()),
            ..Reading::new(Kind::Exporter, Signal::Logs, "otlp")
        };
        let mut sample = Export { readings: [VALUE, "otlp"].map(reading).into(), ..Export::default() };
        scrub.sample(&mut sample);
        Vec::from_iter(sample.readings.iter().map(|reading| reading.destination.is_some()))
    };
    let (_, scrub) = run(scrub_with_secret());
    assert_eq!(kept(&scrub), [false, true]);
    assert_eq!(kept(&Scrub { withholds: true, ..scrub }), [false, false]);
}

#[test]
fn a_team_can_neither_confirm_a_guess_nor_rewrite_the_labels_of_others() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let (server, fleet) = (nodes.node(1), || nodes.consensus.view().fleet.clone());
        nodes.propose(server.node.vault.new_keyring(&fleet()).unwrap().into()).await.check().unwrap();
        let teams = [Some("pay"), Some("web"), None].map(|team| team.map(Arc::<str>::from));
        let value_of = |team: &Option<Arc<str>>| format!("the long value of {}", team.as_deref().unwrap_or("all"));
        for team in &teams {
            if let Some(name) = team.clone() {
                nodes.propose(PutTeam { name, description: None }.into()).await.check().unwrap();
            }
            let value = server.node.vault.contents(&fleet()).seal(fleet().keyring(), "key", &value_of(team)).unwrap();
            let put = PutSecret { name: "key".into(), team: team.clone(), value: Some(value), ..PutSecret::default() };
            nodes.propose(Edit::PutSecret(put).into()).await.check().unwrap();
        }
        let removed = |team: &Option<Arc<str>>, value_bytes_min| {
            let scrub = Scrub { team: team.clone(), ..Scrub::of(&server.sessions, InstanceUid::from_u128(1)).unwrap() };
            teams.each_ref().map(|owner| scrub.without_values(value_of(owner).as_bytes(), value_bytes_min).is_some())
        };
        assert_eq!(removed(&teams[0], 0), [true, false, false]);
        assert_eq!(removed(&None, 0), [true, true, true]);
        assert_eq!(removed(&None, LABEL_VALUE_BYTES_MIN), [false, false, true]);
    });
}

/// Returns a description in which each of these labels is [`ACCOUNT`].
fn description_with(keys: &[&str]) -> wire::AgentToServer {
    let value = Some(wire::AnyValue { value: Some(Value::StringValue(ACCOUNT.to_owned())) });
    let labels = keys.iter().map(|key| wire::KeyValue { key: (*key).to_owned(), value: value.clone() });
    let description = wire::AgentDescription { identifying_attributes: labels.collect(), ..Default::default() };
    wire::AgentToServer { agent_description: Some(description), ..Default::default() }
}

#[test]
fn a_secret_alters_no_label_that_a_group_reads_now_or_later() {
    run(async {
        let nodes = TestNodes::start(1).await;
        put_group(&nodes, "guarded", &format!("account={ACCOUNT}, name={ACCOUNT}")).await;
        put_secret(&nodes, "key", ACCOUNT).await;
        let (mut agent, fleet) = (TestAgent::new(nodes.node(1), 1, 1), || nodes.consensus.view().fleet.clone());
        let (uid, description) = (agent.uid, description_with(&["account", "host.name", "owner"]));
        let owner = || Some(fleet().agent(uid)?.label("owner")??.to_owned());
        agent.send(description.clone()).await;
        until(|| owner().is_some()).await;
        assert_eq!(owner().unwrap(), REFERENCE);
        assert_eq!(fleet().group_of(fleet().agent(uid).unwrap()).map(|group| &*group.name), Some("guarded"));

        let is_asked = || nodes.node(1).sessions.registry.get(uid).unwrap().with(|state| state.was_asked_for_labels);
        assert!(!is_asked());
        put_group(&nodes, "later", &format!("reported.owner={ACCOUNT}")).await;
        until(is_asked).await;
        assert_ne!(agent.heartbeat().await.flags & wire::ServerToAgentFlags::ReportFullState as u64, 0);
        agent.send(description).await;
        until(|| owner().is_some_and(|owner| owner == ACCOUNT)).await;
    });
}

#[test]
fn a_secret_does_not_make_a_stopping_agent_count_as_failing() {
    run(async {
        let nodes = TestNodes::start(1).await;
        put_secret(&nodes, "status", "Stopping").await;
        put_secret(&nodes, "error", "shutdown").await;
        let (status, last_error) = ("StatusStopping".to_owned(), SHUTDOWN_ERROR.to_owned());
        let health = Some(wire::ComponentHealth { status, last_error, ..Default::default() });
        let mut message = wire::AgentToServer { health, ..Default::default() };
        clean(&nodes.node(1).sessions, InstanceUid::from_u128(1), None, &mut message);
        let wire::ComponentHealth { status, last_error, .. } = message.health.unwrap();
        let health = Health::new(false, status, last_error);
        assert_eq!(health.condition(), Condition::Starting);
    });
}

#[test]
fn a_large_report_waits_only_for_those_of_its_own_team() {
    run(async {
        let nodes = TestNodes::start(1).await;
        put_secret(&nodes, "key", VALUE).await;
        let (sessions, uid) = (&nodes.node(1).sessions, InstanceUid::from_u128(1));
        let large = |text| message_with(&format!("{text}{}", " ".repeat(INLINE_BYTES_MAX)));
        let _other_team = sessions.scrubbing.turn(Some(&"pay".into())).lock_owned().await;
        let own_team = sessions.scrubbing.turn(None).lock_owned().await;
        let Cleaned::Later(mut cleaning) = clean(sessions, uid, None, &mut large(VALUE)) else { panic!("inline") };
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut cleaning).await.is_err());
        assert!(matches!(clean(sessions, uid, None, &mut message_with(VALUE)), Cleaned::Now { .. }));
        drop(own_team);
        let cleaned = cleaning.await.unwrap();
        assert!(cleaned.message == large(REFERENCE) && !cleaned.is_withheld);

        let mut agent = TestAgent::new(nodes.node(1), 1, 1);
        agent.connect().await;
        agent.report_unhealthy(&format!("{VALUE}{}", " ".repeat(INLINE_BYTES_MAX))).await;
        let error = || Some(Arc::clone(&nodes.consensus.view().fleet.agent(agent.uid)?.health.as_ref()?.last_error));
        until(|| error().is_some_and(|error| error.starts_with(REFERENCE))).await;
    });
}

/// Returns a message that confirms the files with this hash, and has an error.
fn confirmation(hash: u8) -> wire::AgentToServer {
    let status = wire::RemoteConfigStatus {
        last_remote_config_hash: vec![hash; 32].into(),
        status: wire::RemoteConfigStatuses::Applied.into(),
        ..Default::default()
    };
    let health = wire::ComponentHealth { last_error: VALUE.to_owned(), ..Default::default() };
    wire::AgentToServer { remote_config_status: Some(status), health: Some(health), ..Default::default() }
}

#[test]
fn after_a_restore_the_first_report_is_withheld_unless_the_backup_knows_its_files() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let mut agent = TestAgent::new(nodes.node(1), 1, 1);
        agent.connect().await;
        agent.send(confirmation(1)).await;
        until(|| nodes.consensus.view().fleet.agent(agent.uid).is_some_and(|it| it.config.reported().is_some())).await;

        let mut fleet = nodes.consensus.view().fleet.clone();
        let report = |hash| Some(ConfigReport::new(hash, ConfigStatus::Applied, ""));
        let reports = [report(vec![1; 32]), report(vec![2; 32]), report(Vec::new()), None];
        let withheld = |fleet: &Fleet, uid| {
            reports.each_ref().map(|it| must_withhold(&nodes.node(1).node, fleet, uid, it.as_ref(), Contact::default))
        };
        assert_eq!(withheld(&fleet, agent.uid), [false; 4]);
        let (wall_time, backup_at) = (WallTime::ZERO, WallTime::ZERO);
        fleet.restore(&Restore { lineage: 2, index: 900, wall_time, backup_at, node: NodeId(1), source: "".into() });
        assert_eq!(withheld(&fleet, agent.uid), [false, true, false, true]);
        assert_eq!(withheld(&fleet, InstanceUid::from_u128(2)), [true, true, false, true]);
    });
}

#[test]
fn a_node_that_is_cut_off_withholds_reports_of_unknown_files_and_asks_for_them_later() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut agent = TestAgent::new(nodes.node(2), 1, 1);
        agent.connect().await;
        let (server, uid) = (nodes.node(2), agent.uid);
        let error_after_cleaning = |mut message| {
            clean(&server.sessions, uid, None, &mut message);
            message.health.unwrap().last_error
        };
        let without_status = || wire::AgentToServer { remote_config_status: None, ..confirmation(0) };
        assert_eq!(error_after_cleaning(confirmation(1)), VALUE);

        nodes.stop_renewals(2).await;
        nodes.advance_with_ticks(2 * u64::try_from(TTL.as_millis()).unwrap()).await;
        assert!(!server.node.may_act());
        assert_eq!(error_after_cleaning(without_status()), VALUE, "the agent has not been elsewhere");
        assert_eq!(error_after_cleaning(confirmation(1)), WITHHELD);
        agent.send(confirmation(1)).await;
        assert_eq!(error_after_cleaning(without_status()), WITHHELD);
        assert!(!server.sessions.full_states.is_deferred(uid));

        nodes.resume_renewals(2);
        until(|| server.sessions.full_states.is_deferred(uid)).await;
        assert_eq!(error_after_cleaning(confirmation(1)), VALUE);
    });
}
