//! Applies random actions of operators and behaviors of agents, while the referee watches. At the end, every group must
//! complete the rollout of a good release.
#![expect(clippy::wildcard_enum_match_arm, reason = "an action is either a change, or handled by `perform`")]

use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Change, DeleteConfiguration, PutGroup};
use ampora_fleet::records::Stage;
use ampora_test_pipelines::{Edit as Edited, Outage};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use proptest::{collection, option, sample};

use super::agent::Files;
use super::operator::Put;
use super::referee::COMPLETED;
use super::world::VERSIONS;
use super::*;
use crate::impact::Impact;

const GROUPS: &[&str] = &["a", "b", "c"];
const SELECTORS: &[&str] = &["env=a", "env=b", "env=a,canary=yes", "canary=yes", "*"];
const LABELS: &[&str] = &["env=a", "env=a", "env=a,canary=yes", "env=b", "env=b,canary=yes"];

/// The version for the end, which is not used before.
const GOOD: u8 = VERSIONS;

/// The version whose data the backend rejects.
const LOSES_DATA: u8 = 3;

#[derive(Clone, Copy, Debug)]
enum Plan {
    SlowStart,
    AllAtOnce,
    Percentages,
    Canaries,
    Approval,
    Scheduled,
}

#[derive(Clone, Copy, Debug)]
struct Declaration {
    group: &'static str,
    selector: &'static str,
    priority: i32,
    version: u8,
    plan: Plan,
}

