//! Tests the records of incidents, their limits, and the notifications that hear of them.

use ampora_flow::Signal;
use ampora_ids::RevisionSpecId;

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{IncidentStep, NoteIncidents};
use crate::records::{Alert, AlertCode, Cause, Incident, Transition, WatchedSource};
use crate::rows::RowKey;
use crate::state::limits::{
    ENTRY_BYTES_MAX, ENTRY_HEAD_BYTES, GROUPS_MAX, INCIDENTS_STEP, NOTICE_GROUPS_MAX, RELAPSES_MAX,
};
use crate::state::sizes::encoded_bytes;

/// The size of the parts that [`crate::rows::RowKind::parts_max`] counts.
const PART_BYTES: usize = 4096;

/// Returns the alert that a group loses logs.
pub(super) fn loss(group: &str) -> Alert {
    Alert {
        causes: vec![Cause::LossWithin(Some(group.into()))],
        signals: [Signal::Logs].into(),
        ..alert(AlertCode::DataLoss, &[group.into()])
    }
}

fn alert(code: AlertCode, groups: &[Arc<str>]) -> Alert {
    Alert { groups: groups.to_vec(), ..Alert::new(code) }
}

/// Returns alerts that name every group, with long texts and with as many causes as the alert rules can give them.
fn largest_alerts() -> [Alert; 2] {
    let groups = long_names(GROUPS_MAX);
    let mut of_lost_agents = Vec::new();
    let mut of_lost_data = Vec::new();
    for group in &groups {
        of_lost_agents.push(Cause::AgentsLost(Some(group.clone())));
        of_lost_agents.push(Cause::SilentSource { group: group.clone(), source: WatchedSource::Agents });
        of_lost_data.push(Cause::LossWithin(Some(group.clone())));
        of_lost_data.push(Cause::RevisionSpec { group: group.clone(), spec: RevisionSpecId([255; 16]) });
    }
    let text = |bytes: usize| Arc::<str>::from("x".repeat(bytes));
    [of_lost_agents, of_lost_data].map(|causes| Alert {
        team: Some(text(63)),
        causes,
        title: text(512),
        detail: text(1024),
        message: Some(text(512)),
        filter: Some(text(2100)),
        destination: Some(text(203)),
        ..alert(AlertCode::DataLoss, &groups)
    })
}

impl Log {
    fn note_incident(&mut self, step: IncidentStep) {
        self.outcome(NoteIncidents { steps: vec![step] }.into()).check().unwrap();
    }

    /// Proposes to open an incident, and returns the id of the newest one.
    pub(super) fn open_incident(&mut self, alert: Alert) -> u64 {
        self.note_incident(IncidentStep::Open(Box::new(alert)));
        self.newest_incident().id
    }

    pub(super) fn continue_incident(&mut self, id: u64, alert: Alert) {
        self.note_incident(IncidentStep::Continue(id, Box::new(alert)));
    }

    pub(super) fn close_incident(&mut self, id: u64) {
        self.note_incident(IncidentStep::Close(id, WallTime::from_ms(20)));
    }

    pub(super) fn newest_incident(&self) -> Arc<Incident> {
        Arc::clone(self.fleet.incidents().next().unwrap())
    }

    /// Creates a group, and a notification of the same name that is limited to it.
    fn subscribe_to_group(&mut self, group: &str, kinds: &str) {
        self.put_group(group, 0, "env=none", Assign::Nothing);
        self.subscribe(group, kinds, Some(group));
    }
}

