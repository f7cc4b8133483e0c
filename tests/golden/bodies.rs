//! Golden test of a pack of reported bodies with whole, patched and compressed records.

use ampora_ids::BodyHash;
use ampora_storage::bodies::{BASE_BYTES_MIN, Bases, Bodies};
use bytes::Bytes;

const FILE: &str = "bodies.txt";

/// Another version of the compressor may choose other bytes, so the recorded ones are only read.
#[test]
fn a_recorded_pack_stays_readable() {
    let similar = |host| format!("host: <{host}>\n{}", "same: value\n".repeat(BASE_BYTES_MIN / 12 + 1));
    let samples = [similar(1), similar(2), similar(3), "StatusOK".repeat(BASE_BYTES_MIN / 4)].map(Bytes::from);
    let dir = tempfile::tempdir().unwrap();
    let (bodies, mut bases) = (Bodies::open(dir.path()).unwrap(), Bases::default());
    for body in &samples[..3] {
        bodies.put_all(&[(BodyHash::of(body), bases.compact((), BodyHash::of(body), body))]).remove(0).unwrap();
    }
    bodies.put_all(&[(BodyHash::of(&samples[3]), samples[3].clone().into())]).remove(0).unwrap();
    drop(bodies);
    for name in ["00000001.index", "00000001.pack"] {
        let path = dir.path().join(name);
        std::fs::write(&path, super::recorded(FILE, name, &std::fs::read(&path).unwrap())).unwrap();
    }
    let index = std::fs::read(dir.path().join("00000001.index")).unwrap();
    let kinds = Vec::from_iter(index.chunks(40).map(|entry| entry[36] >> 6));
    assert!((0..3).all(|kind| kinds.contains(&kind)), "the pack lacks a kind of record: {kinds:?}");
    let bodies = Bodies::open(dir.path()).unwrap();
    for body in samples {
        assert_eq!(bodies.get(BodyHash::of(&body)).unwrap(), Some(body.into()));
    }
}
