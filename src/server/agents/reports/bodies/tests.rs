//! Tests of the limits on bodies, and of their removal.

use ampora_time::BootTime;

use super::*;

fn start(watermark: Option<u64>) -> (tempfile::TempDir, ReportedBodies) {
    let dir = tempfile::tempdir().unwrap();
    let files = Bodies::open(dir.path()).unwrap();
    let disk = Disk::new(dir.path(), watermark);
    (dir, ReportedBodies::start_on(files, disk).unwrap())
}

fn put(bodies: &ReportedBodies, agent: &BodyReporter, kind: BodyKind, body: Bytes) -> Option<BodyHash> {
    let hash = BodyHash::of(&body);
    bodies.put(agent, kind, hash, &body.into()).then_some(hash)
}

/// Waits for the writer to finish and returns the sizes of all files.
async fn wait_for_files(dir: &tempfile::TempDir, bodies: &ReportedBodies, expected_count: usize) -> Vec<u64> {
    let mut found = Vec::new();
    for _ in 0..500 {
        let shards = std::fs::read_dir(dir.path()).unwrap().flatten();
        let shards = shards.filter_map(|shard| std::fs::read_dir(shard.path()).ok());
        let sizes = shards.flatten().flatten().map(|file| file.metadata());
        found = sizes.flatten().map(|metadata| metadata.len()).collect();
        if bodies.inner.backlog.lock().is_empty() && found.len() == expected_count {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    found
}

/// An agent whose reports keep changing must not fill the disk.
#[tokio::test]
async fn disk_usage_of_an_agent_with_changing_reports_is_bounded() {
    let (dir, bodies) = start(Some(1));
    let agent = BodyReporter::new(InstanceUid::from_u128(1), QuotaKey::default(), None, BootTime::ZERO);
    let report = |n: u32| {
        let mut body = vec![0; 1024 * 1024];
        body[..4].copy_from_slice(&n.to_be_bytes());
        put(&bodies, &agent, BodyKind::Effective, body.into())
    };
    let accepted: Vec<_> = (0..100).map_while(report).collect();
    // The rate limit allows 16 MiB per minute, and only the newest two bodies are kept.
    assert_eq!(accepted.len(), 16);
    let newest = accepted.last().unwrap();
    assert_eq!(wait_for_files(&dir, &bodies, 2).await, [1024 * 1024; 2]);
    assert!(bodies.get(*newest).unwrap().is_some());
    let other = BodyReporter::new(InstanceUid::from_u128(2), QuotaKey::default(), None, BootTime::ZERO);
    let other = put(&bodies, &other, BodyKind::Health, Bytes::from_static(b"fine"));
    assert!(other.is_some(), "the limit should not affect other agents");
}

#[tokio::test]
async fn a_body_that_a_new_agent_shares_is_not_deleted_when_another_agent_replaces_it() {
    for is_new_agent_first in [false, true] {
        let (dir, bodies) = start(Some(1));
        let report = |agent: u128, number: u8| {
            let mut reporter =
                BodyReporter::new(InstanceUid::from_u128(agent), QuotaKey::default(), None, BootTime::ZERO);
            reporter.is_new_agent = agent == 2;
            put(&bodies, &reporter, BodyKind::Effective, vec![number; 20_000].into())
        };
        let shared = report(if is_new_agent_first { 2 } else { 1 }, 0);
        report(if is_new_agent_first { 1 } else { 2 }, 0);
        let replaced = (1..=3).map(|number| report(1, number)).collect::<Vec<_>>()[0];
        wait_for_files(&dir, &bodies, 3).await;
        let is_stored = |hash: Option<BodyHash>| bodies.get(hash.unwrap()).unwrap().is_some();
        assert_eq!([is_stored(shared), is_stored(replaced)], [true, false]);
    }
}

#[tokio::test]
async fn remaining_disk_space_is_reserved_for_the_log() {
    let free = Disk::new(&std::env::temp_dir(), None).state();
    let free = free.unwrap().free_bytes;
    let (dir, bodies) = start(Some(free / 2));
    let agent = BodyReporter::new(InstanceUid::from_u128(1), QuotaKey::default(), None, BootTime::ZERO);
    let hash = put(&bodies, &agent, BodyKind::Health, Bytes::from_static(b"fine"));
    wait_for_files(&dir, &bodies, 0).await;
    let hash = hash.unwrap();
    assert_eq!(bodies.get(hash).unwrap(), None);
}

#[test]
fn a_team_that_fills_its_part_of_the_backlog_writes_its_bodies_itself_and_others_do_not() {
    let ((_dir, started), teams) = (start(Some(1)), ActiveTeams::default());
    // No thread takes these jobs.
    let (jobs, _receiver) = sync_channel(JOBS_MAX);
    let bodies = ReportedBodies { jobs, ..started };
    bodies.divide_among(&teams);
    teams.set(100);
    let is_queued = |team: &str, number: u8| {
        let body = Bytes::from(vec![number; 1 << 20]);
        let (hash, quota_key) = (BodyHash::of(&body), QuotaKey::account(number.to_string()));
        bodies.put_untracked(&quota_key.in_team(Some(team.into())), hash, body.into());
        bodies.inner.backlog.lock().contains_key(&hash)
    };
    assert_eq!((1..=12).filter(|number| is_queued("hostile", *number)).count(), 7);
    assert!(is_queued("quiet", 0));
}

#[test]
fn a_body_that_is_replaced_while_it_waits_is_not_written() {
    let (_dir, started) = start(Some(1));
    let (jobs, receiver) = sync_channel(JOBS_MAX);
    let bodies = ReportedBodies { jobs, ..started };
    let agent = BodyReporter::new(InstanceUid::from_u128(1), QuotaKey::default(), None, BootTime::ZERO);
    let hashes = [1, 2, 3, 4].map(|number| put(&bodies, &agent, BodyKind::Health, vec![number].into()).unwrap());
    // Another agent's record refers to the second body.
    assert!(bodies.pin_if_stored(hashes[1]));
    let ReportedBodies { inner, jobs } = bodies;
    drop(jobs);
    run_jobs(&inner, &receiver);
    assert_eq!(hashes.map(|hash| inner.files.contains(hash)), [false, true, true, true]);
}

#[tokio::test]
async fn an_agent_is_tracked_from_its_first_body_that_nobody_else_has() {
    let (dir, bodies) = start(Some(1));
    let report = |agent: u128, number: u8| {
        let reporter = BodyReporter::new(InstanceUid::from_u128(agent), QuotaKey::default(), None, BootTime::ZERO);
        let hash = put(&bodies, &reporter, BodyKind::Effective, vec![number].into()).unwrap();
        (hash, bodies.inner.tracker.lock().has(reporter.uid))
    };
    let (shared, _) = report(1, 0);
    wait_for_files(&dir, &bodies, 0).await;
    assert_eq!(report(2, 0), (shared, false));
    (1..=3).for_each(|number| _ = report(1, number));
    assert!(report(2, 4).1);
    wait_for_files(&dir, &bodies, 0).await;
    assert!(bodies.get(shared).unwrap().is_some());
}
