//! Sample rows for revision specs, rollouts and the rollout histories of agents.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::Rendered;
use ampora_fleet::records::*;
use ampora_fleet::rows::Row;
use ampora_fleet::selector::Selector;
use ampora_flow::{Cause, Counts, Figures, Judgment, Loss, MeasuredLoss, PerSignal, Signal, SignalFigures, Verdict};
use ampora_ids::{RevisionSpecId, RolloutId, TraceContext};
use ampora_time::{FleetTime, WallTime};

use super::{hash, synopsis, uid};

pub(crate) const ROLLOUT: RolloutId = RolloutId(300);
pub(super) const ADMISSIONS: [Admission; 3] = [Admission::All, Admission::Natives, Admission::Restored];
const PAUSE_CAUSES: [PauseCause; 4] =
    [PauseCause::Operator, PauseCause::Gate, PauseCause::Restore, PauseCause::StuckQueues];
const PER_GATE: PerGate = PerGate { failed: 7, unhealthy: 8, disconnected: 9 };

const STATES: [RolloutState; 8] = [
    RolloutState::Running,
    RolloutState::Paused,
    RolloutState::RollingBack,
    RolloutState::Succeeded,
    RolloutState::RolledBack,
    RolloutState::Cancelled,
    RolloutState::Replaced,
    RolloutState::Failed,
];

pub(crate) fn variables() -> Variables {
    Variables::from([("rate".into(), "".into()), ("site".into(), "oslo".into())])
}

/// Returns a revision spec. Its identity is computed, so that the samples also record how.
pub(crate) fn spec(version: u32) -> RevisionSpecRef {
    let (template, hash) = (hash(1), hash(2));
    RevisionSpecRef {
        id: ampora_fleet::records::revision_spec_id(template, hash, true),
        flow: true,
        configuration: "conf".into(),
        version,
        template,
        hash,
        synopsis: synopsis(),
        recipe: None,
        team: None,
    }
}

fn source() -> LayerSource {
    LayerSource {
        template: hash(1),
        hash: hash(2),
        labels: vec![LabelUse { key: "zone".into(), has_default: true }],
        secrets: [("token".into(), Some(crate::secrets::VALUE))].into(),
        rules: Default::default(),
        counts_volume: false,
        collector: None,
    }
}

pub(crate) fn rendered() -> Rendered {
    Rendered { base: source(), parts: vec![temporary_part().part.clone()], variables: variables() }
}

/// Returns a revision spec with a part and labels. Its hash is computed, so that the samples also record how.
pub(crate) fn spec_with_parts() -> RevisionSpecRef {
    let Rendered { base, parts, .. } = rendered();
    spec(3).with_files_and_parts(base, parts, HashKey([5; 32]))
}

/// Returns revision specs with the later rules, with volume and with a collector. Their hashes are computed too.
fn later_specs() -> [RevisionSpecRef; 3] {
    let key = HashKey([5; 32]);
    let Rendered { mut base, mut parts, .. } = rendered();
    base.rules = FileRules::Second;
    parts[0].source.rules = FileRules::Second;
    [
        spec(3).with_files_and_parts(base, parts, key),
        spec(3).with_volume(true, key),
        spec(3).with_collector(crate::packages::collector(), key),
    ]
}

pub(crate) fn explanation() -> Explanation {
    Explanation { comment: "why".into(), commit: Some("4f2a91c".into()) }
}

pub(crate) fn revision() -> Revision {
    Revision {
        group: "edge".into(),
        number: 7,
        spec: RevisionSpec { reference: spec(3), variables: variables(), reader_rules: ReaderRules::First },
        summary: "added part cut".into(),
        parent: Some(5),
        created_at: WallTime::from_ms(4),
        by: "admin".into(),
        explanation: explanation(),
        volume: Some(crate::samples::VOLUME),
    }
}

pub(crate) fn stopped_team() -> StoppedTeam {
    StoppedTeam {
        team: Some("pay".into()),
        spec: spec(2).id,
        gate: Some(Gate::Data),
        reason: "lost".into(),
        is_returned: true,
        at: FleetTime::from_ms(300),
        kept: Some(RevisionSpecId([3; 16])),
    }
}

pub(crate) fn temporary_part() -> Arc<TemporaryPart> {
    let selector = Some(Selector::everyone());
    let part = Part { configuration: "debug".into(), version: 300, source: source(), selector, overrides: true };
    Arc::new(TemporaryPart { part, variables: variables(), until: WallTime::from_ms(6) })
}

