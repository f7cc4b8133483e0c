//! Tests of the body store, on real files.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use tempfile::TempDir;

use super::packs::PACK_BYTES;
use super::*;

const LARGE: usize = PACKED_BYTES_MAX + 1;

fn open() -> (TempDir, Bodies) {
    let dir = tempfile::tempdir().unwrap();
    let bodies = Bodies::open(dir.path()).unwrap();
    (dir, bodies)
}

/// Returns a body of the given size that starts with `number`, and that cannot be compressed.
fn body(number: u32, size: usize) -> Vec<u8> {
    static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| crate::parts::noise(LARGE));
    let mut body = [format!("<{number}>.").as_bytes(), &NOISE[..size]].concat();
    body.truncate(size);
    body
}

/// Stores a body. Returns its hash, and whether it is new.
fn store(bodies: &Bodies, body: &[u8]) -> (BodyHash, bool) {
    let hash = BodyHash::of(body);
    (hash, bodies.put_all(&[(hash, Bytes::copy_from_slice(body).into())]).remove(0).unwrap())
}

fn put(bodies: &Bodies, number: u32, size: usize) -> BodyHash {
    store(bodies, &body(number, size)).0
}

fn has(bodies: &Bodies, hash: BodyHash) -> bool {
    bodies.get(hash).unwrap().is_some()
}

/// Sweeps as if it were far in the future, so that no file counts as recent.
fn sweep(bodies: &Bodies, bytes_max: u64, keep: impl Fn(BodyKey) -> bool) -> BodySweep {
    let far_future = SystemTime::UNIX_EPOCH + Duration::from_secs(10_000_000_000);
    bodies.sweep(bytes_max, far_future, keep).unwrap()
}

fn pack_files(dir: &TempDir) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_file()).collect()
}

fn pack_bytes(dir: &TempDir) -> u64 {
    let sizes = pack_files(dir).into_iter().map(|path| path.metadata().unwrap().len());
    sizes.sum()
}

#[test]
fn a_body_is_stored_once_and_survives_a_restart() {
    for size in [0, 300, PACKED_BYTES_MAX, LARGE] {
        let (dir, bodies) = open();
        let (hash, is_new) = store(&bodies, &body(1, size));
        assert!(is_new);
        let bodies = Bodies::open(dir.path()).unwrap();
        assert_eq!(store(&bodies, &body(1, size)), (hash, false));
        assert_eq!(bodies.get(hash).unwrap(), Some(body(1, size)));
        bodies.remove(hash).unwrap();
        assert!(!has(&bodies, hash));
    }
}

#[test]
fn small_bodies_share_private_files_whose_format_is_fixed() {
    let (dir, bodies) = open();
    let hashes = [put(&bodies, 1, 4), put(&bodies, 2, 3)];
    let read = |name| std::fs::read(dir.path().join(name)).unwrap();
    assert_eq!(read("00000001.pack"), b"<1>.<2>");
    let index = format!("{}0000000000000004{}0000000400000003", hashes[0], hashes[1]);
    assert_eq!(hex::encode(read("00000001.index")), index);
    let modes = pack_files(&dir).into_iter().map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(Vec::from_iter(modes), [0o600; 2]);
}

#[test]
fn a_repetitive_body_stays_small_when_its_pack_is_rewritten() {
    let (dir, bodies) = open();
    let tree = b"StatusOK".repeat(1_000);
    let (hash, _) = store(&bodies, &tree);
    bodies.remove(put(&bodies, 1, 300)).unwrap();
    sweep(&bodies, u64::MAX, |_| true);
    assert!(pack_bytes(&dir) < 150, "{}", pack_bytes(&dir));
    assert_eq!(Bodies::open(dir.path()).unwrap().get(hash).unwrap(), Some(tree));
}

#[test]
fn a_damaged_body_is_missing_until_it_is_stored_again() {
    let (dir, bodies) = open();
    let (small, large) = (put(&bodies, 1, 300), put(&bodies, 2, LARGE));
    std::fs::write(dir.path().join("00000001.pack"), body(3, 300)).unwrap();
    std::fs::write(bodies.files.path(large), b"something else").unwrap();
    for (hash, number, size) in [(small, 1, 300), (large, 2, LARGE)] {
        assert!(!has(&bodies, hash));
        assert_eq!(store(&bodies, &body(number, size)), (hash, true));
        assert!(has(&bodies, hash));
    }
}

