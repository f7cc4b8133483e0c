//! Decides whose turn it is to download a package. Agents that should run it now come first.

use std::collections::BTreeMap;

use ampora_ids::InstanceUid;
use ampora_time::BootTime;

/// The time after which an agent that reports no progress loses its turn. It reports every tenth of a file.
const STALL_MS: u64 = 900_000;

/// The time that an agent has to start an offered download. Until then, an old failure or a lack of progress in its
/// record does not end its turn. A polling agent polls every 30 s.
const START_MS: u64 = 45_000;

/// The wait after a first failure. It doubles up to [`RETRY_MAX_MS`].
const RETRY_FIRST_MS: u64 = 15_000;
const RETRY_MAX_MS: u64 = 600_000;

/// The recorded progress of an agent with the package that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The agent has reported nothing about the package.
    Unknown,
    Percent(u8),
    Failed,
}

/// The agents of one node that lack a package.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    active: BTreeMap<InstanceUid, Entry>,
    waiting: BTreeMap<InstanceUid, Entry>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The hash of the package.
    package: [u8; 32],
    is_urgent: bool,
    progress: Progress,
    failures: u8,
    /// The end of the turn, or the earliest start of the next one.
    due_at: BootTime,
}

/// The numbers of agents whose turn it is, and of those that wait.
pub(crate) struct DownloadCounts {
    pub(crate) active: usize,
    pub(crate) waiting: usize,
}

impl Downloads {
    /// Notes that an agent lacks a package, and returns whether it is the agent's turn.
    pub(crate) fn need(
        &mut self,
        uid: InstanceUid,
        package: [u8; 32],
        is_urgent: bool,
        progress: Progress,
        now: BootTime,
    ) -> bool {
        let known = self
            .active
            .remove(&uid)
            .map(|download| (download, true))
            .or(self.waiting.remove(&uid).map(|download| (download, false)));
        // A download that began while another node owned the agent continues without waiting for a turn.
        let new = || {
            (
                Entry { package, is_urgent, progress: Progress::Unknown, failures: 0, due_at: now },
                matches!(progress, Progress::Percent(_)),
            )
        };
        let (mut entry, has_turn) = known.filter(|(download, _)| download.package == package).unwrap_or_else(new);
        if has_turn && entry.progress != progress {
            entry.due_at = now
                + if matches!(progress, Progress::Percent(_)) {
                    STALL_MS
                } else if progress == Progress::Failed {
                    0
                } else {
                    START_MS
                };
        }
        entry.is_urgent = is_urgent;
        entry.progress = progress;
        if has_turn { &mut self.active } else { &mut self.waiting }.insert(uid, entry);
        has_turn
    }

    /// Notes that an agent lacks nothing, or has left this node.
    pub(crate) fn forget(&mut self, uid: InstanceUid) {
        self.active.remove(&uid);
        self.waiting.remove(&uid);
    }

    /// Returns the agents whose turn it is.
    pub(crate) fn active(&self) -> Vec<InstanceUid> {
        self.active.keys().copied().collect()
    }

    pub(crate) fn counts(&self) -> DownloadCounts {
        DownloadCounts { active: self.active.len(), waiting: self.waiting.len() }
    }

    /// Ends the turns that have failed or stalled, and begins new ones until `limit` are active. Returns the agents
    /// whose turn has begun.
    pub(crate) fn advance(&mut self, limit: usize, now: BootTime) -> Vec<InstanceUid> {
        for (uid, entry) in self.active.extract_if(.., |_, entry| entry.due_at <= now) {
            let wait_ms = RETRY_MAX_MS.min(RETRY_FIRST_MS << entry.failures.min(16));
            self.waiting
                .insert(uid, Entry { failures: entry.failures.saturating_add(1), due_at: now + wait_ms, ..entry });
        }
        let free = limit.saturating_sub(self.active.len());
        if free == 0 {
            return Vec::new();
        }
        let candidates = self.waiting.iter().filter(|(_, entry)| entry.due_at <= now);
        // Hosts that keep failing must not take every turn.
        let mut next: Vec<_> = candidates
            .map(|(uid, download)| (download.failures > 0, !download.is_urgent, download.due_at, *uid))
            .collect();
        if next.len() > free {
            next.select_nth_unstable(free);
            next.truncate(free);
        }
        let next: Vec<_> = next.into_iter().map(|(.., uid)| uid).collect();
        for (uid, entry) in next.iter().filter_map(|uid| self.waiting.remove_entry(uid)) {
            self.active.insert(uid, Entry { due_at: now + START_MS, ..entry });
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGE: [u8; 32] = [1; 32];

    fn uid(number: u128) -> InstanceUid {
        InstanceUid::from_u128(number)
    }

    fn at(ms: u64) -> BootTime {
        BootTime::ZERO + ms
    }

    /// kibana#178735: downloads filled a branch's link.
    #[test]
    fn only_some_agents_download_at_once_and_those_of_the_open_stage_come_first() {
        let mut downloads = Downloads::default();
        for number in 1..=5 {
            assert!(!downloads.need(uid(number), PACKAGE, number == 4, Progress::Unknown, at(0)));
        }
        assert_eq!(downloads.advance(1, at(1)), [uid(4)]);
        assert_eq!(downloads.advance(2, at(2)), [uid(1)]);
        assert!(downloads.need(uid(4), PACKAGE, true, Progress::Percent(10), at(3)));
        assert!(downloads.advance(2, at(4)).is_empty());
        downloads.forget(uid(4));
        assert_eq!(downloads.advance(2, at(5)), [uid(2)]);
    }

    /// elastic-agent#4580: slow links outlasted a fixed time.
    #[test]
    fn a_turn_lasts_as_long_as_there_is_progress() {
        let mut downloads = Downloads::default();
        assert!(downloads.need(uid(1), PACKAGE, true, Progress::Percent(0), at(0)));
        downloads.need(uid(2), PACKAGE, true, Progress::Unknown, at(0));
        for step in 1..10 {
            let now = at(u64::from(step) * (STALL_MS - 1));
            assert!(downloads.advance(1, now).is_empty());
            assert!(downloads.need(uid(1), PACKAGE, true, Progress::Percent(10 * step), now));
        }
        assert_eq!(downloads.advance(1, at(10 * STALL_MS)), [uid(2)]);
        assert!(!downloads.need(uid(1), PACKAGE, true, Progress::Percent(90), at(10 * STALL_MS)));
    }

    #[test]
    fn a_failed_download_is_tried_again_after_longer_and_longer_waits() {
        let (mut downloads, mut turns) = (Downloads::default(), Vec::new());
        downloads.need(uid(1), PACKAGE, true, Progress::Unknown, at(0));
        for second in 0..120 {
            if !downloads.advance(1, at(1_000 * second)).is_empty() {
                turns.push(second);
                downloads.need(uid(1), PACKAGE, true, Progress::Percent(0), at(1_000 * second));
                downloads.need(uid(1), PACKAGE, true, Progress::Failed, at(1_000 * second));
            }
        }
        assert_eq!(turns, [0, 16, 47, 108]);
        downloads.need(uid(1), [2; 32], true, Progress::Unknown, at(120_000));
        assert_eq!(downloads.advance(1, at(120_000)), [uid(1)], "another package does not wait");
    }
}
