//! Simulates power cuts: copies the disk of a machine while the program is under load, and starts a machine with the
//! copy.
//!
//! Everything that was acknowledged before the copy must exist unchanged, and the store must open without
//! manual repair.
//!
//! The process is stopped while its disk is copied. Loss of a drive's internal write cache is not simulated. Set
//! `AMPORA_SEED` to reproduce the random decisions of a run.

mod machine;

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use machine::Machine;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::load::{Client, count_dispatches, verify};
use super::process::{Api, Process};

const CUTS: usize = 20;
const CLIENTS: usize = 4;
/// Time allowed for clients to read the last responses from a stopped process.
const RESPONSE_GRACE_PERIOD: Duration = Duration::from_millis(50);

/// Runs the load, stops the process at a random moment, and copies the disk. Every acknowledgement that a
/// client receives was therefore sent before the copy.
async fn load_and_cut(
    machine: Machine,
    process: &mut Process,
    api: &Api,
    clients: &mut [Client],
    cut: usize,
    duration: Duration,
) -> Machine {
    let stop = Arc::new(AtomicBool::new(false));
    let loads = clients.iter_mut().map(|client| client.run(api, cut, stop.clone()));
    let copy = async {
        tokio::time::sleep(duration).await;
        let pid = i32::try_from(process.id()).expect("a process id");
        kill(Pid::from_raw(pid), Signal::SIGSTOP).expect("the process is running");
        tokio::time::sleep(RESPONSE_GRACE_PERIOD).await;
        let disk = machine.copy_disk(cut);
        process.kill();
        stop.store(true, Ordering::Relaxed);
        disk
    };
    let (_, disk) = tokio::join!(futures_util::future::join_all(loads), copy);
    machine.boot_again(disk)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_power_cuts_lose_nothing() {
    let seed = std::env::var("AMPORA_SEED").ok();
    let seed = seed.and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| rand::rng().random_range(0..1_000_000));
    println!("AMPORA_SEED={seed}");
    let began = Instant::now();
    let mut rng = StdRng::seed_from_u64(seed);
    let home = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(home.path());
    let mut clients: Vec<_> = (0..CLIENTS).map(|name| Client::new(name, rng.random())).collect();
    for cut in 1..=CUTS {
        let mut process = machine.start();
        let api = process.ready_in(&machine.data()).await;
        for client in &mut clients {
            client.retry(&api).await;
            if cut > 1 {
                verify(&api, &client.results, cut - 1).await;
            }
        }
        let duration = Duration::from_millis(rng.random_range(20..2_000));
        machine = load_and_cut(machine, &mut process, &api, &mut clients, cut, duration).await;
        let blobs = fs::read_dir(machine.data().join("store/blobs"));
        assert_eq!(blobs.map_or(0, Iterator::count), 0, "blobs/ is not empty");
    }
    let mut process = machine.start();
    let api = process.ready_in(&machine.data()).await;
    let (mut versions, mut dispatches) = (0, 0);
    for client in &mut clients {
        client.retry(&api).await;
        verify(&api, &client.results, 0).await;
        versions += client.results.versions.len();
        dispatches += client.results.dispatches.len();
    }
    assert_eq!(count_dispatches(&api).await, dispatches, "one dispatch for each key");
    println!(
        "{CUTS} power cuts, {} versions and {} dispatches acknowledged, {:?}",
        versions,
        dispatches,
        began.elapsed()
    );
    assert!(versions > 2 * CUTS, "the load was too low");
}
