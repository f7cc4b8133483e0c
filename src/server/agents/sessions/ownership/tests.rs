//! Properties of [`Ownership`] that hold for any order of events, including late and repeated ones.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const CONNECTIONS: [ConnectionKey; 3] = [POLLS, ConnectionKey(1), ConnectionKey(2)];

fn events() -> impl Strategy<Value = Vec<Event>> {
    let connection = || select(&CONNECTIONS[..]);
    let fence = || (1..3_u64).prop_map(Fence);
    let end = prop_oneof![Just(SessionEnd::Taken), Just(SessionEnd::Vacant), Just(SessionEnd::Forgotten),];
    let grant =
        (fence(), any::<[bool; 2]>()).prop_map(|(fence, [created, reported])| Grant { fence, created, reported });
    let event = prop_oneof![
        3 => connection().prop_map(Event::Connected),
        3 => connection().prop_map(|key| Event::Disconnected(key, ReleaseReason::Goodbye)),
        4 => Just(Event::ClaimWanted),
        4 => grant.prop_map(Event::Granted),
        1 => Just(Event::ClaimFailed),
        1 => Just(Event::ClaimOvertaken),
        3 => (fence(), end).prop_map(|(fence, end)| Event::SessionEnded(fence, end)),
        1 => Just(Event::OwnedElsewhere),
        1 => Just(Event::EpochEnded),
    ];
    prop::collection::vec(event, 0..60)
}

/// The log's view of the agent, derived only from events and actions.
#[derive(Default)]
struct LogModel {
    has_pending_claim: bool,
    holds_reports: bool,
    session: Option<Fence>,
}

impl LogModel {
    fn observe(&mut self, event: Event, actions: &[Action]) {
        match event {
            Event::Granted(grant) if self.has_pending_claim => {
                self.has_pending_claim = false;
                self.session = Some(grant.fence);
            }
            Event::ClaimFailed | Event::ClaimOvertaken => self.has_pending_claim = false,
            Event::SessionEnded(fence, _) => self.session = self.session.filter(|current| *current != fence),
            Event::OwnedElsewhere | Event::EpochEnded => self.session = None,
            Event::Granted(_) | Event::Connected(_) | Event::Disconnected(..) | Event::ClaimWanted => {}
        }
        for action in actions {
            if *action == Action::Claim {
                assert!(!self.has_pending_claim && self.session.is_none(), "the agent was claimed twice");
                (self.has_pending_claim, self.holds_reports) = (true, true);
            } else if *action == Action::SettleClaim {
                self.holds_reports = false;
            } else if let Action::Release(fence, _) = action {
                assert_eq!(self.session.take(), Some(*fence));
            }
        }
    }
}

/// Runs the events. `check` gets the state before each event, the event, its actions and the state after it.
fn replay(events: &[Event], mut check: impl FnMut(Ownership, Event, &[Action], Ownership)) -> Ownership {
    let mut ownership = Ownership::new(true);
    for event in events {
        let before = ownership;
        let actions = ownership.handle(*event);
        check(before, *event, &actions, ownership);
    }
    ownership
}

#[test]
fn each_way_of_ending_a_session_returns_the_expected_actions() {
    use Action::*;
    let (socket, fence, reason) = (ConnectionKey(1), Fence(1), ReleaseReason::Drained);
    let mut owned = Ownership::new(false);
    assert_eq!(owned.handle(Event::Connected(socket)), []);
    assert_eq!(owned.handle(Event::ClaimWanted), [Claim]);
    // `{ owned }` copies the state, so handling an event on it leaves `owned` unchanged.
    let disconnect = Event::Disconnected(socket, reason);
    assert_eq!({ owned }.handle(disconnect), [ConnectionLost(socket), DiscardReports]);
    let grant = Grant { fence, created: true, reported: true };
    assert_eq!(owned.handle(Event::Granted(grant)), [RecordAllReports, Begin(fence), SettleClaim]);

    let actions_for = |event| { owned }.handle(event);
    assert_eq!(
        actions_for(disconnect),
        [ConnectionLost(socket), RecordDisconnect(fence, reason), Release(fence, reason)]
    );
    assert_eq!(actions_for(Event::EpochEnded), [ResetLastReported, AbandonDeliveries { moved: false }]);
    for (end, mut expected) in [
        (SessionEnd::Vacant, vec![RequestFullState, Claim]),
        (SessionEnd::Forgotten, vec![ConnectionLost(socket), Detach]),
        (SessionEnd::Taken, vec![ResetLastReported, AbandonDeliveries { moved: true }, RequestFullState, Displace]),
    ] {
        expected.insert(0, RecordEnd(fence, end));
        assert_eq!(actions_for(Event::SessionEnded(fence, end)), expected);
    }
}

