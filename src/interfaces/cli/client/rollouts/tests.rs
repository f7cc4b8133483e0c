//! Tests of the output and the decisions of `ampora rollouts`.

use ampora_api_types::data_gate::{DataCheck, DataSide, DataVerdict, ExpectedDrop};
use ampora_api_types::flow::Signal;
use ampora_api_types::rollout_plans::{ChangeWindow, GateAction, StagePromotion, Weekday};
use ampora_api_types::rollout_steps::{
    RevertOutcomes, RolloutReverts, RolloutWait, RolloutWatch, StageChoice, StageOpening, WaitKind,
};
use ampora_api_types::rollouts::{
    GateValue, RolloutFailure, RolloutPlan, RolloutStage, StageGates, StageState, StoppedTeam,
};
use insta::assert_snapshot;
use uuid::Uuid;

use super::*;
use crate::client::flow::tests::signals;
use crate::client::testing::{A_MINUTE_AGO, rendered};

fn rollout() -> Rollout {
    let version = |version| groups::tests::version("edge", version);
    let examples = [1, 2].map(Uuid::from_u128).into();
    Rollout {
        applied_index: None,
        comment: Some("less noise".into()),
        data: None,
        expected_drop: None,
        renewed_secrets: Vec::new(),
        stopped_teams: Vec::new(),
        counts: RolloutCounts { agents: 10, up_to_date: 6, failed: 2, silent: 0, stranded: 0, unhealthy: 1 },
        effect: None,
        ended_at: None,
        failures: vec![RolloutFailure {
            agents: 2,
            examples,
            example_name: None,
            message: "no such exporter:\notlp/typo\n".to_owned(),
        }],
        from: Some(version(1)),
        group: "prod".into(),
        id: "42".to_owned(),
        plan: RolloutPlan::SlowStart,
        reason: Some("3 agents failed".to_owned()),
        pause_cause: None,
        waits_for_agent: false,
        waits_for: None,
        opened_stages: Vec::new(),
        reverts: None,
        watch: None,
        stages: Vec::new(),
        stage_index: None,
        gates: None,
        on_gate: None,
        one_way_reason: None,
        gate: None,
        window: None,
        start_at: None,
        started_at: A_MINUTE_AGO.to_owned(),
        started_by: "ada".into(),
        state: RolloutState::RollingBack,
        to: version(2),
        until: None,
        region: None,
    }
}

#[test]
fn details_include_the_errors_of_failed_agents() {
    assert_snapshot!(rendered(DETAILS, &rollout()));
}

#[test]
fn details_say_why_a_rollout_is_one_way() {
    let one_way_reason = Some("the change is declared one-way".to_owned());
    let text = rendered(DETAILS, &Rollout { one_way_reason, ..rollout() });
    assert!(text.contains("the change is declared one-way"), "{text}");
}

fn losing_check() -> DataCheck {
    let old = DataSide { agents: 4, active: 4, signals: signals(0.0), ..DataSide::default() };
    let examples = vec![Uuid::from_u128(1)];
    DataCheck {
        verdict: DataVerdict::Losing,
        text: "The new revision loses logs.".to_owned(),
        at: A_MINUTE_AGO.to_owned(),
        signal: Some(Signal::Logs),
        place: None,
        may_be_intended: true,
        new: DataSide {
            losing: 4,
            signals: signals(9_700.0),
            before: Some(old.signals),
            examples,
            example_name: Some("web-1".into()),
            ..old.clone()
        },
        old,
    }
}

