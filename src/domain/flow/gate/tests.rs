//! Tests of each verdict. The study measures how often they are right under irregular traffic.

use ampora_time::WallTime;

use super::{
    simulation::{Backend, END, OFFER, Revision, Rollout, Traffic, canary, faults, verdict},
    *,
};
use crate::{
    Cause, Export, Track,
    testing::{encoded_bytes, healthy, real, second},
};

/// The latest time of the canaries' third export, when the gate is next asked.
const THIRD_EXPORT: u64 = OFFER + 200;

fn fault(name: &str) -> Rollout {
    faults().into_iter().find(|(found, _)| found.contains(name)).unwrap().1
}

/// Returns the deciding verdict, which must be the same for several seeds.
fn outcome(rollout: &Rollout) -> Verdict {
    let outcomes = (0..5).map(|seed| rollout.decision(seed).1.verdict);
    outcomes.reduce(|first, next| if first == next { first } else { panic!("{first:?} and {next:?}") }).unwrap()
}

#[test]
fn each_fault_is_caught_within_three_exports_and_its_place_is_named() {
    let places = [
        "exporter `otlp/0` queues logs and sends none to `backend-0:443`",
        "exporter `otlp/0` fails to send logs to `backend-0:443`",
        "processor `filter` drops far more logs than before",
        "receiver `otlp` no longer receives logs",
        "receiver `otlp` no longer receives logs",
        "exporter `otlp/1` queues logs and sends none to `backend-1:443`",
        "exporter `otlp/1` fails to send logs to `backend-1:443`",
        "receiver `otlp` refuses logs",
        "exporter `otlp/0` sends logs to `backend-0:443` more slowly than they arrive",
    ];
    for ((name, rollout), place) in faults().into_iter().zip(places) {
        for seed in 0..5 {
            let (at, judgment) = rollout.decision(seed);
            let text =
                format!("The new revision loses logs: on 2 of 2 agents, {place}. The old revision works on 2 agents.");
            let advised = format!("{text} {}", judgment.loss.as_ref().unwrap().advice(0));
            assert!(judgment.verdict == Verdict::Losing && judgment.text.starts_with(&advised), "{name}: {judgment:?}");
            assert!(at <= THIRD_EXPORT, "{name}");
            let (_, judgment) = rollout.judgments(seed).find(|(at, _)| *at == THIRD_EXPORT).unwrap();
            assert_eq!((judgment.new.losing, judgment.old.losing, judgment.old.reporting), (2, 0, 2));
        }
    }
}

#[test]
fn a_healthy_version_passes_with_its_second_export() {
    let (at, judgment) = Rollout::default().decision(1);
    assert_eq!(
        (judgment.verdict, &*judgment.text),
        (Verdict::Ok, "The new revision delivers logs as expected on 2 agents.")
    );
    assert!((OFFER + 120..=OFFER + 140).contains(&at));
    assert!((1800..3000).contains(&judgment.new.signals.logs.per_minute.accepted));
    assert!(encoded_bytes(&judgment) < 200);
}

#[test]
fn a_loss_on_both_versions_blames_neither_and_a_repair_passes() {
    let down = Rollout { outage: (OFFER..END, Backend::Unreachable), ..Rollout::default() };
    assert_eq!(outcome(&down), Verdict::Backend);
    let broken = fault("401").new;
    assert_eq!(outcome(&Rollout { old: broken.clone(), ..Rollout::default() }), Verdict::Ok);
    assert_eq!(outcome(&Rollout { old: broken, others: 0, ..fault("401") }), Verdict::Backend);
}

#[test]
fn a_loss_is_found_on_a_single_agent_and_without_a_control() {
    assert_eq!(outcome(&Rollout { canaries: 1, ..fault("401") }), Verdict::Losing);
    assert_eq!(outcome(&Rollout { others: 0, ..fault("401") }), Verdict::Losing);
    assert_eq!(outcome(&Rollout { others: 0, ..fault("moved") }), Verdict::Losing);
}

