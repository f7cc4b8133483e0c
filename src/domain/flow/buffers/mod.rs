//! Follows the exporters that count an item as sent when they have put it into a buffer of their own.
//!
//! Such an exporter is *provisional* until its other counters show that items have left the buffer. Before that, its
//! count of sent items is no evidence that its destination has ever worked.

#[cfg(test)]
mod tests;
mod wal;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use self::wal::WriteAheadLog;
use crate::{
    export::{Buffer, MAX_LOGS, Reading},
    wiring::CounterSemantics,
};

/// A gateway's queue has been drained if it has taken this many requests more than it holds. A queue whose gateway
/// cannot be reached gives up on only ten requests in five minutes.
const DRAINED_REQUESTS_MIN: u64 = 200;

/// The write-ahead logs of one process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Buffers {
    logs: Vec<WriteAheadLog>,
}

impl Buffers {
    /// Returns the readings of the next export, which follows the previous one after `elapsed_ms`.
    ///
    /// In the result, the items that wait in a write-ahead log are queued instead of sent, and only provisional
    /// exporters have a `buffer`.
    pub(crate) fn resolve<'a>(
        &mut self,
        readings: &'a [Reading],
        elapsed_ms: Option<u64>,
        wiring: &CounterSemantics,
    ) -> Cow<'a, [Reading]> {
        if readings.iter().all(|reading| reading.buffer.is_none()) {
            return Cow::Borrowed(readings);
        }
        let mut resolved = readings.to_vec();
        for reading in &mut resolved {
            let has_delivered = match reading.buffer.as_deref().copied() {
                None => continue,
                Some(Buffer::WriteAheadLog(counters)) => {
                    let Some(log) = self.log_of(reading) else { continue };
                    log.advance(reading, counters, elapsed_ms);
                    log.has_delivered()
                }
                Some(Buffer::GatewayQueues { requests }) => {
                    let capacity = wiring.gateway_queues.get(&reading.id);
                    capacity.is_none_or(|capacity| requests >= u64::from(*capacity) + DRAINED_REQUESTS_MIN)
                }
            };
            if has_delivered {
                reading.buffer = None;
            }
        }
        Cow::Owned(resolved)
    }

    fn log_of(&mut self, reading: &Reading) -> Option<&mut WriteAheadLog> {
        let index = self.logs.iter().position(|log| log.exporter == reading.id).unwrap_or(self.logs.len());
        if index == self.logs.len() && index < MAX_LOGS {
            self.logs.reserve_exact(1);
            self.logs.push(WriteAheadLog::new(&reading.id));
        }
        self.logs.get_mut(index)
    }
}
