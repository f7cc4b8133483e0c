//! Compares the resident memory of the process with `node.memory_limit_bytes`.
//!
//! The listener refuses new connections while memory is low. Established connections stay open.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::{TaskName, Tasks};
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

/// The interval between measurements. At the default accept rate, 1 000 agents connect in this time.
const SAMPLE_PERIOD: Duration = Duration::from_millis(500);

/// Free memory counts as low when usage exceeds this percentage of the limit. The rest is left for connected agents.
const LOW_PERCENT: u64 = 90;

/// Memory counts as recovered when usage falls to this percentage. The gap to [`LOW_PERCENT`] prevents flapping.
const RECOVERED_PERCENT: u64 = 85;

/// Calls `on_change` whenever memory becomes low (`true`) or recovers (`false`), until `tasks` is stopped.
///
/// The first measurement is taken before this function returns.
pub(super) fn watch(limit_bytes: u64, tasks: &Tasks, on_change: impl Fn(bool) + Send + 'static) {
    let mut was_low = false;
    let mut measure = move || {
        let Some(used_bytes) = resident_bytes() else {
            return;
        };
        if is_low(used_bytes, limit_bytes, was_low) == was_low {
            return;
        }
        was_low = !was_low;
        on_change(was_low);
        if was_low {
            tracing::warn!(
                used_bytes,
                limit_bytes,
                "memory is close to node.memory_limit_bytes: new connections of agents are refused"
            );
        } else {
            tracing::info!(used_bytes, "new connections of agents are accepted again");
        }
    };
    measure();
    let measure = Arc::new(Mutex::new(measure));
    tasks.spawn_restarting(TaskName::MemoryWatch, move |stop| {
        let measure = Arc::clone(&measure);
        async move {
            let mut tick = tokio::time::interval(SAMPLE_PERIOD);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while stop.run_until_cancelled(tick.tick()).await.is_some() {
                (*measure.lock())();
            }
        }
    });
}

fn is_low(used_bytes: u64, limit_bytes: u64, was_low: bool) -> bool {
    let percent = if was_low { RECOVERED_PERCENT } else { LOW_PERCENT };
    used_bytes > limit_bytes / 100 * percent
}

/// Returns the resident memory of this process, or `None` on a system without `/proc`.
///
/// `metrics_process` reports the same value, but it also counts open files, which is slow with many sockets.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_low_once_usage_exceeds_90_percent_until_usage_falls_to_85() {
        let mut was_low = false;
        let states = [900, 901, 860, 850, 880].map(|used_bytes| {
            was_low = is_low(used_bytes, 1_000, was_low);
            was_low
        });
        assert_eq!(states, [false, true, true, false, false]);
    }
}
