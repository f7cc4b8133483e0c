//! Tests which texts lose their values, and whose texts are withheld.

use ampora_fleet::proposal::{Edit, PutSecret, PutTeam};
use ampora_fleet::records::ConfigStatus;
use ampora_fleet::state::Restore;
use ampora_flow::{Kind, Reading, Signal};
use ampora_ids::NodeId;
use ampora_time::WallTime;

use super::*;
use crate::testing::{TTL, TestAgent, TestNodes, run, until};

const VALUE: &str = "first-value";
const REFERENCE: &str = "${ampora:secret.key}";

/// Starts a node that has the secret `key`, and returns the scrub for one of its agents.
async fn scrub_with_secret() -> Scrub {
    let nodes = TestNodes::start(1).await;
    let (server, fleet) = (nodes.node(1), || nodes.consensus.view().fleet.clone());
    nodes.propose(server.node.vault.new_keyring(&fleet()).unwrap().into()).await.check().unwrap();
    let value = server.node.vault.contents(&fleet()).seal(fleet().keyring(), "key", VALUE).unwrap();
    let put = PutSecret { name: "key".into(), value: Some(value), ..PutSecret::default() };
    nodes.propose(Edit::PutSecret(put).into()).await.check().unwrap();
    Scrub::of(&server.sessions, InstanceUid::from_u128(1)).unwrap()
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
    let (scrub, mut message) = (run(scrub_with_secret()), message_with(VALUE));
    scrub.message(&mut message);
    assert_eq!(message, message_with(REFERENCE));

    let mut message = message_with("second-value");
    Scrub { withholds: true, ..scrub }.message(&mut message);
    assert!(!format!("{message:?}").contains("second-value"), "{message:?}");
}

#[test]
fn a_destination_that_may_have_a_value_is_dropped() {
    let kept = |scrub: &Scrub| {
        let reading = |host| Reading {
            destination: Some(format!("{host}.example:443").into()),
            ..Reading::new(Kind::Exporter, Signal::Logs, "otlp")
        };
        let mut sample = Sample { readings: [VALUE, "otlp"].map(reading).into(), ..Sample::default() };
        scrub.sample(&mut sample);
        Vec::from_iter(sample.readings.iter().map(|reading| reading.destination.is_some()))
    };
    let scrub = run(scrub_with_secret());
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
        let report = |hash| Some(ConfigReport { hash, status: ConfigStatus::Applied, error: "".into() });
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
