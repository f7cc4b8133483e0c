//! Limits how often this node asks agents to report their full state, in agents and in bytes per second (C-310).
//!
//! The size of a response is estimated at the time of the request and corrected when it arrives. Deferred requests
//! take turns by quota key. A team pays for its large responses from a budget of its own, so they delay no other team.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::net::limits::{FairQueue, QuotaKey, Turn};
use ampora_base::observability::names;
use ampora_ids::InstanceUid;
use ampora_time::BootTime;
use ampora_time::rate::TokenBucket;
use parking_lot::Mutex;

/// The initial estimate of the size of a full state.
const FIRST_ESTIMATE_KIB: u16 = 32;

/// The smoothing factor: each response corrects the size estimate by about `1 / ESTIMATE_SMOOTHING` of its error.
const ESTIMATE_SMOOTHING: i32 = 8;

/// Responses that exceed the budget delay further requests by at most this time.
const DEBT_MS_MAX: u64 = 60_000;

const KIB: u64 = 1024;

/// The maximum number of bytes that one response of a team's agent is charged in the node's budget.
const TEAM_RESPONSE_BYTES_MAX: usize = 128 * 1024;

/// A node's rate limiter for full state requests.
#[derive(Debug)]
pub struct FullStateLimiter(Mutex<Requests>);

#[derive(Debug)]
struct Requests {
    node: Budgets,
    /// The byte budget of each team's responses. A team with a full budget needs no entry.
    teams: BTreeMap<Arc<str>, TokenBucket>,
    deferred: FairQueue<InstanceUid, ()>,
}

impl Requests {
    fn is_in_debt(&self, quota_key: &QuotaKey, now: BootTime) -> bool {
        quota_key.team().and_then(|team| self.teams.get(team)).is_some_and(|bytes| !bytes.has(1, now))
    }
}

#[derive(Debug)]
struct Budgets {
    agents: TokenBucket,
    bytes: TokenBucket,
    bytes_per_second: u32,
    estimate_kib: u16,
}

/// The budget reserved for one request, in KiB; zero if no request is outstanding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReservedKib(u16);

impl ReservedKib {
    /// Whether a full state request is still unanswered.
    pub fn is_outstanding(self) -> bool {
        self.0 != 0
    }
}

impl FullStateLimiter {
    /// Creates a limiter with its whole budget available.
    pub fn new(agents_per_second: u32, bytes_per_second: u32) -> Self {
        let node = Budgets::new(agents_per_second, bytes_per_second);
        Self(Mutex::new(Requests { node, teams: BTreeMap::new(), deferred: FairQueue::default() }))
    }

    /// Reserves budget for a request in a reply, or defers the request. If a team already has deferred requests, its
    /// new ones do not overtake the deferred requests of others.
    pub fn reserve_or_defer(&self, quota_key: QuotaKey, uid: InstanceUid, now: BootTime) -> Option<ReservedKib> {
        let mut requests = self.0.lock();
        let would_overtake = (1..requests.deferred.len()).contains(&requests.deferred.len_of_party(&quota_key));
        let must_wait = would_overtake || requests.is_in_debt(&quota_key, now);
        let reservation = if must_wait { None } else { requests.node.reserve(now) };
        if reservation.is_none() {
            requests.deferred.insert(quota_key, uid, ());
        }
        counted(reservation)
    }

    /// Reserves budget for a request whose turn has come. Returns `None` if the budget is used up.
    pub fn reserve(&self, now: BootTime) -> Option<ReservedKib> {
        counted(self.0.lock().node.reserve(now))
    }

    /// Lets a request wait for its turn.
    pub fn defer(&self, quota_key: QuotaKey, uid: InstanceUid) {
        self.0.lock().deferred.insert(quota_key, uid, ());
    }

    /// Takes the next deferred request that the budgets allow.
    pub fn next_deferred(&self, now: BootTime) -> Option<InstanceUid> {
        let mut requests = self.0.lock();
        let turns = if requests.node.allows_request(now) { requests.teams.len() + 1 } else { 0 };
        (0..turns).find_map(|_| {
            let Turn { quota_key, key: uid, .. } = requests.deferred.next_turn()?;
            (!requests.is_in_debt(&quota_key, now)).then(|| requests.deferred.remove(&quota_key, &uid))?.map(|()| uid)
        })
    }

    /// Corrects the budget by the difference between the reserved size and the actual size of the response.
    pub fn settle(&self, quota_key: &QuotaKey, reserved: ReservedKib, bytes: usize, now: BootTime) {
        metrics::counter!(names::FULL_STATE_BYTES).increment(bytes as u64);
        let Requests { node, teams, .. } = &mut *self.0.lock();
        let Some(team) = quota_key.team() else { return node.settle(reserved, bytes, now) };
        node.settle(reserved, bytes.min(TEAM_RESPONSE_BYTES_MAX), now);
        if !teams.contains_key(team) {
            teams.retain(|_, budget| !budget.has(node.bytes_per_second.into(), now));
        }
        let budget = teams.entry(Arc::clone(team)).or_insert_with(|| TokenBucket::per_second(node.bytes_per_second));
        budget.spend(bytes as u64, DEBT_MS_MAX, now);
    }

    /// Returns the number of deferred requests.
    pub fn deferred_len(&self) -> usize {
        self.0.lock().deferred.len()
    }

    /// Whether an agent without a token and an address has the next turn.
    #[cfg(test)]
    pub(crate) fn is_deferred(&self, uid: InstanceUid) -> bool {
        self.0.lock().deferred.first_of(&QuotaKey::default()) == Some(uid)
    }
}

