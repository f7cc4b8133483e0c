//! Generates changes of groups, and steps of rollouts.
//!
//! The large strategies are boxed, because their nested values would overflow the stack of a test.

use ampora_flow::{Cause, Loss, MeasuredLoss, Signal};
use ampora_ids::ChangeRequestId;

use super::*;
use crate::proposal::{
    Answer, Arrival, Change, DecideRequest, DeleteConfiguration, EndedPart, LosingAgent, MoveOverlays, MoveRollouts,
    PutRolloutRules, Rendered, RequestChange, RolloutCommand, RolloutMove, StageEdits, Start, Step,
};
use crate::records::{
    Approval, ChangeSummary, ExpectedDrop, Gate, GateAction, LabelUse, LayerSource, Part, PersonName, Progress,
    RefusalCause, RefusedTarget, RevertOutcome, RolloutRules, StagedPlan, StoppedTeam, TemporaryPart, Variables,
};
use crate::state::tests::changes::canary_plan;

pub(super) fn name() -> impl Strategy<Value = Arc<str>> {
    prop_oneof![4 => Just(Arc::from("a")), 2 => Just(Arc::from("b")), 1 => text()]
}

fn variables() -> impl Strategy<Value = Variables> {
    prop::collection::btree_map(text(), text(), 0..2)
}

fn source() -> impl Strategy<Value = LayerSource> {
    let label = (prop::sample::select(vec!["env", "a"]), any::<bool>())
        .prop_map(|(key, has_default)| LabelUse { key: key.into(), has_default });
    (config_hash(), config_hash(), option::weighted(0.3, label)).prop_map(|(template, hash, label)| LayerSource {
        secrets: Default::default(),
        rules: Default::default(),
        counts_volume: false,
        collector: None,
        template,
        hash,
        labels: Vec::from_iter(label),
    })
}

fn part() -> impl Strategy<Value = Part> {
    (name(), 1..4_u32, source(), option::of(any_selector()), any::<bool>())
        .prop_map(|(configuration, version, source, selector, overrides)| Part {
            configuration,
            version,
            source,
            selector,
            overrides,
        })
        .boxed()
}

fn temporary_part() -> impl Strategy<Value = Arc<TemporaryPart>> {
    (part(), variables(), number().prop_map(WallTime::from_ms))
        .prop_map(|(part, variables, until)| Arc::new(TemporaryPart { part, variables, until }))
}

fn assign() -> impl Strategy<Value = Assign> {
    let rendered = (source(), vec(part(), 0..3), variables())
        .prop_map(|(base, parts, variables)| Box::new(Rendered { base, parts, variables }));
    prop_oneof![
        2 => Just(Assign::Keep),
        1 => Just(Assign::Nothing),
        1 => (0..4_u32).prop_map(Assign::Revision),
        5 => (name(), option::of(1..4_u32), option::weighted(0.4, rendered))
            .prop_map(|(configuration, version, rendered)| Assign::Version { configuration, version, rendered }),
    ]
    .boxed()
}

fn plan() -> impl Strategy<Value = Option<Arc<StagedPlan>>> {
    let plans = [canary_plan(GateAction::RollBack), canary_plan(GateAction::Pause)];
    let scheduled = Arc::new(StagedPlan { start_at: Some(WallTime::from_ms(9)), ..(*plans[0]).clone() });
    option::of(prop::sample::select([&plans[..], &[scheduled, Arc::default()]].concat()))
}

fn resource_version() -> impl Strategy<Value = Option<ExpectedResourceVersion>> {
    option::weighted(0.1, number().prop_map(expected_resource_version))
}

fn put_group() -> impl Strategy<Value = PutGroup> {
    let plan_preset = option::of(prop::sample::select(vec![PlanPreset::SlowStart, PlanPreset::AllAtOnce]));
    let start = option::weighted(0.2, plan().prop_map(|plan| Start { plan }));
    let members = (option::weighted(0.8, any_selector()), option::of(any::<i32>()));
    let files = (assign(), option::weighted(0.3, vec(temporary_part(), 0..3)));
    (
        name(),
        resource_version(),
        members,
        plan_preset,
        option::weighted(0.2, plan()),
        option::of(variables()),
        files,
        start,
    )
        .prop_map(
            |(
                name,
                resource_version,
                (selector, priority),
                plan_preset,
                plan,
                variables,
                (assign, temporary),
                start,
            )| {
                PutGroup {
                    name,
                    resource_version,
                    selector,
                    priority,
                    plan_preset,
                    plan,
                    variables,
                    assign,
                    start,
                    flow: priority.map(|priority| priority % 2 != 0),
                    addresses: None,
                    temporary,
                    team: None,
                    admitted_teams: None,
                    approval: None,
                    volume: None,
                    samples: None,
                    silence_after_seconds: None,
                    collector: None,
                    revision_options: None,
                }
            },
        )
        .boxed()
}

