//! Tests the removal of agents, versions, dispatches and other data, on request or when their retention period ends.

use ampora_time::FleetTime;

use super::labels::set_labels;
use super::*;
use crate::outcome::Rejection;
use crate::proposal::{CancelDispatch, ExpandDispatch, ExpectedResourceVersion, ExpireDeliveries, ForgetAgent};
use crate::records::{DeliveryError, DispatchState, ReleaseReason, Synopsis};
use crate::state::limits::{AGENTS_STEP, DISPATCH_KEPT_MS, KEY_KEPT_MS, ROWS_MAX, VERSIONS_KEPT};

const DAY_MS: u64 = 86_400_000;

/// Returns the number of removed items, and whether more are left to remove.
fn count_and_more(outcome: &Outcome) -> (u32, bool) {
    match outcome {
        Outcome::Removed { count, more } => (*count, *more),
        other => panic!("{other:?}"),
    }
}

impl Log {
    fn disconnect(&mut self, n: u64) {
        let session = self.fleet.agent_record(uid(n)).unwrap().session;
        let release = SessionOp::Release {
            uid: uid(n),
            fence: session.unwrap().fence,
            reason: ReleaseReason::Lost,
            last_sequence: Some(4),
        };
        assert_eq!(self.apply_batch(vec![release]), [OpOutcome::Done]);
    }

    fn forget(&mut self, n: u64, fence: Option<Fence>) -> Outcome {
        self.outcome(Proposal::ForgetAgent(ForgetAgent { agent: uid(n), fence }))
    }

    /// Repeats the proposal until nothing is left to remove, and returns the number of removed items. Checks the row
    /// limit of each entry.
    fn run_retention(&mut self, retention: Retention) -> u32 {
        let mut total = 0;
        loop {
            let applied = self.apply(Proposal::Retention(retention.clone()));
            assert!(applied.dirty.len() + applied.puts.len() <= ROWS_MAX);
            let (count, more) = count_and_more(&applied.outcome);
            total += count;
            if !more {
                return total;
            }
        }
    }
}

#[test]
fn an_agent_can_be_removed_while_no_node_owns_it() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let connected = Outcome::Rejected(Rejection::AgentConnected(uid(1)));
    assert_eq!(log.forget(1, None), connected);
    assert_eq!(log.forget(1, Some(Fence(fence.0 + 1))), connected);
    let dispatch = log.create_restart(Target::Agent(uid(1)));
    let sent = log.create_restart(Target::Agent(uid(1)));
    assert!(log.mark(sent, 1, MarkTo::Sent { fence, hash: None }));
    log.disconnect(1);
    assert_eq!(log.forget(1, None), Outcome::Removed { count: 1, more: false });
    assert_eq!(log.fleet.agent_record(uid(1)), None);
    let forgotten = DeliveryState::Failed(DeliveryError::AgentForgotten);
    assert_eq!(log.delivery_state(dispatch, 1), Some(forgotten));
    let dispatch_state = log.fleet.dispatch(dispatch).unwrap().state;
    assert!(matches!(dispatch_state, DispatchState::Done { .. }));
    assert_eq!(log.delivery_state(sent, 1), Some(DeliveryState::Sent));
    assert!(
        log.mark(sent, 1, MarkTo::Failed(DeliveryError::Unconfirmed)),
        "the sending node can still finish the delivery"
    );
    let again = log.forget(1, None);
    assert_eq!(again, Outcome::Rejected(Rejection::UnknownAgent(uid(1))));
    let reconnected = log.apply_batch(vec![claim(1, None)]);
    assert!(matches!(reconnected[..], [OpOutcome::Granted { created: true, last_sequence: None, .. }]));
}

#[test]
fn removing_a_silent_agent_ends_its_session() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let applied = log.apply(Proposal::ForgetAgent(ForgetAgent { agent: uid(1), fence: Some(fence) }));
    assert_eq!(count_and_more(&applied.outcome), (1, false));
    let moved = crate::effect::Effect::SessionMoved { uid: uid(1), from: NODE, fence };
    assert!(applied.effects.contains(&moved), "the owner must detach the agent");
}

#[test]
fn an_agent_with_many_deliveries_is_removed_in_steps() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let ids: Vec<_> = (0..600).map(|_| log.create_restart(Target::Agent(uid(1)))).collect();
    log.disconnect(1);
    let mut steps = 0;
    loop {
        let applied = log.apply(Proposal::ForgetAgent(ForgetAgent { agent: uid(1), fence: None }));
        assert!(applied.dirty.len() <= ROWS_MAX, "{}", applied.dirty.len());
        steps += 1;
        let (count, more) = count_and_more(&applied.outcome);
        assert_eq!((count == 0, log.fleet.agent_record(uid(1)).is_some()), (more, more));
        if !more {
            break;
        }
    }
    // Each of the 600 deliveries changes two rows, and one entry changes at most 512 rows.
    assert_eq!(steps, 3);
    let forgotten = Some(DeliveryState::Failed(DeliveryError::AgentForgotten));
    assert!(ids.iter().all(|id| log.delivery_state(*id, 1) == forgotten));
}

