//! Reads the export in which a collector's `count` connectors report their records.
//!
//! A large fleet sends millions of counts a minute, each in eight nested messages. They are therefore read in place,
//! without the lists that prost's derived messages would allocate.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::DecodeError;
use crate::volume::ResourceNames;

/// The number and the wire type of a field of `opentelemetry-proto` 1.x.
type Key = (u32, WireType);

const REQUEST_RESOURCES: Key = (1, WireType::LengthDelimited);
const RESOURCE: Key = (1, WireType::LengthDelimited);
const RESOURCE_ATTRIBUTES: Key = (1, WireType::LengthDelimited);
const ATTRIBUTE_KEY: Key = (1, WireType::LengthDelimited);
const ATTRIBUTE_VALUE: Key = (2, WireType::LengthDelimited);
const STRING_VALUE: Key = (1, WireType::LengthDelimited);
const SCOPES: Key = (2, WireType::LengthDelimited);
const SCOPE_METRICS: Key = (2, WireType::LengthDelimited);
const METRIC_NAME: Key = (1, WireType::LengthDelimited);
const METRIC_SUM: Key = (7, WireType::LengthDelimited);
const SUM_POINTS: Key = (1, WireType::LengthDelimited);
const POINT_AS_INT: Key = (6, WireType::SixtyFourBit);

/// The least that a collector needs to encode one count, with its resource and its scope.
const COUNT_BYTES_MIN: usize = 128;

/// The number of records of one resource that have left the pipelines at one point since the collector's last export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceCount<'a> {
    /// The index of that point in [`TAP_POINTS_HEADER`](crate::TAP_POINTS_HEADER).
    pub point: usize,
    pub names: ResourceNames<'a>,
    /// The number of records.
    pub records: u32,
}

/// Decodes an `ExportMetricsServiceRequest`. Metrics whose name is no number are ignored.
///
/// The times of the points are those of the counted records, which may be old, so they are ignored too.
///
/// The caller must limit the size. Each count repeats its resource, so a request may exceed
/// [`MAX_REQUEST_BYTES`](super::MAX_REQUEST_BYTES).
///
/// # Errors
/// Fails if the request is malformed.
pub fn decode_counts(body: &[u8]) -> Result<Vec<ResourceCount<'_>>, DecodeError> {
    let mut counts = Vec::with_capacity(body.len() / COUNT_BYTES_MIN);
    for_each(body, REQUEST_RESOURCES, |resource| {
        let mut names = ResourceNames::default();
        for_each(first(resource, RESOURCE)?, RESOURCE_ATTRIBUTES, |attribute| {
            names.add(first(attribute, ATTRIBUTE_KEY)?, first(first(attribute, ATTRIBUTE_VALUE)?, STRING_VALUE)?);
            Ok(())
        })?;
        for_each(resource, SCOPES, |scope| {
            for_each(scope, SCOPE_METRICS, |metric| add_metric(metric, names, &mut counts))
        })
    })?;
    Ok(counts)
}

fn add_metric<'a>(
    metric: &[u8],
    names: ResourceNames<'a>,
    counts: &mut Vec<ResourceCount<'a>>,
) -> Result<(), DecodeError> {
    let name = str::from_utf8(first(metric, METRIC_NAME)?);
    let Some(point) = name.ok().and_then(|name| name.parse().ok()) else { return Ok(()) };
    for_each(first(metric, METRIC_SUM)?, SUM_POINTS, |value| {
        if let Ok(bytes) = first(value, POINT_AS_INT)?.try_into()
            && let Ok(records) = i64::from_le_bytes(bytes).try_into()
        {
            counts.push(ResourceCount { point, names, records });
        }
        Ok(())
    })
}

/// Calls `visit` with each item of a repeated field.
fn for_each<'a>(
    mut message: &'a [u8],
    key: Key,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while let Some(item) = next(&mut message, key)? {
        visit(item)?;
    }
    Ok(())
}

/// Returns the content of a field, which is empty if the message lacks it.
fn first(mut message: &[u8], key: Key) -> Result<&[u8], DecodeError> {
    Ok(next(&mut message, key)?.unwrap_or_default())
}

/// Advances `rest` past the next field with this key, and returns its content.
#[inline]
fn next<'a>(rest: &mut &'a [u8], (tag, wire_type): Key) -> Result<Option<&'a [u8]>, DecodeError> {
    while !rest.is_empty() {
        // Nearly all fields have a key of one byte, and a short or fixed length.
        let (key, length) = match **rest {
            [key @ 8..0x80, length @ 0..0x80, ..] if key & 7 == WireType::LengthDelimited as u8 => {
                *rest = &rest[2..];
                (key.into(), length.into())
            }
            [key @ 8..0x80, ..] if key & 7 == WireType::SixtyFourBit as u8 => {
                *rest = &rest[1..];
                (key.into(), size_of::<u64>())
            }
            _ => read_header(rest)?,
        };
        let content = rest.split_off(..length).ok_or(DecodeError::Malformed)?;
        if key == tag << 3 | wire_type as u32 {
            return Ok(Some(content));
        }
    }
    Ok(None)
}

/// Reads the start of any field. Returns its encoded key, and the number of its bytes that are left.
#[inline(never)]
fn read_header(rest: &mut &[u8]) -> Result<(u32, usize), DecodeError> {
    let (tag, wire_type) = decode_key(rest)?;
    let length = match wire_type {
        WireType::LengthDelimited => usize::try_from(decode_varint(rest)?).unwrap_or(usize::MAX),
        WireType::SixtyFourBit => size_of::<u64>(),
        WireType::Varint | WireType::ThirtyTwoBit | WireType::StartGroup | WireType::EndGroup => {
            skip_field(wire_type, tag, rest, DecodeContext::default())?;
            0
        }
    };
    Ok((tag << 3 | wire_type as u32, length))
}
