//! Tests of merging and throttling updates.

use std::sync::Arc;

use ampora_fleet::records::{Attempt, BadHealth, ConfigReport, ConfigStatus, Description, Health, RolloutHistory};
use ampora_ids::{ConfigHash, NodeId, RevisionSpecId};
use ampora_time::{BootTime, FleetTime, WallTime};

use super::*;

const UID: InstanceUid = InstanceUid::from_u128(1);

impl PendingReports {
    fn take_next_due(&mut self, now: BootTime) -> Option<(InstanceUid, AgentUpdate)> {
        let (_, uid) = self.next_turn(now)?;
        Some((uid, self.take_and_throttle(uid, now)?))
    }
}

fn quota_key() -> QuotaKey {
    QuotaKey::of(None, None)
}

fn record() -> AgentRecord {
    AgentRecord {
        uid: UID,
        description: Arc::new(Description::default()),
        profile: Arc::default(),
        capabilities: 1,
        health: Some(health(true, "")),
        config: Arc::default(),
        rollout_history: Arc::default(),
        effective: None,
        body_node: NodeId(1),
        session: None,
        released: None,
        first_seen: WallTime::ZERO,
        last_change: WallTime::ZERO,
        first_seen_fleet: Default::default(),
    }
}

fn health(healthy: bool, error: &str) -> Health {
    Health::new(healthy, "", error)
}

fn health_update(health: Health) -> AgentUpdate {
    AgentUpdate { health: Some(health), ..AgentUpdate::default() }
}

fn status_update(status: ConfigStatus) -> AgentUpdate {
    AgentUpdate { config: Some(ConfigReport::new(vec![1], status, "")), ..AgentUpdate::default() }
}

#[test]
fn pending_update_is_dropped_if_the_record_already_has_it() {
    for (healthy, is_in_flight, is_kept) in [(true, false, false), (false, false, true), (true, true, true)] {
        let mut reports = PendingReports::default();
        if is_in_flight {
            reports.add(UID, quota_key(), health_update(health(false, "")), None, BootTime::ZERO);
            reports.take_next_due(BootTime::ZERO).unwrap();
        }
        reports.add(UID, quota_key(), health_update(health(healthy, "")), None, BootTime::ZERO);
        reports.drop_if_recorded(UID, Some(&record()));
        assert_eq!(reports.next_due().is_some(), is_kept);
    }
}

#[test]
fn first_change_is_immediate_and_the_next_waits_five_seconds() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), health_update(health(false, "a")), Some(&record), BootTime::from_ms(1_000));
    assert!(reports.take_next_due(BootTime::from_ms(1_000)).is_some());
    reports.add(UID, quota_key(), health_update(health(false, "b")), Some(&record), BootTime::from_ms(2_000));
    reports.add(UID, quota_key(), health_update(health(false, "c")), Some(&record), BootTime::from_ms(3_000));
    assert_eq!(reports.next_due(), Some(BootTime::from_ms(6_000)));
    assert!(reports.take_next_due(BootTime::from_ms(5_999)).is_none());
    let (_, update) = reports.take_next_due(BootTime::from_ms(6_000)).unwrap();
    assert_eq!(&*update.health.unwrap().last_error, "c", "the newest report should replace earlier ones");
    assert!(reports.take_next_due(BootTime::MAX).is_none());
}

#[test]
fn turning_unhealthy_is_immediate_and_recovery_is_throttled() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applied), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::ZERO).is_some());
    reports.add(UID, quota_key(), health_update(health(false, "")), Some(&record), BootTime::from_ms(1));
    assert!(
        reports.take_next_due(BootTime::from_ms(1)).is_some(),
        "turning unhealthy should be due at once, even with an update in flight"
    );
    reports.add(UID, quota_key(), health_update(health(true, "")), Some(&record), BootTime::from_ms(2));
    assert_eq!(reports.next_due(), Some(BootTime::from_ms(1 + STATE_INTERVAL_MS)));
    reports.add(UID, quota_key(), health_update(health(false, "")), Some(&record), BootTime::from_ms(3));
    assert_eq!(reports.next_due(), Some(BootTime::from_ms(1 + STATE_INTERVAL_MS)));
}

