//! Tests how the replicated state changes when it is restored from a backup.

use ampora_time::WallTime;

use super::*;
use crate::proposal::{BackupStep, Initialize, NoteBackupAccess, PutToken};
use crate::records::{DeliveryError, DispatchState, ReleaseReason, Role, Token};
use crate::rows::{Row, RowKey};
use crate::state::{RESTORE_OFFSET, Restore};

/// Returns a restored copy of `fleet` and the result of the restore. Asserts that the copy can be loaded from its rows.
pub(super) fn restored(fleet: &Fleet) -> (Fleet, Applied) {
    let mut fleet = fleet.clone();
    let applied = fleet.restore(&Restore {
        node: NODE,
        lineage: 77,
        index: 900,
        wall_time: WallTime::from_ms(5_000_000),
        backup_at: WallTime::from_ms(4_000_000),
        source: "snap".into(),
    });
    let loaded = Fleet::load(fleet.rows()).unwrap();
    assert_eq!(loaded, fleet, "the indices match the rows");
    (fleet, applied)
}

#[test]
fn a_restore_ends_sessions_and_raises_fences_and_epochs() {
    let mut log = Log::with_node();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    let old_fence = log.add_agent(1, "prod");
    log.add_agent(2, "prod");
    let release = SessionOp::Release {
        uid: uid(2),
        fence: log.fleet.agent_record(uid(2)).unwrap().session.unwrap().fence,
        reason: ReleaseReason::Goodbye,
        last_sequence: Some(9),
    };
    assert_eq!(log.apply_batch(vec![release]), [OpOutcome::Done]);
    let epoch = log.epoch();
    let (fleet, _) = restored(&log.fleet);
    assert_eq!(fleet.meta().lineage, 77);
    assert_eq!(fleet.meta().fleet_time, log.fleet.meta().fleet_time);
    let first = fleet.agent_record(uid(1)).unwrap();
    assert_eq!(first.session, None);
    let released = first.released().unwrap();
    assert_eq!((released.reason, released.wall_time), (ReleaseReason::OwnerDied, WallTime::from_ms(4_000_000)));
    let second = fleet.agent_record(uid(2)).unwrap().released().unwrap();
    assert_eq!((second.reason, second.last_sequence), (ReleaseReason::Goodbye, None));
    let mut restored_log = Log { fleet, ..log.clone() };
    assert_eq!(restored_log.register(NODE), Epoch(epoch.0 + RESTORE_OFFSET + 1));
    let granted = restored_log.apply_batch(vec![claim(2, None)]);
    match &granted[..] {
        [OpOutcome::Granted { fence, last_sequence: None, created: false }] => {
            assert!(fence.0 > old_fence.0 + RESTORE_OFFSET)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn queued_pushes_are_kept_and_restarts_are_not() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let mut create = |action, target| {
        let create = CreateDispatch { action, target, requires: 0, expires_in_ms: 3_600_000 };
        match log.outcome(Proposal::CreateDispatch(create)) {
            Outcome::Dispatch(dispatch) => dispatch.id,
            other => panic!("{other:?}"),
        }
    };
    let restart = create(DispatchAction::Restart, Target::Agent(uid(1)));
    let push = create(DispatchAction::PushConfig, Target::Agent(uid(1)));
    let restart_all = create(DispatchAction::Restart, Target::Selector(selector("*")));
    let (fleet, _) = restored(&log.fleet);
    let state = |id| fleet.delivery(id, uid(1)).map(|found| found.state.clone());
    let unknown = DeliveryState::Failed(DeliveryError::OutcomeUnknown);
    assert_eq!(state(restart), Some(unknown));
    assert_eq!(state(push), Some(DeliveryState::Queued));
    assert_eq!(state(restart_all), None);
    let is_done = |id| matches!(fleet.dispatch(id).unwrap().state, DispatchState::Done { .. });
    assert_eq!([restart, push, restart_all].map(is_done), [true, false, true]);
    assert_eq!(fleet.expanding_dispatches().count(), 0);
}

#[test]
fn the_audit_chain_continues_with_the_change_of_lineage() {
    let mut log = Log::with_node();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    let note = Proposal::NoteBackupAccess(NoteBackupAccess { id: "snap".into(), step: BackupStep::Create });
    let snapshot_taken = log.apply(note.by_operator("192.0.2.7".into()));
    let Some((_, Some(Row::Audit(previous)))) = snapshot_taken.puts.first() else {
        panic!("no record");
    };
    assert_eq!((&*previous.action, &*previous.target), ("backup.create", "snap"));
    let (fleet, applied) = restored(&log.fleet);
    let Some((RowKey::Audit(2), Some(Row::Audit(record)))) = applied.puts.first() else {
        panic!("{:?}", applied.puts);
    };
    assert_eq!((&*record.action, &*record.target), ("cluster.restore", "snap"));
    assert_eq!(&*record.before, "{\"cluster_id\":\"00000000000000000000000000000005\"}");
    assert_eq!((record.previous, record.hash), (previous.hash, fleet.audit().hash));
    assert_eq!((record.digest(), record.index), (record.hash, 900));
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config {
        cases: 60,
        failure_persistence: None,
        ..proptest::test_runner::Config::default()
    })]

    /// Any fleet can be restored. Afterwards, no node owns an agent.
    #[test]
    fn any_fleet_can_be_restored(
        entries in proptest::collection::vec(super::generate::entry(), 1..80),
    ) {
        let mut log = Log::default();
        for mut entry in entries {
            super::model::aim(&mut entry, &log.fleet);
            log.apply_entry(entry);
        }
        let (fleet, applied) = restored(&log.fleet);
        proptest::prop_assert!(fleet.agent_records(None).all(|agent| agent.session.is_none()));
        proptest::prop_assert!(fleet.nodes().all(|node| !node.live));
        proptest::prop_assert_eq!(applied.puts.len(), 1);
    }
}

#[test]
fn tokens_created_by_other_nodes_are_removed() {
    let mut log = Log::with_node();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    let put_token = |id: Arc<str>, n: u8| {
        Proposal::PutToken(PutToken {
            token: Token {
                id,
                name: "admin".into(),
                role: Role::Admin,
                hash: [n; 32],
                created_at: WallTime::from_ms(1),
                expires_at: None,
                expires_at_wall: None,
                created_by: None,
                team: None,
                owner: None,
                creator: None,
            },
        })
    };
    for n in [1, 2] {
        let id = Token::id_of_node(NodeId(n.into()));
        assert_eq!(log.outcome(put_token(id, n)), Outcome::Done);
    }
    assert_eq!(log.outcome(put_token("5eb1".into(), 3)), Outcome::Done);
    let (fleet, _) = restored(&log.fleet);
    let is_valid = |n: u8| fleet.token(&[n; 32]).is_some();
    assert_eq!([1, 2, 3].map(is_valid), [true, false, true]);
}
