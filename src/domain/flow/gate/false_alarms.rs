//! Checks that irregular traffic, lulls and outages do not make the gate blame a harmless revision.

use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::{
    AgentVerdict, Assessment, Verdict,
    simulation::{Backend, DEADLINE, END, OFFER, Revision, Rollout, Traffic},
};

const SITUATIONS: [&str; 10] = [
    "nothing else happens",
    "the backend goes down for all",
    "the backend is down for up to three minutes",
    "one of two backends goes down for all",
    "the change samples 90 % and declares it",
    "both versions sample 90 %",
    "the change routes 70 % to a second exporter",
    "the senders of restarted gateways stay away",
    "a node is killed",
    "no export gets through for up to five minutes",
];

/// Draws the harmless rollout of a seed, and returns it with its index in [`SITUATIONS`].
fn harmless(seed: u64) -> (usize, Rollout) {
    let mut rng = SmallRng::seed_from_u64(!seed);
    let moment = rng.random_range((OFFER - 120) / 10..(OFFER + 240) / 10) * 10;
    let traffic = [
        Traffic::Steady,
        Traffic::Bursts(30),
        Traffic::Bursts(90),
        Traffic::Bursts(300),
        Traffic::Until(moment),
        Traffic::Until(0),
    ];
    let (canaries, others) = if rng.random_ratio(1, 4) { (3, 10) } else { (2, 2) };
    let mut rollout = Rollout { canaries, others, traffic: traffic[rng.random_range(0..6)], ..Rollout::default() };
    rollout.change.difference.is_incomplete.logs = true;
    let down = if rng.random() { Backend::Unreachable } else { Backend::Rejecting };
    let two = |first, second| Revision {
        exporters: vec![(first, Backend::Up), (second, Backend::Up)],
        ..Revision::default()
    };
    let situation = usize::try_from(seed).unwrap() % SITUATIONS.len();
    match situation {
        0 => {}
        1 => rollout.outage = (moment..END + 1, down),
        2 => rollout.outage = (moment..moment + rng.random_range(20..=180), down),
        3 => {
            rollout.old = two(0..100, 0..100);
            rollout.new = two(0..100, 0..100);
            rollout.outage = (moment..END + 1, down);
        }
        4 => {
            rollout.new.kept_percent = 10;
            rollout.change.expected_drop.logs = 90;
        }
        5 => {
            rollout.old.kept_percent = 10;
            rollout.new.kept_percent = 10;
        }
        6 => rollout.new = Revision { routes_by_filter: rng.random(), ..two(0..30, 30..100) },
        7 => {
            rollout.new.receives = false;
            rollout.change.difference.is_incomplete.logs = false;
        }
        8 => rollout.node_killed = Some(moment),
        _ => rollout.exports_dropped = moment..moment + rng.random_range(20..=300),
    }
    (situation, rollout)
}

/// Like [`harmless`], for collectors that have run for over half an hour, in which their senders paused once or twice.
fn harmless_with_lulls(seed: u64) -> (usize, Rollout) {
    let (situation, rollout) = harmless(seed);
    let mut rng = SmallRng::seed_from_u64(seed.rotate_left(32));
    let starts = [rng.random_range(0..END), rng.random_range(OFFER - 200..END + 200)];
    let lulls = starts.map(|start| start..start + rng.random_range(0..=360)).into();
    (situation, Rollout { past: OFFER, lulls, ..rollout })
}

/// Like [`harmless_with_lulls`], but the backend begins to take only two thirds of the steady traffic of both versions.
fn slow_for_all(seed: u64) -> (usize, Rollout) {
    let (situation, mut rollout) = harmless_with_lulls(seed * SITUATIONS.len() as u64 + 1);
    rollout.old.kept_percent = 78;
    rollout.new.kept_percent = 78;
    rollout.traffic = Traffic::Steady;
    let (_, backend) = &mut rollout.outage;
    *backend = Backend::Slow;
    (situation, rollout)
}

/// Returns a table of harmless rollouts, and the seeds of those that were blamed at any time of their soak: the
/// gate found that an agent loses data which the old revision delivers.
fn false_alarms(rollouts: u64, draw: fn(u64) -> (usize, Rollout)) -> (String, Vec<u64>) {
    let mut rows = [[0; 3]; SITUATIONS.len()];
    let mut blamed_seeds = Vec::new();
    for seed in 0..rollouts {
        let (situation, rollout) = draw(seed);
        let mut blamed = false;
        let mut decided = false;
        let mut paused = false;
        for (now, Assessment { judgment, agents }) in rollout.assessments(seed) {
            let is_blamed =
                |agent: &AgentVerdict| matches!(agent, AgentVerdict::Losing { delivering_control: 1.., .. });
            let waits = matches!(judgment.verdict, Verdict::Suspect | Verdict::Backend);
            if agents.iter().any(is_blamed) && !blamed {
                println!("seed {seed}, situation {situation}, {:?}, at {now}: {}", rollout.traffic, judgment.text);
                blamed = true;
            }
            paused |= waits && !decided && now >= DEADLINE;
            decided |= !waits && judgment.verdict != Verdict::Pending;
        }
        blamed_seeds.extend(blamed.then_some(seed));
        for (count, add) in rows[situation].iter_mut().zip([true, blamed, paused]) {
            *count += u32::from(add);
        }
    }
    let rows = SITUATIONS
        .iter()
        .zip(rows)
        .map(|(name, [all, blamed, paused])| format!("| {name} | {all} | {blamed} | {paused} |\n"));
    (rows.collect(), blamed_seeds)
}

#[test]
fn no_harmless_rollout_of_a_few_hundred_is_blamed() {
    let (table, blamed) = false_alarms(300, harmless);
    assert!(blamed.is_empty(), "{table}");
}

#[test]
fn a_backend_that_is_slow_for_all_blames_no_version() {
    let (table, blamed) = false_alarms(100, slow_for_all);
    assert!(blamed.is_empty(), "{table}");
}

mod nightly {
    use super::*;

    #[test]
    fn at_most_one_of_10_000_harmless_rollouts_is_blamed() {
        let (table, blamed) = false_alarms(10_000, harmless);
        assert!(blamed.len() <= 1, "{table}");
    }

    #[test]
    fn at_most_one_of_10_000_harmless_rollouts_is_blamed_around_a_lull() {
        let (table, blamed) = false_alarms(10_000, harmless_with_lulls);
        assert!(blamed.len() <= 1, "{table}");
    }

    #[test]
    fn a_backend_that_is_slow_for_all_blames_none_of_3_000_versions() {
        let (table, blamed) = false_alarms(3_000, slow_for_all);
        assert!(blamed.is_empty(), "{table}");
    }
}
