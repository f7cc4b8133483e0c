//! Reads what the encoder has written. A length that exceeds the remaining input is rejected before any allocation.

use std::marker::PhantomData;

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use super::{CodecError, FIELDS_MAX, HAS_GAPS};

/// The way in which the fields of structs are laid out.
pub(crate) trait StructLayout: Sized {
    /// Reads a struct that has `field_count` fields in this version of the program.
    fn read_struct<'de, V: Visitor<'de>>(
        decoder: &mut Decoder<'_, Self>,
        field_count: usize,
        visitor: V,
    ) -> Result<V::Value, CodecError>;
}

/// The layout that the encoder writes: a header says which fields follow.
pub(crate) struct CountedFields;

impl StructLayout for CountedFields {
    fn read_struct<'de, V: Visitor<'de>>(
        decoder: &mut Decoder<'_, Self>,
        field_count: usize,
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        let present = decoder.read_struct_header(field_count)?;
        visitor.visit_seq(Fields { decoder, present })
    }
}

/// Reads values from the start of some bytes.
pub(crate) struct Decoder<'a, L> {
    input: &'a [u8],
    layout: PhantomData<L>,
}

impl<'a, L: StructLayout> Decoder<'a, L> {
    pub(crate) fn new(input: &'a [u8]) -> Self {
        Self { input, layout: PhantomData }
    }

    /// Reads the next value.
    pub(crate) fn read<T: DeserializeOwned>(&mut self) -> Result<T, CodecError> {
        T::deserialize(self)
    }

    /// Reads a value that must take the rest of the input.
    pub(crate) fn read_all<T: DeserializeOwned>(mut self) -> Result<T, CodecError> {
        let value = self.read()?;
        if self.input.is_empty() { Ok(value) } else { Err(CodecError::new("bytes are left over")) }
    }

    /// Discards the rest of the input.
    pub(crate) fn skip_rest(&mut self) {
        self.input = &[];
    }

    fn read_primitive<T: bincode::Decode<()>>(&mut self) -> Result<T, CodecError> {
        let (value, length) =
            bincode::decode_from_slice(self.input, bincode::config::standard()).map_err(CodecError::new)?;
        self.input = self.input.get(length..).unwrap_or_default();
        Ok(value)
    }

    /// Reads the length of a text or a list. Every item takes at least one byte.
    fn read_length(&mut self) -> Result<usize, CodecError> {
        let length = self.read_primitive()?;
        if length > self.input.len() {
            return Err(CodecError::new("a text or a list is longer than the rest of the input"));
        }
        Ok(length)
    }

    fn read_bytes(&mut self) -> Result<&'a [u8], CodecError> {
        let length = self.read_length()?;
        let (bytes, rest) = self.input.split_at(length);
        self.input = rest;
        Ok(bytes)
    }

    /// Returns one bit for each field that follows, the lowest for the first.
    fn read_struct_header(&mut self, field_count: usize) -> Result<u64, CodecError> {
        let header: u8 = self.read_primitive()?;
        let present = if header == HAS_GAPS {
            u64::from_le_bytes(self.read_primitive()?)
        } else {
            mask_of_first(usize::from(header))
        };
        if present & !mask_of_first(field_count) != 0 {
            return Err(CodecError::new("it has a field that a later version of ampora has added"));
        }
        Ok(present)
    }
}

fn mask_of_first(fields: usize) -> u64 {
    if fields < FIELDS_MAX { (1 << fields) - 1 } else { u64::MAX }
}

macro_rules! read_primitives {
    ($($method:ident => $visit:ident,)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
            visitor.$visit(self.read_primitive()?)
        })*
    };
}

impl<'de, L: StructLayout> Deserializer<'de> for &mut Decoder<'_, L> {
    type Error = CodecError;

    read_primitives! {
        deserialize_bool => visit_bool,
        deserialize_i8 => visit_i8,
        deserialize_i16 => visit_i16,
        deserialize_i32 => visit_i32,
        deserialize_i64 => visit_i64,
        deserialize_i128 => visit_i128,
        deserialize_u16 => visit_u16,
        deserialize_u32 => visit_u32,
        deserialize_u64 => visit_u64,
        deserialize_u128 => visit_u128,
        deserialize_f32 => visit_f32,
        deserialize_f64 => visit_f64,
        deserialize_char => visit_char,
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, CodecError> {
        Err(CodecError::new("the encoding does not describe its own types"))
    }

    /// Hashes are read byte by byte, so this is the most frequent call.
    #[inline]
    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        let byte = self.input.split_off_first().ok_or_else(|| CodecError::new("it ends too early"))?;
        visitor.visit_u8(*byte)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_str(std::str::from_utf8(self.read_bytes()?).map_err(CodecError::new)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_bytes(self.read_bytes()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        let is_some: bool = self.read_primitive()?;
        if is_some { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        let length = self.read_length()?;
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, CodecError> {
        visitor.visit_seq(Items { decoder: self, left_count: length })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, CodecError> {
        let left_count = self.read_length()?;
        visitor.visit_map(Items { decoder: self, left_count })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        L::read_struct(self, fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The items of a list, a tuple or a map.
struct Items<'d, 'a, L> {
    decoder: &'d mut Decoder<'a, L>,
    left_count: usize,
}

impl<'de, L: StructLayout> SeqAccess<'de> for Items<'_, '_, L> {
    type Error = CodecError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, CodecError> {
        if self.left_count == 0 {
            return Ok(None);
        }
        self.left_count -= 1;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left_count)
    }
}

impl<'de, L: StructLayout> MapAccess<'de> for Items<'_, '_, L> {
    type Error = CodecError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, CodecError> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, CodecError> {
        seed.deserialize(&mut *self.decoder)
    }
}

/// The fields of a struct. For an omitted one, the struct takes its default, or fails if it has none.
struct Fields<'d, 'a> {
    decoder: &'d mut Decoder<'a, CountedFields>,
    /// One bit for each remaining field that is present, the lowest for the next.
    present: u64,
}

impl<'de> SeqAccess<'de> for Fields<'_, '_> {
    type Error = CodecError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, CodecError> {
        let is_present = self.present & 1 == 1;
        self.present >>= 1;
        if is_present { seed.deserialize(&mut *self.decoder).map(Some) } else { Ok(None) }
    }
}

impl<'de, L: StructLayout> EnumAccess<'de> for &mut Decoder<'_, L> {
    type Error = CodecError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), CodecError> {
        let index: u32 = self.read_primitive()?;
        let variant = seed.deserialize(IntoDeserializer::<CodecError>::into_deserializer(index))?;
        Ok((variant, self))
    }
}

impl<'de, L: StructLayout> VariantAccess<'de> for &mut Decoder<'_, L> {
    type Error = CodecError;

    fn unit_variant(self) -> Result<(), CodecError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, CodecError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, CodecError> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, CodecError> {
        L::read_struct(self, fields.len(), visitor)
    }
}
