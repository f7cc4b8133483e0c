//! Example and property tests of the rollout planner.

use ampora_raft::ids::ConfigHash;
use ampora_time::FleetTime;
use proptest::prelude::*;

use super::*;

const TIMEOUT_MS: u64 = 60_000;

fn candidate(base: u64, size: u32) -> Candidate {
    Candidate { base, size, ..Candidate::new(ConfigHash([1; 32])) }
}

/// Returns members with these statuses, at the placements 10, 20, 30 and so on.
fn members(statuses: &[MemberStatus]) -> Vec<RolloutMember> {
    let placements = (1_u64..).map(|place| place * 10);
    placements
        .zip(statuses)
        .map(|(placement, status)| RolloutMember {
            uid: InstanceUid::from_u128(u128::from(placement)),
            placement,
            status: *status,
        })
        .collect()
}

/// Runs the planner. The rollout has reached the first `covered` members. Of these, the first `earlier` belong to
/// earlier batches.
fn decide(statuses: &[MemberStatus], earlier: u64, covered: u64, now: FleetTime) -> Decision {
    let members = members(statuses);
    plan(&PlannerInput {
        members: &members,
        threshold: covered * 10 + u64::from(covered > 0),
        has_record: false,
        candidate: &candidate(earlier * 10 + u64::from(earlier > 0), u32::try_from(covered).unwrap()),
        timeout_ms: TIMEOUT_MS,
        since: FleetTime::ZERO,
        complete_since: Some(FleetTime::ZERO),
        now,
    })
}

/// Returns the decision that extends the rollout to the first `size` members.
fn grow_to(size: u32) -> Decision {
    Decision::Move(RolloutMove::Batch { threshold: u64::from(size) * 10 + 1, size })
}

const AFTER_PAUSE: u64 = PAUSE_MS;
const WAITING: MemberStatus = MemberStatus::Waiting;
const CONFIRMED: MemberStatus = MemberStatus::Confirmed;
const NOT_POLLED: MemberStatus = MemberStatus::NotPolled;

/// Returns a list in which each status is repeated the given number of times.
fn repeated(parts: &[(MemberStatus, usize)]) -> Vec<MemberStatus> {
    let parts = parts.iter();
    parts.flat_map(|(status, count)| vec![*status; *count]).collect()
}

#[test]
fn starts_with_ten_agents_and_doubles_when_all_confirm() {
    assert_eq!(decide(&repeated(&[(WAITING, 400)]), 0, 0, FleetTime::from_ms(AFTER_PAUSE)), grow_to(10));
    let confirmed = |n| repeated(&[(CONFIRMED, n), (WAITING, 400 - n)]);
    assert_eq!(decide(&confirmed(10), 0, 10, FleetTime::from_ms(AFTER_PAUSE)), grow_to(20));
    assert_eq!(decide(&confirmed(20), 10, 20, FleetTime::from_ms(AFTER_PAUSE)), grow_to(40));
    assert_eq!(decide(&confirmed(320), 160, 320, FleetTime::from_ms(AFTER_PAUSE)), grow_to(400));
    let all = decide(&repeated(&[(CONFIRMED, 400)]), 320, 400, FleetTime::from_ms(AFTER_PAUSE));
    assert_eq!(all, Decision::Move(RolloutMove::Settle));
}

#[test]
fn waits_for_outstanding_agents_and_for_the_pause() {
    let one_waiting = repeated(&[(CONFIRMED, 9), (WAITING, 391)]);
    let waiting = Decision::Wait { until: Some(FleetTime::from_ms(TIMEOUT_MS)), is_complete: false };
    assert_eq!(decide(&one_waiting, 0, 10, FleetTime::from_ms(AFTER_PAUSE)), waiting);
    let during_pause =
        decide(&repeated(&[(CONFIRMED, 10), (WAITING, 390)]), 0, 10, FleetTime::from_ms(AFTER_PAUSE - 1));
    let pause = Decision::Wait { until: Some(FleetTime::from_ms(PAUSE_MS)), is_complete: true };
    assert_eq!(during_pause, pause);
}

#[test]
fn silent_agents_do_not_grow_the_batch() {
    let silent = decide(&repeated(&[(WAITING, 400)]), 0, 10, FleetTime::from_ms(TIMEOUT_MS));
    assert!(matches!(silent, Decision::Wait { until: None, .. }));
    let half_confirmed = repeated(&[(CONFIRMED, 5), (WAITING, 395)]);
    assert_eq!(decide(&half_confirmed, 0, 10, FleetTime::from_ms(TIMEOUT_MS)), grow_to(15));
    let died = repeated(&[(MemberStatus::Gone, 10), (WAITING, 390)]);
    assert!(matches!(decide(&died, 0, 10, FleetTime::from_ms(TIMEOUT_MS)), Decision::Wait { .. }));
}