#[test]
fn an_earlier_lull_does_not_hide_a_loss() {
    for (name, faulty) in faults() {
        for end in [OFFER - 1200, OFFER - 300, OFFER - 120] {
            let rollout = Rollout { past: OFFER, lulls: std::iter::once(end - 180..end).collect(), ..faulty.clone() };
            assert_eq!(rollout.decision(end).1.verdict, Verdict::Losing, "{name}, {end}");
        }
    }
}

#[test]
fn agents_that_deliver_do_not_hide_one_that_loses() {
    for (name, faulty) in faults() {
        let (first_canary, new) = (Some(faulty.new.clone()), faulty.old.clone());
        let rollout = Rollout { canaries: 5, first_canary, new, ..faulty };
        let (_, judgment) = rollout.judgments(0).find(|(at, _)| *at >= THIRD_EXPORT).unwrap();
        assert_eq!((judgment.verdict, judgment.new.losing), (Verdict::Losing, 1), "{name}");
    }
}

#[test]
fn only_a_declared_drop_is_excused() {
    let dropping = |mut rollout: Rollout, declared| {
        rollout.change.expected_drop.logs = declared;
        outcome(&rollout)
    };
    let keeping =
        |kept_percent| Rollout { new: Revision { kept_percent, ..Revision::default() }, ..Rollout::default() };
    assert_eq!([dropping(keeping(40), 0), dropping(keeping(0), 90)], [Verdict::Losing; 2]);
    assert_eq!([dropping(keeping(10), 90), dropping(keeping(0), 100)], [Verdict::Ok; 2]);
    assert_eq!(dropping(fault("removed"), 100), Verdict::TooLittleTraffic);
    assert_eq!(dropping(fault("401"), 100), Verdict::Losing);

    let mut understated = keeping(0);
    understated.change.expected_drop.logs = 90;
    let text = understated.decision(0).1.text;
    assert!(text.contains("more than the expected drop of 90 %"), "{text}");
}

#[test]
fn an_exporter_may_hand_its_items_over_but_not_starve() {
    let routed = |routes: &[(u64, u64)]| Revision {
        exporters: routes.iter().map(|(from, to)| (*from..*to, Backend::Up)).collect(),
        ..Revision::default()
    };
    let changing = |old, new| Rollout { old: routed(old), new: routed(new), ..Rollout::default() };
    assert_eq!(outcome(&changing(&[(0, 100), (0, 0)], &[(0, 0), (0, 100)])), Verdict::Ok);
    assert_eq!(outcome(&changing(&[(0, 100), (0, 100)], &[(0, 100)])), Verdict::Ok);
    let (_, starved) = changing(&[(0, 100), (0, 100)], &[(0, 100), (0, 0)]).decision(0);
    assert!(
        starved.verdict == Verdict::Losing && starved.text.contains("`otlp/1` sends far fewer logs"),
        "{}",
        starved.text
    );
}

#[test]
fn silence_counts_only_if_the_change_could_cause_it() {
    assert_eq!(outcome(&Rollout { change: Change::default(), ..fault("moved") }), Verdict::TooLittleTraffic);
    assert_eq!(outcome(&Rollout { traffic: Traffic::Until(OFFER), ..fault("moved") }), Verdict::TooLittleTraffic);
}

#[test]
fn idle_agents_are_awaited_for_two_exports_and_mute_ones_not_at_all() {
    let (at, judgment) = Rollout { traffic: Traffic::Until(0), ..Rollout::default() }.decision(0);
    assert!(judgment.verdict == Verdict::TooLittleTraffic && (OFFER + 120..=OFFER + 140).contains(&at), "{at}");
    let at_once =
        |rollout: Rollout| Some(rollout.decision(0)).filter(|(at, _)| *at == OFFER).map(|(_, found)| found.verdict);
    let mute = Revision { reports: false, ..Revision::default() };
    assert_eq!(at_once(Rollout { old: mute, ..Rollout::default() }), Some(Verdict::NotReporting));
    assert_eq!(verdict(&[], &[], &Change::default()).verdict, Verdict::Pending);
}