#[test]
fn cleared_failure_is_proposed_again() {
    let (mut reports, mut record) = (PendingReports::default(), record());
    let failed = || AgentUpdate {
        config: Some(ConfigReport::new(vec![1; 32], ConfigStatus::Failed, "")),
        ..AgentUpdate::default()
    };
    Arc::make_mut(&mut record.config).status = ConfigStatus::Failed;
    Arc::make_mut(&mut record.config).reported_hash = Some([1; 32].into());
    Arc::make_mut(&mut record.config).failed_hash = Some(ampora_ids::ConfigHash([1; 32]));
    reports.add(UID, quota_key(), failed(), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::MAX).is_none());
    Arc::make_mut(&mut record.config).failed_hash = None;
    reports.add(UID, quota_key(), failed(), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::ZERO).is_some());
}

#[test]
fn text_changes_are_proposed_once_a_minute() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), health_update(health(true, "a")), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::ZERO).is_some());
    reports.mark_committed(UID);
    reports.add(UID, quota_key(), health_update(health(true, "pid 1")), Some(&record), BootTime::from_ms(1_000));
    assert_eq!(reports.next_due(), Some(BootTime::from_ms(TEXT_INTERVAL_MS)));
}

#[test]
fn configuration_status_never_waits() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applying), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::ZERO).is_some());
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applied), Some(&record), BootTime::from_ms(1));
    assert!(reports.take_next_due(BootTime::from_ms(1)).is_some());
}

#[test]
fn unchanged_state_is_not_proposed() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), health_update(health(true, "")), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::MAX).is_none());
}

#[test]
fn change_reverted_while_pending_is_not_proposed() {
    let (mut reports, record) = (PendingReports::default(), record());
    reports.add(UID, quota_key(), health_update(health(false, "")), Some(&record), BootTime::ZERO);
    reports.add(UID, quota_key(), health_update(health(true, "")), Some(&record), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::MAX).is_none());
}

#[test]
fn status_that_reverts_an_update_in_flight_is_proposed() {
    let (mut reports, record) = (PendingReports::default(), record());
    let mut applied = record;
    Arc::make_mut(&mut applied.config).reported_hash = Some([1].into());
    Arc::make_mut(&mut applied.config).status = ConfigStatus::Applied;
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applying), Some(&applied), BootTime::ZERO);
    assert!(reports.take_next_due(BootTime::ZERO).is_some());
    // The second status reverts the first, which is still in flight.
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applied), Some(&applied), BootTime::from_ms(1));
    assert!(
        reports.take_next_due(BootTime::from_ms(1)).is_some(),
        "the reverting status should not be dropped as unchanged"
    );
    reports.mark_committed(UID);
    reports.mark_committed(UID);
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applied), Some(&applied), BootTime::from_ms(2));
    assert!(reports.take_next_due(BootTime::MAX).is_none());
}

#[test]
fn failure_is_not_hidden_by_the_next_status() {
    let (mut reports, record) = (PendingReports::default(), record());
    for reported in [ConfigStatus::Applying, ConfigStatus::Failed, ConfigStatus::Applied] {
        reports.add(UID, quota_key(), status_update(reported), Some(&record), BootTime::ZERO);
    }
    let statuses: Vec<_> = std::iter::from_fn(|| reports.take_next_due(BootTime::ZERO))
        .filter_map(|(_, update)| update.config)
        .map(|config| config.status)
        .collect();
    assert_eq!(statuses, [ConfigStatus::Failed, ConfigStatus::Applied]);
}

#[test]
fn component_list_is_kept_only_if_its_hash_is_unchanged() {
    let (mut reports, record) = (PendingReports::default(), record());
    let components = |hash: u8, list: Option<ampora_ids::BodyHash>| AgentUpdate {
        components_hash: Some(vec![hash]),
        components: list,
        ..AgentUpdate::default()
    };
    let list = Some(ampora_ids::BodyHash([7; 32]));
    reports.add(UID, quota_key(), components(1, list), Some(&record), BootTime::ZERO);
    reports.add(UID, quota_key(), components(1, None), Some(&record), BootTime::ZERO);
    let (_, update) = reports.take_next_due(BootTime::ZERO).unwrap();
    assert_eq!(update.components, list);
    reports.add(UID, quota_key(), components(1, list), Some(&record), BootTime::from_ms(9_000));
    reports.add(UID, quota_key(), components(2, None), Some(&record), BootTime::from_ms(9_000));
    let (_, update) = reports.take_next_due(BootTime::from_ms(20_000)).unwrap();
    assert_eq!(update.components, None);
}