/// An agent that has not polled may have been dead for minutes. The rollout therefore does not wait for it once another
/// agent has confirmed.
#[test]
fn agents_that_have_not_polled_are_not_awaited() {
    let one_confirmed = repeated(&[(NOT_POLLED, 9), (CONFIRMED, 1), (NOT_POLLED, 390)]);
    assert_eq!(decide(&one_confirmed, 0, 10, FleetTime::from_ms(AFTER_PAUSE)), grow_to(20));
    let one_polled = repeated(&[(NOT_POLLED, 9), (WAITING, 1), (NOT_POLLED, 390)]);
    assert!(matches!(decide(&one_polled, 0, 10, FleetTime::from_ms(AFTER_PAUSE)), Decision::Wait { .. }));
    let one_failed = repeated(&[(NOT_POLLED, 9), (MemberStatus::Failed, 1), (NOT_POLLED, 390)]);
    assert!(matches!(decide(&one_failed, 0, 10, FleetTime::from_ms(POLL_WAIT_MS)), Decision::Wait { .. }));
    let none_polled = repeated(&[(NOT_POLLED, 400)]);
    let waiting = Decision::Wait { until: Some(FleetTime::from_ms(POLL_WAIT_MS)), is_complete: false };
    assert_eq!(decide(&none_polled, 0, 10, FleetTime::from_ms(AFTER_PAUSE)), waiting);
    assert_eq!(decide(&none_polled, 0, 10, FleetTime::from_ms(POLL_WAIT_MS)), grow_to(20));
    let last_not_polled = repeated(&[(CONFIRMED, 399), (NOT_POLLED, 1)]);
    assert!(matches!(decide(&last_not_polled, 320, 400, FleetTime::from_ms(AFTER_PAUSE)), Decision::Wait { .. }));
    let settled = decide(&last_not_polled, 320, 400, FleetTime::from_ms(TIMEOUT_MS));
    assert_eq!(settled, Decision::Move(RolloutMove::Settle));
}

/// The usual first batch of ten agents would cover most of a small group.
#[test]
fn a_small_group_begins_with_one_agent() {
    for total in [1, 2, 6, 19] {
        assert_eq!(decide(&repeated(&[(WAITING, total)]), 0, 0, FleetTime::from_ms(AFTER_PAUSE)), grow_to(1));
    }
    assert_eq!(decide(&repeated(&[(WAITING, 20)]), 0, 0, FleetTime::from_ms(AFTER_PAUSE)), grow_to(10));
    let confirmed = repeated(&[(CONFIRMED, 1), (WAITING, 5)]);
    assert_eq!(decide(&confirmed, 0, 1, FleetTime::from_ms(AFTER_PAUSE)), grow_to(6));
    let confirmed = repeated(&[(CONFIRMED, 1), (WAITING, 18)]);
    assert_eq!(decide(&confirmed, 0, 1, FleetTime::from_ms(AFTER_PAUSE)), grow_to(10));
    // A failure blocks the rollout until the timeout; then the next agent is offered the version.
    let one_failed = repeated(&[(MemberStatus::Failed, 1), (WAITING, 5)]);
    assert!(matches!(decide(&one_failed, 0, 1, FleetTime::from_ms(AFTER_PAUSE)), Decision::Wait { .. }));
    assert_eq!(decide(&one_failed, 0, 1, FleetTime::from_ms(TIMEOUT_MS)), grow_to(2));
    let alone = decide(&[CONFIRMED], 0, 1, FleetTime::from_ms(AFTER_PAUSE));
    assert_eq!(alone, Decision::Move(RolloutMove::Settle));
}

#[test]
fn single_failure_does_not_block_after_earlier_confirmations() {
    // Nine agents of the second batch left before they received the version.
    let one_failed = repeated(&[(CONFIRMED, 10), (MemberStatus::Failed, 1), (WAITING, 389)]);
    assert_eq!(decide(&one_failed, 10, 11, FleetTime::from_ms(AFTER_PAUSE)), grow_to(21));
    let one_confirmed = repeated(&[(MemberStatus::Failed, 10), (CONFIRMED, 1), (WAITING, 389)]);
    assert_eq!(decide(&one_confirmed, 10, 11, FleetTime::from_ms(AFTER_PAUSE)), grow_to(13));
}

#[test]
fn version_that_no_agent_runs_does_not_settle() {
    for status in [NOT_POLLED, MemberStatus::Gone, MemberStatus::Failed, WAITING] {
        let decision = decide(&[status; 3], 0, 3, FleetTime::from_ms(TIMEOUT_MS));
        assert!(matches!(decision, Decision::Wait { .. }), "{status:?}");
    }
    assert!(matches!(decide(&[], 0, 0, FleetTime::from_ms(AFTER_PAUSE)), Decision::Wait { .. }));
    let mixed = decide(&[CONFIRMED, MemberStatus::Gone, MemberStatus::Failed], 0, 3, FleetTime::ZERO);
    assert_eq!(mixed, Decision::Move(RolloutMove::Settle));
}