fn edit() -> impl Strategy<Value = Edit> {
    use RolloutCommand::{Cancel, Pause, Promote, Resume, RollBack};
    let command = prop::sample::select(vec![Pause, Resume, RollBack, Cancel, Promote { stage_index: None }]);
    let arrival = (name(), name(), any::<bool>()).prop_map(|(group, source, is_only)| Arrival {
        group,
        sources: vec![Arc::clone(&source)],
        only_source: is_only.then_some(source),
        specs: vec![None],
    });
    prop_oneof![
        8 => put_group().prop_map(Edit::PutGroup),
        1 => (name(), resource_version())
            .prop_map(|(name, resource_version)| Edit::DeleteGroup { name, resource_version }),
        2 => (name(), resource_version(), option::of(assign()))
            .prop_map(|(name, resource_version, to)| Edit::RollBackGroup { name, resource_version, to }),
        2 => (name(), resource_version())
            .prop_map(|(name, resource_version)| Edit::RetryGroup { name, resource_version }),
        3 => (number(), command).prop_map(|(id, command)| Edit::Steer { rollout: RolloutId(id), command }),
        1 => Just(Edit::PauseAll),
        2 => (name(), any::<[Option<bool>; 2]>()).prop_map(|(name, [volume, samples])| {
            Edit::PutGroup(PutGroup { name, volume, samples, ..PutGroup::default() })
        }),
        1 => (name(), any::<u32>()).prop_map(|(name, seconds)| {
            Edit::PutGroup(PutGroup { name, silence_after_seconds: Some(seconds), ..PutGroup::default() })
        }),
        1 => text().prop_map(|comment| Edit::Explain(crate::records::Explanation { comment, commit: None })),
        1 => super::policies::declaration(),
        2 => (name(), super::packages::collector()).prop_map(|(name, collector)| {
            Edit::PutGroup(PutGroup { name, collector: Some(collector), ..PutGroup::default() })
        }),
        1 => vec((name(), text()), 0..3).prop_map(Edit::NoteViolations),
        2 => arrival.prop_map(Edit::Arrive),
    ]
    .boxed()
}

/// Generates changes, their staged parts, and deletions of configurations.
pub(in crate::state::tests) fn changes() -> impl Strategy<Value = Proposal> {
    let edits = || prop_oneof![2 => vec(edit(), 1), 1 => vec(edit(), 0..4)];
    let staged = option::weighted(0.1, (0..2_u128, 0..3_u16));
    let replaces = vec(number().prop_map(RolloutId), 0..2);
    let drop = option::weighted(0.1, any::<u8>().prop_map(|logs| ExpectedDrop { logs, ..ExpectedDrop::default() }));
    let (skip_plan, cluster) = (option::weighted(0.1, text()), option::weighted(0.02, text()));
    prop_oneof![
        12 => (option::weighted(0.1, number()), staged, edits(), skip_plan, replaces, drop, cluster).prop_map(
            |(basis, staged, edits, skip_plan, replaces, expected_drop, cluster)| {
                Change { basis, staged, edits, skip_plan, replaces, expected_drop, cluster, ..Change::default() }.into()
            }
        ),
        1 => (0..2_u128, 0..2_u16, edits()).prop_map(|(change, part, edits)| StageEdits { change, part, edits }.into()),
        1 => text().prop_map(|name| DeleteConfiguration { name }.into()),
    ]
    .boxed()
}

/// Generates changes that set a group's approval, also with `skip_approval`, and requests of changes with their answers.
pub(in crate::state::tests) fn approvals() -> impl Strategy<Value = Proposal> {
    let set_approval = || {
        let approval = prop::sample::select(vec![Approval::None, Approval::Destinations, Approval::Always]);
        (name(), approval).prop_map(|(name, approval)| {
            Edit::PutGroup(PutGroup { name, approval: Some(approval), ..PutGroup::default() })
        })
    };
    let person = || "[ab]".prop_map(|name| PersonName::parse(&name).unwrap());
    let answer =
        prop_oneof![3 => person().prop_map(Answer::Approve), 1 => Just(Answer::Reject), 1 => Just(Answer::Withdraw)];
    let edits = vec(prop_oneof![3 => edit(), 1 => set_approval()], 1..3);
    prop_oneof![
        2 => (set_approval(), option::weighted(0.2, text()))
            .prop_map(|(edit, skip_approval)| Change { skip_approval, ..edit.into() }.into()),
        4 => (edits, option::of(person()), text()).prop_map(|(edits, person, comment)| {
            let change = Change { edits, ..Change::default() };
            let summary = ChangeSummary { fingerprint: change.fingerprint(None), comment, ..ChangeSummary::default() };
            RequestChange { change, summary, person, token: "a".into() }.into()
        }),
        3 => (number().prop_map(ChangeRequestId), answer, text())
            .prop_map(|(id, answer, comment)| DecideRequest { id, answer, comment }.into()),
    ]
    .boxed()
}

