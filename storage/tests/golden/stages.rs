//! Samples of staged rollouts.

use std::sync::Arc;

use ampora_raft::ids::{InstanceUid, RolloutId};
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::*;
use ampora_raft::records::*;
use ampora_raft::rows::Row;
use ampora_raft::selector::Selector;
use ampora_time::{FleetTime, WallTime};

const ID: RolloutId = RolloutId(300);
const PER_GATE: PerGate = PerGate { failed: 7, unhealthy: 8, disconnected: 9 };
pub(crate) const COUNTS: RolloutCounts = RolloutCounts { agents: 5, confirmed: 4, failed: 3, unhealthy: 2, silent: 1 };

fn plan(on_gate: GateAction) -> Arc<StagedPlan> {
    let scopes = [StageScope::Selector(Selector::everyone()), StageScope::Percent(100)];
    Arc::new(StagedPlan {
        stages: scopes
            .map(|scope| Stage { name: Some("canary".into()), scope, soak_seconds: 600, is_manual: true })
            .into(),
        gates: Gates { percent: PER_GATE, min_agents: 3 },
        on_gate,
        start_at: Some(WallTime::from_ms(70_000)),
        window: Some(ChangeWindow {
            days: std::array::from_fn(|day| day < 5),
            from_minute: 1_320,
            to_minute: 240,
            time_zone: "Europe/Berlin".into(),
        }),
    })
}

pub(crate) fn proposals() -> Vec<Proposal> {
    let mut samples = vec![Proposal::StartRollout(Box::new(StartRollout {
        group: "edge".into(),
        configuration: "conf".into(),
        version: Some(2),
        rendered: Rendered::default(),
        plan: Some(plan(GateAction::RollBack)),
        held_until: Some(WallTime::from_ms(80_000)),
        replaces: Some(ID),
    }))];
    let steps = [
        StageMove::Open { threshold: u64::MAX, agents: 70_000, named: vec![InstanceUid::max()] },
        StageMove::Soak,
        StageMove::EndSoak,
        StageMove::Hold(Some(WallTime::from_ms(5))),
    ];
    let steps =
        steps.map(RolloutMove::Stage).into_iter().chain([RolloutMove::Fail, RolloutMove::Stage(StageMove::Reopen)]);
    samples.extend(steps.map(|to| Proposal::MoveRollout(MoveRollout { group: "edge".into(), seen: 300, to })));
    let commands = [RolloutCommand::Advance { stage: Some(2) }, RolloutCommand::Cancel];
    samples.extend(commands.map(|to| Proposal::SteerRollout(SteerRollout { rollout: ID, to })));
    samples
}

pub(crate) fn rows() -> Vec<Row> {
    let Row::Rollout(base) = super::rows::rollouts::records_and_outcomes().remove(0) else {
        panic!("the first sample is a rollout");
    };
    let states = [
        StageState::Running,
        StageState::Soaking { since: FleetTime::from_ms(1) },
        StageState::Waiting,
        StageState::Closed { closed_at: WallTime::from_ms(2) },
    ];
    let stages = states.map(|state| OpenedStage {
        state,
        threshold: 1 << 40,
        named: vec![InstanceUid::max()],
        opened_at: WallTime::from_ms(10),
        counts: COUNTS,
        counted: PER_GATE,
        counted_since_fleet: FleetTime::from_ms(11),
        counted_since: WallTime::from_ms(12),
        may_reopen: true,
        counted_agents: vec![(InstanceUid::max(), Gate::Unhealthy)],
    });
    let records = Gate::ALL.map(|gate| {
        Row::Rollout(Arc::new(Rollout {
            plan: RolloutPlan::Staged(plan(GateAction::Pause)),
            stages: stages.to_vec(),
            held_until: Some(WallTime::from_ms(80_000)),
            gate: Some(gate),
            inherits_offers: true,
            ..(*base).clone()
        }))
    });
    let rejections = [
        Rejection::InvalidPlan { pointer: "/stages".into(), detail: "why".into() },
        Rejection::RolloutOpen { rollout: ID, started_by: "admin".into() },
        Rejection::NoChange("edge".into()),
        Rejection::VersionQuarantined("edge".into()),
        Rejection::RolloutStarted(ID),
        Rejection::RolloutPaused(ID),
        Rejection::GateExceeded(ID),
        Rejection::RolloutNotStaged(ID),
    ];
    let rejections = rejections.map(|rejection| {
        Row::Idempotency(Arc::new(IdempotencyRow {
            digest: [1; 32],
            outcome: Outcome::Rejected(rejection),
            index: 2,
            at: FleetTime::from_ms(3),
        }))
    });
    records.into_iter().chain(rejections).collect()
}