#[test]
fn details_compare_the_data_of_both_versions() {
    let data = losing_check();
    let expected_drop = Some(ExpectedDrop { traces: Some(75), ..ExpectedDrop::default() });
    let counts = RolloutCounts { failed: 0, unhealthy: 0, ..rollout().counts };
    let rollout = Rollout { data: Some(data), expected_drop, counts, failures: Vec::new(), reason: None, ..rollout() };
    assert_snapshot!(rendered(DETAILS, &rollout));

    let stopped =
        Rollout { gate: Some(ampora_api_types::rollouts::Gate::Data), reason: Some("why".into()), ..rollout.clone() };
    assert!(data::lines(&stopped).contains(&("data", "losing".to_owned())));

    let hints =
        |state| data::hints(&Rollout { state, gate: Some(ampora_api_types::rollouts::Gate::Data), ..rollout.clone() });
    assert!(hints(RolloutState::Paused)[1].contains("groups put prod --expect-drop logs="));
    assert!(hints(RolloutState::RolledBack)[0].contains("rollouts retry prod --expect-drop logs="));

    let outage = rollout.data.clone().map(|it| DataCheck { old: DataSide::default(), may_be_intended: false, ..it });
    let gate = Some(ampora_api_types::rollouts::Gate::Data);
    let hints = data::hints(&Rollout { state: RolloutState::Paused, gate, data: outage, ..rollout });
    assert!(hints[0].ends_with("discards the queues in memory"), "{hints:?}");
}

/// Returns a rollout whose first stage is running.
fn staged() -> Rollout {
    let pending = RolloutStage {
        promotion: StagePromotion::Auto,
        name: None,
        percent: Some(100),
        selector: None,
        soak_seconds: 0,
        state: StageState::Pending,
        opened_at: None,
        closed_at: None,
        until: None,
        agents: 0,
        up_to_date: 0,
        failed: 0,
        unhealthy: 0,
        silent: 0,
        gates: None,
    };
    let gate = |count| GateValue { count, limit: 3 };
    let running = RolloutStage {
        name: Some("canary".into()),
        selector: Some("ring=0".into()),
        state: StageState::Running,
        agents: 10,
        up_to_date: 6,
        failed: 2,
        unhealthy: 1,
        gates: Some(StageGates { disconnected: gate(0), failed: gate(2), unhealthy: gate(1) }),
        ..pending.clone()
    };
    let window = ChangeWindow {
        days: vec![Weekday::Mon, Weekday::Sat],
        from: "22:00".to_owned(),
        time_zone: "Europe/Berlin".into(),
        to: "04:00".to_owned(),
    };
    Rollout {
        plan: RolloutPlan::Staged,
        stages: vec![running, pending],
        stage_index: Some(0),
        on_gate: Some(GateAction::Pause),
        window: Some(window),
        ..rollout()
    }
}

#[test]
fn details_include_the_window_the_gates_and_the_stages() {
    assert_snapshot!(rendered(DETAILS, &staged()));
}

#[test]
fn only_a_rollout_that_has_succeeded_is_no_failure() {
    let text = |state| failure_text(&Rollout { state, ..rollout() });
    assert_eq!(text(RolloutState::Succeeded), None);
    assert_eq!(text(RolloutState::RolledBack).unwrap(), "the rollout of prod revision 6 ended as rolled back");
    let stopped_teams = vec![StoppedTeam { gate: None, reason: String::new(), returned: true, team: None }];
    let partial = Rollout { state: RolloutState::Succeeded, stopped_teams, ..rollout() };
    assert_eq!(failure_text(&partial).unwrap(), "the rollout of prod revision 6 has left out some teams");
    let mut failed = Rollout { state: RolloutState::Failed, ..rollout() };
    failed.counts.stranded = 1;
    let stranded = "1 agent could not return to an earlier configuration";
    assert_eq!(failure_text(&failed).unwrap(), format!("the rollout of prod revision 6 ended as failed: {stranded}"));
    assert!(rendered(DETAILS, &failed).contains(&format!("stranded    {stranded}\n")));
}

#[test]
fn promote_asks_only_before_it_cuts_a_watch_short() {
    for (state, stage_state, asks) in [
        (RolloutState::Running, StageState::Running, true),
        (RolloutState::Soaking, StageState::Soaking, true),
        (RolloutState::Waiting, StageState::Soaking, true),
        (RolloutState::Waiting, StageState::Waiting, false),
        (RolloutState::Paused, StageState::Soaking, false),
    ] {
        let mut rollout = Rollout { state, ..staged() };
        rollout.stages[0].state = stage_state;
        assert_eq!(promote::early_promotion_warning(&rollout).is_some(), asks, "{rollout:?}");
    }
    assert!(promote::early_promotion_warning(&Rollout { state: RolloutState::Running, ..rollout() }).is_some());
}

