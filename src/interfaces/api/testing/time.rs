//! Manual clocks for the in-memory backend.

use super::{Now, TestApp};

impl TestApp {
    /// Sets all clocks.
    pub(crate) fn set_now(&self, now: Now) {
        self.memory.state.lock().now = now;
    }

    /// Advances only fleet time.
    pub(crate) fn advance_fleet_time(&self, ms: u64) {
        self.memory.state.lock().now.fleet_time += ms;
    }

    /// Advances only boot time.
    pub(crate) fn advance_boot_time(&self, ms: u64) {
        self.memory.state.lock().now.boot_time += ms;
    }

    /// Advances only wall time.
    pub(crate) fn advance_wall_time(&self, ms: u64) {
        self.memory.state.lock().now.wall_time += ms;
    }
}