fn counted(reservation: Option<ReservedKib>) -> Option<ReservedKib> {
    let metric = if reservation.is_some() { names::FULL_STATES_ASKED } else { names::FULL_STATES_DEFERRED };
    metrics::counter!(metric).increment(1);
    reservation
}

impl Budgets {
    fn new(agents_per_second: u32, bytes_per_second: u32) -> Self {
        Self {
            agents: TokenBucket::per_second(agents_per_second),
            bytes: TokenBucket::per_second(bytes_per_second),
            bytes_per_second,
            estimate_kib: FIRST_ESTIMATE_KIB,
        }
    }

    fn allows_request(&self, now: BootTime) -> bool {
        // If the estimate exceeds the bucket's capacity, a full bucket is enough. Otherwise no request would ever pass.
        let bytes = (u64::from(self.estimate_kib) * KIB).min(self.bytes_per_second.into());
        self.bytes.has(bytes, now) && self.agents.has(1, now)
    }

    fn reserve(&mut self, now: BootTime) -> Option<ReservedKib> {
        if !self.allows_request(now) {
            return None;
        }
        self.agents.take(1, now);
        self.bytes.spend(u64::from(self.estimate_kib) * KIB, DEBT_MS_MAX, now);
        Some(ReservedKib(self.estimate_kib))
    }

    fn settle(&mut self, reserved: ReservedKib, bytes: usize, now: BootTime) {
        let bytes = bytes as u64;
        let expected = u64::from(reserved.0) * KIB;
        match bytes.checked_sub(expected) {
            Some(excess) => self.bytes.spend(excess, DEBT_MS_MAX, now),
            None => self.bytes.refund(expected - bytes),
        }
        let kib = u16::try_from(bytes.div_ceil(KIB)).unwrap_or(u16::MAX);
        let old = i32::from(self.estimate_kib);
        let new = i32::from(kib);
        // Round away from zero, so that the estimate converges.
        let step = (new - old) / ESTIMATE_SMOOTHING + (new - old).signum();
        let estimate = if (new - old).abs() <= step.abs() { new } else { old + step };
        self.estimate_kib = u16::try_from(estimate).unwrap_or(u16::MAX).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests states of `size` bytes as fast as allowed. Returns the total bytes and agents.
    fn request_states(size: usize, seconds: u64, budgets: &mut Budgets) -> (usize, u32) {
        let (mut bytes, mut agents) = (0, 0);
        for now in (0..seconds * 1000).map(BootTime::from_ms) {
            while let Some(reserved) = budgets.reserve(now) {
                agents += 1;
                bytes += size;
                budgets.settle(reserved, size, now);
            }
        }
        (bytes, agents)
    }

    #[test]
    fn small_states_are_bounded_by_their_number() {
        let mut budgets = Budgets::new(200, 8 << 20);
        let (_, agents) = request_states(2_000, 10, &mut budgets);
        // The initial 200 requests, plus 200 in each of the 10 seconds.
        assert!((2_150..=2_200).contains(&agents), "{agents}");
    }

    #[test]
    fn large_states_are_bounded_by_their_bytes() {
        for size in [100_000, 1 << 20, 20 << 20] {
            let mut budgets = Budgets::new(200, 8 << 20);
            let (bytes, _) = request_states(size, 20, &mut budgets);
            // The initial budget, 20 seconds of refill, and one response that overdraws the budget.
            let bytes_max = 21 * (8 << 20) + size;
            assert!((bytes_max / 2..=bytes_max).contains(&bytes), "{size}: {bytes}");
        }
    }

    #[test]
    fn unanswered_request_costs_its_estimate() {
        let mut budgets = Budgets::new(1_000_000, 1 << 20);
        let granted = (0..).take_while(|_| budgets.reserve(BootTime::ZERO).is_some()).count();
        // 1 MiB of budget divided by the initial estimate of 32 KiB.
        assert_eq!(granted, 32);
        assert!(budgets.reserve(BootTime::from_ms(500)).is_some());
    }

    #[test]
    fn estimate_converges_to_the_actual_size() {
        let mut budgets = Budgets::new(1_000_000, u32::MAX);
        for (size, kib) in [(5 << 20, 5 << 10), (1_000, 1)] {
            for _ in 0..200 {
                let reserved = budgets.reserve(BootTime::ZERO).unwrap();
                budgets.settle(reserved, size, BootTime::ZERO);
                budgets.bytes.refund(u64::MAX);
            }
            assert_eq!(budgets.estimate_kib, kib);
        }
    }

    #[test]
    fn neither_the_many_requests_of_a_team_nor_its_large_responses_hold_back_another() {
        let (limiter, uid) = (FullStateLimiter::new(10, 8 << 20), InstanceUid::from_u128);
        let key = |team: &str, token: u128| QuotaKey::account(token.to_string()).in_team(Some(team.into()));
        let flood =
            |now| Vec::from_iter((1..99).filter_map(|n| limiter.reserve_or_defer(key("hostile", n), uid(n), now)));
        let (granted, later) = (flood(BootTime::ZERO), BootTime::from_ms(1_000));
        assert_eq!(limiter.reserve_or_defer(key("quiet", 0), uid(100), BootTime::ZERO), None);
        assert_eq!((granted.len(), flood(later).len()), (10, 0));
        assert!((0..2).any(|_| limiter.next_deferred(later) == Some(uid(100))));

        granted.into_iter().for_each(|reserved| limiter.settle(&key("hostile", 1), reserved, 10 << 20, later));
        limiter.defer(key("quiet", 0), uid(101));
        assert_eq!([(); 2].map(|()| limiter.next_deferred(later)), [Some(uid(101)), None]);
    }
}
