//! Lets a released record gain fields without changing the bytes of any value that lacks them.
//!
//! A grown record gives one of its fields, the *flag*, a value that it never had if the new fields follow its old ones.
//! An older program cannot read such a record, so the new fields must keep their defaults until the feature level is raised.
//! See `docs/adr/2026-11-24-codec-and-versioning.md`.

use serde::ser::SerializeTuple;

/// The type of a field that has values to spare.
pub(super) trait Flag: Sized {
    type Stored;

    fn store<S: SerializeTuple>(self, has_grown: bool, fields: &mut S) -> Result<(), S::Error>;

    /// Returns the value, and whether new fields follow.
    fn read(stored: Self::Stored) -> Option<(Self, bool)>;
}

/// A `bool` is stored as the byte 0 or 1, to which a grown record adds 2.
impl Flag for bool {
    type Stored = u8;

    fn store<S: SerializeTuple>(self, has_grown: bool, fields: &mut S) -> Result<(), S::Error> {
        fields.serialize_element(&(u8::from(self) + 2 * u8::from(has_grown)))
    }

    fn read(stored: u8) -> Option<(Self, bool)> {
        (stored < 4).then_some((stored & 1 == 1, stored > 1))
    }
}

/// Integers have no fixed width in the encoding, so a grown record sets a bit beyond those of a `u32`.
impl Flag for u32 {
    type Stored = u64;

    fn store<S: SerializeTuple>(self, has_grown: bool, fields: &mut S) -> Result<(), S::Error> {
        // Digests and sizes do see the width.
        if has_grown {
            fields.serialize_element(&(u64::from(self) | 1 << Self::BITS))
        } else {
            fields.serialize_element(&self)
        }
    }

    fn read(stored: u64) -> Option<(Self, bool)> {
        Some((Self::try_from(stored & !(1 << Self::BITS)).ok()?, stored >> Self::BITS == 1))
    }
}

/// Implements `Serialize` and `Deserialize` from `Record: [fields] flag [fields] + [new fields]`, in the stored order.
macro_rules! grown_layout {
    ($record:ident: [$($before:ident),*] $flag:ident [$($after:ident),*] + [$($added:ident),+]) => {
        const _: () = {
            use serde::de::{Error, SeqAccess, Visitor};
            use serde::ser::SerializeTuple;
            use $crate::records::grown::Flag;

            const FIELDS: usize = [$(stringify!($before),)* "", $(stringify!($after),)* $(stringify!($added)),+].len();

            fn is_default<T: Default + PartialEq>(value: &T) -> bool {
                *value == T::default()
            }

            fn next<'de, T: serde::Deserialize<'de>, A: SeqAccess<'de>>(fields: &mut A) -> Result<T, A::Error> {
                fields.next_element()?.ok_or_else(|| Error::custom("a field is missing"))
            }

            impl serde::Serialize for $record {
                fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    let has_grown = $(!is_default(&self.$added))||+;
                    let mut fields = serializer.serialize_tuple(FIELDS)?;
                    $(fields.serialize_element(&self.$before)?;)*
                    self.$flag.store(has_grown, &mut fields)?;
                    $(fields.serialize_element(&self.$after)?;)*
                    if has_grown {
                        $(fields.serialize_element(&self.$added)?;)+
                    }
                    fields.end()
                }
            }

            struct Fields;

            impl<'de> Visitor<'de> for Fields {
                type Value = $record;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str(stringify!($record))
                }

                fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<$record, A::Error> {
                    $(let $before = next(&mut fields)?;)*
                    let flag = Flag::read(next(&mut fields)?);
                    let ($flag, has_grown) = flag.ok_or_else(|| Error::custom("a later version has written this record"))?;
                    Ok($record {
                        $($before,)*
                        $flag,
                        $($after: next(&mut fields)?,)*
                        $($added: if has_grown { next(&mut fields)? } else { Default::default() },)+
                    })
                }
            }

            impl<'de> serde::Deserialize<'de> for $record {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    deserializer.deserialize_tuple(FIELDS, Fields)
                }
            }
        };
    };
}

pub(super) use grown_layout;