/// Stores the configuration of a host. It is large, and differs from those of other hosts in one line.
fn put_similar(bodies: &Bodies, bases: &mut Bases<()>, host: u32) -> BodyHash {
    let body = Bytes::from(format!("host: <{host}>\n{}", "same: value\n".repeat(2_000)));
    let hash = BodyHash::of(&body);
    bodies.put_all(&[(hash, bases.compact((), hash, &body))]).remove(0).unwrap();
    hash
}

#[test]
fn similar_bodies_take_little_space_and_outlive_their_base() {
    let ((dir, bodies), mut bases) = (open(), Bases::default());
    let hashes: Vec<_> = (0..100).map(|host| put_similar(&bodies, &mut bases, host)).collect();
    assert!(pack_bytes(&dir) < 24_100 + 100 * 80, "{}", pack_bytes(&dir));
    // The first body is the base in memory, and the second one in the pack.
    hashes[..2].iter().for_each(|hash| bodies.remove(*hash).unwrap());
    assert!(hashes[2..].iter().all(|hash| has(&bodies, *hash)));
    sweep(&bodies, u64::MAX, |_| true);
    assert!(pack_bytes(&dir) < 24_100 + 100 * 80, "{}", pack_bytes(&dir));
    let stored: Vec<u8> = pack_files(&dir).iter().flat_map(|path| std::fs::read(path).unwrap()).collect();
    let has_line = |line: &str| memchr::memmem::find(&stored, line.as_bytes()).is_some();
    assert_eq!(["host: <0>", "host: <1>", "host: <2>"].map(has_line), [false, false, true]);
    let bodies = Bodies::open(dir.path()).unwrap();
    assert!(hashes[2..].iter().all(|hash| has(&bodies, *hash)));
}

#[test]
fn a_damaged_base_is_not_used_again() {
    let ((dir, bodies), mut bases) = (open(), Bases::default());
    let hashes = [0, 1, 2].map(|host| put_similar(&bodies, &mut bases, host));
    let path = dir.path().join("00000001.pack");
    let mut pack = std::fs::read(&path).unwrap();
    pack[100] ^= 1;
    std::fs::write(path, pack).unwrap();
    assert!(!has(&bodies, hashes[2]));
    assert!(has(&bodies, put_similar(&bodies, &mut bases, 2)));
}

#[test]
fn a_restart_uses_the_intact_copy_of_a_body() {
    for damaged in ["00000001.pack", "00000002.pack"] {
        let (dir, bodies) = open();
        let hash = put(&bodies, 1, 300);
        for extension in ["pack", "index"] {
            let path = |number| dir.path().join(format!("0000000{number}.{extension}"));
            std::fs::copy(path(1), path(2)).unwrap();
        }
        std::fs::write(dir.path().join(damaged), body(2, 300)).unwrap();
        assert!(has(&Bodies::open(dir.path()).unwrap(), hash), "{damaged}");
    }
}

#[test]
fn removed_bodies_do_not_count_toward_the_size_limit() {
    let (_dir, bodies) = open();
    let [kept, removed] = [(1, 100), (2, 10_000)].map(|(number, size)| put(&bodies, number, size));
    bodies.remove(removed).unwrap();
    sweep(&bodies, 1_000, |_| true);
    assert!(has(&bodies, kept));
}

#[test]
fn a_crash_loses_only_the_bodies_after_the_end_of_a_truncated_file() {
    for (name, length) in [("00000001.pack", 150), ("00000001.index", 50)] {
        let (dir, bodies) = open();
        let hashes = [put(&bodies, 1, 100), put(&bodies, 2, 100)];
        let file = std::fs::File::options().write(true).open(dir.path().join(name));
        file.unwrap().set_len(length).unwrap();
        let bodies = Bodies::open(dir.path()).unwrap();
        sweep(&bodies, u64::MAX, |_| true);
        assert!(store(&bodies, &body(2, 100)).1, "{name}");
        assert!(hashes.iter().all(|hash| has(&bodies, *hash)), "{name}");
    }
}

