//! Lets a released record gain fields without changing the bytes of any value that lacks them.
//!
//! A `bool` is stored as the byte 0 or 1. A grown record adds 2 to one such byte if the new fields follow its old ones.
//! An older program refuses that byte, so the new fields must keep their defaults until the feature level is raised.
//! See `docs/adr/2026-11-24-codec-and-versioning.md`.

/// Implements `Serialize` and `Deserialize` from `Record: [fields] flag [fields] + [new fields]`, in the stored order.
macro_rules! grown_layout {
    ($record:ident: [$($before:ident),*] $flag:ident [$($after:ident),*] + [$($added:ident),+]) => {
        const _: () = {
            use serde::de::{Error, SeqAccess, Visitor};
            use serde::ser::SerializeTuple;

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
                    fields.serialize_element(&(u8::from(self.$flag) + 2 * u8::from(has_grown)))?;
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
                    let byte: u8 = next(&mut fields)?;
                    if byte > 3 {
                        return Err(Error::custom("a later version has written this record"));
                    }
                    Ok($record {
                        $($before,)*
                        $flag: byte & 1 == 1,
                        $($after: next(&mut fields)?,)*
                        $($added: if byte > 1 { next(&mut fields)? } else { Default::default() },)+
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
