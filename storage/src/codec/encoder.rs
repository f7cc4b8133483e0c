//! Writes a value as bincode does, with the number of fields before each struct.

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use super::{CodecError, FIELDS_MAX, HAS_GAPS};

type Written = Result<(), CodecError>;

/// Most values, such as the record of an agent, fit into a buffer of this size.
const USUAL_BYTES: usize = 1024;

/// Returns the encoding of a value, without an envelope.
pub(crate) fn to_bytes(value: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    let mut encoder = Encoder { bytes: Vec::with_capacity(USUAL_BYTES) };
    value.serialize(&mut encoder)?;
    Ok(encoder.bytes)
}

struct Encoder {
    bytes: Vec<u8>,
}

impl Encoder {
    fn write(&mut self, value: impl bincode::Encode) -> Written {
        let written = bincode::encode_into_std_write(value, &mut self.bytes, bincode::config::standard());
        written.map(drop).map_err(CodecError::new)
    }

    #[inline]
    fn begin_struct(&mut self) -> StructEncoder<'_> {
        let header_at = self.bytes.len();
        self.bytes.push(0);
        StructEncoder { encoder: self, header_at, position: 0, present: 0 }
    }
}

macro_rules! write_primitives {
    ($($method:ident: $kind:ty,)*) => {
        $(fn $method(self, value: $kind) -> Written {
            self.write(value)
        })*
    };
}

impl<'a> Serializer for &'a mut Encoder {
    type Ok = ();
    type Error = CodecError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = StructEncoder<'a>;
    type SerializeStructVariant = StructEncoder<'a>;

    write_primitives! {
        serialize_bool: bool,
        serialize_i8: i8,
        serialize_i16: i16,
        serialize_i32: i32,
        serialize_i64: i64,
        serialize_i128: i128,
        serialize_u16: u16,
        serialize_u32: u32,
        serialize_u64: u64,
        serialize_u128: u128,
        serialize_f32: f32,
        serialize_f64: f64,
        serialize_char: char,
        serialize_str: &str,
        serialize_bytes: &[u8],
    }

    /// Hashes are written byte by byte, so this is the most frequent call.
    #[inline]
    fn serialize_u8(self, value: u8) -> Written {
        self.bytes.push(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.serialize_u8(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.bytes.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Written {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> Written {
        self.write(index)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Written {
        self.write(index)?;
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, CodecError> {
        self.write(length.ok_or_else(|| CodecError::new("the length of a sequence is not known"))?)?;
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, CodecError> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, CodecError> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, CodecError> {
        self.write(index)?;
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, CodecError> {
        self.serialize_seq(length)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<StructEncoder<'a>, CodecError> {
        Ok(self.begin_struct())
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<StructEncoder<'a>, CodecError> {
        self.write(index)?;
        Ok(self.begin_struct())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! impl_sequences {
    ($($kind:ident::$method:ident,)*) => {
        $(impl $kind for &mut Encoder {
            type Ok = ();
            type Error = CodecError;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                value.serialize(&mut **self)
            }

            fn end(self) -> Written {
                Ok(())
            }
        })*
    };
}

impl_sequences! {
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field,
}

impl SerializeMap for &mut Encoder {
    type Ok = ();
    type Error = CodecError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        value.serialize(&mut **self)
    }

    fn end(self) -> Written {
        Ok(())
    }
}

/// Writes the fields of a struct, and then fills in the header before them.
struct StructEncoder<'a> {
    encoder: &'a mut Encoder,
    header_at: usize,
    /// The position of the next field in the struct.
    position: usize,
    /// One bit for each field that was written, the lowest for the first.
    present: u64,
}

impl StructEncoder<'_> {
    #[inline]
    fn note_field(&mut self, is_present: bool) -> Written {
        if self.position == FIELDS_MAX {
            return Err(CodecError::new(format_args!("a struct has more than {FIELDS_MAX} fields")));
        }
        self.present |= u64::from(is_present) << self.position;
        self.position += 1;
        Ok(())
    }

    fn write_header(self) -> Written {
        let count = self.present.count_ones();
        let bytes = &mut self.encoder.bytes;
        if self.present.trailing_ones() == count {
            bytes[self.header_at] = u8::try_from(count).map_err(CodecError::new)?;
        } else {
            let header = [HAS_GAPS].into_iter().chain(self.present.to_le_bytes());
            bytes.splice(self.header_at..=self.header_at, header);
        }
        Ok(())
    }
}

macro_rules! impl_structs {
    ($($kind:ident,)*) => {
        $(impl $kind for StructEncoder<'_> {
            type Ok = ();
            type Error = CodecError;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> Written {
                self.note_field(true)?;
                value.serialize(&mut *self.encoder)
            }

            #[inline]
            fn skip_field(&mut self, _: &'static str) -> Written {
                self.note_field(false)
            }

            fn end(self) -> Written {
                self.write_header()
            }
        })*
    };
}

impl_structs! {
    SerializeStruct,
    SerializeStructVariant,
}
