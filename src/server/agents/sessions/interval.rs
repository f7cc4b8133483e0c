//! Learns an agent's message interval, so that an agent that polls rarely is not considered stale.

/// The number of gaps between messages that are stored. An outlier is forgotten after this many messages.
const GAP_COUNT: usize = 8;

/// The upper limit of a recorded gap.
const GAP_SECONDS_MAX: u16 = 3_600;

/// The last gaps between messages of one agent, in seconds, the newest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Intervals([u16; GAP_COUNT]);

impl Intervals {
    /// Records the time between two consecutive messages.
    pub fn record(&mut self, gap_ms: u64) {
        let seconds = u16::try_from(gap_ms.div_ceil(1000)).unwrap_or(GAP_SECONDS_MAX);
        self.0.rotate_right(1);
        let [newest, ..] = &mut self.0;
        *newest = seconds.min(GAP_SECONDS_MAX);
    }

    /// Returns how long the agent may be silent before it counts as stale: 1.5 times its longest interval, but at least
    /// `configured_ms`.
    pub fn window_ms(&self, configured_ms: u64) -> u64 {
        let longest_seconds = self.0.iter().max().copied().unwrap_or_default();
        configured_ms.max(u64::from(longest_seconds) * 1_500)
    }

    /// Rescales `silent_ms` from the agent's own window to the configured window. For example, a silence of half the
    /// agent's window becomes half of `configured_ms`.
    pub fn scaled_silence_ms(&self, silent_ms: u64, configured_ms: u64) -> u64 {
        let own_window_ms = u128::from(self.window_ms(configured_ms).max(1));
        let scaled_ms = u128::from(silent_ms) * u128::from(configured_ms) / own_window_ms;
        u64::try_from(scaled_ms).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW_MS: u64 = 90_000;

    #[test]
    fn frequent_polls_keep_the_configured_window() {
        let mut intervals = Intervals::default();
        assert_eq!(intervals.window_ms(WINDOW_MS), WINDOW_MS);
        intervals.record(30_000);
        assert_eq!(intervals.window_ms(WINDOW_MS), WINDOW_MS);
        assert_eq!(intervals.scaled_silence_ms(90_001, WINDOW_MS), 90_001);
    }

    #[test]
    fn rare_polls_extend_the_window() {
        let mut intervals = Intervals::default();
        intervals.record(600_000);
        // Status reports for a new configuration come in quick succession.
        for _ in 0..4 {
            intervals.record(50);
        }
        assert_eq!(intervals.window_ms(WINDOW_MS), 900_000);
        assert_eq!(intervals.scaled_silence_ms(600_000, WINDOW_MS), 60_000);
        assert_eq!(intervals.scaled_silence_ms(1_800_000, WINDOW_MS), 180_000);
    }

    #[test]
    fn one_long_gap_is_forgotten() {
        let mut intervals = Intervals::default();
        intervals.record(u64::MAX);
        // The gap is capped at one hour, and the window is 1.5 times the gap.
        assert_eq!(intervals.window_ms(WINDOW_MS), 5_400_000);
        for _ in 0..GAP_COUNT {
            intervals.record(30_000);
        }
        assert_eq!(intervals.window_ms(WINDOW_MS), WINDOW_MS);
    }
}