#[test]
fn promote_names_the_stage_that_it_saw() {
    let rollouts = [staged(), Rollout { stage_index: None, ..staged() }, rollout()];
    assert_eq!(rollouts.each_ref().map(promote::stage_index), [Some(0), Some(-1), None]);
}

#[test]
fn list_has_one_line_per_rollout() {
    let list = |items| {
        rendered(
            LIST,
            &Listing {
                rollouts: RolloutList { applied_index: 1, r#continue: None, items, incomplete: None },
                requests: None,
            },
        )
    };
    assert_snapshot!(list(vec![rollout()]));
    assert!(list(Vec::new()).contains("ampora groups put"));
}

/// Returns a slow start without failures whose first stage waits for something.
fn waiting_for(kind: WaitKind, max_seconds: u64) -> Rollout {
    Rollout {
        state: RolloutState::Running,
        reason: None,
        counts: RolloutCounts { failed: 0, unhealthy: 0, ..rollout().counts },
        opened_stages: vec![StageOpening { agents: 2, choice: StageChoice::Kinds }],
        waits_for: Some(RolloutWait {
            kind,
            min_seconds: None,
            stragglers_seconds: None,
            max_seconds: Some(max_seconds),
        }),
        ..rollout()
    }
}

fn a_day_of_watch() -> RolloutWatch {
    RolloutWatch { until: "1970-01-02T00:00:00.000Z".to_owned(), covers_data: true }
}

#[test]
fn a_watch_prints_each_step_once_and_no_change_of_a_count() {
    let mut log = StepLog::default();
    let confirming = waiting_for(WaitKind::Confirmations, 60);
    let expected = [
        "stage 1 opens for 2 agents: one of each kind, as far as the stage has room",
        "waits for its agents to confirm: at most 1m",
    ];
    assert_eq!(log.new_lines(&confirming), expected);
    let mut judged = confirming.clone();
    judged.counts.up_to_date += 1;
    assert!(log.new_lines(&judged).is_empty());

    let for_data = RolloutWait {
        kind: WaitKind::Data,
        min_seconds: Some(60),
        stragglers_seconds: Some(130),
        max_seconds: Some(300),
    };
    judged.waits_for = Some(for_data);
    assert_eq!(
        log.new_lines(&judged),
        ["waits for the data of its agents: at least 1m, 130s for stragglers, at most 5m"]
    );
    assert!(log.new_lines(&confirming).is_empty() && log.new_lines(&judged).is_empty());

    let mut last = confirming;
    last.opened_stages.push(StageOpening { agents: 8, choice: StageChoice::Rest });
    assert_eq!(log.new_lines(&last), ["stage 2 opens for 8 agents: all that remain", expected[1]]);
    last.counts.up_to_date = 10;
    let succeeded = Rollout { state: RolloutState::Succeeded, waits_for: None, watch: Some(a_day_of_watch()), ..last };
    let success = "succeeded with 10 of 10 agents up to date; watched until 1970-01-02 00:00:00 UTC: an agent whose \
                   collector loses data or keeps exiting goes back by itself";
    assert_eq!(log.new_lines(&succeeded), [success]);
    assert!(log.new_lines(&succeeded).is_empty());
}

#[test]
fn a_watch_says_that_a_second_try_has_passed_when_the_rollout_moves_on() {
    let first = RevertOutcomes { agents: 1, recovered: 1, ..RevertOutcomes::default() };
    let reverts = Some(RolloutReverts { first, offered_again: 1, ..RolloutReverts::default() });
    let mut rollout = Rollout { reverts, ..waiting_for(WaitKind::Reverts, 300) };
    let mut log = StepLog::default();
    log.new_lines(&rollout);
    rollout.waits_for = None;
    assert!(log.new_lines(&rollout).is_empty());

    let opening = StageOpening { agents: 8, choice: StageChoice::Rest };
    rollout.opened_stages.push(opening.clone());
    let passed = "the loss has not come back in the second try, for 1 agent";
    assert_eq!(log.new_lines(&rollout), [passed, "stage 2 opens for 8 agents: all that remain"]);
    rollout.opened_stages.push(opening);
    assert_eq!(log.new_lines(&rollout), ["stage 3 opens for 8 agents: all that remain"]);
}

#[test]
fn a_watch_prints_the_steps_of_a_revert_also_if_it_has_missed_a_state() {
    let mut log = StepLog::default();
    log.new_lines(&waiting_for(WaitKind::Confirmations, 60));
    let mut reverts = RolloutReverts {
        kept: 1,
        first: RevertOutcomes { agents: 1, ..RevertOutcomes::default() },
        loss: Some("exporter `otlp` fails to send logs".to_owned()),
        example_name: Some("web-1".into()),
        ..RolloutReverts::default()
    };
    let with =
        |reverts: &RolloutReverts| Rollout { reverts: Some(reverts.clone()), ..waiting_for(WaitKind::Reverts, 300) };
    let expected = [
        "1 agent lost data and was reverted: on web-1, exporter `otlp` fails to send logs",
        "waits for the outcome of each revert and second try: at most 5m",
    ];
    assert_eq!(log.new_lines(&with(&reverts)), expected);
    reverts.first.agents = 2;
    assert!(log.new_lines(&with(&reverts)).is_empty());

    reverts.first.recovered = 2;
    reverts.offered_again = 1;
    let expected =
        ["the loss has ended on the old revision, for 2 agents", "second try: 1 agent gets the revision again"];
    assert_eq!(log.new_lines(&with(&reverts)), expected);

    reverts.second = RevertOutcomes { agents: 1, recovered: 1, ..RevertOutcomes::default() };
    let gate = Some(ampora_api_types::rollouts::Gate::Data);
    let blocked = Rollout { state: RolloutState::RollingBack, gate, reason: Some("why".to_owned()), ..with(&reverts) };
    let expected = [
        "1 agent lost data again and was reverted for good: on web-1, exporter `otlp` fails to send logs",
        "the loss has ended again on the old revision, for 1 agent",
        "blocked, so its agents go back: why",
    ];
    assert_eq!(log.new_lines(&blocked), expected);
    assert_eq!(log.new_lines(&Rollout { state: RolloutState::RolledBack, ..blocked }), ["rolled back"]);
}

#[test]
fn a_watch_names_planned_stages_and_each_pause() {
    let mut log = StepLog::default();
    let opened_stages = vec![StageOpening { agents: 10, choice: StageChoice::Planned }];
    let soak =
        RolloutWait { kind: WaitKind::Soak, min_seconds: Some(600), stragglers_seconds: None, max_seconds: None };
    let soaking =
        Rollout { stages: staged().stages, opened_stages, waits_for: Some(soak), ..waiting_for(WaitKind::Soak, 0) };
    let wait = "waits for the soak time: at least 10m";
    assert_eq!(log.new_lines(&soaking), ["stage 1 canary opens for 10 agents: those that match ring=0", wait]);
    let paused = Rollout { state: RolloutState::Paused, reason: Some("paused by ada".to_owned()), ..soaking.clone() };
    for _ in 0..2 {
        assert_eq!(log.new_lines(&paused), ["paused: paused by ada"]);
        assert_eq!(log.new_lines(&soaking), ["resumed", wait]);
    }
}

#[test]
fn the_watch_promises_nothing_about_the_data_of_collectors_that_send_no_metrics() {
    let data = DataCheck { verdict: DataVerdict::NotReporting, ..losing_check() };
    let text = steps::watch_text(&Rollout { data: Some(data), ..rollout() }, &a_day_of_watch());
    assert!(text.contains("Lost data goes unnoticed") && !text.contains("loses data"), "{text}");
}

#[test]
fn a_success_with_reverted_agents_is_a_failure_that_can_be_accepted() {
    let reverts = Some(RolloutReverts { kept: 1, ..RolloutReverts::default() });
    let partly = Rollout { state: RolloutState::PartlyReverted, reverts, watch: Some(a_day_of_watch()), ..rollout() };
    assert_eq!(failure_text(&partly).unwrap(), "the rollout of prod revision 6 ended as partly reverted");
    let details = rendered(DETAILS, &partly);
    assert!(details.contains("until 1970-01-02 00:00:00 UTC"), "{details}");
    assert!(details.contains("to accept it: `ampora rollouts resume prod`"), "{details}");
    assert!(can_accept(&Rollout { watch: None, ..partly }));
    assert!(!can_accept(&Rollout { state: RolloutState::Succeeded, ..rollout() }));
}
