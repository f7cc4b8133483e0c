//! Sample changes with every kind of edit, and every step of a rollout.

use ampora_fleet::proposal::*;
use ampora_fleet::records::*;
use ampora_time::{FleetTime, WallTime};

use super::super::rows::rollouts::{
    ROLLOUT, explanation, measured_loss, plan, progress, rendered, spec, stopped_team, temporary_part, variables,
};
use super::{hash, selector, synopsis, uid};

fn puts() -> [PutGroup; 6] {
    let put = |assign| PutGroup { name: "edge".into(), assign, ..PutGroup::default() };
    let rendered = Some(Box::new(rendered()));
    [
        put(Assign::Keep),
        PutGroup {
            plan_preset: Some(PlanPreset::SlowStart),
            plan: Some(None),
            collector: Some(None),
            ..put(Assign::Nothing)
        },
        PutGroup { start: Some(Start::default()), ..put(Assign::version("conf", None)) },
        PutGroup {
            flow: Some(true),
            addresses: Some(vec!["gateway.example:4317".into()]),
            start: Some(Start { plan: Some(plan(GateAction::Pause)) }),
            ..put(Assign::version("conf", Some(3)))
        },
        PutGroup {
            team: Some("pay".into()),
            admitted_teams: Some(vec!["web".into()]),
            volume: Some(true),
            samples: Some(false),
            silence_after_seconds: Some(600),
            collector: Some(crate::packages::collector()),
            ..put(Assign::Revision(7))
        },
        PutGroup {
            resource_version: Some(ExpectedResourceVersion::At(u64::MAX)),
            selector: Some(selector()),
            priority: Some(-5),
            plan_preset: Some(PlanPreset::AllAtOnce),
            plan: Some(Some(plan(GateAction::RollBack))),
            variables: Some(variables()),
            approval: Some(Approval::Always),
            temporary: Some(vec![temporary_part()]),
            revision_options: Some(RevisionOptions {
                revision: 8,
                expected_drop: Some(ExpectedDrop { traces: 0, metrics: 0, logs: 30 }),
                is_one_way: true,
            }),
            ..put(Assign::Version { configuration: "conf".into(), version: Some(3), rendered })
        },
    ]
}

fn edits() -> Vec<Edit> {
    use RolloutCommand::{Cancel, Pause, Promote, Resume, RollBack};
    let others = [
        Edit::CreateVersion(CreateVersion {
            configuration: "conf".into(),
            hash: hash(1),
            files: Vec::new(),
            synopsis: synopsis(),
            comment: "why".into(),
            after: Some(ExpectedResourceVersion::Absent),
            team: None,
        }),
        Edit::DeleteGroup { name: "edge".into(), resource_version: Some(ExpectedResourceVersion::At(9)) },
        Edit::RollBackGroup {
            name: "edge".into(),
            resource_version: Some(ExpectedResourceVersion::At(9)),
            to: Some(Assign::version("conf", Some(1))),
        },
        Edit::RetryGroup { name: "edge".into(), resource_version: Some(ExpectedResourceVersion::At(9)) },
        Edit::SetLabels(SetLabels {
            agent: uid(1),
            labels: vec![("team".into(), "core".into()), ("zone".into(), "".into())],
        }),
        Edit::PauseAll,
        Edit::Explain(explanation()),
        Edit::Arrive(Arrival {
            group: "edge".into(),
            sources: vec!["core".into(), "old".into()],
            only_source: Some("old".into()),
            specs: vec![None, Some(spec(1).id)],
        }),
    ];
    let steers = [Pause, Resume, RollBack, Promote { stage_index: Some(-1) }, Cancel]
        .map(|command| Edit::Steer { rollout: ROLLOUT, command });
    puts().map(Edit::PutGroup).into_iter().chain(others).chain(steers).collect()
}

pub(crate) fn staged_edits() -> StageEdits {
    StageEdits { change: u128::MAX - 1, part: 300, edits: vec![Edit::PauseAll] }
}

pub(super) fn proposals() -> Vec<Proposal> {
    let steps = [
        Step::Hold(Some(WallTime::from_ms(5))),
        Step::Open { threshold: u64::MAX - 1, named: vec![uid(1)], size: 70_000, frequent_reporters: vec![uid(2)] },
        Step::Replace(vec![uid(1), uid(2)]),
        Step::Soak,
        Step::Suspend,
        Step::Pass,
        Step::Settle,
        Step::MarkFailed(vec![uid(3)]),
        Step::Stop { gate: Gate::Disconnected, agents: 300 },
        Step::End,
        Step::Halt { gate: Gate::Disconnected, agents: 300, reason: "evicted".into(), may_roll_back: true },
        Step::AskToRestart("stuck".into()),
        Step::StopTeam(stopped_team()),
        Step::Continue,
        Step::Revert(vec![LosingAgent {
            uid: uid(1),
            offered_at: FleetTime::from_ms(4),
            loss: measured_loss(),
            is_guest: true,
        }]),
        Step::NoteOutcomes(vec![
            (uid(1), RevertOutcome::Recovered),
            (uid(2), RevertOutcome::Persisted),
            (uid(3), RevertOutcome::Unknown),
        ]),
        Step::OfferAgain(vec![uid(2)]),
        Step::ResumeOffers(Some("shop".into())),
        Step::RefuseTarget(RefusedTarget { spec: spec(1).id, cause: RefusalCause::Policy("tls".into()) }),
    ];
    let idle = RolloutMove {
        rollout: ROLLOUT,
        resource_version: 301,
        failures_seen: 302,
        progress: Progress::default(),
        step: None,
    };
    let moves = steps.map(|step| RolloutMove { step: Some(step), ..idle.clone() });
    let census = RolloutMove { progress: progress(Some(Obstacle::NoAgent)), ..idle };
    let change = Change {
        basis: Some(300),
        staged: Some((u128::MAX - 1, 2)),
        edits: Vec::new(),
        skip_plan: Some("outage".into()),
        replaces: vec![ROLLOUT],
        expected_drop: Some(ExpectedDrop { traces: 1, metrics: 2, logs: 100 }),
        cluster: Some("us".into()),
        keeps_destinations: vec!["edge".into()],
        skip_approval: Some("fire".into()),
        is_from_apply: false,
        is_one_way: true,
    };
    let rules = RolloutRules { block_after_failures: 1_000, confirm_timeout_ms: u64::MAX };
    let mut samples = vec![change.into(), staged_edits().into(), PutRolloutRules { rules }.into()];
    let ended = vec![EndedPart { group: "edge".into(), part: temporary_part(), failure: Some("no".into()) }];
    samples.push(MoveOverlays { ended, agents: vec![uid(1)] }.into());
    samples.extend(edits().into_iter().map(Proposal::from));
    samples.extend([vec![census], moves.into()].map(|moves| MoveRollouts { moves }.into()));
    samples
}