#[test]
fn bad_health_is_proposed_separately_only_if_it_preceded_the_offer() {
    let unhealthy = health_update(health(false, "disk full"));
    let offer = AgentUpdate { sent_hash: Some(ConfigHash([1; 32])), ..AgentUpdate::default() };
    let both = merge(unhealthy.clone(), offer.clone());
    let proposals_for = |updates: [&AgentUpdate; 2]| {
        let mut reports = PendingReports::default();
        for update in updates {
            reports.add(UID, quota_key(), update.clone(), Some(&record()), BootTime::ZERO);
        }
        Vec::from_iter(std::iter::from_fn(|| Some(reports.take_next_due(BootTime::ZERO)?.1)))
    };
    assert_eq!(proposals_for([&unhealthy, &offer]), [unhealthy.clone(), both.clone()]);
    assert_eq!(proposals_for([&offer, &unhealthy]), [both]);
}

#[test]
fn a_recovery_is_urgent_only_after_an_offer() {
    let attempt = Attempt {
        spec: RevisionSpecId([1; 16]),
        rollout: None,
        rollback_target: None,
        offered_at: FleetTime::ZERO,
        confirmed_at: Some(FleetTime::ZERO),
        bad_health: BadHealth { precedes_offer: true, ..BadHealth::default() },
        timed_out_at: None,
        failure: None,
    };
    for (attempt, expected) in [(Some(attempt), Urgency::Immediate), (None, Urgency::State)] {
        let rollout_history = Arc::new(RolloutHistory { attempt, ..RolloutHistory::default() });
        let record = AgentRecord { health: Some(health(false, "")), rollout_history, ..record() };
        assert_eq!(urgency(&health_update(health(true, "")), Some(&record)), expected);
    }
}

#[test]
fn an_overdue_update_keeps_its_due_time_when_the_agent_reports_again() {
    let mut reports = PendingReports::default();
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applying), Some(&record()), BootTime::from_ms(1_000));
    reports.add(UID, quota_key(), status_update(ConfigStatus::Applied), Some(&record()), BootTime::from_ms(9_000));
    assert_eq!(reports.next_due(), Some(BootTime::from_ms(1_000)));
}

#[test]
fn pipelines_that_were_reported_before_an_offer_are_dropped() {
    let pipelines = Some(ampora_fleet::records::PipelineSet::default());
    let report = || AgentUpdate { effective: Some(ampora_ids::BodyHash([1; 32])), pipelines, ..AgentUpdate::default() };
    let offer = || AgentUpdate { sent_hash: Some(ConfigHash([1; 32])), ..AgentUpdate::default() };
    assert_eq!(merge(report(), offer()).pipelines, None);
    assert_eq!(merge(merge(offer(), report()), AgentUpdate::default()).pipelines, pipelines);
}

#[test]
fn an_agent_is_forgotten_only_once_nothing_throttles_it() {
    for (is_committed, now_ms, is_kept) in
        [(true, TEXT_INTERVAL_MS - 1, true), (false, TEXT_INTERVAL_MS, true), (true, TEXT_INTERVAL_MS, false)]
    {
        let mut reports = PendingReports::default();
        reports.add(UID, quota_key(), health_update(health(false, "")), Some(&record()), BootTime::ZERO);
        reports.take_next_due(BootTime::ZERO).unwrap();
        if is_committed {
            reports.mark_committed(UID);
        }
        reports.forget_quiet_agents(BootTime::from_ms(now_ms));
        assert_eq!(reports.last_proposed.contains_key(&UID), is_kept, "{is_committed} {now_ms}");
    }
}

#[test]
fn applying_is_merged_away_unless_the_agent_goes_back_to_another_configuration() {
    use ConfigStatus::{Applied, Applying};
    for (applied_hash, expected) in [(1, &[Applied][..]), (2, &[Applying, Applied])] {
        let mut reports = PendingReports::default();
        let config = Some(ConfigReport::new(vec![applied_hash], Applied, ""));
        for update in [status_update(Applying), AgentUpdate { config, ..AgentUpdate::default() }] {
            reports.add(UID, quota_key(), update, Some(&record()), BootTime::ZERO);
        }
        let proposed = std::iter::from_fn(|| reports.take_next_due(BootTime::ZERO));
        assert_eq!(Vec::from_iter(proposed.map(|(_, update)| update.config.unwrap().status)), expected);
    }
}
