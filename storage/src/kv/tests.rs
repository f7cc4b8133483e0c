//! Tests that every implementation of [`Kv`] must pass.

use std::sync::Arc;

use super::*;

fn for_each_store(check: impl Fn(&dyn Kv)) {
    let dir = tempfile::tempdir().unwrap();
    let sled = SledKv::open(dir.path(), Arc::new(|_| {})).unwrap();
    check(&sled);
    assert_eq!(sled.blob_count().unwrap(), 0);
    check(&CrashKv::default());
}

fn put(key: &[u8], value: &[u8]) -> Op {
    Op::Put(key.to_vec(), value.to_vec())
}

#[test]
fn written_batches_are_read_back_in_key_order() {
    for_each_store(|kv| {
        kv.batch(vec![put(b"l2", b"b"), put(b"l1", b"a"), put(b"m1", b"c")]).unwrap();
        kv.flush().unwrap();
        assert_eq!(kv.get(b"l1").unwrap(), Some(b"a".to_vec()));
        let keys = |pairs: Vec<Pair>| pairs.into_iter().map(|(k, _)| k).collect::<Vec<_>>();
        assert_eq!(keys(kv.range(b"l", b"m", 9).unwrap()), [b"l1".to_vec(), b"l2".to_vec()]);
        assert_eq!(kv.range(b"l", b"m", 1).unwrap().len(), 1);
        let last = kv.last(b"l", b"m").unwrap().unwrap();
        assert_eq!(last, (b"l2".to_vec(), b"b".to_vec()));
        kv.batch(vec![Op::Remove(b"l2".to_vec())]).unwrap();
        assert_eq!(kv.get(b"l2").unwrap(), None);
        assert_eq!(kv.last(b"x", b"y").unwrap(), None);
    });
}

/// Compares `last` with a full scan for many ranges. The bounds include keys that are prefixes of each other, and keys
/// with extreme bytes.
#[test]
fn last_is_the_final_pair_of_any_range() {
    let bytes = [0, 1, 127, 128, 254, 255];
    let mut bounds = vec![b"k".to_vec()];
    for first in bytes {
        bounds.push(vec![b'k', first]);
        bounds.extend(bytes.map(|second| vec![b'k', first, second]));
    }
    bounds.push(b"l".to_vec());
    for_each_store(|kv| {
        // The first round leaves gaps, and the second one fills them.
        for step in [3, 1] {
            let keys = bounds.iter().step_by(step);
            kv.batch(keys.map(|key| put(key, key)).collect()).unwrap();
            for (index, from) in bounds.iter().enumerate() {
                for to in &bounds[index..] {
                    let scanned = kv.range(from, to, usize::MAX).unwrap().pop();
                    assert_eq!(kv.last(from, to).unwrap(), scanned, "{from:?}..{to:?}");
                }
            }
        }
    });
}

#[test]
fn oversized_values_are_refused() {
    for_each_store(|kv| {
        let large = vec![0; VALUE_BYTES_MAX + 1];
        let error = kv.batch(vec![put(b"k", &large)]).unwrap_err().to_string();
        assert!(error.contains("is larger than"), "{error}");
        assert_eq!(kv.get(b"k").unwrap(), None);
    });
}

#[test]
fn a_crash_keeps_flushed_batches_and_a_prefix_of_the_others() {
    let kv = CrashKv::default();
    kv.batch(vec![put(b"1", b"")]).unwrap();
    kv.flush().unwrap();
    for key in [b"2", b"3", b"4"] {
        kv.batch(vec![put(key, b"")]).unwrap();
    }
    for survivors in 0..=3 {
        let remaining = kv.after_crash(survivors).range(b"0", b"9", 9).unwrap();
        assert_eq!(remaining.len(), 1 + survivors);
    }
}

/// Opens the store as soon as the background threads of the previous instance have released its file lock.
fn open_when_closed(path: &std::path::Path) -> SledKv {
    loop {
        match SledKv::open(path, Arc::new(|_| {})) {
            Ok(kv) => return kv,
            Err(error) if error.to_string().contains("lock") => std::thread::yield_now(),
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn a_reopened_store_keeps_its_content() {
    let dir = tempfile::tempdir().unwrap();
    for start in 0..3_u8 {
        let kv = open_when_closed(dir.path());
        assert_eq!(kv.get(b"k").unwrap(), (start > 0).then(|| vec![start]));
        kv.batch(vec![put(b"k", &[start + 1])]).unwrap();
        kv.flush().unwrap();
    }
}

#[test]
fn a_snapshot_that_an_interrupted_start_has_left_behind_does_not_prevent_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let kv = open_when_closed(dir.path());
    kv.batch(vec![put(b"k", b"kept")]).unwrap();
    kv.flush().unwrap();
    drop(kv);
    for written in [&b""[..], b"the first half of a snapshot"] {
        std::fs::write(dir.path().join("snap.00000000FFFFFFFF.generating"), written).unwrap();
        assert_eq!(open_when_closed(dir.path()).get(b"k").unwrap().as_deref(), Some(&b"kept"[..]));
    }
}
