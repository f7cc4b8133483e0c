//! Reduces a value to numbers, lengths and bytes, in order to hash it or to count its size.
//!
//! Lengths and tags precede their content. The result is never decoded, and does not depend on the codec of the store.

use std::fmt::{self, Display};

use serde::ser::{
    Error, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use sha2::{Digest, Sha256};

/// Receives the parts of a value.
pub(super) trait Sink {
    /// Receives a number in little-endian order.
    fn number<const N: usize>(&mut self, bytes: [u8; N]);

    /// Receives the length of a sequence, or the tag of a variant.
    fn prefix(&mut self, value: u64);

    /// Receives the content of a text or of a byte string.
    fn bytes(&mut self, bytes: &[u8]);

    /// Is told that the fields of a struct follow.
    fn begin_struct(&mut self) {}
}

/// Passes the parts of `value` to `sink`, and returns the sink.
pub(super) fn serialize<S: Sink>(value: &(impl Serialize + ?Sized), sink: S) -> S {
    let mut serializer = SinkSerializer(sink);
    let result = value.serialize(&mut serializer);
    debug_assert!(result.is_ok(), "every stored value can be serialized");
    serializer.0
}

struct SinkSerializer<S>(S);

/// A value cannot be serialized. This does not happen for stored values.
#[derive(Debug)]
struct SerializeError;

impl Display for SerializeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value cannot be serialized")
    }
}

impl std::error::Error for SerializeError {}

impl Error for SerializeError {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

macro_rules! serialize_numbers {
    ($($method:ident: $kind:ty,)*) => {
        $(fn $method(self, value: $kind) -> Result<(), SerializeError> {
            self.0.number(value.to_le_bytes());
            Ok(())
        })*
    };
}

type SerializeResult = Result<(), SerializeError>;

impl<'a, S: Sink> Serializer for &'a mut SinkSerializer<S> {
    type Ok = ();
    type Error = SerializeError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = StructSerializer<'a, S>;
    type SerializeStructVariant = StructSerializer<'a, S>;

    serialize_numbers! {
        serialize_i8: i8,
        serialize_i16: i16,
        serialize_i32: i32,
        serialize_i64: i64,
        serialize_i128: i128,
        serialize_u8: u8,
        serialize_u16: u16,
        serialize_u32: u32,
        serialize_u64: u64,
        serialize_u128: u128,
        serialize_f32: f32,
        serialize_f64: f64,
    }

    fn serialize_bool(self, value: bool) -> SerializeResult {
        self.serialize_u8(value.into())
    }

    fn serialize_char(self, value: char) -> SerializeResult {
        self.serialize_u32(value.into())
    }

    fn serialize_str(self, value: &str) -> SerializeResult {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> SerializeResult {
        self.0.prefix(value.len() as u64);
        self.0.bytes(value);
        Ok(())
    }

    fn serialize_none(self) -> SerializeResult {
        self.serialize_u8(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> SerializeResult {
        self.0.number([1]);
        value.serialize(self)
    }

    fn serialize_unit(self) -> SerializeResult {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> SerializeResult {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> SerializeResult {
        self.0.prefix(index.into());
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> SerializeResult {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> SerializeResult {
        self.0.prefix(index.into());
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, SerializeError> {
        self.0.prefix(length.ok_or(SerializeError)? as u64);
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, SerializeError> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, SerializeError> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, SerializeError> {
        self.0.prefix(index.into());
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, SerializeError> {
        self.serialize_seq(length)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self::SerializeStruct, SerializeError> {
        Ok(StructSerializer::new(self))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant, SerializeError> {
        self.0.prefix(index.into());
        Ok(StructSerializer::new(self))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! impl_sequence_serializers {
    ($($part:ident::$method:ident,)*) => {
        $(impl<S: Sink> $part for &mut SinkSerializer<S> {
            type Ok = ();
            type Error = SerializeError;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> SerializeResult {
                value.serialize(&mut **self)
            }

            fn end(self) -> SerializeResult {
                Ok(())
            }
        })*
    };
}

impl_sequence_serializers! {
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field,
}

/// Passes on the fields of a struct. Skipped fields at its end add no bytes, so a record that has gained fields keeps
/// its digest and its size while they have their defaults.
struct StructSerializer<'a, S> {
    serializer: &'a mut SinkSerializer<S>,
    /// The number of fields that were omitted since the last one that was passed on.
    omitted_count: u64,
}

impl<'a, S: Sink> StructSerializer<'a, S> {
    fn new(serializer: &'a mut SinkSerializer<S>) -> Self {
        serializer.0.begin_struct();
        Self { serializer, omitted_count: 0 }
    }
}

macro_rules! impl_struct_serializers {
    ($($part:ident,)*) => {
        $(impl<S: Sink> $part for StructSerializer<'_, S> {
            type Ok = ();
            type Error = SerializeError;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> SerializeResult {
                if self.omitted_count > 0 {
                    self.serializer.0.number(std::mem::take(&mut self.omitted_count).to_le_bytes());
                }
                value.serialize(&mut *self.serializer)
            }

            fn skip_field(&mut self, _: &'static str) -> SerializeResult {
                self.omitted_count += 1;
                Ok(())
            }

            fn end(self) -> SerializeResult {
                Ok(())
            }
        })*
    };
}

impl_struct_serializers! {
    SerializeStruct,
    SerializeStructVariant,
}

impl<S: Sink> SerializeMap for &mut SinkSerializer<S> {
    type Ok = ();
    type Error = SerializeError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> SerializeResult {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> SerializeResult {
        value.serialize(&mut **self)
    }

    fn end(self) -> SerializeResult {
        Ok(())
    }
}

/// Hashes a series of values.
#[derive(Default)]
pub(super) struct Digester(Vec<u8>);

impl Digester {
    pub(super) fn add(&mut self, value: &impl Serialize) {
        serialize(value, &mut self.0);
    }

    pub(super) fn finish(self) -> [u8; 32] {
        Sha256::digest(self.0).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::sizes::encoded_bytes;

    #[derive(serde::Serialize)]
    struct Released {
        count: u32,
    }

    #[derive(serde::Serialize)]
    struct Grown {
        count: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        first: Option<u8>,
        #[serde(skip_serializing_if = "Option::is_none")]
        second: Option<u8>,
    }

    fn digest(value: &impl Serialize) -> [u8; 32] {
        let mut digester = Digester::default();
        digester.add(value);
        digester.finish()
    }

    #[test]
    fn a_record_keeps_its_digest_and_size_until_a_new_field_is_set() {
        let released = Released { count: 7 };
        let grown = Grown { count: 7, first: None, second: None };
        assert_eq!(digest(&grown), digest(&released));
        assert_eq!(encoded_bytes(&grown), encoded_bytes(&released));

        let with_first = digest(&Grown { first: Some(1), ..grown });
        assert_ne!(with_first, digest(&released));
        assert_ne!(with_first, digest(&Grown { second: Some(1), ..grown }));
    }
}
