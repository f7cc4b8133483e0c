//! Tests which events become notices, and how long the notices stay.

use ampora_ids::KeyId;

use super::changes::canary_plan;
use super::incidents::loss;
use super::*;
use crate::outcome::Rejection;
use crate::proposal::{
    DeleteNotification, DrainNode, DropNotices, LeaveNode, NoteAttempt, PutKeyring, PutNotification, RolloutCommand,
    Start, Step, Tick,
};
use crate::records::{Gate, GateAction, MessageFormat, NotificationSettings, Sealed};
use crate::state::limits::{NOTICE_KEPT_MS, NOTICES_MAX};

const KEY: KeyId = KeyId([0; 16]);

fn sealed() -> Sealed {
    Sealed { key: KEY, nonce: [0; 12], bytes: Vec::new() }
}

/// Returns the proposal that introduces the key of [`settings`].
pub(super) fn first_keyring() -> Proposal {
    PutKeyring { replaces: None, key: KEY, data_keys: vec![(KEY, sealed())] }.into()
}

pub(super) fn settings(kinds: &str, group: Option<&str>) -> NotificationSettings {
    let (kinds, group) = (kinds.split(',').map(Arc::from).collect(), group.map(Arc::from));
    NotificationSettings { url: sealed(), signing_key: sealed(), format: MessageFormat::Json, kinds, group, team: None }
}

impl Log {
    /// Returns [`Log::settled`] with the notification `all`.
    pub(super) fn notifying() -> Self {
        let mut log = Self::settled();
        log.outcome(first_keyring()).check().unwrap();
        log.subscribe("all", "*", None);
        log
    }

    pub(super) fn subscribe(&mut self, name: &str, kinds: &str, group: Option<&str>) {
        let replaces = self.fleet.notification(name).map(|stored| stored.resource_version);
        let put = PutNotification { name: name.into(), replaces, settings: settings(kinds, group) };
        self.outcome(put.into()).check().unwrap();
    }

    pub(super) fn backlog(&self, name: &str) -> Vec<&'static str> {
        self.fleet.backlog(self.fleet.notification(name).unwrap()).map(|notice| notice.kind.as_str()).collect()
    }

    fn next_attempt(&self, name: &str, error: Option<&str>) -> Proposal {
        let stored = self.fleet.notification(name).unwrap();
        let (seq, error) = (self.fleet.backlog(stored).next().unwrap().seq, error.map(Arc::from));
        NoteAttempt { notification: name.into(), resource_version: stored.resource_version, seq, error }.into()
    }

    /// Asks to remove all notices. Returns the number of those that stay.
    fn sweep(&mut self) -> usize {
        let notices = self.fleet.notices(0).map(|notice| notice.seq).collect();
        self.outcome(DropNotices { notices }.into()).check().unwrap();
        self.fleet.notices(0).count()
    }
}

#[test]
fn every_turn_of_a_rollout_is_announced_once() {
    let mut log = Log::notifying();
    let start = Some(Start { plan: Some(canary_plan(GateAction::RollBack)) });
    let assign = Assign::version("edge", Some(2));
    log.change(Edit::PutGroup(PutGroup { name: "g".into(), assign, start, ..PutGroup::default() })).unwrap();
    let open = Step::Open { threshold: u64::MAX, named: Vec::new(), size: 2, frequent_reporters: Vec::new() };
    assert!([open, Step::Soak, Step::Pass].into_iter().all(|step| log.step(step)));
    for command in [RolloutCommand::Pause, RolloutCommand::Pause, RolloutCommand::Resume] {
        log.steer(command).unwrap();
    }
    assert!(log.step(Step::Stop { gate: Gate::Failed, agents: 3 }) && log.step(Step::End));
    let turns: Vec<_> = log.backlog("all").into_iter().map(|kind| kind.trim_start_matches("rollout.")).collect();
    assert_eq!(turns, ["started", "waiting", "paused", "resumed", "rolling_back", "rolled_back"]);
}

