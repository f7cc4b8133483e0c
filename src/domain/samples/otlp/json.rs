//! Converts OTLP requests between JSON and protobuf (OTLP 1.x, "JSON Protobuf Encoding").
//!
//! Like a collector, it reads names in both spellings, numbers with and without quotes, the names of constants, and
//! `NaN`. The serde support of `opentelemetry-proto` refuses such requests, or silently drops their points.

use std::str::FromStr;

use ampora_flow::Signal;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde_json::Value;

use super::schema::{self, Field, Kind};

/// A field has a value that its type does not allow.
#[derive(Debug, thiserror::Error)]
#[error("the value of {0} is not valid")]
pub(crate) struct InvalidField(&'static str);

/// Returns `true` if a JSON object has the list of resources of a signal.
pub(crate) fn has_signal(signal: Signal, request: &Value) -> bool {
    request.as_object().is_some_and(|request| request.keys().any(|name| find(schema::request(signal), name).is_some()))
}

/// Encodes a request. Unknown fields are ignored. The recursion is bounded by the parser of JSON.
pub(crate) fn to_protobuf(signal: Signal, request: &Value) -> Result<Vec<u8>, InvalidField> {
    encode_message(schema::request(signal), request)
}

fn find(fields: &'static [Field], name: &str) -> Option<&'static Field> {
    let letters = name.bytes().filter(|letter| *letter != b'_').map(|letter| letter.to_ascii_lowercase());
    fields.iter().find(|field| letters.clone().eq(field.name.bytes().map(|letter| letter.to_ascii_lowercase())))
}

fn encode_message(fields: &'static [Field], object: &Value) -> Result<Vec<u8>, InvalidField> {
    let mut out = Vec::new();
    for (name, value) in object.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        let Some(field) = find(fields, name) else { continue };
        let items = if field.is_repeated {
            value.as_array().ok_or(InvalidField(field.name))?
        } else {
            std::slice::from_ref(value)
        };
        for item in items {
            if let Kind::Message(inner) = field.kind
                && (item.is_object() || item.is_null())
            {
                encoding::bytes::encode(field.number, &encode_message(inner, item)?, &mut out);
            } else {
                encode_scalar(field, item, &mut out).ok_or(InvalidField(field.name))?;
            }
        }
    }
    Ok(out)
}

fn encode_scalar(field: &Field, value: &Value, out: &mut Vec<u8>) -> Option<()> {
    let tag = field.number;
    match field.kind {
        Kind::Message(_) => return None,
        Kind::Text => encoding::string::encode(tag, &value.as_str()?.to_owned(), out),
        Kind::Bytes => encoding::bytes::encode(tag, &BASE64_STANDARD.decode(value.as_str()?).ok()?, out),
        Kind::Id => encoding::bytes::encode(tag, &hex::decode(value.as_str()?).ok()?, out),
        Kind::Bool => encoding::bool::encode(tag, &value.as_bool()?, out),
        Kind::Enum(names) => encoding::int32::encode(tag, &number(value).or_else(|| names(value.as_str()?))?, out),
        Kind::Uint32 => encoding::uint32::encode(tag, &number(value)?, out),
        Kind::Sint32 => encoding::sint32::encode(tag, &number(value)?, out),
        Kind::Fixed32 => encoding::fixed32::encode(tag, &number(value)?, out),
        Kind::Int64 => encoding::int64::encode(tag, &number(value)?, out),
        Kind::Uint64 => encoding::uint64::encode(tag, &number(value)?, out),
        Kind::Fixed64 => encoding::fixed64::encode(tag, &number(value)?, out),
        Kind::Sfixed64 => encoding::sfixed64::encode(tag, &number(value)?, out),
        Kind::Double => encoding::double::encode(tag, &number(value)?, out),
    }
    Some(())
}

fn number<T: FromStr>(value: &Value) -> Option<T> {
    value.as_str().map_or_else(|| value.to_string().parse(), str::parse).ok()
}

/// Appends the members of the JSON object for a request that `prost` has encoded, without the braces.
///
/// It writes text, because a tree of JSON values can take more than a hundred times the size of the encoded records.
pub(crate) fn write_members(signal: Signal, request: &[u8], out: &mut String) -> Result<(), DecodeError> {
    write_fields(schema::request(signal), request, out)
}

fn write_fields(fields: &[Field], mut message: &[u8], out: &mut String) -> Result<(), DecodeError> {
    let mut previous = None;
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message)?;
        let start = message;
        skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        let Some(field) = fields.iter().find(|field| field.number == number) else { continue };
        if previous == Some(number) {
            // The items of a list follow each other, so it is opened again.
            out.pop();
            out.push(',');
        } else {
            out.extend(previous.map(|_| ','));
            out.extend(["\"", field.name, if field.is_repeated { "\":[" } else { "\":" }]);
        }
        write_values(field.kind, wire_type, &start[..start.len() - message.len()], out)?;
        out.extend(field.is_repeated.then_some(']'));
        previous = Some(number);
    }
    Ok(())
}

/// Appends the value of one encoded field, or the values of a packed list.
fn write_values(kind: Kind, wire_type: WireType, mut encoded: &[u8], out: &mut String) -> Result<(), DecodeError> {
    macro_rules! read {
        ($module:ident, $convert:expr) => {{
            let mut values = Vec::new();
            encoding::$module::merge_repeated(wire_type, &mut values, &mut encoded, DecodeContext::default())?;
            Vec::from_iter(values.into_iter().map($convert).map(|value| Value::from(value).to_string()))
        }};
    }
    let values = match kind {
        Kind::Message(fields) => {
            decode_varint(&mut encoded)?;
            out.push('{');
            write_fields(fields, encoded, out)?;
            out.push('}');
            return Ok(());
        }
        Kind::Text => read!(string, Value::from),
        Kind::Bytes => read!(bytes, |bytes: Vec<u8>| BASE64_STANDARD.encode(bytes)),
        Kind::Id => read!(bytes, hex::encode::<Vec<u8>>),
        Kind::Bool => read!(bool, Value::from),
        Kind::Enum(_) => read!(int32, Value::from),
        Kind::Uint32 => read!(uint32, Value::from),
        Kind::Sint32 => read!(sint32, Value::from),
        Kind::Fixed32 => read!(fixed32, Value::from),
        Kind::Int64 => read!(int64, |number| number.to_string()),
        Kind::Uint64 => read!(uint64, |number| number.to_string()),
        Kind::Fixed64 => read!(fixed64, |number| number.to_string()),
        Kind::Sfixed64 => read!(sfixed64, |number| number.to_string()),
        Kind::Double => read!(double, double),
    };
    out.push_str(&values.join(","));
    Ok(())
}

fn double(number: f64) -> Value {
    if number.is_finite() { number.into() } else { number.to_string().replace("inf", "Infinity").into() }
}
