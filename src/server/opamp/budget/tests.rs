//! Tests of the shares and lanes of the memory budget, and budgets for the tests of other modules.

use futures_util::FutureExt;
use futures_util::future::join_all;

use super::*;

const MIB: usize = 1024 * 1024;
const MESSAGE_BYTES_MAX: usize = 10 * MIB;

/// Creates a budget of the default size.
pub(crate) fn budget() -> MemoryBudget {
    MemoryBudget::new(MESSAGE_BYTES_MAX, &ActiveTeams::default())
}

/// Creates a reservation of the token with this name.
pub(crate) fn reservation(budget: &MemoryBudget, token: &str) -> Reservation {
    budget.reservation(QuotaKey::account(token))
}

/// Returns as many reservations of `bytes` as a token gets without waiting.
pub(crate) fn exhaust(budget: &MemoryBudget, token: &str, bytes: usize) -> Vec<Reservation> {
    let reserve = || {
        let mut reservation = reservation(budget, token);
        reservation.reserve(bytes).now_or_never().map(|()| reservation)
    };
    std::iter::from_fn(reserve).collect()
}

fn fits(reservation: &mut Reservation, bytes: usize) -> bool {
    reservation.reserve(bytes).now_or_never().is_some()
}

#[test]
fn tokens_that_stall_stay_within_the_budget_and_leave_room_for_another() {
    let budget = budget();
    let stalled = ["a", "b", "c"].map(|token| exhaust(&budget, token, MIB));
    // Each token has 90 % of the rest of the pool of 216 MiB, and one lane.
    assert_eq!(stalled.each_ref().map(Vec::len), [194 + 1, 19 + 1, 2 + 1]);
    assert!(fits(&mut reservation(&budget, "a"), LARGE_BYTES), "small messages never wait");
    assert!(!fits(&mut reservation(&budget, "a"), LARGE_BYTES + MIB));
    assert!(fits(&mut reservation(&budget, "d"), MESSAGE_BYTES_MAX));
    drop(stalled);
    let ledger = budget.ledger.lock();
    assert!(ledger.grants.is_empty() && ledger.waiting.is_empty());
}

#[tokio::test]
async fn growing_messages_complete_although_another_token_stalls() {
    for stalls_first in [false, true] {
        let budget = budget();
        let _early = stalls_first.then(|| exhaust(&budget, "stalls", MIB));
        let partial = exhaust(&budget, "fleet", MIB);
        let _late = exhaust(&budget, "stalls", MIB);
        let new = (0..500).map(|_| reservation(&budget, "fleet"));
        let growing = partial.into_iter().chain(new).map(|mut reservation| async move {
            for bytes in (1..=10).map(|mebibytes| mebibytes * MIB) {
                reservation.reserve(bytes).await;
                tokio::task::yield_now().await;
            }
        });
        tokio::time::timeout(std::time::Duration::from_secs(60), join_all(growing)).await.unwrap();
    }
}

#[test]
fn released_memory_goes_to_the_oldest_waiting_message() {
    let budget = budget();
    let mut held = exhaust(&budget, "fleet", MIB);
    let [mut older, mut newer] = [(); 2].map(|()| reservation(&budget, "fleet"));
    assert!(!fits(&mut older, MIB) && !fits(&mut newer, MIB));
    held[0].release();
    assert!(!fits(&mut newer, MIB) && fits(&mut older, MIB));
    held[1].shrink_to(MIB / 4);
    assert!(fits(&mut newer, MIB));
}

#[test]
fn a_team_that_stalls_with_many_tokens_gets_one_lane_and_a_small_part_of_the_pool() {
    let teams = ActiveTeams::default();
    let budget = MemoryBudget::new(MESSAGE_BYTES_MAX, &teams);
    teams.set(100);
    let of =
        |team: &str, token: u32| budget.reservation(QuotaKey::account(token.to_string()).in_team(Some(team.into())));
    let mut stalled = Vec::from_iter((0..300).map(|token| of("hostile", token)));
    let granted = stalled.iter_mut().map(|it| usize::from(fits(it, MIB))).sum::<usize>();
    assert_eq!(granted, TEAM_BYTES_MIN / MIB, "the last MiB of the team's part fits no token, and one has the lane");
    let mut quiet = [(); 2].map(|()| of("quiet", 0));
    assert!(quiet.iter_mut().all(|it| fits(it, MESSAGE_BYTES_MAX)));
}
