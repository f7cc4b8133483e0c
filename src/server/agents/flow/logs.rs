//! The newest lines of collectors' own logs. They are kept only in the memory of the node that owns the agent, and only
//! while the agent's log stream is open.

use std::collections::{BTreeMap, VecDeque};

use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_flow::LogLine;
use ampora_ids::InstanceUid;
use ampora_index::flow::LogPage;
use ampora_time::WallTime;
use parking_lot::Mutex;

/// The maximum number of lines of one agent.
const LINES_MAX: usize = 2000;

/// The maximum total size of one agent's lines. The fleet limits the number of streams.
const BYTES_MAX: usize = 512 * 1024;

/// The lines by agent.
#[derive(Debug, Default)]
pub(super) struct Logs(Mutex<BTreeMap<InstanceUid, Buffer>>);

#[derive(Debug, Default)]
struct Buffer {
    lines: VecDeque<(u64, LogLine)>,
    bytes: usize,
    dropped_lines: u64,
}

impl Logs {
    /// Adds the redacted lines of one export.
    pub(super) fn append(&self, uid: InstanceUid, lines: Vec<LogLine>, now: WallTime) {
        count_exports(ExportOutcome::Used, 1);
        let mut buffers = self.0.lock();
        let buffer = buffers.entry(uid).or_default();
        // Line numbers start at the current time in microseconds, so that they keep growing when the agent moves to
        // another node.
        let first = buffer.lines.back().map_or(now.as_ms().saturating_mul(1000), |(last, _)| last + 1);
        for (number, line) in (first..).zip(lines) {
            buffer.bytes += line.text.len();
            buffer.lines.push_back((number, line));
            while (buffer.lines.len() > LINES_MAX || buffer.bytes > BYTES_MAX)
                && let Some((_, oldest)) = buffer.lines.pop_front()
            {
                buffer.bytes -= oldest.text.len();
                buffer.dropped_lines += 1;
            }
        }
    }

    /// Returns the lines whose numbers are above `after`.
    pub(super) fn page(&self, uid: InstanceUid, after: u64) -> LogPage {
        let page = |buffer: &Buffer| LogPage {
            lines: buffer.lines.iter().filter(|(number, _)| *number > after).cloned().collect(),
            dropped: buffer.dropped_lines,
        };
        self.0.lock().get(&uid).map(page).unwrap_or_default()
    }

    /// Drops the lines of all agents whose stream is not open.
    pub(super) fn retain(&self, is_open: impl Fn(InstanceUid) -> bool) {
        self.0.lock().retain(|uid, _| is_open(*uid));
    }
}

#[cfg(test)]
mod tests {
    use ampora_flow::Level;

    use super::*;

    #[test]
    fn the_oldest_lines_make_room_and_all_go_with_the_stream() {
        let (logs, uid) = (Logs::default(), InstanceUid::from_u128(1));
        let line = LogLine { at: WallTime::ZERO, level: Level::Info, text: "x".repeat(1024) };
        logs.append(uid, vec![line; 600], WallTime::from_ms(1));
        let page = logs.page(uid, 0);
        assert_eq!((page.lines.len(), page.dropped, page.lines[0].0), (512, 88, 1088));
        assert_eq!(logs.page(uid, 1598).lines.len(), 1);
        logs.retain(|_| false);
        assert!(logs.page(uid, 0).lines.is_empty());
    }
}
