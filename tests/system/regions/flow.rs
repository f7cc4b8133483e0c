//! Tests the flow of data and the data gate across regions.

use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::flow::{FlowState, SHOW_AGENT_FLOW, SHOW_FLOW, Switch};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::problem::Code;
use ampora_api_types::regions::{Grant, NewInvitation};
use ampora_api_types::rollout_plans::{GroupPlan, NewRollout, RolloutGates, StagedPlan};
use ampora_api_types::rollouts::START_ROLLOUT;
use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_test_kit::requests::{assigning_at_once, invitation, put_group, stage, version};
use ampora_test_kit::{Agent, Cluster};
use ampora_time::WallTime;

use super::{assert_refused, connect, read};
use crate::AMPORA;

/// Creates the group `edge` with one agent, which has sent this many log records in a minute.
fn reporting_agent(cluster: &Cluster, records: u64) -> Agent {
    let node = &cluster[1];
    node.create_version("edge", "a: 1");
    node.call(&put_group("edge", &PutGroup { flow: Some(Switch::On), ..assigning_at_once("edge", "*") }));
    let mut agent = Agent::new("edge");
    agent.capabilities |= REPORTS_OWN_METRICS;
    agent.connect(node.opamp_addr);
    agent.hello();
    agent.wait_until("the offer of telemetry", |agent| !agent.settings.is_empty());
    let start = WallTime::from_ms(1_800_000_000_000);
    agent.export(start, start + 60_000, &[("exporter_sent_log_records", ["exporter", "otlp"], records)]);
    agent
}

#[test]
fn flows_add_up_and_only_a_local_operator_excuses_a_loss() {
    let [eu, us] = [(); 2].map(|()| AMPORA.cluster_of_one(&[]));
    connect(&eu, "eu", &us, &NewInvitation { grant: Some(Grant::Rollouts), ..invitation("us") });
    let (remote, _local) = (reporting_agent(&eu, 600), reporting_agent(&us, 60));

    let flow = us[1].call_until(&SHOW_FLOW.call().in_region("*"), "both regions", |it| it.signals.logs.sent > 10.5);
    assert!(flow.agents.total == 2 && flow.signals.logs.sent < 11.5, "{flow:#?}");
    assert_eq!(flow.groups.iter().filter(|group| group.region.as_deref() == Some("eu")).count(), 1);
    let flow = read(&us, &SHOW_AGENT_FLOW.at([&remote.uid.to_string()]).in_region("eu"));
    assert_eq!((flow.state, flow.region.as_deref()), (FlowState::Flowing.into(), Some("eu")));

    let gates = Some(RolloutGates { require_data: true, ..RolloutGates::default() });
    let plan = GroupPlan::Staged(StagedPlan { stages: vec![stage(100)], gates, ..StagedPlan::default() });
    eu[1].call(&put_group("edge", &PutGroup { plan: Some(Some(plan)), ..PutGroup::default() }));
    let start = NewRollout {
        region: Some("eu".to_owned()),
        max_affected: Some(1),
        expected_drop: Some(ExpectedDrop { logs: Some(100), ..ExpectedDrop::default() }),
        ..NewRollout::new("edge".to_owned(), version("edge", None))
    };
    assert_refused(us[1].outcome(&START_ROLLOUT.call().body(&start)), Code::RegionForbidden, "require_data");
}