#[test]
fn a_sweep_keeps_referenced_files_within_the_size_limit() {
    let (_dir, bodies) = open();
    let hashes: Vec<_> = (0..4).map(|number| put(&bodies, number, LARGE)).collect();
    let swept = bodies.sweep(u64::MAX, SystemTime::UNIX_EPOCH, |_| false).unwrap();
    assert_eq!((swept.kept_count, swept.removed_count), (4, 0), "all bodies are recent");
    let two_bodies_bytes = 2 * LARGE as u64;
    let swept = sweep(&bodies, two_bodies_bytes + 50, |hash| hash != hashes[0].into());
    assert_eq!((swept.kept_count, swept.kept_bytes, swept.removed_count), (2, two_bodies_bytes, 2));
    assert!(!has(&bodies, hashes[0]));
}

#[test]
fn the_third_sweep_erases_an_unreferenced_body_unless_it_was_reported_again() {
    let (dir, bodies) = open();
    let [referenced, repeated, abandoned] = [1, 2, 3].map(|number| put(&bodies, number, 9));
    for removed_count in [0, 0, 1] {
        put(&bodies, 2, 9);
        assert!(has(&bodies, abandoned));
        let swept = sweep(&bodies, u64::MAX, |key| key == referenced.into());
        assert_eq!(swept.removed_count, removed_count);
    }
    assert!(has(&bodies, referenced) && has(&bodies, repeated));
    assert_eq!(pack_files(&dir).len(), 2);
    let pack = std::fs::read(dir.path().join("00000002.pack")).unwrap();
    assert_eq!(pack, [body(1, 9), body(2, 9)].concat());
}

#[test]
fn a_sweep_removes_the_oldest_packs_beyond_half_of_the_size_limit() {
    let (dir, bodies) = open();
    let hashes: Vec<_> = (0..700).map(|number| put(&bodies, number, PACKED_BYTES_MAX)).collect();
    sweep(&bodies, 4 * PACK_BYTES, |_| true);
    assert!((PACK_BYTES..=2 * PACK_BYTES).contains(&pack_bytes(&dir)));
    assert!(!has(&bodies, hashes[0]) && has(&bodies, hashes[699]));
}

#[test]
fn the_space_of_replaced_bodies_is_reused_without_a_sweep() {
    // Bodies are removed from the newest pack in the first case, and from full packs in the second.
    for kept in [1, 300] {
        let (dir, bodies) = open();
        let mut hashes = Vec::new();
        for number in 0..2_000 {
            hashes.push(put(&bodies, number, PACKED_BYTES_MAX));
            let replaced = hashes.len().checked_sub(kept + 1);
            if let Some(replaced) = replaced.filter(|replaced| replaced % 100 != 0) {
                bodies.remove(hashes[replaced]).unwrap();
            }
        }
        assert!(pack_bytes(&dir) < 4 * PACK_BYTES, "{kept}");
        let bodies = Bodies::open(dir.path()).unwrap();
        assert!(hashes.iter().step_by(100).all(|hash| has(&bodies, *hash)));
    }
}

#[derive(Clone, Debug)]
enum Step {
    Put(std::ops::Range<u32>),
    Remove(std::ops::Range<u32>),
    Sweep,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let numbers = || (0..600_u32, 1..300_u32).prop_map(|(first, count)| first..first + count);
    prop_oneof![
        3 => numbers().prop_map(Step::Put),
        3 => numbers().prop_map(Step::Remove),
        1 => Just(Step::Sweep),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_order_of_operations_loses_a_referenced_body(steps in prop::collection::vec(step(), 0..30)) {
        let (dir, mut bodies) = open();
        let mut referenced = BTreeSet::new();
        for step in steps {
            match step {
                Step::Put(numbers) => {
                    referenced.extend(numbers.map(|number| put(&bodies, number, PACKED_BYTES_MAX)));
                }
                Step::Remove(numbers) => {
                    for hash in numbers.map(|number| BodyHash::of(&body(number, PACKED_BYTES_MAX))) {
                        bodies.remove(hash).unwrap();
                        referenced.remove(&hash);
                    }
                }
                Step::Sweep => {
                    sweep(&bodies, u64::MAX, |key| referenced.iter().any(|hash| key == (*hash).into()));
                }
                Step::Restart => bodies = Bodies::open(dir.path()).unwrap(),
            }
        }
        prop_assert!(referenced.iter().all(|hash| has(&bodies, *hash)));
        for _ in 0..3 {
            sweep(&bodies, u64::MAX, |_| false);
        }
        prop_assert_eq!(pack_files(&dir), Vec::<PathBuf>::new());
    }
}
