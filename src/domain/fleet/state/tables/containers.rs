//! The containers that hold the records of a table. Their methods report each changed row to the entry's context, so
//! that the store writes it.

use std::borrow::Borrow;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::ops::{Bound, Deref};
use std::sync::Arc;

use super::audiences::{Audience, HasAudience};
use super::{Row, RowKey};
use crate::state::{Context, Lookup, changed_keys, pairs_in};

/// The record type of a table. The list of tables implements this trait.
pub(in crate::state) trait Record: Clone + PartialEq + Send + Sync + 'static {
    /// The fields of the row key: `()` for none, and a tuple for several.
    type Key: Clone + Debug + Ord + Send + Sync;

    /// Returns the key of the record's row.
    fn row_key(key: Self::Key) -> RowKey;

    /// Returns the record as the value of a row.
    fn row(record: Arc<Self>) -> Row;
}

/// An iterator over rows. Its type is the same for all tables.
pub(super) type Rows<'a> = Box<dyn Iterator<Item = (RowKey, Row)> + Send + 'a>;

/// Converts between the records of a container and rows.
pub(super) trait Container<R: Record> {
    /// Whether the records are only on disk.
    const IS_DISK_ONLY: bool = false;

    /// Returns the row with this key if it is in memory.
    fn row(&self, key: &R::Key) -> Option<Row>;

    /// Iterates over the rows in memory, sorted by key.
    fn rows(&self) -> Rows<'_>;

    /// Adds a record from the store. Returns `true` if the container already had a record with this key.
    fn load(&mut self, key: R::Key, record: Arc<R>) -> bool;

    /// Hides the records that a team does not see, or shows all again.
    fn set_team_filter(&mut self, _filter: Option<&Arc<TeamFilter>>) {}
}

/// Restricts the tables of a fleet to the records that one team sees.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TeamFilter {
    pub(super) team: Arc<str>,
}

/// Records in memory, sorted by key. Each part of the key is also a field of the record, with the same name.
///
/// With a team filter, reading finds only the records whose audience includes the filter's team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::state) struct Table<R: Record>(Lookup<R::Key, Arc<R>>, Option<Arc<TeamFilter>>);

/// A [`Table`] whose records do not contain their keys.
pub(super) type ExternalKeyTable<R> = Table<R>;

impl<R: Record> Default for Table<R> {
    fn default() -> Self {
        Self(Lookup::default(), None)
    }
}

impl<R: Record + HasAudience> Table<R> {
    /// Returns the team of the filter.
    pub(in crate::state) fn scope(&self) -> Option<&Arc<str>> {
        self.1.as_ref().map(|filter| &filter.team)
    }

    fn is_visible(&self, record: &R) -> bool {
        self.scope().is_none_or(|team| record.audience().includes(team))
    }

    pub(in crate::state) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&Arc<R>>
    where
        R::Key: Borrow<Q>,
    {
        self.0.get(key).filter(|record| self.is_visible(record))
    }

    /// Like [`Self::get`], but also finds a record without a team. The key must come from a record that the team sees.
    pub(in crate::state) fn get_own_or_teamless(&self, key: &R::Key) -> Option<&Arc<R>> {
        self.0.get(key).filter(|record| self.is_visible(record) || record.audience() == Audience::NoTeam)
    }

    /// Returns the number of all records, ignoring the team filter, because limits apply to the whole cluster.
    pub(in crate::state) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::state) fn iter(&self) -> impl DoubleEndedIterator<Item = (&R::Key, &Arc<R>)> {
        (&self.0).into_iter().filter(|(_, record)| self.is_visible(record))
    }

    pub(in crate::state) fn values(&self) -> impl DoubleEndedIterator<Item = &Arc<R>> {
        self.iter().map(|(_, record)| record)
    }

    /// Iterates over the records whose keys lie between two bounds.
    pub(in crate::state) fn range(&self, from: Bound<R::Key>, to: Bound<R::Key>) -> impl Iterator<Item = &Arc<R>> {
        pairs_in(&self.0, (from, to)).map(|(_, record)| record).filter(|record| self.is_visible(record))
    }

    /// Iterates over the records whose keys are greater than `key`, or over all records.
    pub(in crate::state) fn after(&self, key: Option<R::Key>) -> impl Iterator<Item = &Arc<R>> {
        self.range(key.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
    }

    /// Iterates backwards over the records whose keys are less than `key`, or over all records. It passes over the
    /// greater keys, so it suits only small tables.
    pub(in crate::state) fn before(&self, key: Option<R::Key>) -> impl Iterator<Item = &Arc<R>> {
        self.iter()
            .rev()
            .skip_while(move |(own, _)| key.as_ref().is_some_and(|key| *own >= key))
            .map(|(_, record)| record)
    }

    /// Returns the sorted keys whose records were added, removed or replaced since `old`.
    pub(in crate::state) fn changed_since(&self, old: &Self) -> Vec<R::Key> {
        let mut keys = changed_keys(&old.0, &self.0);
        if self.scope().is_some() {
            keys.retain(|key| old.get(key).or(self.get(key)).is_some());
        }
        keys
    }

    /// Stores a record, and returns the one that it replaces.
    pub(in crate::state) fn put(
        &mut self,
        cx: &mut Context<'_>,
        key: R::Key,
        record: impl Into<Arc<R>>,
    ) -> Option<Arc<R>> {
        cx.dirty(R::row_key(key.clone()));
        self.0.insert_cow(key, record.into())
    }

    /// Returns a record in order to change it.
    pub(in crate::state) fn get_mut(&mut self, cx: &mut Context<'_>, key: &R::Key) -> Option<&mut R> {
        let record = self.0.get_mut_cow(key)?;
        cx.dirty(R::row_key(key.clone()));
        Some(Arc::make_mut(record))
    }

    pub(in crate::state) fn remove(&mut self, cx: &mut Context<'_>, key: &R::Key) -> Option<Arc<R>> {
        let record = self.0.remove_cow(key)?;
        cx.dirty(R::row_key(key.clone()));
        Some(record)
    }

    pub(in crate::state) fn clear(&mut self, cx: &mut Context<'_>) {
        for (key, _) in std::mem::take(self).iter() {
            cx.dirty(R::row_key(key.clone()));
        }
    }

    /// Returns the key of a row whose record names a different key, according to `key_of`.
    pub(super) fn find_key_mismatch(&self, key_of: fn(&R) -> R::Key) -> Option<RowKey> {
        let (key, _) = self.iter().find(|(key, record)| key_of(record) != **key)?;
        Some(R::row_key(key.clone()))
    }
}

