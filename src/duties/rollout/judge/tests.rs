//! Example and property tests of the rollout planner.

use ampora_raft::ids::ConfigHash;
use proptest::prelude::*;

use super::*;

const TIMEOUT_MS: u64 = 60_000;

fn trial(base: u64, size: u32) -> Trial {
    Trial {
        base,
        size,
        ..Trial::new(ConfigHash([1; 32]))
    }
}

/// Members at the placements 10, 20, 30 and so on.
fn members(stands: &[Stand]) -> Vec<Member> {
    let places = (1..).map(|place| place * 10);
    places
        .zip(stands)
        .map(|(placement, stand)| Member {
            placement,
            stand: *stand,
        })
        .collect()
}

/// Runs the planner. The first `covered` members are below the threshold, and the first `done`
/// belong to earlier batches.
fn judged(stands: &[Stand], done: u64, covered: u64, now_ms: u64) -> Verdict {
    let members = members(stands);
    judge(&Case {
        members: &members,
        threshold: covered * 10 + u64::from(covered > 0),
        trial: &trial(
            done * 10 + u64::from(done > 0),
            u32::try_from(covered).expect("small"),
        ),
        timeout_ms: TIMEOUT_MS,
        since_ms: 0,
        complete_since_ms: Some(0),
        now_ms,
    })
}

fn window(size: u32) -> Verdict {
    Verdict::Move(RolloutMove::Window {
        threshold: u64::from(size) * 10 + 1,
        size,
    })
}

const SOON: u64 = PAUSE_MS;
const WAITS: Stand = Stand::Waiting;
const DONE: Stand = Stand::Confirmed;
const QUIET: Stand = Stand::Unheard;

fn then(parts: &[(Stand, usize)]) -> Vec<Stand> {
    let parts = parts.iter();
    parts
        .flat_map(|(stand, count)| vec![*stand; *count])
        .collect()
}

#[test]
fn starts_with_ten_agents_and_doubles_when_all_confirm() {
    assert_eq!(judged(&then(&[(WAITS, 400)]), 0, 0, SOON), window(10));
    let confirmed = |n| then(&[(DONE, n), (WAITS, 400 - n)]);
    assert_eq!(judged(&confirmed(10), 0, 10, SOON), window(20));
    assert_eq!(judged(&confirmed(20), 10, 20, SOON), window(40));
    assert_eq!(judged(&confirmed(320), 160, 320, SOON), window(400));
    let all = judged(&then(&[(DONE, 400)]), 320, 400, SOON);
    assert_eq!(all, Verdict::Move(RolloutMove::Settle));
}

#[test]
fn waits_for_outstanding_agents_and_for_the_pause() {
    let one_waits = then(&[(DONE, 9), (WAITS, 391)]);
    let waits = Verdict::Wait {
        until_ms: Some(TIMEOUT_MS),
        is_complete: false,
    };
    assert_eq!(judged(&one_waits, 0, 10, SOON), waits);
    let fresh = judged(&then(&[(DONE, 10), (WAITS, 390)]), 0, 10, SOON - 1);
    let pause = Verdict::Wait {
        until_ms: Some(PAUSE_MS),
        is_complete: true,
    };
    assert_eq!(fresh, pause);
}

#[test]
fn silence_widens_nothing() {
    let silent = judged(&then(&[(WAITS, 400)]), 0, 10, TIMEOUT_MS);
    assert!(matches!(silent, Verdict::Wait { until_ms: None, .. }));
    let half = then(&[(DONE, 5), (WAITS, 395)]);
    assert_eq!(judged(&half, 0, 10, TIMEOUT_MS), window(15));
    let died = then(&[(Stand::Gone, 10), (WAITS, 390)]);
    assert!(matches!(
        judged(&died, 0, 10, TIMEOUT_MS),
        Verdict::Wait { .. }
    ));
}

/// Polling agents may have been dead for minutes, so one confirmation is enough to continue.
#[test]
fn agents_that_have_not_polled_are_not_awaited() {
    let one = then(&[(QUIET, 9), (DONE, 1), (QUIET, 390)]);
    assert_eq!(judged(&one, 0, 10, SOON), window(20));
    let asks = then(&[(QUIET, 9), (WAITS, 1), (QUIET, 390)]);
    assert!(matches!(judged(&asks, 0, 10, SOON), Verdict::Wait { .. }));
    let fails = then(&[(QUIET, 9), (Stand::Failed, 1), (QUIET, 390)]);
    assert!(matches!(
        judged(&fails, 0, 10, QUIET_MS),
        Verdict::Wait { .. }
    ));
    let none = then(&[(QUIET, 400)]);
    let waits = Verdict::Wait {
        until_ms: Some(QUIET_MS),
        is_complete: false,
    };
    assert_eq!(judged(&none, 0, 10, SOON), waits);
    assert_eq!(judged(&none, 0, 10, QUIET_MS), window(20));
    let last = then(&[(DONE, 399), (QUIET, 1)]);
    assert!(matches!(
        judged(&last, 320, 400, SOON),
        Verdict::Wait { .. }
    ));
    let settled = judged(&last, 320, 400, TIMEOUT_MS);
    assert_eq!(settled, Verdict::Move(RolloutMove::Settle));
}