#[test]
fn a_loss_behind_a_paused_rollout_reaches_every_receiver_once() {
    let paused = Alert::new(AlertCode::RolloutPaused);
    let losing = Alert { signals: [Signal::Logs].into(), ..paused.clone() };
    let blocked = Alert::new(AlertCode::RevisionBlocked);
    for (first, second) in [(losing.clone(), blocked), (paused, losing)] {
        let mut log = Log::notifying();
        log.subscribe("losses", "data_loss.*", None);
        log.subscribe("both", "data_loss.*,incident.*", None);
        let starts_as_loss = !first.signals.is_empty();
        let id = log.open_incident(first);
        log.continue_incident(id, second);
        log.close_incident(id);
        assert_eq!(log.backlog("losses"), ["data_loss", "data_loss.ended"]);
        let told = ["incident.opened", "data_loss", "data_loss.ended"];
        assert_eq!(log.backlog("both"), told[usize::from(starts_as_loss)..]);
        // This receiver hears of the pause from the rollout, whose next message does not say whether the loss is over.
        assert_eq!(log.backlog("all"), ["data_loss", "data_loss.ended"]);
    }
}

#[test]
fn any_trouble_with_a_revision_that_turns_into_a_loss_is_announced_as_one() {
    for code in [AlertCode::RevisionBlocked, AlertCode::CollectorExits, AlertCode::ConfigFailed, AlertCode::Unhealthy] {
        let mut log = Log::notifying();
        log.subscribe("losses", "data_loss.*", None);
        let id = log.open_incident(alert(code, &["edge".into()]));
        log.continue_incident(id, loss("edge"));
        log.close_incident(id);
        assert_eq!(log.backlog("losses"), ["data_loss", "data_loss.ended"], "{code:?}");
    }
}

#[test]
fn an_incident_of_many_groups_reaches_the_notification_of_the_last() {
    let names = long_names(41);
    let mut log = Log::notifying();
    log.subscribe_to_group(&names[39], "*");
    log.subscribe_to_group(&names[40], "*");
    let id = log.open_incident(alert(AlertCode::Unhealthy, &names[..40]));
    log.close_incident(id);
    assert_eq!(log.backlog(&names[39]), ["incident.opened", "incident.closed"]);
    assert!(log.backlog(&names[40]).is_empty());
    let incident = log.newest_incident();
    assert_eq!(incident.alert.groups, names[..40]);
    assert_eq!(incident.events[0].alert.groups, names[..NOTICE_GROUPS_MAX]);
}

#[test]
fn an_incident_that_spreads_is_announced_once_and_only_to_the_new_group() {
    let groups: [Arc<str>; 2] = ["first".into(), "later".into()];
    for (code, expected) in [
        (AlertCode::Unhealthy, ["incident.opened", "incident.closed"]),
        (AlertCode::DataLoss, ["data_loss", "data_loss.ended"]),
    ] {
        let mut log = Log::notifying();
        log.subscribe_to_group("first", "*");
        log.subscribe_to_group("later", "*");
        let id = log.open_incident(alert(code, &groups[..1]));
        assert!(log.backlog("later").is_empty());
        // The second group is affected, recovers, and is affected again.
        for affected in [&groups[..], &groups[..1], &groups[..]] {
            log.continue_incident(id, alert(code, affected));
        }
        log.close_incident(id);
        for notification in ["all", "first", "later"] {
            assert_eq!(log.backlog(notification), expected, "{notification}");
        }
    }
}

#[test]
fn a_loss_that_begins_as_an_incident_spreads_is_announced_once() {
    let groups: [Arc<str>; 3] = ["first".into(), "incidents".into(), "losses".into()];
    let mut log = Log::notifying();
    log.subscribe_to_group("incidents", "incident.*");
    log.subscribe_to_group("losses", "data_loss.*");
    let id = log.open_incident(alert(AlertCode::RolloutPaused, &groups[..1]));
    log.continue_incident(id, Alert { groups: groups.to_vec(), ..loss("first") });
    assert_eq!(log.backlog("incidents"), ["incident.opened"]);
    assert_eq!(log.backlog("losses"), ["data_loss"]);
}

