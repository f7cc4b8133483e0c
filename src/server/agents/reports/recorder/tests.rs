//! Tests that each change is recorded once, under the right session.

use ampora_fleet::proposal::{ForgetAgent, Proposal, Retention};
use ampora_fleet::records::ReleaseReason;
use ampora_ids::NodeId;
use bytes::Bytes;

use super::*;
use crate::testing::{TestAgent, TestNodes, run, until};

/// Drains the history queue and returns the kinds of its events.
fn take_kinds(reports: &Reports) -> Vec<EventKind> {
    let events = reports.history.take(usize::MAX);
    events.iter().map(|pending| pending.event.kind()).collect()
}

fn take_disconnect_reasons(reports: &Reports) -> Vec<DisconnectReason> {
    let events = reports.history.take(usize::MAX).into_iter();
    let ends =
        events.filter_map(|pending| if let AgentEvent::Disconnected(why) = pending.event { Some(why) } else { None });
    ends.collect()
}

fn health(status: &str, time_ns: u64) -> wire::AgentToServer {
    let child =
        wire::ComponentHealth { status: status.to_owned(), status_time_unix_nano: time_ns, ..Default::default() };
    wire::AgentToServer {
        health: Some(wire::ComponentHealth {
            healthy: true,
            status: "StatusOK".to_owned(),
            start_time_unix_nano: time_ns,
            status_time_unix_nano: time_ns,
            component_health_map: [("pipeline:logs".to_owned(), child)].into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn config_status(status: wire::RemoteConfigStatuses, error: &str) -> wire::AgentToServer {
    wire::AgentToServer {
        remote_config_status: Some(wire::RemoteConfigStatus {
            last_remote_config_hash: Bytes::from_static(b"hash"),
            status: status.into(),
            error_message: error.to_owned(),
        }),
        ..Default::default()
    }
}

fn effective_config(body: &'static str) -> wire::AgentToServer {
    let file = wire::AgentConfigFile { body: Bytes::from_static(body.as_bytes()), ..Default::default() };
    wire::AgentToServer {
        effective_config: Some(wire::EffectiveConfig {
            config_map: Some(wire::AgentConfigMap { config_map: [("a.yaml".to_owned(), file)].into() }),
        }),
        ..Default::default()
    }
}

fn packages(version: &str, percent: f64) -> wire::AgentToServer {
    let package = wire::PackageStatus {
        agent_has_version: version.to_owned(),
        download_details: Some(wire::PackageDownloadDetails { download_percent: percent, ..Default::default() }),
        ..Default::default()
    };
    wire::AgentToServer {
        package_statuses: Some(wire::PackageStatuses {
            packages: [("collector".to_owned(), package)].into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Merges four messages into one.
fn merge_messages(parts: [wire::AgentToServer; 4]) -> wire::AgentToServer {
    let [health, status, effective, packages] = parts;
    wire::AgentToServer {
        health: health.health,
        remote_config_status: status.remote_config_status,
        effective_config: effective.effective_config,
        package_statuses: packages.package_statuses,
        ..Default::default()
    }
}

fn typical_report(time_ns: u64) -> wire::AgentToServer {
    let applied = wire::RemoteConfigStatuses::Applied;
    merge_messages([
        health("StatusOK", time_ns),
        config_status(applied, ""),
        effective_config("x: 1"),
        packages("1", 0.5),
    ])
}

#[test]
fn repeated_reports_are_recorded_once() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let mut agent = TestAgent::new(server, 1, 10);
        agent.connect().await;
        let events = server.reports.history.take(usize::MAX);
        let fence = nodes.session(agent.uid).unwrap().fence;
        assert!(events.iter().all(|pending| pending.fence == fence && pending.agent == agent.uid));
        let recorded: Vec<_> = events.iter().map(|pending| pending.event.kind()).collect();
        assert_eq!(recorded, [EventKind::Connected, EventKind::Description]);

        agent.send(typical_report(1)).await;
        use EventKind::{ConfigStatus, EffectiveConfig, Health, Packages};
        assert_eq!(take_kinds(&server.reports), [Health, ConfigStatus, EffectiveConfig, Packages]);
        // Timestamps, progress and a repeated description are not changes.
        agent.send(typical_report(2)).await;
        agent.send_description().await;
        agent.heartbeat().await;
        assert_eq!(take_kinds(&server.reports), []);

        // Each change and its reversal are recorded, even if the fleet record has not been updated yet.
        for _ in 0..2 {
            agent.send(health("StatusRecoverableError", 3)).await;
            assert_eq!(take_kinds(&server.reports), [Health]);
            agent.send(health("StatusOK", 4)).await;
            assert_eq!(take_kinds(&server.reports), [Health]);
        }
        let failed = wire::RemoteConfigStatuses::Failed;
        for error in ["pid 17", "pid 18"] {
            agent.send(config_status(failed, error)).await;
            assert_eq!(take_kinds(&server.reports), [ConfigStatus]);
        }
        agent.send(effective_config("x: 2")).await;
        assert_eq!(take_kinds(&server.reports), [EffectiveConfig]);
        agent.send(packages("2", 0.5)).await;
        assert_eq!(take_kinds(&server.reports), [Packages]);
    });
}

#[test]
fn an_empty_list_of_packages_is_recorded_only_after_another_list_or_with_an_error() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let empty = |error: &str| wire::AgentToServer {
            package_statuses: Some(wire::PackageStatuses { error_message: error.into(), ..Default::default() }),
            ..Default::default()
        };
        let cases =
            [(1_u64, vec![empty("")], 0), (2, vec![empty("no room")], 1), (3, vec![packages("1", 0.5), empty("")], 2)];
        for (number, reports, events) in cases {
            let mut agent = TestAgent::new(server, u128::from(number), number);
            agent.connect().await;
            take_kinds(&server.reports);
            for report in reports {
                agent.send(report).await;
            }
            assert_eq!(take_kinds(&server.reports), vec![EventKind::Packages; events]);
        }
    });
}

#[test]
fn capabilities_are_recorded_with_the_description() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let mut agent = TestAgent::new(server, 1, 10);
        // The agent has no description yet.
        agent.heartbeat().await;
        agent.wait_until_owned().await;
        assert_eq!(take_kinds(&server.reports), [EventKind::Connected]);
        agent.send_description().await;
        assert_eq!(take_kinds(&server.reports), [EventKind::Description]);
        until(|| server.reports.batches.is_idle()).await;
        agent.capabilities |= 0x800;
        agent.heartbeat().await;
        let events = server.reports.history.take(usize::MAX);
        let [AgentEvent::Description { description, capabilities }] =
            &events.iter().map(|pending| pending.event.clone()).collect::<Vec<_>>()[..]
        else {
            panic!("{events:?}");
        };
        assert_eq!((description.name(), *capabilities), ("host", agent.capabilities));
    });
}

