//! Samples of bulk dispatches and their steps.

use ampora_fleet::proposal::{CreateDispatch, DispatchMove, MoveDispatch, Proposal};
use ampora_fleet::records::{Bulk, BulkProgress, DispatchAction, Selection, StopReason, Target};
use ampora_ids::DispatchId;
use ampora_time::FleetTime;

use super::{selector, uid};

pub(super) fn proposals() -> Vec<Proposal> {
    let filter = Selection::Filter { text: "state=unhealthy".into(), excluded_count: 2 };
    let selections = [
        (Selection::Selector(selector()), StopReason::Cancelled),
        (Selection::Agents, StopReason::Unhealthy),
        (filter, StopReason::Incomplete),
    ];
    let creations = selections.map(|(selection, reason)| {
        let progress =
            BulkProgress { batch: 5, opened_at: FleetTime::from_ms(6), unhealthy: vec![uid(7)], stopped: Some(reason) };
        let bulk = Bulk { selection, eligible: 300, offline: 3, incapable: 4, in_batches: true, progress };
        Proposal::CreateDispatch(CreateDispatch {
            action: DispatchAction::Restart,
            target: Target::Bulk(Box::new(bulk)),
            requires: 1,
            expires_in_ms: 2,
        })
    });
    let moves = [
        DispatchMove::Add(vec![uid(1)]),
        DispatchMove::Release { batch: 2, agents: vec![uid(3)], unhealthy: vec![uid(4)] },
        DispatchMove::Skip(vec![uid(5)]),
        DispatchMove::Stop { reason: StopReason::Unhealthy, unhealthy: vec![uid(6)] },
    ];
    let dispatch = DispatchId(7);
    let moves = moves.map(|to| Proposal::MoveDispatch(MoveDispatch { dispatch, to }));
    creations.into_iter().chain(moves).collect()
}
