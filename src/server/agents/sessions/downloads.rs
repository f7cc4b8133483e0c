//! Decides whose turn it is to download a package. Agents that should run it now come first.
//!
//! Turns also pace the downloads from a mirror, which the limit of the listener cannot do.

use std::collections::BTreeMap;
use std::sync::Arc;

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

/// Agents that compete for the same turns. Each queue has the full number of turns, so that slow or dishonest hosts hold
/// up neither another team nor a host that has no pipeline yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Queue {
    pub(crate) team: Option<Arc<str>>,
    pub(crate) is_for_new_hosts: bool,
}

/// What an agent lacks.
#[derive(Clone, Debug)]
pub(crate) struct Need {
    /// The hash of the package.
    pub(crate) package: [u8; 32],
    /// Whether the agent should run the package now.
    pub(crate) is_urgent: bool,
    pub(crate) queue: Queue,
}

/// The agents of one node that lack a package.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    active: BTreeMap<InstanceUid, Entry>,
    waiting: BTreeMap<InstanceUid, Entry>,
}

#[derive(Debug)]
struct Entry {
    need: Need,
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
    pub(crate) fn need(&mut self, uid: InstanceUid, need: Need, progress: Progress, now: BootTime) -> bool {
        let known = self
            .active
            .remove(&uid)
            .map(|download| (download, true))
            .or(self.waiting.remove(&uid).map(|download| (download, false)));
        // A download that began while another node owned the agent continues without waiting for a turn.
        let new = || {
            (
                Entry { need: need.clone(), progress: Progress::Unknown, failures: 0, due_at: now },
                matches!(progress, Progress::Percent(_)),
            )
        };
        let (mut entry, has_turn) =
            known.filter(|(download, _)| download.need.package == need.package).unwrap_or_else(new);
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
        entry.need = need;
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

    /// Ends the turns that have failed or stalled, and begins new ones until each queue has `limit`. Returns the
    /// agents whose turn has begun.
    pub(crate) fn advance(&mut self, limit: usize, now: BootTime) -> Vec<InstanceUid> {
        for (uid, entry) in self.active.extract_if(.., |_, entry| entry.due_at <= now) {
            let wait_ms = RETRY_MAX_MS.min(RETRY_FIRST_MS << entry.failures.min(16));
            self.waiting
                .insert(uid, Entry { failures: entry.failures.saturating_add(1), due_at: now + wait_ms, ..entry });
        }
        let mut queues = BTreeMap::<&Queue, Vec<_>>::new();
        for (uid, entry) in self.waiting.iter().filter(|(_, entry)| entry.due_at <= now) {
            // Hosts that keep failing must not take every turn.
            let rank = (entry.failures > 0, !entry.need.is_urgent, entry.due_at);
            queues.entry(&entry.need.queue).or_default().push((rank, *uid));
        }
        let mut next = Vec::new();
        for (queue, mut candidates) in queues {
            let free = limit.saturating_sub(self.active.values().filter(|entry| entry.need.queue == *queue).count());
            if candidates.len() > free {
                candidates.select_nth_unstable(free);
                candidates.truncate(free);
            }
            next.extend(candidates.into_iter().map(|(_, uid)| uid));
        }
        for (uid, entry) in next.iter().filter_map(|uid| self.waiting.remove_entry(uid)) {
            self.active.insert(uid, Entry { due_at: now + START_MS, ..entry });
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urgent() -> Need {
        Need { package: [1; 32], is_urgent: true, queue: Queue::default() }
    }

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
            assert!(!downloads.need(
                uid(number),
                Need { is_urgent: number == 4, ..urgent() },
                Progress::Unknown,
                at(0)
            ));
        }
        assert_eq!(downloads.advance(1, at(1)), [uid(4)]);
        assert_eq!(downloads.advance(2, at(2)), [uid(1)]);
        assert!(downloads.need(uid(4), urgent(), Progress::Percent(10), at(3)));
        assert!(downloads.advance(2, at(4)).is_empty());
        downloads.forget(uid(4));
        assert_eq!(downloads.advance(2, at(5)), [uid(2)]);
    }

    #[test]
    fn hosts_that_never_finish_hold_up_only_their_own_queue() {
        let mut downloads = Downloads::default();
        for number in 1..=32 {
            downloads.need(uid(number), urgent(), Progress::Percent(10), at(0));
        }
        for (number, team, is_for_new_hosts) in [(40, None, false), (41, None, true), (42, Some("web".into()), false)] {
            let need = Need { queue: Queue { team, is_for_new_hosts }, ..urgent() };
            downloads.need(uid(number), need, Progress::Unknown, at(0));
        }
        assert_eq!(downloads.advance(32, at(1)), [uid(41), uid(42)]);
    }

    /// elastic-agent#4580: slow links outlasted a fixed time.
    #[test]
    fn a_turn_lasts_as_long_as_there_is_progress() {
        let mut downloads = Downloads::default();
        assert!(downloads.need(uid(1), urgent(), Progress::Percent(0), at(0)));
        downloads.need(uid(2), urgent(), Progress::Unknown, at(0));
        for step in 1..10 {
            let now = at(u64::from(step) * (STALL_MS - 1));
            assert!(downloads.advance(1, now).is_empty());
            assert!(downloads.need(uid(1), urgent(), Progress::Percent(10 * step), now));
        }
        assert_eq!(downloads.advance(1, at(10 * STALL_MS)), [uid(2)]);
        assert!(!downloads.need(uid(1), urgent(), Progress::Percent(90), at(10 * STALL_MS)));
    }

    #[test]
    fn a_failed_download_is_tried_again_after_longer_and_longer_waits() {
        let (mut downloads, mut turns) = (Downloads::default(), Vec::new());
        downloads.need(uid(1), urgent(), Progress::Unknown, at(0));
        for second in 0..120 {
            if !downloads.advance(1, at(1_000 * second)).is_empty() {
                turns.push(second);
                downloads.need(uid(1), urgent(), Progress::Percent(0), at(1_000 * second));
                downloads.need(uid(1), urgent(), Progress::Failed, at(1_000 * second));
            }
        }
        assert_eq!(turns, [0, 16, 47, 108]);
        downloads.need(uid(1), Need { package: [2; 32], ..urgent() }, Progress::Unknown, at(120_000));
        assert_eq!(downloads.advance(1, at(120_000)), [uid(1)], "another package does not wait");
    }
}