#[test]
fn agents_that_stop_reporting_pause_unless_flow_is_switched_off() {
    let mut rollout = Rollout { new: Revision { reports: false, ..Revision::default() }, ..Rollout::default() };
    assert_eq!(outcome(&rollout), Verdict::Losing);
    rollout.change.flow_off = true;
    assert_eq!(outcome(&rollout), Verdict::NotReporting);
}

#[test]
fn a_killed_node_does_not_let_a_fault_pass() {
    let mut passed = Vec::new();
    // A backlog counts only under traffic that the agent's own past shows to be steady.
    for (name, faulty) in faults().into_iter().filter(|(name, _)| !name.contains("half")) {
        for (moving, killed) in
            (1..16).flat_map(|moving| (OFFER - 190..OFFER + 200).step_by(50).map(move |at| (moving, at)))
        {
            for canaries in 1..=3 {
                let (node_killed, exports_dropped) = (Some(killed), killed..killed + 10);
                let rollout = Rollout { canaries, moving, node_killed, exports_dropped, ..faulty.clone() };
                let (at, Judgment { verdict, .. }) = rollout.decision(killed + u64::from(moving));
                if ![Verdict::Losing, Verdict::Suspect].contains(&verdict) {
                    passed.push(format!(
                        "{name}: {canaries} canaries, {moving:04b} move at {killed}: {verdict:?} at {at}"
                    ));
                }
            }
        }
    }
    assert!(passed.is_empty(), "{passed:#?}");
}

#[test]
fn the_old_version_stands_in_for_a_past_that_was_lost_with_the_owner_of_all_canaries() {
    for killed in [OFFER - 60, OFFER + 30, OFFER + 100, OFFER + 150] {
        for (name, seed) in ["moved", "removed"].into_iter().flat_map(|name| (0..5).map(move |seed| (name, seed))) {
            let (_, judgment) = Rollout { canaries: 1, node_killed: Some(killed), ..fault(name) }.decision(seed);
            let is_stopped = [Verdict::Losing, Verdict::Suspect].contains(&judgment.verdict);
            assert!(is_stopped, "{name} at {killed}: {judgment:?}");
        }
    }
    let (traffic, node_killed) = (Traffic::Until(OFFER), Some(OFFER + 30));
    assert_eq!(outcome(&Rollout { canaries: 1, traffic, node_killed, ..fault("moved") }), Verdict::TooLittleTraffic);
}

#[test]
fn a_killed_node_does_not_hide_that_the_new_version_never_exports() {
    let mute = Revision { reports: false, ..Revision::default() };
    for killed in [OFFER - 20, OFFER + 30, OFFER + 150] {
        // The last export of the old process goes to the dead node.
        let (node_killed, exports_dropped) = (Some(killed), OFFER - 20..OFFER + 30);
        let rollout = Rollout { canaries: 1, new: mute.clone(), node_killed, exports_dropped, ..Rollout::default() };
        for seed in 0..5 {
            let (_, judgment) = rollout.decision(seed);
            assert!(judgment.text.starts_with("Own metrics have stopped"), "at {killed}: {judgment:?}");
        }
        assert_eq!(outcome(&Rollout { old: mute.clone(), ..rollout }), Verdict::NotReporting);
    }
}

#[test]
fn metrics_that_stop_count_against_the_revision_only_if_the_control_still_reports() {
    let mute = Rollout { new: Revision { reports: false, ..Revision::default() }, ..Rollout::default() };
    assert_eq!(outcome(&Rollout { canaries: 1, others: 1, ..mute.clone() }), Verdict::Losing);
    assert_eq!(outcome(&Rollout { canaries: 1, others: 0, ..mute }), Verdict::NotReporting);
}

/// Returns a canary that is offered the revision at second 1000, and whose owner has had it since second 950.
fn moved_canary(samples: &[Export], now: u64) -> Canary {
    let mut track = Track::new(second(950));
    samples.iter().for_each(|sample| drop(track.record(sample, sample.at)));
    canary(track.evidence(second(1000), second(now)), Some((now - 1005) * 1000))
}

#[test]
fn an_empty_moment_before_the_shutdown_does_not_make_a_moved_canary_idle() {
    let canary = moved_canary(&[healthy(0, 999, 9_000), healthy(0, 1001, 9_000)], 1010);
    assert_eq!(verdict(&[canary], &[], &Change::default()).verdict, Verdict::Pending);
}

