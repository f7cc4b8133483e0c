//! Tests of the output of `ampora flow`.

use ampora_api_types::flow::{FlowEdge, FullestQueue, GroupFlow, NotReportingCause, Rates, SignalRates, Switch};
use insta::assert_snapshot;

use super::*;
use crate::client::testing::{A_MINUTE_AGO, rendered};

/// Returns sampled traces, no metrics, and logs of which `failed` are lost each second.
pub(in crate::client) fn signals(failed: f64) -> SignalRates {
    let traces = Rates { accepted: 1_080_000.0, filtered: 810_000.0, sent: 270_000.0, ..Rates::default() };
    let queue_share = Some(if failed > 0.0 { 0.84 } else { 0.0 });
    let logs = Rates { accepted: 9_700.0, sent: 9_700.0 - failed, failed, queue_share, ..Rates::default() };
    SignalRates { traces, logs, ..SignalRates::default() }
}

fn flow() -> FleetFlow {
    let group = |name: &str, tier, total, failed| GroupFlow {
        name: name.into(),
        flow: Switch::On,
        tier,
        agents: FlowAgents { total, reporting: total, ..FlowAgents::default() },
        signals: signals(failed),
        region: None,
    };
    let edge = |from: &str, to: &str, to_group| FlowEdge {
        from: from.into(),
        to: to.into(),
        to_group,
        signal: Signal::Logs,
        sent: 0.0,
        unconfirmed: 0.0,
        failed: 0.0,
        losing: 0,
        region: None,
    };
    let destination = DestinationFlow {
        name: "logs.example.com:443".into(),
        signal: Signal::Logs,
        sent: 8_972.5,
        unconfirmed: 0.0,
        failed: 727.5,
        agents: 24,
        losing: 2,
        losing_since: Some(A_MINUTE_AGO.to_owned()),
        fullest_queue: Some(FullestQueue { share: 0.84, instance_uid: uuid::Uuid::nil(), name: "gateway-7".into() }),
        trend: Vec::new(),
        region: None,
    };
    let text = "The configuration switches the collector's metrics off.".to_owned();
    FleetFlow {
        at: Some(A_MINUTE_AGO.to_owned()),
        agents: FlowAgents { total: 168, reporting: 144, losing: 2, cannot_be_judged: 0, off: 21 },
        silent: vec![NotReportingAgents {
            cause: NotReportingCause::MetricsOff.into(),
            text,
            agents: 3,
            groups: vec!["lab".into()],
        }],
        signals: signals(727.5),
        groups: vec![group("gateways", 1, 24, 727.5), group("nodes", 0, 120, 0.0)],
        destinations: vec![destination],
        edges: vec![edge("nodes", "gateways", true), edge("gateways", "logs.example.com:443", false)],
        missing_nodes: vec!["node-3".into()],
        ..FleetFlow::default()
    }
}

#[test]
fn a_loss_is_shown_with_its_group_and_destination() {
    assert_snapshot!(rendered(VIEW, &flow()));
}

#[test]
fn a_fleet_without_reports_is_not_called_fine() {
    let text = |reporting, off| {
        rendered(
            VIEW,
            &FleetFlow {
                agents: FlowAgents { total: 3, reporting, off, ..FlowAgents::default() },
                ..FleetFlow::default()
            },
        )
    };
    assert_snapshot!(text(0, 3));
    assert_eq!(text(0, 0), "reporting  0 of 3 agents\n--- name\n");
    assert!(text(3, 0).contains("nothing flows"));
}