#[test]
fn reconnect_with_unchanged_state_records_only_the_connection() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut agent = TestAgent::new(nodes.node(1), 1, 10);
        agent.connect().await;
        agent.send(typical_report(1)).await;
        take_kinds(&nodes.node(1).reports);
        for (number, connection) in [(1, 11), (2, 12), (1, 13)] {
            let previous_node = agent.server.clone();
            agent.leave(ReleaseReason::Lost);
            assert_eq!(take_disconnect_reasons(&previous_node.reports), [DisconnectReason::Lost]);
            agent = agent.reconnect_to(nodes.node(number), connection);
            agent.connect().await;
            agent.send(typical_report(connection)).await;
            assert_eq!(take_kinds(&nodes.node(number).reports), [EventKind::Connected], "{connection}");
        }
        agent.send(effective_config("x: 2")).await;
        assert_eq!(take_kinds(&nodes.node(1).reports), [EventKind::EffectiveConfig]);
    });
}

#[test]
fn baseline_follows_changes_made_on_another_node() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut first = TestAgent::new(nodes.node(1), 1, 10);
        first.connect().await;
        first.send(effective_config("x: 1")).await;
        let mut second = first.reconnect_to(nodes.node(2), 20);
        second.connect().await;
        second.send(effective_config("x: 2")).await;
        until(|| take_disconnect_reasons(&nodes.node(1).reports) == [DisconnectReason::Moved]).await;
        until(|| nodes.node(2).reports.batches.is_idle()).await;
        let mut third = second.reconnect_to(nodes.node(1), 30);
        third.connect().await;
        // Node 1 saw `x: 1` in its earlier session, but it must compare the report with `x: 2` from node 2.
        third.send(effective_config("x: 1")).await;
        until(|| nodes.owner(third.uid) == Some(1)).await;
        until(|| {
            let event_count = nodes.node(1).reports.history.event_count();
            event_count == 2
        })
        .await;
        let expected = [EventKind::Connected, EventKind::EffectiveConfig];
        assert_eq!(take_kinds(&nodes.node(1).reports), expected);
    });
}

