//! The party to which the use of a limit is charged, and the rule that divides a limit between such parties.
//!
//! A limit is divided first between teams, and then between the tokens and rules of each team. A token, rule or network
//! without a team counts like a team. See `docs/adr/2026-12-26-shares-of-limits.md`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The percentage that one quota key may hold of its team's share, after subtracting what the team's other keys hold.
const PERCENT_WITHIN_TEAM: usize = 95;

/// The addresses that count as one client: an IPv4 address, or an IPv6 /64, in which a client can choose freely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientNetwork(IpAddr);

impl From<IpAddr> for ClientNetwork {
    fn from(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V4(address) => IpAddr::V4(address),
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
        })
    }
}

/// The party to which the use of a limit is charged. The quota keys of a team sort next to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaKey {
    team: Option<Arc<str>>,
    account: Account,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Account {
    /// All clients that have neither a token nor a known address.
    #[default]
    Unknown,
    /// All clients that the token with this ID, or the rule with this name, has admitted.
    Named(Arc<str>),
    /// The clients of one network that need no token.
    Network(ClientNetwork),
}

impl QuotaKey {
    /// Returns the quota key of a client without a team: its token or rule, or else its network.
    pub fn of(account: Option<Arc<str>>, address: Option<IpAddr>) -> Self {
        let account = account.map(Account::Named).or(address.map(|address| Account::Network(address.into())));
        Self { team: None, account: account.unwrap_or_default() }
    }

    /// Returns the quota key of a token or rule without a team.
    pub fn account(name: impl Into<Arc<str>>) -> Self {
        Self::of(Some(name.into()), None)
    }

    /// Returns the quota key of the same token, rule or network in a team.
    #[must_use]
    pub fn in_team(self, team: Option<Arc<str>>) -> Self {
        Self { team, ..self }
    }

    /// Returns the team whose share is charged; `None` if the key has a share of its own.
    pub fn team(&self) -> Option<&Arc<str>> {
        self.team.as_ref()
    }

    /// Returns the quota key that stands for the whole team, and sorts before all other keys of that team. A quota key
    /// without a team stands for itself.
    #[must_use]
    pub fn party(&self) -> Self {
        if self.team.is_some() { Self::default().in_team(self.team.clone()) } else { self.clone() }
    }
}

/// Finds the [party](QuotaKey::party) that holds the most units in total, and returns its largest item. Each element of
/// `holders` is a quota key, the units that the item holds, and the item.
pub fn largest_holder<T>(holders: impl IntoIterator<Item = (QuotaKey, u32, T)>) -> Option<T> {
    let mut parties = BTreeMap::<QuotaKey, (u64, u32, Option<T>)>::new();
    for (quota_key, held, item) in holders {
        let (total, most, largest) = parties.entry(quota_key.party()).or_default();
        *total += u64::from(held);
        if held >= *most {
            *most = held;
            *largest = Some(item);
        }
    }
    parties.into_values().max_by_key(|(total, ..)| *total)?.2
}

/// The number of teams that are active on a node. All clients without a team count as one. Clones share the number.
#[derive(Clone, Debug, Default)]
pub struct ActiveTeams(Arc<AtomicUsize>);

impl ActiveTeams {
    /// Returns the number of active teams, but at least 1.
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed).max(1)
    }

    /// Sets the number of active teams for all clones.
    pub fn set(&self, count: usize) {
        self.0.store(count, Ordering::Relaxed);
    }
}

/// The amounts of one limit that its quota keys hold.
///
/// A team may hold a fixed percentage of the capacity that the others leave. No list of quota keys is needed, and a key
/// without competitors can use nearly everything.
#[derive(Debug)]
pub struct Shares {
    capacity: usize,
    percent: usize,
    /// See [`Self::divide_among`].
    division: Option<(ActiveTeams, usize)>,
    total: usize,
    /// The amounts by team. Teams and quota keys that hold nothing have no entry.
    teams: BTreeMap<Option<Arc<str>>, usize>,
    held: BTreeMap<QuotaKey, usize>,
}

impl Shares {
    /// Creates a limit of `capacity` units. A team, or a quota key without one, may hold `percent` (1 to 100) of the
    /// units that no other holds, rounded up.
    pub fn new(capacity: usize, percent: usize) -> Self {
        Self { capacity, percent, division: None, total: 0, teams: BTreeMap::new(), held: BTreeMap::new() }
    }

    /// Also limits each team to an equal part of the capacity, or to `part_min` if that is more. This is for memory,
    /// whose use affects the other teams even while they need none.
    pub fn divide_among(&mut self, teams: &ActiveTeams, part_min: usize) {
        self.division = Some((teams.clone(), part_min));
    }

    /// Returns the most that a team may hold even if the others hold nothing.
    pub fn part_of(&self, team: Option<&Arc<str>>) -> usize {
        let division = if team.is_some() { self.division.as_ref() } else { None };
        division.map_or(self.capacity, |(teams, part_min)| (self.capacity / teams.count()).max(*part_min))
    }

