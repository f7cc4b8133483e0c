//! Real and made-up exports for the tests.

use ampora_time::WallTime;
use bytes::Bytes;

use crate::{Export, Kind, Reading, Signal, decode_metrics};

/// Returns a request that a real collector sent.
pub(crate) fn request(name: &str) -> Bytes {
    std::fs::read(format!("{}/fixtures/{name}.bin", env!("CARGO_MANIFEST_DIR"))).unwrap().into()
}

pub(crate) fn real(name: &str) -> Export {
    decode_metrics(request(name)).unwrap().unwrap()
}

/// Returns the instant some seconds after a full hour.
pub(crate) fn second(seconds: u64) -> WallTime {
    WallTime::from_ms((1_800_000_000 + seconds) * 1000)
}

pub(crate) fn reading(kind: Kind, id: &str, passed: u64, dropped: u64) -> Reading {
    Reading { passed, dropped, ..Reading::new(kind, Signal::Logs, id) }
}

/// Returns the export of a collector that has accepted and sent `items` log records. Its times are in seconds.
pub(crate) fn healthy(start: u64, at: u64, items: u64) -> Export {
    let readings = vec![reading(Kind::Receiver, "otlp", items, 0), reading(Kind::Exporter, "out", items, 0)];
    Export { start: second(start), at: second(at), readings, ..Export::default() }
}

/// Encodes a value as nodes do, checks that it decodes to the same, and returns its size.
pub(crate) fn encoded_bytes<T>(value: &T) -> usize
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap();
    let (decoded, _): (T, _) = bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).unwrap();
    assert_eq!(&decoded, value);
    bytes.len()
}
