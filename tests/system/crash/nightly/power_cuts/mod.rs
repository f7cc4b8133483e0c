//! Simulates power cuts: copies the disk of a machine while the program is under load, and starts a machine with the
//! copy.
//!
//! Everything that was acknowledged before the copy must exist unchanged, and the store must open without
//! manual repair.
//!
//! The process is stopped while its disk is copied. Loss of a drive's internal write cache is not simulated. Set
//! `AMPORA_SEED` to reproduce the random decisions of a run.

mod machine;

use std::time::Duration;

use ampora_test_kit::Signal;
use machine::Machine;
use rand::Rng;

use crate::crash::load::{Client, assert_no_blobs, load_and_kill, seeded_rng, verify, verify_all};

const CUTS: usize = 20;
const CLIENTS: usize = 4;
/// Time allowed for clients to read the last responses from a stopped process.
const RESPONSE_GRACE_PERIOD: Duration = Duration::from_millis(50);

#[test]
fn twenty_power_cuts_lose_nothing() {
    let mut rng = seeded_rng();
    let home = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(home.path());
    let mut clients: Vec<_> = (0..CLIENTS).map(|name| Client::new(name, rng.random())).collect();
    for cut in 1..=CUTS {
        let node = machine.start();
        for client in &mut clients {
            client.retry(&node);
            if cut > 1 {
                verify(&node, &client.results, cut - 1);
            }
        }
        let duration = Duration::from_millis(rng.random_range(20..2_000));
        // The node is stopped before its disk is copied, so every acknowledgement was sent before the copy.
        let disk = load_and_kill(&node, &mut clients, cut, duration, || {
            node.process.signal(Signal::STOP);
            std::thread::sleep(RESPONSE_GRACE_PERIOD);
            machine.copy_disk(cut)
        });
        machine = machine.boot_again(disk);
        assert_no_blobs(&machine.home_of_node().join("data"));
    }
    let versions = verify_all(&machine.start(), &mut clients);
    assert!(versions > 2 * CUTS, "the load was too low");
}
