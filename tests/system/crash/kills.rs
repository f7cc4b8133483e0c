//! Kills the process repeatedly under load.
//!
//! Everything that was acknowledged must exist unchanged, and the next start must work without manual repair.
//!
//! Set `AMPORA_SEED` to reproduce the random decisions of a run, and `AMPORA_KILLS` to change the number of kills.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rand::Rng;

use super::load::{Client, assert_no_blobs, load_and_kill, seeded_rng, verify, verify_all};
use crate::AMPORA;

const CLIENTS: usize = 4;

#[test]
fn repeated_kills_lose_nothing() {
    let kills = std::env::var("AMPORA_KILLS").map_or(20, |kills| kills.parse().unwrap());
    let mut rng = seeded_rng();
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let mut clients: Vec<_> = (0..CLIENTS).map(|name| Client::new(name, rng.random())).collect();
    let mut start_times = Vec::new();
    for round in 1..=5 * kills {
        // A busy machine needs more rounds to acknowledge enough changes.
        if round > kills && clients.iter().map(|client| client.results.versions.len()).sum::<usize>() > kills {
            break;
        }
        let starting = AMPORA.spawn(home.path(), &[]);
        let began = Instant::now();
        if rng.random_ratio(1, 5) {
            std::thread::sleep(Duration::from_millis(rng.random_range(0..400)));
            starting.process.kill();
            assert_no_blobs(&data);
            continue;
        }
        let node = starting.ready();
        start_times.push(began.elapsed());
        for client in &mut clients {
            client.retry(&node);
            let version_keys = client.results.versions.keys();
            let rounds: BTreeSet<_> = version_keys.map(|(name, _)| round_of(name)).collect();
            if let Some(last) = rounds.last() {
                verify(&node, &client.results, *last);
            }
        }
        load_and_kill(&node, &mut clients, round, Duration::from_millis(rng.random_range(20..900)), || ());
        assert_no_blobs(&data);
    }
    let versions = verify_all(&AMPORA.start_in(home.path(), &[]), &mut clients);
    start_times.sort();
    let percentile = |n: usize| start_times[(start_times.len() - 1) * n / 100];
    println!("{kills} kills; a start took {:?}, at most {:?}", percentile(50), percentile(100));
    assert!(versions > kills, "the load was too low");
    assert!(percentile(50) < Duration::from_secs(5), "starts are slow: {:?}", percentile(50));
}

fn round_of(name: &str) -> usize {
    let (_, round) = name.rsplit_once('-').expect("a configuration of this test");
    round.parse().unwrap()
}