#[test]
fn the_silence_of_a_canary_without_a_past_is_judged_by_the_old_version_once_its_owner_answers() {
    let silent = moved_canary(&[1061, 1121, 1181].map(|at| healthy(1001, at, 0)), 1190);
    let (change, now) = (fault("moved").change, second(1190));
    let unanswered = [Evidence::none(now, now, now)];
    assert_eq!(verdict(std::slice::from_ref(&silent), &unanswered, &change).verdict, Verdict::Pending);

    let mut track = Track::new(second(0));
    (60..1190).step_by(60).for_each(|at| drop(track.record(&healthy(0, at, at * 10), second(at))));
    let old = track.evidence(second(1000), now);
    let with_past = canary(old.clone(), None);
    assert_eq!(verdict(&[silent.clone(), silent, with_past], &[old], &change).verdict, Verdict::Losing);
}

#[test]
fn the_exports_of_the_old_version_say_nothing_about_the_new_one() {
    let mut track = Track::new(second(0));
    let mut judge = |at, now| {
        track.record(&healthy(0, at, at * 10), second(at));
        let canary = canary(track.evidence(second(130), second(now)), Some((now - 132) * 1000));
        verdict(&[canary], &[], &Change::default()).verdict
    };
    // The process turns out to need no restart.
    let verdicts =
        [(60, 140), (120, 140), (131, 140), (191, 200), (251, 260), (311, 320)].map(|(at, now)| judge(at, now));
    assert_eq!(verdicts.split_last(), Some((&Verdict::Ok, &[Verdict::Pending; 5][..])));
}

#[test]
fn real_exports_are_judged() {
    let judge = |names: &[&str]| {
        let (mut track, mut now) = (Track::new(WallTime::ZERO), WallTime::ZERO);
        for sample in names.iter().map(|name| real(name)) {
            now = sample.at;
            track.record(&sample, now);
        }
        let canary = canary(track.evidence(WallTime::ZERO, now), Some(120_000));
        let judgment = verdict(&[canary], &[], &Change::default());
        (judgment.verdict, judgment.loss.map(|loss| loss.cause))
    };
    assert_eq!(judge(&["healthy-1"]), (Verdict::Pending, None));
    assert_eq!(judge(&["healthy-1", "healthy-2"]), (Verdict::Ok, None));
    assert_eq!(judge(&["filter-drops-all-1", "filter-drops-all-2"]), (Verdict::Suspect, Some(Cause::Filtered)));
    assert_eq!(judge(&["exporter-down-1", "exporter-down-2"]), (Verdict::Suspect, Some(Cause::Stuck)));
    let to_the_end = ["exporter-down-1", "exporter-down-2", "exporter-down-last"];
    assert_eq!(judge(&to_the_end), (Verdict::Losing, Some(Cause::Failing)));
}

#[test]
fn items_that_vanish_in_an_unknown_component_cannot_be_judged() {
    let swallowing = |_| {
        let mut track = Track::new(second(0));
        for (start, at, accepted, sent) in
            [(0, 60, 600, 600), (0, 120, 1200, 1200), (130, 190, 600, 0), (130, 250, 1200, 0), (130, 310, 1800, 0)]
        {
            let mut sample = healthy(start, at, accepted);
            sample.readings[1].passed = sent;
            track.record(&sample, second(at));
        }
        canary(track.evidence(second(125), second(311)), Some(175_000))
    };
    let (canaries, mut change) = ([0, 1].map(swallowing), Change::default());
    assert_eq!(verdict(&canaries, &[], &change).verdict, Verdict::Losing);
    change.difference.new.unknown.logs.insert((crate::Kind::Processor, "vendor".into()));
    let judgment = verdict(&canaries, &[], &change);
    assert!(judgment.verdict == Verdict::CannotBeJudged && judgment.text.contains("`vendor`"), "{judgment:?}");
    change.difference.old = change.difference.new.clone();
    assert_eq!(verdict(&canaries, &[], &change).verdict, Verdict::Suspect, "it has not swallowed items before");
}
