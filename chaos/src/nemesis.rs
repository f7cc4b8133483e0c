//! Injects faults into machines, clocks and the network.
//!
//! One or several faults are active at a time, each for a limited period. They are chosen by a dedicated random number
//! generator. Faults that reveal known kinds of bugs are preferred until they have occurred, so that most runs contain
//! all of them.

use std::sync::atomic::Ordering;

use crate::clocks::DRIFT_BOUND_PPM;
use crate::machine::PowerState;
use crate::network::LinkQuality;
use crate::rng::Rng;
use crate::world::World;

/// The fastest and slowest clocks within the drift bound.
const FASTEST: u64 = 1_000_000 + DRIFT_BOUND_PPM;
const SLOWEST: u64 = 1_000_000 - DRIFT_BOUND_PPM;

/// A period longer than any liveness lease, on any clock.
const LEASE_US: u64 = 5_600_000;

/// The kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Crash,
    KillUnflushed,
    Pause,
    Suspend,
    LongSuspend,
    WallClockAhead,
    WallClockBack,
    Partition,
    OneWayPartition,
    Isolate,
    PowerOutage,
    Drift,
    LinkQuality,
}

impl Fault {
    const ALL: &[Self] = &[
        Self::Crash,
        Self::Crash,
        Self::KillUnflushed,
        Self::Pause,
        Self::Suspend,
        Self::LongSuspend,
        Self::WallClockAhead,
        Self::WallClockBack,
        Self::Partition,
        Self::OneWayPartition,
        Self::Isolate,
        Self::PowerOutage,
        Self::Drift,
        Self::LinkQuality,
        Self::LinkQuality,
    ];

    /// Faults that reveal known kinds of bugs. With a purely random choice, many runs would miss them.
    const REQUIRED: &[Self] = &[
        Self::KillUnflushed,
        Self::LongSuspend,
        Self::WallClockAhead,
        Self::WallClockBack,
        Self::OneWayPartition,
        Self::Isolate,
        Self::PowerOutage,
        Self::Drift,
    ];
}

/// An active fault of a machine, and the time at which it ends.
#[derive(Clone, Copy, Debug)]
struct ActiveFault {
    /// The index of the machine in `World::machines`.
    index: usize,
    until_us: u64,
}

/// The directions in which a node is cut off: to the other nodes, and from them.
#[derive(Clone, Copy)]
struct Directions {
    to: bool,
    from: bool,
}

impl Directions {
    const BOTH: Self = Self { to: true, from: true };
}

/// Injects the faults of a run.
#[derive(Debug)]
pub struct Nemesis {
    rng: Rng,
    /// Faults that this run should still contain. The last one is next.
    required: Vec<Fault>,
    next_fault_us: u64,
    active: Vec<ActiveFault>,
    network_until_us: Option<u64>,
    /// The time of the next power outage of all machines. Their disks stall until then.
    outage_us: Option<u64>,
}

impl Nemesis {
    /// Creates a fault injector that takes its random numbers from `rng`.
    pub fn new(mut rng: Rng) -> Self {
        let mut required = Fault::REQUIRED.to_vec();
        for position in (1..required.len()).rev() {
            let other = rng.below(u64::try_from(position + 1).unwrap_or(1));
            required.swap(position, usize::try_from(other).unwrap_or(0));
        }
        Self { rng, required, next_fault_us: 0, active: Vec::new(), network_until_us: None, outage_us: None }
    }

    /// Starts and ends the faults that are due.
    ///
    /// # Errors
    /// Fails if a machine cannot be restarted.
    pub fn act(&mut self, world: &mut World) -> anyhow::Result<()> {
        let now_us = world.trace.now_us();
        let (due, still_active) = self.active.drain(..).partition::<Vec<_>, _>(|fault| fault.until_us <= now_us);
        self.active = still_active;
        for fault in due {
            self.recover(world, fault.index)?;
        }
        if self.network_until_us.is_some_and(|until| until <= now_us) {
            self.network_until_us = None;
            world.network.heal();
            world.trace.note("nemesis", format_args!("the network has recovered"));
        }
        if self.outage_us.is_some_and(|outage_us| outage_us <= now_us) {
            self.outage_us = None;
            self.cut_power(world);
        }
        if self.next_fault_us <= now_us {
            self.next_fault_us = now_us + self.rng.between(200_000, 3_000_000);
            self.inject_random(world);
        }
        Ok(())
    }

    /// Ends all faults.
    ///
    /// # Errors
    /// Fails if a machine cannot be restarted.
    pub fn end(&mut self, world: &mut World) -> anyhow::Result<()> {
        self.active.clear();
        set_disks_stalling(world, false);
        world.network.heal();
        for index in 0..world.machines.len() {
            self.recover(world, index)?;
        }
        Ok(())
    }