/// History omits a held report that the fleet record already contains when the session begins.
#[test]
fn session_begins_before_held_reports_can_be_committed() {
    let mut ownership = Ownership::new(true);
    assert_eq!(ownership.handle(Event::Connected(POLLS)), []);
    assert_eq!(ownership.handle(Event::ClaimWanted), [Action::Claim]);
    let grant = Grant { fence: Fence(1), created: false, reported: false };
    assert_eq!(ownership.handle(Event::Granted(grant)), [Action::Begin(grant.fence), Action::SettleClaim]);
}

proptest! {
    #[test]
    fn node_owns_exactly_the_sessions_that_the_log_gives_it(events in events()) {
        let mut log = LogModel::default();
        replay(&events, |before, event, actions, after| {
            log.observe(event, actions);
            assert_eq!(after.fence(), log.session);
            assert_eq!(after.is_claiming(), log.has_pending_claim);
            assert_eq!(log.holds_reports, log.has_pending_claim);
            assert!(after.is_connected() || !after.is_owned());
            if let Some(fence) = after.fence() {
                assert_eq!(actions.contains(&Action::Begin(fence)), !before.is_owned());
            }
        });
    }

    #[test]
    fn closing_an_earlier_connection_has_no_effect(events in events()) {
        let mut newest = None;
        replay(&events, |before, event, actions, after| {
            if let Event::Connected(key) = event {
                newest = Some(key);
            } else if matches!(event, Event::Disconnected(key, _) if Some(key) != newest) {
                assert_eq!(actions, []);
                assert_eq!(after.is_connected(), before.is_connected());
            }
        });
    }

    #[test]
    fn grant_after_disconnect_discards_reports_first(events in events()) {
        replay(&events, |before, event, actions, _| {
            if matches!(event, Event::Granted(_)) && before.is_claiming() {
                let discards = actions.starts_with(&[Action::DiscardReports]);
                assert_eq!(discards, !before.is_connected());
            }
        });
    }

    #[test]
    fn full_state_is_requested_if_the_record_may_have_changed(events in events()) {
        replay(&events, |before, event, actions, _| {
            let was_deleted = matches!(event, Event::Granted(grant) if grant.created && before.is_claiming());
            let was_taken = matches!(event, Event::SessionEnded(fence, end)
                if before.fence() == Some(fence) && end != SessionEnd::Forgotten);
            if was_deleted || was_taken {
                assert!(actions.contains(&Action::RequestFullState));
            }
        });
    }

    #[test]
    fn state_can_be_dropped_once_connections_and_claims_have_ended(mut events in events()) {
        events.extend(CONNECTIONS.map(|key| Event::Disconnected(key, ReleaseReason::Lost)));
        events.push(Event::ClaimFailed);
        let final_state = replay(&events, |_, _, actions, after| {
            assert!(!(actions.contains(&Action::Displace) && after.can_drop()));
        });
        prop_assert!(final_state.can_drop());
    }

    #[test]
    fn connected_agent_can_always_become_owned(mut events in events()) {
        let grant = Grant { fence: Fence(9), created: false, reported: false };
        events.extend([Event::Connected(POLLS), Event::ClaimWanted, Event::Granted(grant)]);
        assert!(replay(&events, |_, _, _, _| {}).is_owned());
    }
}
