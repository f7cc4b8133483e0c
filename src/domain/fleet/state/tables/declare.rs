//! The macro that derives the fleet's fields, [`super::RowKey`] and [`super::Row`] from the list of tables.

/// Declares the tables from lines of the form `number field: Container<Record> as Variant(key), parts: n;`.
///
/// - The number and the position in the list are stored, so a new table goes at the end, with a higher number.
/// - The containers are in [`super::containers`]. A container for one record has no key.
/// - Each field of the key implements [`super::key::Key`].
/// - `parts` is the size of the largest row, in chunks of 4 KiB; see [`super::RowKind::parts_max`].
/// - `on_restore: clear` may follow. A cluster that starts from a backup then starts without these rows.
/// - `user_data: "plural noun"` may follow. A node that has such rows then joins another cluster only if an operator
///   agrees to discard them.
macro_rules! tables {
    ($(
        $(#[$doc:meta])+
        $number:literal $field:ident: $container:ident<$record:ty> as $variant:ident $(($($part:ident: $key:ty),+))?,
        parts: $parts:literal $(, on_restore: $on_restore:ident)? $(, user_data: $noun:literal)?;
    )+) => {
        use self::containers::{Container, Record};
        use self::key::Key;

        /// The replicated state. Cloning takes constant time, because collections are persistent and records are
        /// shared.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Fleet {
            $(pub(super) $field: $container<$record>,)+
            pub(super) derived: super::Derived,
        }

        /// The key of a row.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        pub enum RowKey {
            $($(#[$doc])+ $variant $(($($key),+))?,)+
        }

        /// The value of a row.
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum Row {
            $($(#[$doc])+ $variant(Arc<$record>),)+
        }

        $(#[allow(clippy::allow_attributes, unused_parens, reason = "a key of one field is not a tuple")]
        impl Record for $record {
            type Key = ($($($key),+)?);

            fn row_key(($($($part),+)?): Self::Key) -> RowKey {
                RowKey::$variant $(($($part),+))?
            }

            fn row(record: Arc<Self>) -> Row {
                Row::$variant(record)
            }
        })+

        impl RowKind {
            /// The kinds of all tables, sorted by number.
            pub const ALL: &[Self] = &[$(Self {
                number: $number,
                name: stringify!($field),
                is_disk_only: <$container<$record>>::IS_DISK_ONLY,
                parts_max: $parts,
            }),+];
        }

        impl RowKey {
            /// The kind of the row.
            pub fn kind(&self) -> &'static RowKind {
                match self {
                    $(Self::$variant { .. } => const { RowKind::numbered($number) },)+
                }
            }

            /// Encodes the key as the number of its kind, followed by its fields. The bytes sort like the keys.
            pub fn to_bytes(&self) -> Vec<u8> {
                let mut bytes = vec![self.kind().number];
                match self {
                    $(Self::$variant $(($($part),+))? => { $($($part.encode(&mut bytes);)+)? })+
                }
                bytes
            }

            /// Decodes a key that [`RowKey::to_bytes`] wrote. Returns `None` for other bytes.
            pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
                let (number, mut rest) = bytes.split_first()?;
                let key = match number {
                    $($number => Self::$variant $(($(<$key>::decode(&mut rest)?),+))?,)+
                    _ => return None,
                };
                rest.is_empty().then_some(key)
            }
        }

        impl Row {
            /// The kind of the row.
            pub fn kind(&self) -> &'static RowKind {
                match self {
                    $(Self::$variant(_) => const { RowKind::numbered($number) },)+
                }
            }
        }

        impl Fleet {
            /// Returns the row with this key; `None` if it does not exist or is only on disk.
            pub fn row(&self, key: &RowKey) -> Option<Row> {
                match key.clone() {
                    $(RowKey::$variant $(($($part),+))? => self.$field.row(&($($($part),+)?)),)+
                }
            }

            /// Iterates over the rows in memory, sorted by key.
            pub fn rows(&self) -> impl Iterator<Item = (RowKey, Row)> {
                [$(self.$field.rows()),+].into_iter().flatten()
            }

            /// Makes every table show only what a team sees, or everything.
            pub(super) fn set_scope(&mut self, team: Option<Arc<str>>) {
                let filter = team.map(|team| Arc::new(containers::TeamFilter { team }));
                $(self.$field.set_team_filter(filter.as_ref());)+
            }

            /// Adds a stored row without updating the indices. Returns whether the fleet already had the row, or
            /// `None` if key and value are of different kinds.
            pub(super) fn load_row(&mut self, key: RowKey, row: Row) -> Option<bool> {
                match (key, row) {
                    $((RowKey::$variant $(($($part),+))?, Row::$variant(record)) => {
                        Some(self.$field.load(($($($part),+)?), record))
                    })+
                    _ => None,
                }
            }

            /// Returns the key of the first row whose record contains a different key.
            pub(super) fn first_key_mismatch(&self) -> Option<RowKey> {
                [$(declare::find_key_mismatch!($container, self.$field $($(, $part)+)?)),+].into_iter().flatten().next()
            }

            /// Returns the noun of the first table that is marked as `user_data` and has a row.
            pub fn first_kind_of_user_data(&self) -> Option<&'static str> {
                [$($(self.$field.rows().next().map(|_| $noun),)?)+].into_iter().flatten().next()
            }

            /// Clears the tables that a new cluster does not take over from a backup.
            pub(super) fn clear_for_restore(&mut self, cx: &mut super::Context<'_>) {
                $($(self.$field.$on_restore(cx);)?)+
            }
        }
    };
}

/// Finds a row whose record contains a different key. Only the records of `Agents` and of a `Table` contain their keys.
macro_rules! find_key_mismatch {
    (Agents, $table:expr, $part:ident) => {
        $table.find_key_mismatch()
    };
    (Table, $table:expr, $part:ident) => {
        $table.find_key_mismatch(|record| Clone::clone(&record.$part))
    };
    (Table, $table:expr, $($part:ident),+) => {
        $table.find_key_mismatch(|record| ($(Clone::clone(&record.$part)),+))
    };
    ($container:ident, $table:expr $(, $part:ident)*) => {
        None
    };
}

pub(super) use {find_key_mismatch, tables};