    fn recover(&mut self, world: &mut World, index: usize) -> anyhow::Result<()> {
        match world.power(index) {
            PowerState::On => return Ok(()),
            PowerState::Off => {
                let machine = world.machines.get_mut(index);
                if let Some(machine) = machine.filter(|_| self.rng.chance(500)) {
                    machine.clocks.reboot();
                }
                world.start(index)?;
            }
            PowerState::Paused | PowerState::Suspended => {
                if let Some(machine) = world.machines.get_mut(index) {
                    machine.power = PowerState::On;
                }
            }
        }
        world.trace.note("nemesis", format_args!("n{} is back", index + 1));
        Ok(())
    }

    /// Picks a random machine, with a preference for the leader. Returns `None` if that machine is not running.
    fn pick_victim(&mut self, world: &World) -> Option<usize> {
        let leader = world.leader().filter(|_| self.rng.chance(400));
        let random_index = usize::try_from(self.rng.below(u64::try_from(world.machines.len()).ok()?)).ok();
        let index = leader.or(random_index)?;
        (world.power(index) == PowerState::On).then_some(index)
    }

    fn inject_random(&mut self, world: &mut World) {
        let Some(index) = self.pick_victim(world) else {
            return;
        };
        let preferred = self.required.last().filter(|_| self.rng.chance(500));
        let fault = preferred.or_else(|| self.rng.pick(Fault::ALL));
        let Some(fault) = fault.copied() else {
            return;
        };
        if self.inject(world, index, fault) {
            // a required fault is needed only once per run
            if let Some(position) = self.required.iter().position(|other| *other == fault) {
                self.required.remove(position);
            }
        }
    }

    /// Injects a fault. Returns false if it is not possible at the moment.
    fn inject(&mut self, world: &mut World, index: usize, fault: Fault) -> bool {
        match fault {
            Fault::Crash => {
                let kept_batches = usize::try_from(self.rng.below(6)).unwrap_or(0);
                self.crash(world, index, kept_batches);
            }
            Fault::KillUnflushed => return self.kill_unflushed(world),
            Fault::Pause => self.freeze(world, index, PowerState::Paused, 100_000),
            Fault::Suspend => self.freeze(world, index, PowerState::Suspended, 100_000),
            Fault::LongSuspend => self.freeze(world, index, PowerState::Suspended, LEASE_US),
            Fault::WallClockAhead => {
                // only the clock of the leader could influence decisions
                let index = world.leader().unwrap_or(index);
                self.jump_wall_clock(world, index, 1);
            }
            Fault::WallClockBack => self.jump_wall_clock(world, index, -1),
            Fault::Partition => {
                let is_partial = self.rng.chance(500);
                let duration_us = self.rng.between(300_000, 9_000_000);
                self.cut(world, index, Directions::BOTH, is_partial, duration_us);
            }
            Fault::OneWayPartition => {
                let to = self.rng.chance(500);
                let duration_us = self.rng.between(300_000, 9_000_000);
                self.cut(world, index, Directions { to, from: !to }, false, duration_us);
            }
            Fault::Isolate => {
                let duration_us = self.rng.between(LEASE_US, 9_000_000);
                self.cut(world, index, Directions::BOTH, false, duration_us);
            }
            Fault::PowerOutage if self.outage_us.is_some() => return false,
            Fault::PowerOutage => {
                // nothing is flushed until the outage, so a write that is acknowledged before its flush can be lost
                set_disks_stalling(world, true);
                let now_us = world.trace.now_us();
                self.outage_us = Some(now_us + self.rng.between(200_000, 3_000_000));
                world.trace.note("nemesis", format_args!("all disks stall"));
            }
            Fault::Drift => return self.inject_drift(world),
            Fault::LinkQuality => self.degrade_network(world),
        }
        true
    }

    fn crash(&mut self, world: &mut World, index: usize, kept_batches: usize) {
        world.crash(index, kept_batches);
        let until_us = world.trace.now_us() + self.rng.between(100_000, 7_000_000);
        self.active.push(ActiveFault { index, until_us });
        world.trace.note("nemesis", format_args!("n{} crashes, {kept_batches} batches survive", index + 1));
    }

    /// Crashes the leader while its disk has unflushed entries. Returns false if there are none.
    fn kill_unflushed(&mut self, world: &mut World) -> bool {
        let leader = world.leader().filter(|leader| world.power(*leader) == PowerState::On);
        let Some(index) = leader else {
            return false;
        };
        let machine = world.machines.get(index);
        if machine.is_none_or(|machine| machine.disk.unflushed() == 0) {
            // keep the fault and retry at once, because there are almost always unflushed entries
            self.next_fault_us = world.trace.now_us();
            return false;
        }
        world.trace.note("nemesis", format_args!("the leader has unflushed entries"));
        self.crash(world, index, 0);
        true
    }