/// An agent is given as a number, which is reduced to the index of one that has not left for good.
#[derive(Clone, Debug)]
enum Action {
    Assign(&'static str, u8),
    Unassign(&'static str),
    Hurry(&'static str, u8),
    Start {
        group: &'static str,
        version: u8,
        plan: Plan,
        replaces: bool,
    },
    SetVariable(&'static str, u8),
    Select(&'static str, &'static str),
    Apply {
        groups: Vec<Declaration>,
        prunes: bool,
    },
    Rename {
        from: &'static str,
        to: &'static str,
        version: Option<u8>,
    },
    Split {
        from: &'static str,
        to: &'static str,
        version: u8,
    },
    Delete(&'static str),
    DeleteVersion(u8),
    RollBackGroup(&'static str, Option<u8>),
    Retry(&'static str),
    Steer(&'static str, RolloutCommand),
    PauseAll,
    BackUp,
    Restore,
    KillNode,
    Join(Kind, &'static str),
    Leave(usize, ReleaseReason),
    Reconnect(usize),
    FallSilent(usize),
    Sicken(usize, bool),
    Relabel(usize, &'static str),
    Lag(usize, u64),
    /// The backend fails for all agents, or works again.
    Outage(Option<Outage>),
    LocalOutage(usize, Option<Outage>),
}

#[derive(Clone, Debug)]
struct Case {
    agents: Vec<(Kind, &'static str)>,
    /// Each action with the seconds that pass after it.
    actions: Vec<(Action, u64)>,
    last_plan: Plan,
    /// Whether the agents have collectors, and all groups have flow.
    has_flow: bool,
}

fn kind() -> impl Strategy<Value = Kind> {
    use Kind::*;
    sample::select(&[Supervisor, Supervisor, Supervisor, Supervisor, Pod, WithoutHealth, WithoutStatus][..])
}

fn operator_action() -> impl Strategy<Value = Action> {
    use {Plan::*, RolloutCommand::*};
    let (group, version) = (|| sample::select(&["a", "a", "a", "b", "b", "c"][..]), || 1..GOOD);
    let plan = || sample::select(&[SlowStart, AllAtOnce, Percentages, Canaries, Approval, Scheduled][..]);
    let declaration = (group(), sample::select(SELECTORS), 0..3, version(), plan()).prop_map(
        |(group, selector, priority, version, plan)| Declaration { group, selector, priority, version, plan },
    );
    let command = sample::select(&[Pause, Resume, Resume, RollBack, Promote { stage_index: None }, Cancel][..]);
    prop_oneof![
        6 => (group(), version()).prop_map(|(group, version)| Action::Assign(group, version)),
        1 => group().prop_map(Action::Unassign),
        1 => (group(), version()).prop_map(|(group, version)| Action::Hurry(group, version)),
        5 => (group(), version(), plan(), any::<bool>())
            .prop_map(|(group, version, plan, replaces)| Action::Start { group, version, plan, replaces }),
        2 => (group(), 1..3_u8).prop_map(|(group, value)| Action::SetVariable(group, value)),
        2 => (group(), sample::select(SELECTORS)).prop_map(|(group, selector)| Action::Select(group, selector)),
        3 => (collection::vec(declaration, 1..4), any::<bool>())
            .prop_map(|(groups, prunes)| Action::Apply { groups, prunes }),
        3 => (group(), sample::select(GROUPS), option::of(version()))
            .prop_map(|(from, to, version)| Action::Rename { from, to, version }),
        2 => (group(), sample::select(GROUPS), version())
            .prop_map(|(from, to, version)| Action::Split { from, to, version }),
        1 => group().prop_map(Action::Delete),
        1 => version().prop_map(Action::DeleteVersion),
        2 => (group(), option::of(version())).prop_map(|(group, to)| Action::RollBackGroup(group, to)),
        2 => group().prop_map(Action::Retry),
        5 => (group(), command).prop_map(|(group, command)| Action::Steer(group, command)),
        4 => sample::select(vec![Action::PauseAll, Action::BackUp, Action::Restore, Action::KillNode]),
    ]
}

fn agent_action() -> impl Strategy<Value = Action> {
    let (agent, labels) = (|| 0..12_usize, || sample::select(LABELS));
    let reason = sample::select(&[ReleaseReason::Goodbye, ReleaseReason::Lost][..]);
    prop_oneof![
        1 => (kind(), labels()).prop_map(|(kind, labels)| Action::Join(kind, labels)),
        3 => (agent(), reason).prop_map(|(agent, reason)| Action::Leave(agent, reason)),
        3 => agent().prop_map(Action::Reconnect),
        1 => agent().prop_map(Action::FallSilent),
        2 => (agent(), any::<bool>()).prop_map(|(agent, is_sick)| Action::Sicken(agent, is_sick)),
        2 => (agent(), labels()).prop_map(|(agent, labels)| Action::Relabel(agent, labels)),
        2 => (agent(), 0..4_u64).prop_map(|(agent, seconds)| Action::Lag(agent, seconds)),
    ]
}

fn backend_action() -> impl Strategy<Value = Action> {
    let outage = || option::of(sample::select(&[Outage::Rejecting, Outage::Unreachable][..]));
    prop_oneof![
        outage().prop_map(Action::Outage),
        (0..12_usize, outage()).prop_map(|(agent, outage)| Action::LocalOutage(agent, outage)),
    ]
}

fn case() -> impl Strategy<Value = Case> {
    case_of(prop_oneof![2 => operator_action(), 1 => agent_action()], false)
}

fn case_with_flow() -> impl Strategy<Value = Case> {
    case_of(prop_oneof![12 => operator_action(), 6 => agent_action(), 1 => backend_action()], true)
}

fn case_of(action: impl Strategy<Value = Action>, has_flow: bool) -> impl Strategy<Value = Case> {
    let pause = sample::select(&[0, 1, 2, 5, 10, 40, 70][..]);
    let last_plan = sample::select(&[Plan::SlowStart, Plan::AllAtOnce, Plan::Percentages][..]);
    (collection::vec((kind(), sample::select(LABELS)), 1..9), collection::vec((action, pause), 0..30), last_plan)
        .prop_map(move |(agents, actions, last_plan)| Case { agents, actions, last_plan, has_flow })
}

impl Plan {
    fn staged(self) -> Option<StagedPlan> {
        let approval = Stage { is_manual: true, ..percent(50, 5) };
        match self {
            Self::SlowStart | Self::AllAtOnce => None,
            Self::Percentages => Some(plan([percent(1, 60), percent(50, 10), percent(100, 0)])),
            Self::Canaries | Self::Scheduled => Some(canaries_first(40)),
            Self::Approval => Some(StagedPlan { on_gate: GateAction::Pause, ..plan([approval, percent(100, 0)]) }),
        }
    }

    /// Makes this the plan of the group.
    fn stand(self, put: Put) -> Put {
        let plan_preset = if matches!(self, Self::AllAtOnce) { PlanPreset::AllAtOnce } else { PlanPreset::SlowStart };
        Put(PutGroup { plan: Some(self.staged().map(Into::into)), ..put.plan_preset(plan_preset).0 })
    }
}

/// Returns the change that an action of an operator asks for, if it applies to the groups that exist.
fn change_for(world: &World, action: &Action) -> Option<Change> {
    let fleet = &world.fleet;
    let mut change = Change::default();
    change.edits = match *action {
        Action::Assign(group, version) => vec![put(group).version(version).into()],
        Action::Unassign(group) => vec![put(group).unassigned().into()],
        Action::Hurry(group, version) => {
            change.skip_plan = Some("an incident".into());
            vec![put(group).version(version).into()]
        }
        Action::Start { group, version, plan, replaces } => {
            let start_at = matches!(plan, Plan::Scheduled).then(|| world.wall_time_in(30));
            change.replaces.extend(fleet.open_rollout(group).filter(|_| replaces).map(|open| open.id));
            vec![put(group).version(version).start(plan.staged().map(|it| StagedPlan { start_at, ..it })).into()]
        }
        Action::SetVariable(group, value) => vec![put(group).gateway(value).into()],
        Action::Select(group, selector) => vec![put(group).selector(selector).into()],
        Action::Apply { ref groups, prunes } => {
            let declared = |name: &str| groups.iter().find(|it| it.group == name);
            let edits = GROUPS.iter().filter_map(|name| match declared(name) {
                Some(it) => Some(
                    it.plan.stand(put(name).selector(it.selector).priority(it.priority).version(it.version)).into(),
                ),
                None => (prunes && fleet.group(name).is_some()).then(|| delete(name)),
            });
            edits.collect()
        }
        Action::Rename { from, to, version } => {
            let old = fleet.group(from).filter(|_| fleet.group(to).is_none())?;
            let version = version.or(old.assigned.as_ref().map(|it| Files::of(it.hash).version))?;
            let (selector, variables) = (Some(old.selector.clone()), Some(old.variables.clone()));
            let new = PutGroup { selector, variables, ..put(to).priority(old.priority).version(version).0 };
            vec![Edit::PutGroup(new), delete(from)]
        }
        Action::Split { from, to, version } => {
            vec![put(to).selector("canary=yes").priority(fleet.group(from)?.priority + 1).version(version).into()]
        }
        Action::Delete(group) => vec![delete(group)],
        Action::RollBackGroup(group, to) => vec![roll_back(group, to)],
        Action::Retry(group) => vec![retry(group)],
        Action::Steer(group, command) => vec![Edit::Steer { rollout: fleet.open_rollout(group)?.id, command }],
        Action::PauseAll => vec![Edit::PauseAll],
        _ => return None,
    };
    Some(change)
}

/// Makes a change. If the agents have collectors, every group that it puts gets flow.
fn make(world: &mut World, mut change: Change) -> Result<Impact, Rejection> {
    for edit in &mut change.edits {
        if let Edit::PutGroup(put) = edit
            && world.has_collectors
        {
            put.flow = Some(true);
        }
    }
    world.change(change)
}

/// Returns the agents that have not left for good.
fn living(world: &World) -> Vec<usize> {
    let lives = |index: &usize| world.agents[*index].kind != Kind::Pod || world.agents[*index].leaves_at.is_some();
    (0..world.agents.len()).filter(lives).collect()
}

fn perform(world: &mut World, backup: &mut World, action: &Action) {
    let living = living(world);
    let pick = |number: usize| living[number % living.len()];
    world.referee.note(world.now, format_args!("{action:?}"));
    match *action {
        Action::DeleteVersion(version) => {
            drop(world.commit(DeleteConfiguration { name: format!("v{version}").into() }))
        }
        Action::BackUp => *backup = world.clone(),
        Action::Restore => world.restore(backup),
        Action::KillNode => {
            let connected = world.restart_node();
            world.run(3);
            world.connect(connected.into_iter().filter(|index| living.contains(index)).collect::<Vec<_>>());
        }
        Action::Join(kind, labels) => drop(world.join(1, kind, labels)),
        Action::Leave(agent, reason) => world.disconnect([pick(agent)], reason),
        Action::Reconnect(agent) => world.connect([pick(agent)]),
        Action::FallSilent(agent) => world.fall_silent([pick(agent)]),
        Action::Sicken(agent, is_sick) => world.set_sick([pick(agent)], is_sick),
        Action::Relabel(agent, labels) if world.agents[pick(agent)].is_present() => world.relabel(pick(agent), labels),
        Action::Lag(agent, seconds) => world.agents[pick(agent)].lag = seconds,
        Action::Outage(outage) => world.traffic.outage = outage,
        Action::LocalOutage(agent, outage) => world.collector(pick(agent)).outage = outage,
        _ => drop(change_for(world, action).map(|change| make(world, change))),
    }
}

/// Gives every group with members a good release.
fn complete(world: &mut World, plan: Plan) {
    let group_of =
        |world: &World, index: usize| world.fleet.group_of(world.fleet.agent(world.agents[index].uid)?).cloned();
    let mut groups: Vec<_> =
        living(world).into_iter().filter_map(|it| Some(group_of(world, it)?.name.clone())).collect();
    groups.sort();
    groups.dedup();
    let edits = groups.iter().map(|name| plan.stand(put(name).version(GOOD)).into()).collect();
    let replaces = world.fleet.open_rollouts().map(|open| open.id).collect();
    make(world, Change { edits, replaces, ..Change::default() }).unwrap();
    // Each of up to four stages may wait 130 s for its data.
    let seconds_max = 300 + if world.has_collectors { 4 * 130 } else { 0 };
    world.run_until(seconds_max, COMPLETED, |world| {
        let has_it = |index: usize| world.agents[index].files().is_some_and(|files| files.version == GOOD);
        groups.iter().all(|name| world.rollout(name).state == RolloutState::Succeeded)
            && living(world).into_iter().all(|index| has_it(index) || group_of(world, index).is_none())
    });
}

fn play(case: &Case) {
    let mut world = World::new();
    world.has_collectors = case.has_flow;
    world.traffic.edits.insert(LOSES_DATA, Edited::Rejected);
    if !case.actions.iter().any(|(action, _)| matches!(action, Action::Outage(_) | Action::LocalOutage(..))) {
        world.referee.harmless_versions = (1..=GOOD).filter(|version| *version != LOSES_DATA).collect();
    }
    world.spoil(4, Flaw::Rejected);
    world.spoil(5, Flaw::CrashLoop);
    for (kind, labels) in &case.agents {
        world.join(1, *kind, labels);
    }
    let all = 0..case.agents.len();
    world.spoil_on(all.clone().step_by(2), 6, Flaw::UnhealthyFrom(8));
    world.spoil_on(all.clone().step_by(3), 7, Flaw::Rejected);
    world.spoil_on(all.skip(1).step_by(3), 7, Flaw::Hangs);
    let edits = vec![put("a").selector("env=a").version(1).into(), put("b").selector("env=b").version(2).into()];
    make(&mut world, Change { edits, ..Change::default() }).unwrap();
    world.run(20);
    let mut backup = world.clone();
    for (action, seconds) in &case.actions {
        perform(&mut world, &mut backup, action);
        world.run(*seconds);
    }
    world.referee.note(world.now, "the troubles end");
    world.set_sick(living(&world), false);
    world.traffic.outage = None;
    for collector in world.agents.iter_mut().filter_map(|agent| agent.collector.as_mut()) {
        collector.outage = None;
    }
    world.connect(living(&world));
    world.run(10);
    // A restore leaves agents with whatever they run.
    let is_restored = case.actions.iter().any(|(action, _)| matches!(action, Action::Restore));
    if !is_restored {
        world.referee.check_results(&world.fleet, &world.agents);
    }
    // The gates need a past to tell the short lives of pods from evictions. It must outweigh what a restore has lost.
    let past = 200 + if is_restored { world.now } else { 0 };
    world.run(if world.agents.iter().any(|agent| agent.kind == Kind::Pod) { past } else { 0 });
    complete(&mut world, case.last_plan);
}

fn config(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn random_changes_keep_every_promise(case in case()) {
        play(&case);
    }

    #[test]
    fn random_changes_with_flow_keep_every_promise(case in case_with_flow()) {
        play(&case);
    }
}

#[test]
fn a_return_that_is_logged_after_the_next_offer_leaves_the_rollback_target_as_it_was() {
    let agents = ["env=a", "env=a,canary=yes", "env=a", "env=a"].map(|labels| (Kind::Supervisor, labels)).into();
    let actions = vec![
        (Action::SetVariable("a", 1), 10),
        (Action::Assign("a", 5), 0),
        (Action::RollBackGroup("a", None), 0),
        (Action::Split { from: "a", to: "b", version: 1 }, 0),
        (Action::Relabel(3, "env=a,canary=yes"), 0),
        (Action::Lag(1, 2), 0),
        (Action::Start { group: "b", version: 1, plan: Plan::Scheduled, replaces: true }, 40),
        (Action::Assign("b", 4), 5),
    ];
    play(&Case { agents, actions, last_plan: Plan::SlowStart, has_flow: false });
}

#[test]
fn an_agent_that_fails_just_before_its_revert_is_not_reverted() {
    let mut agents =
        vec![(Kind::Supervisor, "env=a"), (Kind::Supervisor, "env=a,canary=yes"), (Kind::Supervisor, "env=a")];
    agents.extend([Kind::Pod, Kind::WithoutHealth].map(|kind| (kind, "env=a,canary=yes")));
    let declare = |group, selector, priority, version, plan| Declaration { group, selector, priority, version, plan };
    let first = vec![
        declare("a", "env=a", 2, 4, Plan::AllAtOnce),
        declare("c", "env=a", 1, 4, Plan::Scheduled),
        declare("b", "env=b", 0, 4, Plan::Scheduled),
    ];
    let second =
        vec![declare("a", "canary=yes", 1, 2, Plan::Canaries), declare("b", "env=a,canary=yes", 1, 4, Plan::Approval)];
    let actions = vec![
        (Action::LocalOutage(1, Some(Outage::Rejecting)), 10),
        (Action::Apply { groups: first, prunes: false }, 0),
        (Action::Apply { groups: second, prunes: false }, 40),
        (Action::Assign("a", 5), 70),
    ];
    play(&Case { agents, actions, last_plan: Plan::AllAtOnce, has_flow: true });
}

#[test]
fn an_agent_without_status_returns_to_the_settled_revision_although_that_offer_was_logged_late() {
    let declare = |group, selector, version| Action::Apply {
        groups: vec![Declaration { group, selector, priority: 0, version, plan: Plan::SlowStart }],
        prunes: true,
    };
    let agents = ["env=b,canary=yes", "env=a", "env=a"].map(|labels| (Kind::Supervisor, labels)).into();
    let first = Declaration { group: "a", selector: "env=b", priority: 0, version: 4, plan: Plan::Percentages };
    let actions = vec![
        (Action::Apply { groups: vec![first], prunes: false }, 3),
        (Action::Start { group: "a", version: 1, plan: Plan::SlowStart, replaces: false }, 1),
        (Action::Join(Kind::WithoutStatus, "env=b"), 0),
        (Action::Lag(3, 3), 0),
        (declare("a", "*", 6), 1),
        (declare("b", "env=a,canary=yes", 1), 1),
    ];
    play(&Case { agents, actions, last_plan: Plan::SlowStart, has_flow: false });
}

#[test]
fn an_agent_that_has_missed_a_rollback_returns_even_if_it_has_only_failed_with_the_old_revision() {
    use Kind::{Supervisor, WithoutStatus};
    let agents = [WithoutStatus, Supervisor, Supervisor, WithoutStatus].map(|kind| (kind, "env=a")).into();
    let actions = vec![
        (Action::RollBackGroup("a", Some(4)), 80),
        (Action::Start { group: "a", version: 1, plan: Plan::Percentages, replaces: false }, 0),
        (Action::SetVariable("a", 2), 0),
        (Action::Assign("a", 7), 2),
        (Action::Leave(1, ReleaseReason::Goodbye), 0),
        (Action::RollBackGroup("a", None), 1),
    ];
    play(&Case { agents, actions, last_plan: Plan::SlowStart, has_flow: true });
}

#[test]
fn a_pod_that_arrives_while_a_blocked_revision_is_assigned_takes_part_in_a_late_rollback() {
    use Kind::{Pod, Supervisor, WithoutHealth};
    let plain = "env=a";
    let canary = "env=a,canary=yes";
    let mut agents = vec![(WithoutHealth, canary), (Supervisor, plain), (Supervisor, plain), (Supervisor, canary)];
    agents.extend([(Supervisor, "env=b,canary=yes"), (Pod, canary), (Supervisor, canary), (Supervisor, plain)]);
    let again = Declaration { group: "a", selector: canary, priority: 0, version: 6, plan: Plan::SlowStart };
    let actions = vec![
        (Action::Retry("c"), 70),
        (Action::Split { from: "a", to: "a", version: 4 }, 70),
        (Action::RollBackGroup("a", None), 40),
        (Action::Hurry("b", 1), 40),
        (Action::Assign("a", 6), 10),
        (Action::Assign("a", 4), 40),
        (Action::Reconnect(0), 70),
        (Action::Apply { groups: vec![again], prunes: false }, 0),
    ];
    play(&Case { agents, actions, last_plan: Plan::SlowStart, has_flow: false });
}

/// A mutant affects every test in the process, so `make nightly` runs this module alone.
#[cfg(feature = "mutants")]
mod mutants {
    use ampora_fleet::mutants::{self, Mutant};
    use proptest::strategy::ValueTree;

    use super::*;
    use crate::tests::referee::{ANNOUNCED, BLOCKED, PLANNED, PROVEN, RESTORED};

    #[test]
    fn every_mutant_breaks_its_promise() {
        for (mutant, rule) in [
            (Mutant::MovesNotAnnounced, ANNOUNCED),
            (Mutant::NewcomersAdmitted, PLANNED),
            (Mutant::EvidenceIgnored, PROVEN),
            (Mutant::BlockLeftBehind, BLOCKED),
            (Mutant::RollbackEndsEarly, RESTORED),
            (Mutant::CanariesNotReplaced, COMPLETED),
        ] {
            mutants::activate(mutant);
            let mut runner = proptest::test_runner::TestRunner::new(config(0));
            let is_caught = (0..1_000).any(|_| {
                let case = case().new_tree(&mut runner).unwrap().current();
                let panic = std::panic::catch_unwind(|| play(&case)).err();
                panic.is_some_and(|panic| panic.downcast_ref::<String>().is_some_and(|message| message.contains(rule)))
            });
            assert!(is_caught, "{mutant} must break the rule that {rule}");
        }
    }
}
