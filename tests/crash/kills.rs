//! Kills the process repeatedly under load.
//!
//! Everything that was acknowledged must exist unchanged, and the next start must work without manual repair.
//!
//! Set `AMPORA_SEED` to reproduce the random decisions of a run, and `AMPORA_KILLS` to change the number of kills.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::load::{Client, count_dispatches, verify};
use super::process::{Api, Process};

const CLIENTS: usize = 4;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn assert_no_blobs(data: &Path) {
    let blobs = std::fs::read_dir(data.join("store/blobs"));
    assert_eq!(blobs.map_or(0, Iterator::count), 0, "blobs/ is not empty");
}

/// Runs the load for a random time and kills the process during it.
async fn load_and_kill(process: &mut Process, api: &Api, clients: &mut [Client], round: usize, rng: &mut StdRng) {
    let stop = Arc::new(AtomicBool::new(false));
    let duration = Duration::from_millis(rng.random_range(20..900));
    let loads = clients.iter_mut().map(|client| client.run(api, round, stop.clone()));
    let kill = async {
        tokio::time::sleep(duration).await;
        process.kill();
        stop.store(true, Ordering::Relaxed);
    };
    tokio::join!(futures_util::future::join_all(loads), kill);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_kills_lose_nothing() {
    let seed = env_number("AMPORA_SEED").unwrap_or_else(|| rand::rng().random_range(0..1_000_000));
    let kills = usize::try_from(env_number("AMPORA_KILLS").unwrap_or(20)).unwrap();
    println!("AMPORA_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let mut clients: Vec<_> = (0..CLIENTS).map(|name| Client::new(name, rng.random())).collect();
    let mut start_times = Vec::new();
    for round in 1..=kills {
        let mut process = Process::spawn(home.path(), &data);
        let began = Instant::now();
        if rng.random_ratio(1, 5) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..400))).await;
            process.kill();
            assert_no_blobs(&data);
            continue;
        }
        let api = process.ready().await;
        start_times.push(began.elapsed());
        for client in &mut clients {
            client.retry(&api).await;
            let version_keys = client.results.versions.keys();
            let rounds: BTreeSet<_> = version_keys.map(|(name, _)| round_of(name)).collect();
            if let Some(last) = rounds.last() {
                verify(&api, &client.results, *last).await;
            }
        }
        load_and_kill(&mut process, &api, &mut clients, round, &mut rng).await;
        assert_no_blobs(&data);
    }
    let mut process = Process::spawn(home.path(), &data);
    let api = process.ready().await;
    let (mut versions, mut dispatches) = (0, 0);
    for client in &mut clients {
        client.retry(&api).await;
        verify(&api, &client.results, 0).await;
        versions += client.results.versions.len();
        dispatches += client.results.dispatches.len();
    }
    assert_eq!(count_dispatches(&api).await, dispatches, "one dispatch for each key");
    start_times.sort();
    let percentile = |n: usize| start_times[(start_times.len() - 1) * n / 100];
    println!(
        "{kills} kills, {} versions and {} dispatches acknowledged; a start took {:?}, at most {:?}",
        versions,
        dispatches,
        percentile(50),
        percentile(100)
    );
    assert!(versions > kills, "the load was too low");
    assert!(percentile(50) < Duration::from_secs(5), "starts are slow: {:?}", percentile(50));
}

fn round_of(name: &str) -> usize {
    let (_, round) = name.rsplit_once('-').expect("a configuration of this test");
    round.parse().unwrap()
}