/// Returns the step that forgets these agents 7 days after they disconnected. An agent that has neither a
/// configuration nor a server label is forgotten after one day.
fn forget_agents(agents: &[u64]) -> Retention {
    Retention::ForgetAgents {
        agents: agents.iter().map(|n| uid(*n)).collect(),
        after_ms: 7 * DAY_MS,
        bare_after_ms: DAY_MS,
    }
}

#[test]
fn disconnected_agents_are_removed_when_their_retention_ends() {
    let mut log = Log::with_node();
    for n in 1..=4 {
        log.add_agent(n, "prod");
    }
    log.outcome(set_labels(2, &[("team", "core")]));
    let offered = AgentUpdate { sent_hash: Some(hash(1)), ..AgentUpdate::default() };
    assert_eq!(log.apply_batch(vec![report(3, offered)]), [OpOutcome::Done]);
    log.fleet_time = FleetTime::from_ms(1_000);
    for n in 1..=3 {
        log.disconnect(n);
    }
    let agents = [1, 2, 3, 4, 9];
    let remaining = |log: &Log| -> Vec<u64> {
        let exists = |n: &u64| log.fleet.agent_record(uid(*n)).is_some();
        agents.into_iter().filter(exists).collect()
    };
    log.fleet_time = FleetTime::from_ms(DAY_MS + 999);
    assert_eq!(log.run_retention(forget_agents(&agents)), 0);
    log.fleet_time += 1;
    assert_eq!(log.run_retention(forget_agents(&agents)), 1);
    assert_eq!(remaining(&log), [2, 3, 4], "agent 1 had neither a server label nor a configuration");
    log.fleet_time = FleetTime::from_ms(7 * DAY_MS + 999);
    assert_eq!(log.run_retention(forget_agents(&agents)), 0);
    log.fleet_time += 1;
    assert_eq!(log.run_retention(forget_agents(&agents)), 2);
    assert_eq!(remaining(&log), [4], "agent 4 is connected");
    let many = Proposal::Retention(forget_agents(&vec![1; AGENTS_STEP + 1]));
    assert!(matches!(log.outcome(many), Outcome::Rejected(Rejection::TooLarge(_))));
}

#[test]
fn an_agent_whose_owner_died_counts_as_disconnected_from_the_first_check() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    log.fleet_time = FleetTime::from_ms(DAY_MS);
    log.register(NODE);
    assert_eq!(log.run_retention(forget_agents(&[1])), 0);
    let record = log.fleet.agent_record(uid(1)).unwrap();
    let released = record.released().unwrap();
    assert_eq!((released.reason, released.at), (ReleaseReason::OwnerDied, FleetTime::from_ms(DAY_MS)));
    assert_eq!(record.session, None);
    log.fleet_time = FleetTime::from_ms(2 * DAY_MS - 1);
    assert_eq!(log.run_retention(forget_agents(&[1])), 0, "a later check does not restart the retention period");
    log.fleet_time += 1;
    assert_eq!(log.run_retention(forget_agents(&[1])), 1);
}

/// Creates a version of the configuration `name` whose body has `parts` parts. `n` determines the hash.
fn create_large_version(log: &mut Log, name: &str, n: u16, parts: u16) {
    let mut digest = [7; 32];
    digest[..2].copy_from_slice(&n.to_be_bytes());
    for part in 0..parts {
        log.outcome(Proposal::StageBody(StageBody { hash: ConfigHash(digest), part, parts, bytes: vec![1; 8].into() }));
    }
    let outcome = log.outcome(Proposal::CreateVersion(CreateVersion {
        configuration: name.into(),
        hash: ConfigHash(digest),
        files: Vec::new(),
        synopsis: Synopsis::default(),
        comment: "".into(),
        after: None,
        team: None,
    }));
    assert!(matches!(outcome, Outcome::Version { created: true, .. }), "{outcome:?}");
}

#[test]
fn old_unused_versions_are_removed_with_their_bodies() {
    let mut log = Log::with_node();
    for n in 0..80 {
        create_large_version(&mut log, "edge", n, 20);
    }
    create_large_version(&mut log, "other", 2, 20);
    let assign = Assign::version("edge", Some(5));
    log.put_group("all", 0, "*", assign);
    let numbers = |log: &Log| -> Vec<u32> {
        let edge = log.fleet.configuration("edge").unwrap();
        edge.versions.iter().map(|version| version.number).collect()
    };
    let body_count = log.fleet.bodies().count();
    assert_eq!(body_count, 80, "one body is shared");
    let trim = || Retention::TrimVersions { configuration: "edge".into() };
    assert_eq!(log.run_retention(trim()), 29);
    let kept: Vec<u32> = [5].into_iter().chain(31..=80).collect();
    assert_eq!((numbers(&log), kept.len()), (kept, VERSIONS_KEPT + 1));
    let reference_count = |log: &Log, n: u8| {
        let mut digest = [7; 32];
        digest[..2].copy_from_slice(&[0, n]);
        log.fleet.body(&ConfigHash(digest)).map(|body| body.references)
    };
    assert_eq!(
        (reference_count(&log, 0), reference_count(&log, 2), reference_count(&log, 4)),
        (None, Some(1), Some(1))
    );
    assert_eq!(log.run_retention(trim()), 0);
    assert!(Fleet::load(log.fleet.rows()) == Ok(log.fleet.clone()), "the fleet can be reloaded from its rows");
    // Version numbers are never reused.
    create_large_version(&mut log, "edge", 900, 1);
    assert_eq!(numbers(&log).last(), Some(&81));
    let unknown = log.outcome(Proposal::Retention(Retention::TrimVersions { configuration: "none".into() }));
    assert!(matches!(unknown, Outcome::Rejected(Rejection::UnknownConfiguration(_))));
}

