//! Manual clocks for the in-memory backend.

use super::{Now, Site};

impl Site {
    /// Sets all clocks.
    pub(crate) fn set_now(&self, now: Now) {
        self.memory.state.lock().now = now;
    }

    /// Advances only fleet time.
    pub(crate) fn fleet_passes(&self, ms: u64) {
        self.memory.state.lock().now.fleet_ms += ms;
    }

    /// Advances only boot time.
    pub(crate) fn boot_passes(&self, ms: u64) {
        self.memory.state.lock().now.boot_ms += ms;
    }

    /// Advances only wall time.
    pub(crate) fn wall_passes(&self, ms: u64) {
        self.memory.state.lock().now.wall_ms += ms;
    }
}