/// Runs the planner during the first batch, which consists of the first `covered` members.
fn decide_first(statuses: &[MemberStatus], covered: u32, now: FleetTime) -> Decision {
    let mut members = members(statuses);
    for member in &mut members[..covered as usize] {
        member.placement = 0;
    }
    plan(&PlannerInput {
        members: &members,
        threshold: u64::from(covered > 0),
        has_record: true,
        candidate: &candidate(0, covered),
        timeout_ms: TIMEOUT_MS,
        since: FleetTime::ZERO,
        complete_since: Some(FleetTime::ZERO),
        now,
    })
}

fn first_batch(numbers: impl Iterator<Item = u128>) -> Decision {
    let agents = numbers.map(|number| InstanceUid::from_u128(number * 10));
    Decision::Move(RolloutMove::FirstBatch(agents.collect()))
}

#[test]
fn the_first_batch_is_an_explicit_list_until_an_agent_confirms() {
    assert_eq!(decide_first(&[WAITING; 400], 0, FleetTime::ZERO), first_batch(1..=10));
    assert_eq!(decide_first(&[WAITING; 5], 1, FleetTime::from_ms(TIMEOUT_MS)), first_batch(1..=2));
    let confirmed = repeated(&[(CONFIRMED, 10), (WAITING, 390)]);
    assert_eq!(decide_first(&confirmed, 10, FleetTime::from_ms(AFTER_PAUSE)), grow_to(20));
}

#[test]
fn the_first_batch_exceeds_ten_agents_only_until_one_polls() {
    assert_eq!(decide_first(&[NOT_POLLED; 400], 10, FleetTime::from_ms(POLL_WAIT_MS)), first_batch(1..=20));
    assert_eq!(decide_first(&[NOT_POLLED; 400], 80, FleetTime::from_ms(POLL_WAIT_MS)), wait(None, true));
    let one_polled = repeated(&[(NOT_POLLED, 14), (WAITING, 1), (NOT_POLLED, 385)]);
    assert_eq!(decide_first(&one_polled, 20, FleetTime::ZERO), first_batch([15].into_iter().chain(1..=9)));
}

fn status() -> impl Strategy<Value = MemberStatus> {
    prop_oneof![
        Just(MemberStatus::Confirmed),
        Just(MemberStatus::Failed),
        Just(MemberStatus::Waiting),
        Just(MemberStatus::NotPolled),
        Just(MemberStatus::Gone),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// A step covers a prefix of the members and at most doubles it (or adds ten). While an agent has not answered, no
    /// step is taken before the timeout.
    #[test]
    fn rollout_advances_only_when_justified(
        statuses in prop::collection::vec(status(), 0..120),
        (earlier, covered) in (0..60_u64, 0..80_u64),
        now in prop_oneof![0..5_000_u64, TIMEOUT_MS..TIMEOUT_MS + 10].prop_map(FleetTime::from_ms),
    ) {
        let earlier = earlier.min(covered);
        let decision = decide(&statuses, earlier, covered, now);
        let reached = statuses.len().min(usize::try_from(covered).unwrap());
        let base = usize::try_from(earlier).unwrap().min(reached);
        let (added, batch) = (&statuses[base..reached], &statuses[base.min(reached.saturating_sub(FIRST_BATCH))..reached]);
        let batch_has = |status| batch.contains(&status);
        match decision {
            Decision::Move(RolloutMove::Batch { threshold, size }) => {
                let size = size as usize;
                let below = members(&statuses).iter().filter(|member| member.placement < threshold).count();
                prop_assert_eq!(below, size);
                prop_assert!(size > reached && size <= (2 * reached).max(FIRST_BATCH + reached * usize::from(added.is_empty())));
                prop_assert!(now >= FleetTime::from_ms(TIMEOUT_MS) || !batch_has(MemberStatus::Waiting));
                let none_polled = !added.is_empty() && added.iter().all(|status| *status == NOT_POLLED);
                let is_justified = batch_has(MemberStatus::Confirmed) || none_polled || now >= FleetTime::from_ms(TIMEOUT_MS);
                prop_assert!(is_justified || reached == 0, "{:?}", batch);
                prop_assert!(batch_has(MemberStatus::Confirmed) || added.is_empty() || none_polled || size <= FIRST_BATCH, "{:?}", batch);
            }
            Decision::Move(RolloutMove::Settle) => {
                prop_assert_eq!(reached, statuses.len());
                prop_assert!(statuses.contains(&MemberStatus::Confirmed));
                prop_assert!(now >= FleetTime::from_ms(TIMEOUT_MS) || !batch_has(MemberStatus::Waiting));
            }
            Decision::Move(step @ (RolloutMove::Count { .. } | RolloutMove::Stage(_) | RolloutMove::Fail | RolloutMove::FirstBatch(_))) => prop_assert!(false, "{:?}", step),
            Decision::Wait { until, .. } => prop_assert!(until.is_none_or(|until| until > now)),
        }
    }
}
