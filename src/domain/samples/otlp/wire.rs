//! Truncates an encoded OTLP request without decoding it. Decoded records can take fifty times their encoded size.

use ampora_flow::Signal;
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};

/// The numbers of the fields that lead to a log record or a span: those of resources, of scopes and of records.
const RECORD_PATH: [&[u32]; 3] = [&[1], &[2], &[2]];

/// The numbers of the fields that lead to a data point. A metric has its points in one of five fields.
const POINT_PATH: [&[u32]; 5] = [&[1], &[2], &[2], &[5, 7, 9, 10, 11], &[1]];

/// The number of records and bytes that may still be kept.
pub(crate) struct Budget {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

/// Returns a request with the first records of `request` that fit. A resource or scope without any of them is left out.
pub(crate) fn first_records(signal: Signal, request: &[u8], mut room: Budget) -> Result<Vec<u8>, DecodeError> {
    let path = if signal == Signal::Metrics { &POINT_PATH[..] } else { &RECORD_PATH };
    Ok(cut(request, path, &mut room)?.unwrap_or_default())
}

fn cut(message: &[u8], path: &[&[u32]], room: &mut Budget) -> Result<Option<Vec<u8>>, DecodeError> {
    let Some((children, below)) = path.split_first() else {
        let fits = room.records > 0 && message.len() <= room.bytes;
        (room.records, room.bytes) = if fits { (room.records - 1, room.bytes - message.len()) } else { (0, 0) };
        return Ok(fits.then(|| message.to_vec()));
    };
    let mut rest = message;
    let mut kept = Vec::new();
    let mut has_record = false;
    while !rest.is_empty() {
        let start = rest;
        let (tag, wire_type) = decode_key(&mut rest)?;
        let mut content = rest;
        skip_field(wire_type, tag, &mut rest, DecodeContext::default())?;
        if wire_type != WireType::LengthDelimited || !children.contains(&tag) {
            let field = &start[..start.len() - rest.len()];
            room.bytes = room.bytes.saturating_sub(field.len());
            kept.extend_from_slice(field);
            continue;
        }
        decode_varint(&mut content)?;
        let child = (room.records > 0).then(|| cut(&content[..content.len() - rest.len()], below, room));
        if let Some(child) = child.transpose()?.flatten() {
            encode_key(tag, wire_type, &mut kept);
            encode_varint(child.len() as u64, &mut kept);
            kept.extend(child);
            has_record = true;
        }
    }
    Ok(has_record.then_some(kept))
}