impl<R: Record + HasAudience> Container<R> for Table<R> {
    fn row(&self, key: &R::Key) -> Option<Row> {
        self.get(key).cloned().map(R::row)
    }

    fn rows(&self) -> Rows<'_> {
        Box::new(self.iter().map(|(key, record)| (R::row_key(key.clone()), R::row(Arc::clone(record)))))
    }

    fn load(&mut self, key: R::Key, record: Arc<R>) -> bool {
        self.0.insert_cow(key, record).is_some()
    }

    fn set_team_filter(&mut self, filter: Option<&Arc<TeamFilter>>) {
        self.1 = filter.cloned();
    }
}

/// One record in memory. Unless `IS_REQUIRED` is set, it has no row while it has its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::state) struct Single<R, const IS_REQUIRED: bool = false>(Arc<R>);

/// One record in memory that always has a row.
pub(super) type Required<R> = Single<R, true>;

impl<R, const IS_REQUIRED: bool> Deref for Single<R, IS_REQUIRED> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0
    }
}

impl<R: Record<Key = ()> + Default, const IS_REQUIRED: bool> Single<R, IS_REQUIRED> {
    pub(in crate::state) fn shared(&self) -> &Arc<R> {
        &self.0
    }

    pub(in crate::state) fn is_default(&self) -> bool {
        *self.0 == R::default()
    }

    /// Replaces the record. An equal record is not a change.
    pub(in crate::state) fn set(&mut self, cx: &mut Context<'_>, record: R) {
        if *self.0 != record {
            cx.dirty(R::row_key(()));
            self.0 = Arc::new(record);
        }
    }

    pub(in crate::state) fn clear(&mut self, cx: &mut Context<'_>) {
        self.set(cx, R::default());
    }
}

impl<R: Clone> Required<R> {
    /// Returns the record in order to change it, without reporting the row. `Fleet::apply` reports it at the end of
    /// the entry, as one of the rows that every entry reserves.
    pub(in crate::state) fn make_mut(&mut self) -> &mut R {
        Arc::make_mut(&mut self.0)
    }
}

impl<R: Record<Key = ()> + Default, const IS_REQUIRED: bool> Container<R> for Single<R, IS_REQUIRED> {
    fn row(&self, (): &()) -> Option<Row> {
        (IS_REQUIRED || !self.is_default()).then(|| R::row(Arc::clone(&self.0)))
    }

    fn rows(&self) -> Rows<'_> {
        Box::new(self.row(&()).map(|row| (R::row_key(()), row)).into_iter())
    }

    fn load(&mut self, (): (), record: Arc<R>) -> bool {
        *std::mem::replace(&mut self.0, record) != R::default()
    }
}

/// Records that are only on disk. The fleet writes them but cannot read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::state) struct OnDisk<R>(PhantomData<R>);

impl<R> Default for OnDisk<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

#[expect(clippy::unused_self, reason = "all tables are written through their field")]
impl<R: Record> OnDisk<R> {
    pub(in crate::state) fn put(&mut self, cx: &mut Context<'_>, key: R::Key, record: R) {
        cx.put(R::row_key(key), Some(R::row(Arc::new(record))));
    }

    pub(in crate::state) fn remove(&mut self, cx: &mut Context<'_>, key: R::Key) {
        cx.put(R::row_key(key), None);
    }
}

impl<R: Record> Container<R> for OnDisk<R> {
    const IS_DISK_ONLY: bool = true;

    fn row(&self, _: &R::Key) -> Option<Row> {
        None
    }

    fn rows(&self) -> Rows<'_> {
        Box::new(std::iter::empty())
    }

    fn load(&mut self, _: R::Key, _: Arc<R>) -> bool {
        false
    }
}