pub(crate) fn plan(on_gate: GateAction) -> Arc<StagedPlan> {
    let scopes = [StageScope::Selector(Selector::everyone()), StageScope::Percent(100)];
    Arc::new(StagedPlan {
        stages: scopes
            .map(|scope| Stage { name: Some("canary".into()), scope, soak_seconds: 600, is_manual: true })
            .into(),
        gates: Gates { percent: PER_GATE, min_agents: 3, requires_data: true },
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

pub(crate) fn progress(obstacle: Option<Obstacle>) -> Progress {
    let counts = RolloutCounts { agents: 70_000, confirmed: 300, failed: 4, unhealthy: 3, silent: 2, stranded: 1 };
    let failure = RolloutFailure {
        message: "no such exporter".into(),
        agents: 3,
        examples: vec![uid(1), uid(2)],
        error_class: ErrorClass::of("exited unexpectedly\nno"),
    };
    let stages = vec![StageProgress { counts, counted: PER_GATE, limits: PerGate::default() }];
    let data = obstacle.and_then(|obstacle| data_check(obstacle as usize));
    let reverts = if obstacle == Some(Obstacle::Reverted) { revert_summary() } else { RevertSummary::default() };
    Progress { counts, stages, failures: vec![failure], obstacle, is_untried: true, data, reverts, left_behind: None }
}

fn revert_summary() -> RevertSummary {
    RevertSummary {
        kept: 1,
        exited: 2,
        first: RevertCounts { agents: 12, recovered: 3, persisted: 4, unknown: 5 },
        offered_again: 6,
        second: RevertCounts { agents: 1, ..RevertCounts::default() },
        latest: Some(LatestRevert { agent: uid(1), at: FleetTime::from_ms(7), loss: measured_loss().loss }),
    }
}

/// Returns a check with the cause that has this index, if there is one. Together they have every verdict.
fn data_check(n: usize) -> Option<Arc<DataCheck>> {
    use {Cause::*, Verdict::*};
    let verdict = [Pending, Suspect, Ok, Losing, Backend, TooLittleTraffic, NotReporting, CannotBeJudged][n % 8];
    let cause = *[Failing, Stuck, Refusing, Backlog, Filtered, Missing, Silent, Fallen, Unmade].get(n)?;
    let loss =
        Loss { signal: Signal::ALL[n % 3], cause, component: Some("otlp".into()), destination: Some("a:1".into()) };
    let per_minute = Counts { accepted: 1, refused: 2, filtered: 3, sent: 4, failed: 5 };
    let signals = PerSignal { logs: SignalFigures { per_minute, queue_percent: 6 }, ..PerSignal::default() };
    let before = Some(PerSignal { traces: per_minute, ..PerSignal::default() });
    let new = Figures { agents: 9, reporting: 8, losing: 7, memory_bytes: 300, signals, before };
    let judgment = Judgment { verdict, text: "no".into(), loss: Some(loss), new, old: Figures::default() };
    let (at, at_fleet, doubted_since) = (WallTime::from_ms(1), FleetTime::from_ms(2), Some(FleetTime::from_ms(3)));
    Some(Arc::new(DataCheck { judgment, examples: vec![uid(1)], at, at_fleet, doubted_since }))
}

pub(crate) fn measured_loss() -> MeasuredLoss {
    let loss = Loss {
        signal: Signal::Logs,
        cause: Cause::Stuck,
        component: Some("otlp".into()),
        destination: Some("a:1".into()),
    };
    MeasuredLoss { loss, received_per_minute: 70_000, sent_per_minute: 300 }
}

pub(super) fn rollout_history() -> Arc<RolloutHistory> {
    let attempt = Attempt {
        spec: RevisionSpecId([2; 16]),
        rollout: Some(ROLLOUT),
        rollback_target: Some(RevisionSpecId([3; 16])),
        offered_at: FleetTime::from_ms(4),
        confirmed_at: Some(FleetTime::from_ms(5)),
        bad_health: BadHealth {
            expects_restart: true,
            precedes_offer: false,
            has_worked: true,
            episodes: 5,
            past_ms: 6,
            since: Some(FleetTime::from_ms(7)),
            error_before: Some(ErrorFingerprint::default().with_component("exporter:kafka")),
            was_lost: true,
        },
        timed_out_at: Some(FleetTime::from_ms(8)),
        failure: Some(Box::new(Failure {
            gate: Gate::Unhealthy,
            hash: hash(3),
            at: FleetTime::from_ms(9),
            message: "no".into(),
            error_class: ErrorClass::of("exited unexpectedly"),
        })),
    };
    let (group, spec) = (Some("edge".into()), Some(RevisionSpecId([1; 16])));
    Arc::new(RolloutHistory {
        group,
        is_native: true,
        is_unverified: false,
        has_unknown_files: false,
        has_foreign_files: true,
        spec,
        attempt: Some(attempt),
        telemetry: Some(crate::rows::telemetry_offer()),
        overlay: Some(Arc::new(Overlay {
            key: HashKey([5; 32]),
            parts: vec![temporary_part()],
            failure: Some("no".into()),
            was_failing: true,
            sent: vec![hash(6)],
            tap: crate::samples::taps().taps.pop(),
            renewal: None,
        })),
        unrenderable: [Unrenderable {
            hash: hash(4),
            reason: "conflict".into(),
            cause: UnrenderableCause::InvalidFiles,
        }]
        .into(),
        team_since: WallTime::from_ms(10),
        departures: [12, 11].map(FleetTime::from_ms).into(),
        was_protected: true,
        has_strayed: true,
        revert: Some(Arc::new(Revert {
            rollout: ROLLOUT,
            offered_at: FleetTime::from_ms(13),
            at: FleetTime::from_ms(14),
            loss: measured_loss(),
            outcome: Some(RevertOutcome::Persisted),
            offered_again_at: Some(FleetTime::from_ms(15)),
            first_outcome: Some(RevertOutcome::Recovered),
        })),
        exits: vec![FleetTime::from_ms(16)],
    })
}

fn stages() -> Vec<OpenedStage> {
    let states = [
        StageState::Running,
        StageState::Soaking { since: FleetTime::from_ms(1) },
        StageState::Waiting,
        StageState::Closed { closed_at: WallTime::from_ms(2) },
    ];
    let opened_at = WallTime::from_ms(4);
    states
        .map(|state| OpenedStage {
            state,
            threshold: 1 << 40,
            named: vec![uid(1)],
            size: 3,
            opened_at,
            soaked_ms: 5,
            opened_at_fleet: FleetTime::from_ms(if state == StageState::Waiting { 6 } else { 0 }),
        })
        .into()
}

/// Returns a rollout with every obstacle. Together they have every state, plan and gate.
fn rollouts() -> impl Iterator<Item = Rollout> {
    let obstacles = [
        Obstacle::NoAgent,
        Obstacle::NoWorkingAgent,
        Obstacle::Outnumbered,
        Obstacle::GateAtRisk,
        Obstacle::NoVerdict,
        Obstacle::DataInDoubt,
        Obstacle::NoData,
        Obstacle::CannotRender,
        Obstacle::Outage,
        Obstacle::Departures,
        Obstacle::Updating,
        Obstacle::NoConfirmation,
        Obstacle::Downloading,
        Obstacle::DownloadFailed,
        Obstacle::CollectorUntried,
        Obstacle::Reverted,
    ];
    let plans = [RolloutPlan::Staged(plan(GateAction::Pause)), RolloutPlan::SlowStart, RolloutPlan::AllAtOnce];
    obstacles.into_iter().enumerate().map(move |(n, obstacle)| Rollout {
        current_stage: 1,
        id: ROLLOUT,
        continues: RolloutId(299),
        continued_by: Some(RolloutId(301)),
        group: "edge".into(),
        from: (n == 0).then(|| spec(1)),
        to: spec(2),
        plan: plans[n.min(2)].clone(),
        plan_of: Some(RolloutId(298)),
        expected_drop: ExpectedDrop { traces: 1, metrics: 2, logs: 100 },
        is_group_rollback: n == 2,
        admission: ADMISSIONS[n % 3],
        rollback_targets: vec![RevisionSpecId([3; 16])],
        started_by: "admin".into(),
        started_at: WallTime::from_ms(5),
        state: STATES[n % STATES.len()],
        reason: "why".into(),
        gate: Gate::ALL.get(n).copied(),
        changed_at: WallTime::from_ms(6),
        changed_at_fleet: FleetTime::from_ms(7),
        resource_version: 8,
        failures_seen: 9,
        counted_since: FleetTime::from_ms(10),
        cluster: Some("us".into()),
        accepted_loss: Some(if n == 1 {
            AcceptedLoss::StuckQueues
        } else {
            AcceptedLoss::FoundByGate { at: FleetTime::from_ms(14) }
        }),
        offering_since: FleetTime::from_ms(11),
        held_until: Some(WallTime::from_ms(12)),
        stages: if n == 0 { stages() } else { Vec::new() },
        settled_at: Some(FleetTime::from_ms(13)),
        progress: progress(Some(obstacle)),
        trace: (n == 0).then_some(TraceContext { trace_id: [15; 16], span_id: [16; 8] }),
        pause_cause: PAUSE_CAUSES.get(n).copied(),
        stopped_teams: if n == 0 { vec![stopped_team()] } else { Vec::new() },
        frequent_reporters: if n == 0 { vec![uid(2)] } else { Vec::new() },
        withheld_from: if n == 0 { vec![None, Some("shop".into())] } else { Vec::new() },
        is_declared_one_way: n == 1,
        continues_upgrade: false,
        refused_targets: if n == 0 { refused_targets() } else { Vec::new() },
        accepted_at: (n == 0).then_some(FleetTime::from_ms(17)),
        started_at_fleet: FleetTime::from_ms(if n == 0 { 18 } else { 0 }),
    })
}

pub(super) fn continued_upgrade() -> Row {
    Row::Rollout(Arc::new(Rollout { continues_upgrade: true, ..rollouts().last().unwrap() }))
}

fn refused_targets() -> Vec<RefusedTarget> {
    let causes = [RefusalCause::Policy("tls".into()), RefusalCause::NewMask, RefusalCause::Unchecked];
    causes.map(|cause| RefusedTarget { spec: RevisionSpecId([3; 16]), cause }).into()
}

pub(super) fn rows() -> Vec<Row> {
    let blocked = BlockedRevision {
        spec: spec(3),
        twin: Some(spec(3).twin()),
        gate: Gate::Failed,
        message: "no".into(),
        failures: 3,
        since: WallTime::from_ms(5),
        error_class: ErrorClass::of("exited unexpectedly\nno"),
        rejected_inputs: Vec::new(),
    };
    let mut rows = vec![
        Row::RevisionSpec(Arc::new(RevisionSpec {
            reference: spec_with_parts(),
            variables: variables(),
            reader_rules: ReaderRules::First,
        })),
        Row::BlockedRevisions(Arc::new(BlockedRevisions { group: "edge".into(), revisions: vec![blocked] })),
        Row::RolloutRules(Arc::new(RolloutRules { block_after_failures: 3, confirm_timeout_ms: 60_000 })),
        Row::StagedEdits(Arc::new(crate::proposals::groups::staged_edits())),
        Row::Revision(Arc::new(revision())),
    ];
    rows.extend(later_specs().map(|reference| {
        Row::RevisionSpec(Arc::new(RevisionSpec {
            reference,
            variables: variables(),
            reader_rules: ReaderRules::Second,
        }))
    }));
    rows.extend(rollouts().map(Arc::new).map(Row::Rollout));
    rows
}

pub(super) fn rejections() -> [Outcome; 15] {
    let rejections = [
        Rejection::NothingBlocked("edge".into()),
        Rejection::NothingToRollBack("edge".into()),
        Rejection::UnknownRollout(ROLLOUT),
        Rejection::RolloutOver(ROLLOUT),
        Rejection::RolloutSettled(ROLLOUT),
        Rejection::ConfigurationInUse { configuration: "conf".into(), group: "edge".into() },
        Rejection::ChangeOutdated,
        Rejection::InvalidPlan { pointer: "/stages".into(), detail: "why".into() },
        Rejection::RolloutOpen { rollout: ROLLOUT, started_by: "admin".into() },
        Rejection::NoChange("edge".into()),
        Rejection::RevisionBlocked("edge".into()),
        Rejection::RolloutStarted(ROLLOUT),
        Rejection::RolloutPaused(ROLLOUT),
        Rejection::GateExceeded(ROLLOUT),
        Rejection::BlindsDataGate(ROLLOUT),
    ];
    rejections.map(Outcome::Rejected)
}