/// Generates reports of the agents 0 to 2: offers, their results, health and labels.
pub(in crate::state::tests) fn reports() -> impl Strategy<Value = Proposal> {
    let one = (0..3_u64, update(), any::<bool>()).prop_map(|(n, update, keeps_labels)| {
        let description = update.description.filter(|_| !keeps_labels);
        report(n, AgentUpdate { description, capabilities: None, components_hash: None, packages: None, ..update })
    });
    vec(one, 1..4).prop_map(|ops| batch(NODE, Epoch(1), 0, ops)).boxed()
}

/// Generates the steps that revert the agents 0 to 2, note the outcomes, and offer them the revision again.
fn revert_step() -> impl Strategy<Value = Step> {
    let member = || (0..3_u64).prop_map(uid);
    let losing = (member(), number(), option::of(text())).prop_map(|(uid, offered_at, component)| {
        let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component, destination: None };
        let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
        LosingAgent { uid, offered_at: ampora_time::FleetTime::from_ms(offered_at), loss, is_guest: false }
    });
    let outcome =
        prop::sample::select(vec![RevertOutcome::Recovered, RevertOutcome::Persisted, RevertOutcome::Unknown]);
    prop_oneof![
        2 => vec(losing, 0..4).prop_map(Step::Revert),
        1 => vec((member(), outcome), 0..4).prop_map(Step::NoteOutcomes),
        1 => vec(member(), 0..4).prop_map(Step::OfferAgain),
        1 => name().prop_map(|policy| {
            let spec = ampora_ids::RevisionSpecId([0; 16]);
            Step::RefuseTarget(RefusedTarget { spec, cause: RefusalCause::Policy(policy) })
        }),
    ]
    .boxed()
}

/// Generates the proposals with which nodes drive rollouts and temporary parts.
pub(in crate::state::tests) fn rollouts() -> impl Strategy<Value = Proposal> {
    let agents = || vec(agent(), 0..4);
    let step = prop_oneof![
        1 => option::of(number().prop_map(WallTime::from_ms)).prop_map(Step::Hold),
        3 => (any::<u64>(), agents(), any::<u32>(), agents()).prop_map(|(threshold, named, size, frequent_reporters)| {
            Step::Open { threshold, named, size, frequent_reporters }
        }),
        4 => revert_step(),
        1 => agents().prop_map(Step::Replace),
        1 => agents().prop_map(Step::MarkFailed),
        2 => (prop::sample::select(&Gate::ALL[..]), any::<u32>()).prop_map(|(gate, agents)| Step::Stop { gate, agents }),
        1 => (prop::sample::select(&Gate::ALL[..]), text(), any::<bool>())
            .prop_map(|(gate, reason, may_roll_back)| Step::Halt { gate, agents: 1, reason, may_roll_back }),
        1 => text().prop_map(Step::AskToRestart),
        1 => option::of(name()).prop_map(Step::ResumeOffers),
        1 => (option::of(name()), text(), any::<bool>(), any::<u32>()).prop_map(|(team, reason, is_returned, at)| {
            let (spec, at) = (ampora_ids::RevisionSpecId([0; 16]), ampora_time::FleetTime::from_ms(at.into()));
            Step::StopTeam(StoppedTeam { team, spec, gate: None, reason, is_returned, at, kept: None })
        }),
        9 => prop::sample::select(vec![Step::Soak, Step::Suspend, Step::Pass, Step::Settle, Step::End, Step::Continue]),
    ];
    let one_move =
        (number(), number(), 0..2_u32, option::weighted(0.9, step)).prop_map(|(id, resource_version, count, step)| {
            let mut progress = Progress::default();
            (progress.counts.confirmed, progress.counts.stranded) = (count, count);
            RolloutMove { rollout: RolloutId(id), resource_version, failures_seen: 0, progress, step }
        });
    let ended = (name(), temporary_part(), option::of(text())).prop_map(|(group, part, failure)| EndedPart {
        group,
        part,
        failure,
    });
    prop_oneof![
        8 => vec(one_move, 1..3).prop_map(|moves| MoveRollouts { moves }.into()),
        3 => (vec(ended, 0..2), agents()).prop_map(|(ended, agents)| MoveOverlays { ended, agents }.into()),
        1 => (0..3_u32, number()).prop_map(|(block_after_failures, confirm_timeout_ms)| {
            PutRolloutRules { rules: RolloutRules { block_after_failures, confirm_timeout_ms } }.into()
        }),
    ]
    .boxed()
}
