//! Serializes values for hashing.
//!
//! Numbers are little-endian; lengths and tags precede their content. The format is never decoded, and does not
//! depend on the encoding of the store.

use std::fmt::{self, Display};

use serde::ser::{
    Error, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

/// A serializer that appends to a buffer.
pub(super) struct DigestSerializer<'a>(pub(super) &'a mut Vec<u8>);

/// A value cannot be serialized. This does not happen for rows.
#[derive(Debug)]
pub(super) struct SerializeError;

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

impl DigestSerializer<'_> {
    fn write_length(&mut self, length: usize) {
        self.0.extend((length as u64).to_le_bytes());
    }
}

macro_rules! serialize_numbers {
    ($($method:ident: $kind:ty,)*) => {
        $(fn $method(self, value: $kind) -> Result<(), SerializeError> {
            self.0.extend(value.to_le_bytes());
            Ok(())
        })*
    };
}

type SerializeResult = Result<(), SerializeError>;

impl Serializer for &mut DigestSerializer<'_> {
    type Ok = ();
    type Error = SerializeError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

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
        self.write_length(value.len());
        self.0.extend(value);
        Ok(())
    }

    fn serialize_none(self) -> SerializeResult {
        self.serialize_u8(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> SerializeResult {
        self.0.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> SerializeResult {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> SerializeResult {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> SerializeResult {
        self.serialize_u32(index)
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
        self.0.extend(index.to_le_bytes());
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, SerializeError> {
        self.write_length(length.ok_or(SerializeError)?);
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
        self.0.extend(index.to_le_bytes());
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, SerializeError> {
        self.serialize_seq(length)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, SerializeError> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, SerializeError> {
        self.0.extend(index.to_le_bytes());
        Ok(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! impl_sequence_serializers {
    ($($part:ident::$method:ident,)*) => {
        $(impl $part for &mut DigestSerializer<'_> {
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

macro_rules! impl_struct_serializers {
    ($($part:ident,)*) => {
        $(impl $part for &mut DigestSerializer<'_> {
            type Ok = ();
            type Error = SerializeError;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> SerializeResult {
                value.serialize(&mut **self)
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

impl SerializeMap for &mut DigestSerializer<'_> {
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