    /// Returns the most that all quota keys of a team may hold now.
    pub fn share_of(&self, team: &Arc<str>) -> usize {
        percent_of(self.free() + self.held_by(Some(team)), self.percent).min(self.part_of(Some(team)))
    }

    /// Returns whether `units` more fit into the share of the quota key.
    pub fn has_room(&self, quota_key: &QuotaKey, units: usize) -> bool {
        let held = self.held.get(quota_key).copied().unwrap_or(0);
        let share = quota_key.team().map_or_else(
            || percent_of(self.free() + held, self.percent),
            |team| percent_of(self.share_of(team).saturating_sub(self.held_by(Some(team)) - held), PERCENT_WITHIN_TEAM),
        );
        held.saturating_add(units) <= share
    }

    /// Charges `units` to the quota key if they fit into its share, and returns whether they did.
    pub fn take(&mut self, quota_key: &QuotaKey, units: usize) -> bool {
        let fits = self.has_room(quota_key, units);
        if fits {
            self.force_take(quota_key, units);
        }
        fits
    }

    /// Charges `units` that the quota key has already, even beyond its share.
    pub fn force_take(&mut self, quota_key: &QuotaKey, units: usize) {
        if units > 0 {
            self.total += units;
            *self.teams.entry(quota_key.team.clone()).or_default() += units;
            *self.held.entry(quota_key.clone()).or_default() += units;
        }
    }

    /// Releases `units` that were charged to the quota key.
    pub fn give_back(&mut self, quota_key: &QuotaKey, units: usize) {
        if subtract(&mut self.held, quota_key, units) {
            subtract(&mut self.teams, &quota_key.team, units);
            self.total -= units;
        }
    }

    /// Returns the units that all quota keys hold together.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the units that a team holds, or for `None` those of all quota keys without a team.
    pub fn held_by(&self, team: Option<&Arc<str>>) -> usize {
        self.teams.get(&team.cloned()).copied().unwrap_or(0)
    }

    /// Iterates over the teams that hold units. `None` stands for all quota keys without a team.
    pub fn teams(&self) -> impl ExactSizeIterator<Item = Option<&Arc<str>>> {
        self.teams.keys().map(Option::as_ref)
    }

    fn free(&self) -> usize {
        self.capacity.saturating_sub(self.total)
    }
}

fn percent_of(amount: usize, percent: usize) -> usize {
    amount.saturating_mul(percent).div_ceil(100)
}

/// Lowers an amount, and removes it if it reaches zero. Returns whether `key` had an amount.
fn subtract<K: Ord>(amounts: &mut BTreeMap<K, usize>, key: &K, units: usize) -> bool {
    let Some(amount) = amounts.get_mut(key) else { return false };
    *amount -= units;
    if *amount == 0 {
        amounts.remove(key);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(team: &str, token: usize) -> QuotaKey {
        QuotaKey::account(token.to_string()).in_team(Some(team.into()))
    }

    fn take_all(shares: &mut Shares, quota_key: &QuotaKey) -> usize {
        std::iter::from_fn(|| shares.take(quota_key, 1).then_some(())).count()
    }

    #[test]
    fn a_team_has_one_share_for_all_its_tokens_and_each_token_leaves_a_part_of_it() {
        let mut shares = Shares::new(1_000, 90);
        let taken = Vec::from_iter((0..100).map(|token| take_all(&mut shares, &key("hostile", token))));
        assert_eq!((&taken[..4], shares.total()), (&[855, 43, 2, 0][..], 900));
        assert_eq!(take_all(&mut shares, &key("quiet", 0)), 86);
        assert_eq!(take_all(&mut shares, &QuotaKey::account("no team")), 13);
        taken.iter().enumerate().for_each(|(token, units)| shares.give_back(&key("hostile", token), *units));
        assert_eq!((shares.total(), shares.teams().len(), shares.held.len()), (99, 2, 2));
    }

    #[test]
    fn memory_is_divided_only_while_other_teams_are_active() {
        let most = |active, quota_key: QuotaKey| {
            let (mut shares, teams) = (Shares::new(1_000, 90), ActiveTeams::default());
            shares.divide_among(&teams, 100);
            teams.set(active);
            take_all(&mut shares, &quota_key)
        };
        assert_eq!([1, 2, 500].map(|active| most(active, key("a", 0))), [855, 475, 95]);
        assert_eq!(most(500, QuotaKey::account("no team")), 900);
    }

    #[test]
    fn many_small_tokens_do_not_hide_the_team_that_holds_the_most() {
        let hostile = (1..=10).map(|token| (key("hostile", token), 10 + u32::from(token == 3), token));
        assert_eq!(largest_holder(hostile.chain([(key("quiet", 0), 50, 0)])), Some(3));
    }
}
