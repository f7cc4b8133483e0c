//! Tests of the output and the decisions of `ampora rollouts`.

use ampora_api_types::data_gate::{DataCheck, DataSide, DataVerdict, ExpectedDrop};
use ampora_api_types::flow::Signal;
use ampora_api_types::rollout_plans::{ChangeWindow, GateAction, StagePromotion, Weekday};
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

#[test]
fn details_compare_the_data_of_both_versions() {
    let old = DataSide { agents: 4, active: 4, signals: signals(0.0), ..DataSide::default() };
    let examples = vec![Uuid::from_u128(1)];
    let data = DataCheck {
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
    };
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
