//! A simulated machine: a runtime with a simulated clock, the clocks that programs read, and a disk that loses
//! unflushed data in a crash.
//!
//! A crash drops the runtime with all tasks. A paused machine does not run, but its clocks advance. During suspend, the
//! monotonic clock stops but the boot time advances.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_storage::kv::CrashKv;
use ampora_time::WallTime;
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::clocks::{Clocks, at_rate};

/// The power state of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerState {
    /// Running.
    On,
    /// All processes are stopped (SIGSTOP, or a stalled hypervisor). All clocks advance.
    Paused,
    /// Suspended. The monotonic clock stops, and the boot time advances.
    Suspended,
    /// Switched off.
    Off,
}

/// A simulated machine.
#[derive(Debug)]
pub struct Machine {
    /// The node that runs on the machine.
    pub node: NodeId,
    /// Its clocks.
    pub clocks: Arc<Clocks>,
    /// Its disk.
    pub disk: CrashKv,
    /// Whether disk flushes are stalled.
    pub is_stalling: Arc<AtomicBool>,
    /// Its power state.
    pub power: PowerState,
    /// The speed of its clocks, in millionths of the speed of true time.
    pub rate: u64,
    /// The offset of its wall clock.
    pub wall_offset_ms: i64,
    runtime: Option<Executor>,
}

/// A runtime and the time that has passed on its clock.
#[derive(Debug)]
struct Executor {
    runtime: Runtime,
    began: Instant,
    elapsed_us: u64,
    /// Time that passed during a pause and that has not been added to the runtime's clock yet.
    pending_us: u64,
}

impl Machine {
    /// Creates a machine that is switched off.
    pub fn new(node: NodeId, rate: u64, wall_time: WallTime) -> Self {
        Self {
            node,
            clocks: Arc::new(Clocks::new(wall_time)),
            disk: CrashKv::default(),
            is_stalling: Arc::default(),
            power: PowerState::Off,
            rate,
            wall_offset_ms: 0,
            runtime: None,
        }
    }

    /// Switches the machine on and runs `task`, which starts all other tasks. `seed` determines the random decisions of
    /// the runtime.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub fn start(&mut self, seed: u64, task: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
        let runtime = seeded_builder(seed).enable_time().start_paused(true).build()?;
        // the timer can only be read inside of the runtime
        let began = runtime.block_on(async { now() });
        runtime.spawn(task);
        self.runtime = Some(Executor { runtime, began, elapsed_us: 0, pending_us: 0 });
        self.power = PowerState::On;
        Ok(())
    }

    /// Runs one more task, if the machine is switched on.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(executor) = &self.runtime {
            executor.runtime.spawn(task);
        }
    }

    /// Crashes the machine: all tasks end, and unflushed data is lost except for the first `kept_batches` batches.
    pub fn crash(&mut self, kept_batches: usize) {
        if let Some(executor) = self.runtime.take() {
            executor.runtime.shutdown_background();
        }
        self.disk.crash(kept_batches);
        self.power = PowerState::Off;
    }

    /// Returns the number of running tasks.
    pub fn tasks(&self) -> usize {
        let executor = self.runtime.as_ref();
        executor.map_or(0, |executor| executor.runtime.metrics().num_alive_tasks())
    }

    /// Advances the clocks by `true_us` of true time and runs everything that is due.
    pub fn step(&mut self, true_us: u64, wall_time: WallTime) {
        let local_us = at_rate(true_us, self.rate);
        self.clocks.advance(local_us, self.power != PowerState::Suspended);
        self.clocks.set_wall(wall_time.offset_by(self.wall_offset_ms));
        let Some(executor) = &mut self.runtime else {
            return;
        };
        match self.power {
            PowerState::Off | PowerState::Suspended => {}
            PowerState::Paused => executor.pending_us += local_us,
            PowerState::On => {
                let pending = Duration::from_micros(std::mem::take(&mut executor.pending_us));
                executor.elapsed_us += local_us;
                if !pending.is_zero() {
                    executor.began += pending;
                    executor.runtime.block_on(async move { tokio::time::advance(pending).await });
                }
                let until = executor.began + Duration::from_micros(executor.elapsed_us);
                // the timer can only be created inside of the runtime
                executor.runtime.block_on(async move { tokio::time::sleep_until(until).await });
            }
        }
    }
}

/// Whether runs are reproducible. Tokio chooses the branches of `select!` and the order of wakeups at random, and
/// accepts a seed only in builds with `tokio_unstable`.
pub const IS_DETERMINISTIC: bool = cfg!(tokio_unstable);

#[cfg(tokio_unstable)]
fn seeded_builder(seed: u64) -> Builder {
    let mut builder = Builder::new_current_thread();
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    builder
}

#[cfg(not(tokio_unstable))]
fn seeded_builder(_seed: u64) -> Builder {
    Builder::new_current_thread()
}

#[expect(clippy::disallowed_methods, reason = "the clock of the simulated runtime, which only the simulation advances")]
fn now() -> Instant {
    Instant::now()
}