/// Ten agents would be most of a small group.
#[test]
fn a_small_group_begins_with_one_agent() {
    for total in [1, 2, 6, 19] {
        assert_eq!(judged(&then(&[(WAITS, total)]), 0, 0, SOON), window(1));
    }
    assert_eq!(judged(&then(&[(WAITS, 20)]), 0, 0, SOON), window(10));
    let confirmed = then(&[(DONE, 1), (WAITS, 5)]);
    assert_eq!(judged(&confirmed, 0, 1, SOON), window(6));
    let confirmed = then(&[(DONE, 1), (WAITS, 18)]);
    assert_eq!(judged(&confirmed, 0, 1, SOON), window(10));
    // A failure blocks the rollout until the timeout; then the next agent tries.
    let fails = then(&[(Stand::Failed, 1), (WAITS, 5)]);
    assert!(matches!(judged(&fails, 0, 1, SOON), Verdict::Wait { .. }));
    assert_eq!(judged(&fails, 0, 1, TIMEOUT_MS), window(2));
    let alone = judged(&[DONE], 0, 1, SOON);
    assert_eq!(alone, Verdict::Move(RolloutMove::Settle));
}

#[test]
fn single_failure_does_not_block_after_earlier_confirmations() {
    // Nine agents of the second batch left before they received the version.
    let fails = then(&[(DONE, 10), (Stand::Failed, 1), (WAITS, 389)]);
    assert_eq!(judged(&fails, 10, 11, SOON), window(21));
    let alone = then(&[(Stand::Failed, 10), (DONE, 1), (WAITS, 389)]);
    assert_eq!(judged(&alone, 10, 11, SOON), window(13));
}

#[test]
fn version_that_no_agent_runs_does_not_settle() {
    for stand in [QUIET, Stand::Gone, Stand::Failed, WAITS] {
        let verdict = judged(&[stand; 3], 0, 3, TIMEOUT_MS);
        assert!(matches!(verdict, Verdict::Wait { .. }), "{stand:?}");
    }
    assert!(matches!(judged(&[], 0, 0, SOON), Verdict::Wait { .. }));
    let mixed = judged(&[DONE, Stand::Gone, Stand::Failed], 0, 3, 0);
    assert_eq!(mixed, Verdict::Move(RolloutMove::Settle));
}

fn stand() -> impl Strategy<Value = Stand> {
    prop_oneof![
        Just(Stand::Confirmed),
        Just(Stand::Failed),
        Just(Stand::Waiting),
        Just(Stand::Unheard),
        Just(Stand::Gone),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// A step covers a prefix of the members and at most doubles it (or adds ten). It never comes
    /// before the timeout while an agent is outstanding.
    #[test]
    fn rollout_advances_only_when_justified(
        stands in prop::collection::vec(stand(), 0..120),
        (done, covered) in (0..60_u64, 0..80_u64),
        now_ms in prop_oneof![0..5_000_u64, TIMEOUT_MS..TIMEOUT_MS + 10],
    ) {
        let done = done.min(covered);
        let verdict = judged(&stands, done, covered, now_ms);
        let reached = stands.len().min(usize::try_from(covered).expect("small"));
        let base = usize::try_from(done).expect("small").min(reached);
        let (own, window) = (&stands[base..reached], &stands[base.min(reached.saturating_sub(FIRST_WINDOW))..reached]);
        let has = |stand| window.contains(&stand);
        match verdict {
            Verdict::Move(RolloutMove::Window { threshold, size }) => {
                let size = size as usize;
                let below = members(&stands).iter().filter(|member| member.placement < threshold).count();
                prop_assert_eq!(below, size);
                prop_assert!(size > reached && size <= (2 * reached).max(FIRST_WINDOW + reached * usize::from(own.is_empty())));
                prop_assert!(now_ms >= TIMEOUT_MS || !has(Stand::Waiting));
                let unheard = !own.is_empty() && own.iter().all(|stand| *stand == QUIET);
                let earned = has(Stand::Confirmed) || unheard || now_ms >= TIMEOUT_MS;
                prop_assert!(earned || reached == 0, "{:?}", window);
                prop_assert!(has(Stand::Confirmed) || own.is_empty() || unheard || size <= FIRST_WINDOW, "{:?}", window);
            }
            Verdict::Move(RolloutMove::Settle) => {
                prop_assert_eq!(reached, stands.len());
                prop_assert!(stands.contains(&Stand::Confirmed));
                prop_assert!(now_ms >= TIMEOUT_MS || !has(Stand::Waiting));
            }
            Verdict::Move(RolloutMove::Count { .. }) => prop_assert!(false, "the planner does not count failures"),
            Verdict::Wait { until_ms, .. } => prop_assert!(until_ms.is_none_or(|until| until > now_ms)),
        }
    }
}