#[test]
fn disconnect_events_carry_their_reason() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let mut agent = TestAgent::new(server, 1, 10);
        agent.connect().await;
        agent
            .send(wire::AgentToServer { agent_disconnect: Some(wire::AgentDisconnect {}), ..Default::default() })
            .await;
        assert_eq!(take_disconnect_reasons(&server.reports), [DisconnectReason::Goodbye]);
        // Closing the socket after a goodbye adds no event.
        if server.sessions.registry.get(agent.uid).is_some() {
            agent.leave(ReleaseReason::Lost);
        }
        assert_eq!(take_disconnect_reasons(&server.reports), []);
        for (connection, reason, expected_reason) in
            [(11, ReleaseReason::Drained, DisconnectReason::Drained), (12, ReleaseReason::Lost, DisconnectReason::Lost)]
        {
            agent = agent.reconnect_to(server, connection);
            agent.connect().await;
            agent.leave(reason);
            assert_eq!(take_disconnect_reasons(&server.reports), [expected_reason]);
        }
        agent = agent.reconnect_to(server, 13);
        agent.connect().await;
        let session = nodes.session(agent.uid).unwrap();
        let forget = Proposal::ForgetAgent(ForgetAgent { agent: agent.uid, fence: Some(session.fence) });
        nodes.propose(forget).await;
        until(|| server.reports.history.event_count() > 1).await;
        assert_eq!(take_disconnect_reasons(&server.reports), [DisconnectReason::Forgotten]);
    });
}

#[test]
fn reports_during_a_claim_are_recorded_after_the_grant() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        server.reports.batches.set_paused(true);
        let mut agent = TestAgent::new(server, 1, 10);
        agent.send_description().await;
        for status in ["StatusOK", "StatusRecoverableError", "StatusRecoverableError"] {
            agent.send(health(status, 1)).await;
        }
        assert_eq!(take_kinds(&server.reports), []);
        server.reports.batches.set_paused(false);
        until(|| server.reports.history.event_count() == 4).await;
        let events = server.reports.history.take(usize::MAX);
        let fence = nodes.session(agent.uid).unwrap().fence;
        assert!(events.iter().all(|pending| pending.fence == fence));
        let recorded: Vec<_> = events.iter().map(|pending| pending.event.kind()).collect();
        use EventKind::{Connected, Description, Health};
        assert_eq!(recorded, [Connected, Description, Health, Health]);
        // Later reports are compared with the newest one that arrived during the claim.
        agent.send(health("StatusRecoverableError", 2)).await;
        assert_eq!(take_kinds(&server.reports), []);
        assert_eq!(server.reports.history.reserved_bytes(), 0);
    });
}

#[test]
fn history_has_only_the_first_report_of_an_agent_that_leaves_during_its_claim() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        server.reports.batches.set_paused(true);
        let mut agent = TestAgent::new(server, 1, 10);
        agent.send_description().await;
        agent.send(effective_config("x: 1")).await;
        assert!(server.reports.history.reserved_bytes() > 0);
        agent.leave(ReleaseReason::Lost);
        server.reports.batches.set_paused(false);
        let is_released = || {
            let view = nodes.consensus.view();
            let record = view.fleet.agent_record(agent.uid);
            record.is_some_and(|record| record.released.is_some())
        };
        until(is_released).await;
        assert_eq!(
            take_kinds(&server.reports),
            [EventKind::Connected, EventKind::Description, EventKind::Disconnected]
        );
        assert_eq!(server.reports.history.reserved_bytes(), 0);
    });
}

#[test]
fn retention_records_the_end_of_sessions_whose_owner_died() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut agent = TestAgent::new(nodes.node(2), 1, 10);
        agent.connect().await;
        let fence = nodes.session(agent.uid).unwrap().fence;
        nodes.expire_lease(2).await;
        let before = nodes.consensus.view();
        let removal = Retention::ForgetAgents { agents: vec![agent.uid], after_ms: u64::MAX, bare_after_ms: u64::MAX };
        let server = nodes.node(1);
        super::record_dead_owners(&server.node, &server.reports.history, &before.fleet, &removal);
        assert_eq!(
            take_disconnect_reasons(&server.reports),
            [],
            "no disconnect should be recorded before the removal is applied"
        );
        nodes.propose(Proposal::Retention(removal.clone())).await;
        super::record_dead_owners(&server.node, &server.reports.history, &before.fleet, &removal);
        let events = server.reports.history.take(usize::MAX);
        assert_eq!(events.len(), 1);
        assert_eq!((events[0].agent, events[0].fence), (agent.uid, fence));
        let AgentEvent::Disconnected(why) = events[0].event else {
            panic!("{events:?}");
        };
        assert_eq!(why, DisconnectReason::OwnerDied(NodeId(2)));
        // A second run of retention records no further event.
        let before = nodes.consensus.view();
        nodes.propose(Proposal::Retention(removal.clone())).await;
        super::record_dead_owners(&server.node, &server.reports.history, &before.fleet, &removal);
        assert_eq!(take_disconnect_reasons(&server.reports), []);
    });
}