#[test]
fn the_events_of_an_incident_never_change() {
    let described = |title: &str, group: &str, since_ms: u64| Alert {
        title: title.into(),
        since: WallTime::from_ms(since_ms),
        ..loss(group)
    };
    let mut log = Log::default();
    let id = log.open_incident(described("first", "a", 10));
    let opened = log.newest_incident().events.clone();
    log.continue_incident(id, described("second", "b", 15));
    assert_eq!(log.newest_incident().events, opened);
    log.close_incident(id);
    let closed = log.newest_incident().events.clone();
    assert_eq!(closed[..1], opened);
    log.continue_incident(id, described("third", "c", 30));
    log.continue_incident(id, described("fourth", "d", 40));

    let incident = log.newest_incident();
    assert_eq!(incident.events[..2], closed);
    let events: Vec<_> =
        incident.events.iter().map(|event| (event.transition, event.at.as_ms(), &*event.alert.title)).collect();
    let expected =
        [(Transition::Opened, 10, "first"), (Transition::Closed, 20, "second"), (Transition::Opened, 30, "third")];
    assert_eq!(events, expected);
    assert_eq!((&*incident.alert.title, incident.alert.since.as_ms()), ("fourth", 10));
}

#[test]
fn a_cause_that_returns_too_often_opens_a_new_incident() {
    let mut log = Log::default();
    let id = log.open_incident(loss("g"));
    for relapses in 1..=RELAPSES_MAX {
        log.close_incident(id);
        log.continue_incident(id, loss("g"));
        let incident = log.newest_incident();
        assert_eq!((incident.id, incident.relapses, incident.until), (id, relapses, None));
    }
    log.close_incident(id);
    let exhausted = log.newest_incident();
    log.continue_incident(id, loss("g"));
    let successor = log.newest_incident();
    assert!(successor.id > id);
    assert_eq!((successor.relapses, successor.until), (0, None));
    assert_eq!(log.fleet.incidents().nth(1), Some(&exhausted));
}

#[test]
fn steps_are_distributed_over_proposals_that_the_log_and_the_fleet_accept() {
    let mut steps = Vec::from(largest_alerts().map(|alert| IncidentStep::Open(Box::new(alert))));
    steps.extend((0..INCIDENTS_STEP).map(|number| IncidentStep::Open(Box::new(loss(&number.to_string())))));
    let mut log = Log::default();
    for oversized in [&steps[..2], &steps[1..]] {
        let outcome = log.outcome(NoteIncidents { steps: oversized.to_vec() }.into());
        assert_eq!(outcome, Outcome::Rejected(Rejection::TooLarge("incidents".into())));
    }
    let batches = NoteIncidents::batches(steps);
    assert_eq!(Vec::from_iter(batches.iter().map(|batch| batch.steps.len())), [1, INCIDENTS_STEP, 1]);
    for batch in batches {
        let entry = stamped(FleetTime::ZERO, None, Proposal::from(batch));
        assert!(encoded_bytes(&entry) <= ENTRY_BYTES_MAX + ENTRY_HEAD_BYTES);
        assert_eq!(log.apply_entry(entry).outcome, Outcome::Done);
    }
    assert_eq!(log.fleet.open_incidents().count(), 2 + INCIDENTS_STEP);
}

#[test]
fn the_largest_incident_and_its_notices_fit_into_the_parts_of_their_rows() {
    for largest in largest_alerts() {
        let mut log = Log { is_checked: false, ..Log::notifying() };
        log.subscribe_to_group(&largest.groups[1], "*");
        let id = log.open_incident(Alert { groups: Vec::new(), ..largest.clone() });
        for _ in 0..=RELAPSES_MAX {
            log.continue_incident(id, largest.clone());
            log.close_incident(id);
        }
        let incident = log.newest_incident();
        assert_eq!(incident.relapses, RELAPSES_MAX);
        assert!(encoded_bytes(&incident) <= RowKey::Incident(id).kind().parts_max * PART_BYTES);
        let spread = log.fleet.notices(0).find(|notice| notice.only_for_groups.is_some()).unwrap();
        assert!(encoded_bytes(spread) <= RowKey::Notice(spread.seq).kind().parts_max * PART_BYTES);
    }
}
