//! The trace of a run, and the violations that were found.
//!
//! Every line starts with the *true time*: the simulation's reference time, which simulated programs cannot read.

use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Number of violations that are kept. Later ones are mostly consequences of the first.
const VIOLATIONS_MAX: usize = 5;

/// The trace of a run. Clones share it.
#[derive(Clone)]
pub struct Trace {
    inner: Arc<Inner>,
}

struct Inner {
    now_us: AtomicU64,
    out: Mutex<TraceOutput>,
}

struct TraceOutput {
    lines: u64,
    hash: u64,
    trace: Option<Box<dyn Write + Send>>,
    violations: Vec<String>,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Book").field("now_us", &self.now_us()).finish_non_exhaustive()
    }
}

impl Trace {
    /// Creates an empty trace. Lines are also written to `trace`, if it is given.
    pub fn new(trace: Option<Box<dyn Write + Send>>) -> Self {
        let out = TraceOutput { lines: 0, hash: 0xcbf2_9ce4_8422_2325, trace, violations: Vec::new() };
        Self { inner: Arc::new(Inner { now_us: AtomicU64::new(0), out: Mutex::new(out) }) }
    }

    /// Returns the true time in microseconds since the start of the run.
    pub fn now_us(&self) -> u64 {
        self.inner.now_us.load(Ordering::Relaxed)
    }

    /// Advances the true time.
    pub fn advance(&self, us: u64) {
        self.inner.now_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Adds a line to the trace.
    pub fn note(&self, source: &str, message: fmt::Arguments<'_>) {
        let us = self.now_us();
        let line = format!("{:>9}.{:03} {source} {message}\n", us / 1000, us % 1000);
        let mut out = self.inner.out.lock();
        out.lines += 1;
        for byte in line.bytes() {
            out.hash = (out.hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        if let Some(trace) = &mut out.trace {
            // the reader may have closed the output
            drop(trace.write_all(line.as_bytes()));
        }
    }

    /// Records a violation of an invariant.
    pub fn violation(&self, invariant: &str, message: fmt::Arguments<'_>) {
        self.note("VIOLATION", format_args!("{invariant}: {message}"));
        let mut out = self.inner.out.lock();
        let text = format!("{invariant}: {message}");
        if out.violations.len() < VIOLATIONS_MAX && !out.violations.contains(&text) {
            out.violations.push(text);
        }
    }

    /// Returns the recorded violations.
    pub fn violations(&self) -> Vec<String> {
        self.inner.out.lock().violations.clone()
    }

    /// Flushes the output. Returns the number of lines and the hash of all lines.
    pub fn summary(&self) -> (u64, u64) {
        let mut out = self.inner.out.lock();
        if let Some(trace) = &mut out.trace {
            drop(trace.flush());
        }
        (out.lines, out.hash)
    }
}
