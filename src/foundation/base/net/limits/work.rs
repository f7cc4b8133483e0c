//! Divides the processor time of a node between the teams that are active on it.
//!
//! Work is estimated in bytes of input, so no clock is read for a message, and it can be charged before it is done.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_time::BootTime;
use parking_lot::Mutex;

use super::{ActiveTeams, QuotaKey};

/// The input that one processor handles in a microsecond.
const BYTES_PER_MICROSECOND: usize = 32;

/// A team's share of the processors is at least one divided by this number, however many teams are active.
const PARTS_MAX: usize = 8;

/// A team may use its share of this much time in a burst, without being delayed.
const BURST_US: u64 = 2_000_000;

/// The longest pause. It is well below the time after which an agent or the node gives a connection up.
const PAUSE_US_MAX: u64 = 5_000_000;

/// The work that each team has caused. A team that is alone is not limited, and neither are clients without a team.
#[derive(Debug)]
pub struct SharedWork {
    teams: ActiveTeams,
    processors: usize,
    /// The boot time, in microseconds, until which each team has used up its part.
    busy_until: Mutex<BTreeMap<Arc<str>, u64>>,
}

impl SharedWork {
    /// Divides the time of `processors` CPUs equally between the active teams.
    pub fn new(teams: &ActiveTeams, processors: usize) -> Self {
        Self { teams: teams.clone(), processors: processors.max(1), busy_until: Mutex::default() }
    }

    /// Returns whether several teams are active. Only then is work limited.
    pub fn is_contested(&self) -> bool {
        self.teams.count() > 1
    }

    /// Charges work that can be delayed, and returns how long the caller must wait before doing it.
    pub fn charge(&self, quota_key: &QuotaKey, bytes: usize, now: BootTime) -> Duration {
        Duration::from_micros(self.add(quota_key, bytes, now, true))
    }

    /// Returns whether work that cannot be delayed may be done now. The work is charged only if it may.
    pub fn try_charge(&self, quota_key: &QuotaKey, bytes: usize, now: BootTime) -> bool {
        self.add(quota_key, bytes, now, false) == 0
    }

    /// Charges work, and returns the microseconds by which the team exceeds its burst, at most `PAUSE_US_MAX`. Unless
    /// `can_wait` is set, work that exceeds the burst is not charged.
    fn add(&self, quota_key: &QuotaKey, bytes: usize, now: BootTime, can_wait: bool) -> u64 {
        let Some(team) = quota_key.team() else { return 0 };
        if !self.is_contested() {
            return 0;
        }
        let cost = (bytes * self.teams.count().min(PARTS_MAX)).div_ceil(BYTES_PER_MICROSECOND * self.processors);
        let now = now.as_ms().saturating_mul(1000);
        let mut busy_until = self.busy_until.lock();
        if !busy_until.contains_key(team) {
            busy_until.retain(|_, until| *until > now);
        }
        let until = busy_until.entry(Arc::clone(team)).or_default();
        let ahead = (until.saturating_sub(now) + cost as u64).min(BURST_US + PAUSE_US_MAX);
        if can_wait || ahead <= BURST_US {
            *until = now.saturating_add(ahead);
        }
        ahead.saturating_sub(BURST_US)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_slows_down_only_its_team_and_only_while_another_is_active() {
        let teams = ActiveTeams::default();
        let work = SharedWork::new(&teams, 1);
        let key = |team: &str, token: u32| QuotaKey::account(token.to_string()).in_team(Some(team.into()));
        let pause_ms = |quota_key| work.charge(&quota_key, 16_000_000, BootTime::ZERO).as_millis();
        assert!((0..9).all(|_| pause_ms(key("hostile", 0)) == 0));
        teams.set(2);
        assert_eq!([1, 2, 3, 4].map(|token| pause_ms(key("hostile", token))), [0, 0, 1_000, 2_000]);
        assert_eq!((0..9).map(|_| pause_ms(key("hostile", 5))).max(), Some(5_000));
        assert_eq!([key("quiet", 0), QuotaKey::account("no team")].map(pause_ms), [0, 0]);
        assert!(!work.try_charge(&key("hostile", 6), 1_000, BootTime::from_ms(5_000)));
        assert!(work.try_charge(&key("hostile", 6), 1_000, BootTime::from_ms(5_001)));
    }
}