#[test]
fn a_lost_node_is_announced_and_an_orderly_shutdown_is_not() {
    let mut log = Log::notifying();
    let (stopping, epoch) = (NodeId(2), log.register(NodeId(2)));
    let tick = || Proposal::from(Tick { ttl_ms: 10, renewals: Vec::new() });
    log.apply(tick());
    log.outcome(DrainNode { node: stopping, epoch }.into()).check().unwrap();
    log.outcome(LeaveNode { node: stopping, epoch }.into()).check().unwrap();
    log.fleet_time += 10;
    log.apply(tick());
    log.register(NODE);
    log.register(stopping);
    assert_eq!(log.backlog("all"), ["node.down", "node.up"]);
}

#[test]
fn a_notification_gets_only_later_notices_of_its_kinds_and_group() {
    let mut log = Log::notifying();
    let early = log.open_incident(loss("early"));
    log.subscribe("starts", "data_loss,rollout.started", None);
    log.subscribe("group", "data_loss.*", Some("g"));
    let later = log.open_incident(loss("g"));
    assert_eq!(log.open_incident(loss("g")), later);
    log.close_incident(early);
    log.close_incident(later);
    log.assign(2, PlanPreset::SlowStart);
    assert_eq!(log.backlog("starts"), ["data_loss", "rollout.started"]);
    assert_eq!(log.backlog("group"), ["data_loss", "data_loss.ended"]);
    (0..2).for_each(|_| drop(log.apply(log.next_attempt("group", None))));
    log.subscribe("group", "*", None);
    assert!(log.backlog("group").is_empty());
}

#[test]
fn a_notice_stays_until_every_receiver_has_it_or_a_day_has_passed() {
    let mut log = Log::notifying();
    log.subscribe("down", "*", None);
    let incident = log.open_incident(loss("g"));
    log.apply(log.next_attempt("all", None));
    log.apply(log.next_attempt("down", Some("refused")));
    log.fleet_time += NOTICE_KEPT_MS - 1;
    log.close_incident(incident);
    assert_eq!((log.sweep(), log.backlog("down").len(), log.backlog("all").len()), (2, 2, 1));

    log.fleet_time += 1;
    assert_eq!((log.sweep(), &log.fleet.outbox().dropped), (1, &[("down".into(), 1)].into()));
    log.apply(log.next_attempt("down", None));
    assert!(log.fleet.notification("down").unwrap().failure.is_none());
    log.outcome(DeleteNotification { name: "all".into() }.into()).check().unwrap();
    assert_eq!(log.sweep(), 0);
}

#[test]
fn a_message_to_the_former_url_is_sent_again() {
    let mut log = Log::notifying();
    log.open_incident(loss("g"));
    let late = log.next_attempt("all", None);
    log.subscribe("all", "data_loss", None);
    log.apply(late);
    assert_eq!(log.backlog("all"), ["data_loss"]);
}

#[test]
fn a_full_outbox_gives_up_its_oldest_notices_and_counts_them() {
    let mut log = Log { is_checked: false, ..Log::notifying() };
    log.open_incident(loss("g"));
    for _ in 1..NOTICES_MAX + 3 {
        let newest = log.newest_incident();
        if newest.until.is_none() {
            log.close_incident(newest.id);
        } else {
            log.continue_incident(newest.id, loss("g"));
        }
    }
    assert_eq!((log.backlog("all").len(), log.fleet.outbox().dropped["all"]), (NOTICES_MAX, 3));
    assert_eq!(log.fleet.notices(0).next().unwrap().seq, 4);
}

#[test]
fn a_rotation_keeps_the_data_key_of_a_notification_and_no_other() {
    let mut log = Log::notifying();
    let rotate = |log: &mut Log, number: u8| {
        let (keyring, key) = (log.fleet.keyring(), KeyId([number; 16]));
        let data_keys = keyring.data_keys.iter().cloned().chain([(key, sealed())]).collect();
        log.outcome(PutKeyring { replaces: keyring.key, key, data_keys }.into()).check().unwrap();
    };
    rotate(&mut log, 1);
    assert!(!log.fleet.is_notification_lost(log.fleet.notification("all").unwrap()));
    log.apply(DeleteNotification { name: "all".into() }.into());
    rotate(&mut log, 2);
    let late = PutNotification { name: "all".into(), replaces: None, settings: settings("*", None) };
    assert_eq!(log.outcome(late.into()), Outcome::Rejected(Rejection::ChangeOutdated));
}