    fn freeze(&mut self, world: &mut World, index: usize, power: PowerState, shortest_us: u64) {
        let now_us = world.trace.now_us();
        let until_us = now_us + self.rng.between(shortest_us, 12_000_000);
        self.active.push(ActiveFault { index, until_us });
        if let Some(machine) = world.machines.get_mut(index) {
            machine.power = power;
        }
        let ms = (until_us - now_us) / 1000;
        world.trace.note("nemesis", format_args!("n{} is {power:?} for {ms} ms", index + 1));
    }

    /// Sets the wall clock of a machine forward or back.
    fn jump_wall_clock(&mut self, world: &mut World, index: usize, sign: i64) {
        let by_ms = i64::try_from(self.rng.between(20_000, 600_000)).unwrap_or(0) * sign;
        if let Some(machine) = world.machines.get_mut(index) {
            machine.wall_offset_ms += by_ms;
        }
        world.trace.note("nemesis", format_args!("the wall clock of n{} jumps by {by_ms} ms", index + 1));
    }

    /// Cuts the connections of a node to all or some other nodes, in one or both directions.
    fn cut(&mut self, world: &World, index: usize, directions: Directions, is_partial: bool, duration_us: u64) {
        let Directions { to, from } = directions;
        let nodes = world.members();
        let Some(victim) = nodes.get(index).copied() else {
            return;
        };
        for other in nodes {
            if other == victim || is_partial && self.rng.chance(500) {
                continue;
            }
            if to {
                world.network.cut(victim, other, true);
            }
            if from {
                world.network.cut(other, victim, true);
            }
        }
        self.extend_network_faults(world.trace.now_us() + duration_us);
        world.trace.note(
            "nemesis",
            format_args!("n{victim} is cut off for {} ms, to others {to}, from others {from}", duration_us / 1000),
        );
    }

    /// Extends the period of network faults to `until_us`.
    fn extend_network_faults(&mut self, until_us: u64) {
        self.network_until_us = self.network_until_us.max(Some(until_us));
    }

    fn degrade_network(&mut self, world: &World) {
        let quality = LinkQuality {
            lost: self.rng.below(300),
            doubled: self.rng.below(200),
            late: self.rng.below(100),
            delay_us: self.rng.between(1_000, 120_000),
        };
        world.network.set_quality(quality);
        let duration_us = self.rng.between(500_000, 6_000_000);
        self.extend_network_faults(world.trace.now_us() + duration_us);
        world.trace.note("nemesis", format_args!("{quality:?}"));
    }

    /// Crashes all machines at once. Each is switched on again after its own random delay.
    fn cut_power(&mut self, world: &mut World) {
        let now_us = world.trace.now_us();
        set_disks_stalling(world, false);
        for index in 0..world.machines.len() {
            self.active.retain(|fault| fault.index != index);
            let kept_batches = usize::try_from(self.rng.below(3)).unwrap_or(0);
            world.crash(index, kept_batches);
            let until_us = now_us + self.rng.between(100_000, 4_000_000);
            self.active.push(ActiveFault { index, until_us });
        }
        world.trace.note("nemesis", format_args!("power outage of all machines"));
    }

    /// Sets the leader's clock to the fastest allowed rate and another node's clock to the slowest, and isolates the
    /// slow node for longer than its lease.
    fn inject_drift(&mut self, world: &mut World) -> bool {
        let Some(leader) = world.leader() else {
            return false;
        };
        let others = 0..world.machines.len();
        let others: Vec<_> = others.filter(|index| *index != leader && world.power(*index) == PowerState::On).collect();
        let Some(index) = self.rng.pick(&others).copied() else {
            return false;
        };
        for (index, rate) in [(leader, FASTEST), (index, SLOWEST)] {
            if let Some(machine) = world.machines.get_mut(index) {
                machine.rate = rate;
            }
        }
        let nodes = world.members();
        let Some(isolated) = nodes.get(index).copied() else {
            return false;
        };
        for other in nodes.into_iter().filter(|other| *other != isolated) {
            world.network.cut(isolated, other, true);
            world.network.cut(other, isolated, true);
        }
        let now_us = world.trace.now_us();
        let duration_us = self.rng.between(6_000_000, 8_000_000);
        self.extend_network_faults(now_us + duration_us);
        // no other faults for as long as the lease may last
        self.next_fault_us = now_us + 6_000_000;
        world.trace.note("nemesis", format_args!("n{isolated} is slow and cut off, the leader is fast"));
        true
    }
}

fn set_disks_stalling(world: &World, is_stalling: bool) {
    for machine in &world.machines {
        machine.is_stalling.store(is_stalling, Ordering::Relaxed);
    }
}
