//! Sorts agents for pagination. A page is selected in one pass with a page-sized heap; no sorted list is kept.

use std::cell::Cell;
use std::collections::BinaryHeap;

use ampora_fleet::records::Role;
use ampora_fleet::selector::{Field, Key, ReservedKey};
use ampora_fleet::state::prefetched;
use ampora_ids::InstanceUid;

use super::Column;
use crate::index::{AgentIndex, IndexedAgent};

/// Only this many leading bytes of a value and a name are compared, so that a sort key fits in a continuation token.
const VALUE_BYTES_MAX: usize = 150;

/// The position of an agent in a sorted list. Keys always sort ascending; a descending [`Order`] inverts their value.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SortKey {
    value: Vec<u8>,
    /// The agent, which breaks ties between equal values and names.
    pub uid: InstanceUid,
}

impl SortKey {
    /// Returns the compact encoding that [`Self::from_bytes`] reads.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.value[..], self.uid.as_bytes()].concat()
    }

    /// Returns an order-preserving encoding of the key. It must not change, because pages from different regions
    /// (other clusters) are merged by comparing these bytes.
    pub fn to_ordered_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(2 * self.value.len() + 18);
        // A zero byte in the value is escaped as `0, 1`. The terminator `0, 0` sorts before that sequence.
        for &byte in &self.value {
            bytes.push(byte);
            bytes.extend((byte == 0).then_some(1));
        }
        bytes.extend([0, 0].iter().chain(self.uid.as_bytes()));
        bytes
    }

    /// Reads the result of [`Self::to_bytes`]. Returns `None` if the bytes are too short.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (value, uid) = bytes.split_last_chunk()?;
        Some(Self { value: value.to_vec(), uid: InstanceUid::from_bytes(*uid) })
    }

    /// Returns the first 16 bytes as a number. Where these numbers differ, they sort like their keys.
    fn abbreviation(&self) -> u128 {
        u128::from_be_bytes(std::array::from_fn(|at| self.value.get(at).copied().unwrap_or(0)))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum SortBy {
    Uid,
    LastChange,
    Column(Column),
}

/// An order of agents. Agents without a value come last in both directions. The name breaks ties, and then the uid.
#[derive(Debug)]
pub struct Order {
    by: SortBy,
    is_descending: bool,
    /// The caller's role. Agents are sorted by the values that this role may see, so the order reveals no secrets.
    role: Role,
}

impl Order {
    /// Parses the name of the key to sort by. A leading `-` selects descending order.
    pub fn parse(text: &str, role: Role) -> Option<Self> {
        let by = match text.strip_prefix('-').unwrap_or(text) {
            "" | "text" => return None,
            "uid" => SortBy::Uid,
            "last_change" => SortBy::LastChange,
            name => SortBy::Column(Column::named(name)),
        };
        Some(Self { by, is_descending: text.starts_with('-'), role })
    }

    /// Returns `true` if this is the order of the index itself.
    pub fn is_by_uid(&self) -> bool {
        self.by == SortBy::Uid && !self.is_descending
    }

    /// Returns the position of an agent in this order.
    pub fn key(&self, agent: &IndexedAgent) -> SortKey {
        let mut key = SortKey::default();
        self.write_key(agent, &mut key);
        debug_assert!(self.abbreviation(agent).is_none_or(|abbreviation| abbreviation == key.abbreviation()));
        key
    }

    /// Returns the first `limit` agents, in this order, whose sort key is greater than `after`.
    pub fn first<'a>(
        &self,
        index: &AgentIndex,
        agents: impl Iterator<Item = &'a IndexedAgent>,
        after: Option<&SortKey>,
        limit: usize,
    ) -> Vec<IndexedAgent> {
        let mut page = BinaryHeap::new();
        let mut key = SortKey::default();
        let reads_names = self.by != SortBy::Uid;
        let touch = |agent: &&IndexedAgent| {
            if reads_names { agent.name(self.role).bytes().next().map_or(0, usize::from) } else { 0 }
        };
        let lowest = after.map_or(0, SortKey::abbreviation);
        let highest = Cell::new(u128::MAX);
        let candidates = agents.filter(|agent| {
            self.abbreviation(agent).is_none_or(|abbreviation| (lowest..=highest.get()).contains(&abbreviation))
        });
        for agent in prefetched(candidates, touch) {
            self.write_key(agent, &mut key);
            if after.is_some_and(|after| key <= *after) {
                continue;
            }
            if page.len() < limit {
                page.push(key.clone());
            } else if let Some(mut last) = page.peek_mut().filter(|last| key < **last) {
                std::mem::swap(&mut *last, &mut key);
            } else {
                continue;
            }
            if page.len() == limit {
                highest.set(page.peek().map_or(u128::MAX, SortKey::abbreviation));
            }
        }
        let keys = page.into_sorted_vec().into_iter();
        keys.filter_map(|key| index.agent(key.uid).cloned()).collect()
    }

    /// Returns the [abbreviation](SortKey::abbreviation) of an agent's key, or `None` if that would require reading the
    /// agent's record. Comparing abbreviations rules out most agents, unless their names share a prefix.
    fn abbreviation(&self, agent: &IndexedAgent) -> Option<u128> {
        let SortBy::Column(column) = &self.by else { return None };
        let name = agent.name_prefix(self.role)?;
        let value_then_name = |value: u8| {
            if self.is_descending {
                u128::from(!value) << 112 | 0xff << 104 | name >> 32
            } else {
                u128::from(value) << 112 | name >> 24
            }
        };
        match column {
            Column::Reserved(ReservedKey::State) => Some(value_then_name(agent.condition as u8)),
            Column::Reserved(ReservedKey::ConfigReason) => Some(value_then_name(agent.config as u8)),
            Column::Attribute(Key::Field(Field::Name)) if self.is_descending => {
                // The name and its terminator are inverted, but the padding is not.
                let padding_bits = 8 * 14_usize.saturating_sub(agent.name(self.role).len());
                Some(!name >> 8 & u128::MAX << padding_bits)
            }
            Column::Attribute(Key::Field(Field::Name)) => Some(name >> 8),
            Column::Reserved(_) | Column::Attribute(_) => None,
        }
    }

    fn write_key(&self, agent: &IndexedAgent, key: &mut SortKey) {
        key.uid = agent.uid();
        let bytes = &mut key.value;
        bytes.clear();
        // The first byte is 1 if the value is missing.
        bytes.push(0);
        match &self.by {
            SortBy::Uid => bytes.extend(agent.uid().as_bytes()),
            SortBy::LastChange => bytes.extend(agent.record.last_change.as_ms().to_be_bytes()),
            SortBy::Column(Column::Reserved(ReservedKey::State)) => bytes.push(agent.condition as u8),
            SortBy::Column(Column::Reserved(ReservedKey::ConfigReason)) => bytes.push(agent.config as u8),
            SortBy::Column(column) => match column.value(agent, self.role) {
                None => bytes[0] = 1,
                Some(value) if sorts_numerically(column) => write_numeric_order(&value, bytes),
                Some(value) => bytes.extend(value.as_bytes()),
            },
        }
        bytes.truncate(1 + VALUE_BYTES_MAX);
        if self.is_descending {
            // Inverting the bytes reverses the order, except that `a` would still sort before `ab`, being shorter. The
            // appended 0, which is inverted to 0xff, moves `a` after `ab`.
            bytes.push(0);
            bytes[1..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        if !matches!(self.by, SortBy::Uid | SortBy::Column(Column::Attribute(Key::Field(Field::Name)))) {
            bytes.push(0);
            bytes.extend(agent.name(self.role).as_bytes());
            bytes.truncate(2 + VALUE_BYTES_MAX);
        }
    }
}

/// Returns `true` if the column's values contain numbers that should be compared as numbers.
///
/// `Configuration` is the agent's desired version, in the form `NAME@VERSION`.
fn sorts_numerically(column: &Column) -> bool {
    matches!(
        column,
        Column::Attribute(Key::Field(Field::AgentVersion))
            | Column::Reserved(
                ReservedKey::Configuration | ReservedKey::Rollout | ReservedKey::OfferedIn | ReservedKey::FailedIn
            )
    )
}

/// Appends `version` to `bytes`, with each number prefixed by its length so that 0.99 precedes 0.100.
fn write_numeric_order(version: &str, bytes: &mut Vec<u8>) {
    for run in version.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            bytes.extend([b'0', u8::try_from(run.len()).unwrap_or(u8::MAX)]);
        }
        bytes.extend(run);
    }
}