#[test]
fn finished_dispatches_are_removed_after_a_week_with_all_deliveries() {
    let mut log = Log::with_node();
    for n in 0..900 {
        log.add_agent(n, "prod");
    }
    let large = log.create_restart(Target::Selector(selector("*")));
    let cursor_of = |log: &Log| match log.fleet.dispatch(large).unwrap().state {
        DispatchState::Expanding { cursor } => Some(cursor),
        _ => None,
    };
    while let Some(cursor) = cursor_of(&log) {
        let dispatch = large;
        log.outcome(Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor }));
    }
    let unfinished = log.create_restart(Target::Agent(uid(1)));
    log.fleet_time = FleetTime::from_ms(5_000);
    while matches!(
        log.outcome(Proposal::CancelDispatch(CancelDispatch { dispatch: large })),
        Outcome::Deliveries { more: true, .. }
    ) {}
    let retire = || Retention::RetireDispatches { dispatches: vec![large, unfinished, DispatchId(99)] };
    log.fleet_time = FleetTime::from_ms(5_000 + DISPATCH_KEPT_MS - 1);
    assert_eq!(log.run_retention(retire()), 0);
    assert_eq!(log.fleet.deliveries(large, None).count(), 900);
    log.fleet_time += 1;
    assert_eq!(log.run_retention(retire()), 1);
    let remaining: Vec<_> = log.fleet.dispatches(None).map(|dispatch| dispatch.id).collect();
    assert_eq!(remaining, [unfinished]);
    assert_eq!(log.fleet.deliveries(large, None).count(), 0);
}

#[test]
fn idempotency_keys_are_removed_after_a_day() {
    let mut log = Log::with_node();
    let entry = |n: u64, fleet_time| {
        let key = Some(key(&n.to_string(), 1));
        stamped(fleet_time, key, Proposal::ExpireDeliveries(ExpireDeliveries { limit: 1 }))
    };
    for n in 0..1_200 {
        log.apply_entry(entry(n, FleetTime::from_ms(n)));
    }
    log.fleet_time = FleetTime::from_ms(KEY_KEPT_MS + 1_100);
    // The keys from the times 0 to 1 100 have expired.
    assert_eq!(log.run_retention(Retention::ExpireKeys), 1_101);
    assert_eq!(log.fleet.oldest_key_at(), Some(FleetTime::from_ms(1_101)));
    assert_eq!(log.run_retention(Retention::ExpireKeys), 0);
}

#[test]
fn unused_bodies_are_removed() {
    let mut log = Log::with_node();
    for n in 0..20 {
        for part in 0..40 {
            log.outcome(Proposal::StageBody(StageBody { hash: hash(n), part, parts: 40, bytes: vec![1].into() }));
        }
    }
    let until_index = log.index;
    log.add_version("edge", 100);
    log.outcome(Proposal::StageBody(StageBody { hash: hash(101), part: 0, parts: 1, bytes: vec![1].into() }));
    assert_eq!(log.run_retention(Retention::DropStaged { until_index }), 20);
    assert!(log.fleet.body(&hash(0)).is_none() && log.fleet.body(&hash(19)).is_none());
    assert!(log.fleet.body(&hash(100)).is_some() && log.fleet.body(&hash(101)).is_some());
    assert!(log.fleet.oldest_staged_index() > Some(until_index));
}

#[test]
fn a_conditional_version_is_created_only_after_the_expected_predecessor() {
    let mut log = Log::with_node();
    let create_after = |log: &mut Log, newest: Option<u64>, n: u8| {
        log.outcome(Proposal::StageBody(StageBody { hash: hash(n), part: 0, parts: 1, bytes: vec![n].into() }));
        log.outcome(Proposal::CreateVersion(CreateVersion {
            configuration: "edge".into(),
            hash: hash(n),
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: "".into(),
            after: Some(ExpectedResourceVersion::of(newest)),
            team: None,
        }))
    };
    let refused = |current, expected| Outcome::Rejected(Rejection::ResourceVersionMismatch { current, expected });
    assert_eq!(create_after(&mut log, Some(1), 1), refused(0, 1));
    assert!(matches!(create_after(&mut log, None, 1), Outcome::Version { created: true, .. }));
    assert_eq!(create_after(&mut log, None, 2), refused(1, 0));
    assert!(matches!(create_after(&mut log, Some(1), 2), Outcome::Version { created: true, .. }));
    assert_eq!(create_after(&mut log, Some(1), 2), refused(2, 1), "the check also applies if the content is unchanged");
}
