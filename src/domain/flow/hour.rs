//! One agent's last hour, by the minute.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::{
    packed::{Packed, whole},
    signal::{PerSignal, Rates, Signal},
};

pub(crate) const MINUTE_MS: u64 = 60_000;
const MINUTES: usize = 60;
/// Each signal has five rates and a queue. Memory and CPU follow.
const COLUMNS: usize = 20;

/// An agent's means in one minute, with three significant digits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentPoint {
    /// The start of the minute.
    pub at: WallTime,
    /// Items per second.
    pub signals: PerSignal<Rates>,
    /// The share of each signal's fullest queue that is in use, from 0 to 1.
    pub queue_share: PerSignal<f64>,
    /// The resident memory; 0 if unknown.
    pub memory_bytes: u64,
    /// The CPU time per second; 0 if unknown.
    pub cpu_cores: f64,
}

impl AgentPoint {
    fn values(&self) -> impl Iterator<Item = f64> {
        let of = |signal| self.signals[signal].into_array().into_iter().chain([self.queue_share[signal]]);
        Signal::ALL.into_iter().flat_map(of).chain([self.memory_bytes as f64, self.cpu_cores])
    }

    fn from_values(at: WallTime, values: [f64; COLUMNS]) -> Self {
        let of = |signal: Signal, offset: usize| values[signal as usize * 6 + offset];
        Self {
            at,
            signals: PerSignal::from_fn(|signal| Rates::from_array(std::array::from_fn(|offset| of(signal, offset)))),
            queue_share: PerSignal::from_fn(|signal| of(signal, 5)),
            memory_bytes: whole(values[COLUMNS - 2]),
            cpu_cores: values[COLUMNS - 1],
        }
    }
}

/// The means of each minute of the last hour, stored as one column per value. Most columns of most agents are zero for
/// the whole hour, and those take no memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hour {
    /// The latest minute, counted from 1970. Index 0 of a column is this minute, and higher indices are earlier.
    minute: u64,
    /// The time that the means of the latest minute cover.
    covered_ms: u64,
    /// Bit `n` is set if index `n` has values.
    known: u64,
    columns: Vec<(u8, [Packed; MINUTES])>,
}

impl Hour {
    /// Records the means of the `elapsed_ms` before `point.at`.
    pub(crate) fn record(&mut self, point: &AgentPoint, elapsed_ms: u64) {
        let minute = point.at.as_ms() / MINUTE_MS;
        let minute = if minute + 1 == self.minute { self.minute } else { minute };
        let clamp_to_hour = |minutes: u64| usize::try_from(minutes).map_or(MINUTES, |minutes| minutes.min(MINUTES));
        // If the node's clock was set back by more than a minute, all recorded minutes are discarded.
        let shift = clamp_to_hour(minute.checked_sub(self.minute).unwrap_or(u64::MAX));
        let spanned = clamp_to_hour(minute - (point.at - elapsed_ms).as_ms() / MINUTE_MS).min(shift).max(1);
        self.covered_ms = elapsed_ms.saturating_add(if shift == 0 { self.covered_ms } else { 0 });
        self.minute = minute;
        self.known = self.known << shift | ((1 << spanned) - 1);
        let weight = elapsed_ms as f64 / self.covered_ms.max(1) as f64;
        for (number, value) in (0..).zip(point.values()) {
            if value > 0.0 && self.columns.iter().all(|(other, _)| *other != number) {
                self.columns.reserve_exact(1);
                self.columns.push((number, [Packed::ZERO; MINUTES]));
            }
            if let Some((_, column)) = self.columns.iter_mut().find(|(other, _)| *other == number) {
                column.rotate_right(shift);
                column[..shift].fill(Packed::ZERO);
                let mean = Packed::new(column[0].get() * (1.0 - weight) + value * weight);
                column[..spanned].fill(mean);
            }
        }
        self.columns.retain(|(_, column)| *column != [Packed::ZERO; MINUTES]);
        self.columns.shrink_to_fit();
    }

    /// Returns the known minutes of the hour before `now`, oldest first.
    pub(crate) fn points(&self, now: WallTime) -> Vec<AgentPoint> {
        let known = (0..MINUTES).rev().filter(|index| self.known >> index & 1 == 1);
        let points = known.map(|index| {
            let mut values = [0.0; COLUMNS];
            for (number, column) in &self.columns {
                values[usize::from(*number)] = column[index].get();
            }
            AgentPoint::from_values(WallTime::from_ms(self.minute.saturating_sub(index as u64) * MINUTE_MS), values)
        });
        points.filter(|point| now.ms_since(point.at) < MINUTES as u64 * MINUTE_MS).collect()
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.columns.capacity() * size_of::<(u8, [Packed; MINUTES])>()
    }
}
