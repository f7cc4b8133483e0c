//! The hashes of the reports of one agent that history has last recorded, and the reports that wait for its claim.
//!
//! [`crate::reports::recorder`] explains how they are used.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroU64;

use ampora_base::net::limits::SharePermit;
use ampora_base::observability::history::DropReason;
use ampora_fleet::records::{AgentPackages, AgentRecord, ConfigReport, ConfigStatus, Description};
use ampora_history::event::AgentEvent;
use ampora_storage_history::event::EventKind;
use ampora_time::WallTime;

/// The number of event kinds that come from reports.
const REPORT_KINDS: usize = 5;

/// The maximum number of held reports of one kind. A supervisor reports its health about six times while it starts.
const HELD_PER_KIND_MAX: usize = 8;

/// The hashes of an agent's last recorded reports.
#[derive(Debug, Default)]
pub(crate) struct LastReported {
    /// Indexed by [`index_of`]; `None` means that the fleet record is the baseline.
    baselines: [Option<NonZeroU64>; REPORT_KINDS],
    /// Reports held until a claim is granted; usually `None`.
    #[expect(clippy::box_collection, reason = "takes 8 bytes per idle agent instead of 24")]
    held: Option<Box<Vec<HeldReport>>>,
}

/// A report that waits for the fence of its session.
#[derive(Debug)]
pub(crate) struct HeldReport {
    pub(crate) hashes: ReportHashes,
    pub(crate) at: WallTime,
    pub(crate) event: AgentEvent,
    /// Whether the agent has disconnected since. The report then reaches the fleet only if it is part of the claim.
    pub(crate) is_discarded: bool,
    /// The memory reserved in the history queue.
    pub(crate) _reservation: SharePermit,
}

/// The hashes of one part of a report.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportHashes {
    kind: EventKind,
    /// The hash of everything except timestamps and progress.
    full: NonZeroU64,
    /// The hash of the fields that a fleet record stores.
    summary: u64,
}

impl LastReported {
    /// Resets the baseline to the fleet record and drops held reports.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Resets the baseline to the fleet record, and notes that the held reports will not be proposed.
    pub(crate) fn discard_held(&mut self) {
        self.reset_baseline();
        self.held.iter_mut().flat_map(|reports| reports.iter_mut()).for_each(|report| report.is_discarded = true);
    }

    /// Resets the baseline to the fleet record.
    pub(crate) fn reset_baseline(&mut self) {
        self.baselines = Default::default();
    }

    /// Treats the next report of each kind as a change. Used when a claim included the first report: the fleet record
    /// then has data that history still lacks.
    pub(crate) fn treat_all_as_changed(&mut self) {
        // A placeholder that, in practice, differs from the hash of every report.
        self.baselines = [Some(NonZeroU64::MIN); REPORT_KINDS];
    }

    /// Takes the reports that were held during the claim, oldest first.
    pub(crate) fn take_held(&mut self) -> Vec<HeldReport> {
        self.held.take().map_or_else(Vec::new, |reports| *reports)
    }

    /// Makes the report the new baseline and returns whether it differs from the old one.
    pub(crate) fn replace_baseline(&mut self, hashes: ReportHashes, record: Option<&AgentRecord>) -> bool {
        let Some(baseline) = index_of(hashes.kind).and_then(|index| self.baselines.get_mut(index)) else {
            return true;
        };
        match baseline.replace(hashes.full) {
            // The first report of a new agent is no change if it lists no packages.
            Some(NonZeroU64::MIN) if hashes.kind == EventKind::Packages => hashes.summary != 0,
            Some(previous) => previous != hashes.full,
            None => !hashes.is_in(record),
        }
    }

    /// Whether the report equals the last one of its kind.
    pub(crate) fn is_repeated(&self, hashes: ReportHashes) -> bool {
        let held = self.held.iter().flat_map(|reports| reports.iter());
        let held_hashes = held.filter(|report| !report.is_discarded).map(|report| report.hashes);
        let last_held = held_hashes.rev().find(|held| held.kind == hashes.kind);
        let recorded = || self.baselines.get(index_of(hashes.kind)?).copied().flatten();
        last_held.map(|held| held.full).or_else(recorded) == Some(hashes.full)
    }

    /// Holds a report until the fence of its session is known. If too many of its kind are held, it replaces the
    /// oldest.
    pub(crate) fn hold(&mut self, report: HeldReport) {
        let held = self.held.get_or_insert_default();
        let is_of_kind = |earlier: &HeldReport| earlier.hashes.kind == report.hashes.kind;
        if held.iter().filter(|earlier| is_of_kind(earlier)).count() >= HELD_PER_KIND_MAX
            && let Some(oldest) = held.iter().position(is_of_kind)
        {
            held.remove(oldest);
            DropReason::Superseded.count(1);
        }
        held.push(report);
    }
}

/// Returns the array index for a kind of report.
fn index_of(kind: EventKind) -> Option<usize> {
    match kind {
        EventKind::Connected | EventKind::Disconnected => None,
        EventKind::Health => Some(0),
        EventKind::Description => Some(1),
        EventKind::ConfigStatus => Some(2),
        EventKind::EffectiveConfig => Some(3),
        EventKind::Packages => Some(4),
    }
}

impl ReportHashes {
    /// Whether the fleet record has this report.
    pub(crate) fn is_in(self, record: Option<&AgentRecord>) -> bool {
        record.is_some_and(|record| summary_hash(record, self.kind) == self.summary)
    }

    pub(crate) fn new(kind: EventKind, full: u64, summary: u64) -> Self {
        Self { kind, full: NonZeroU64::new(full).unwrap_or(NonZeroU64::MIN), summary }
    }
}

/// Computes the `summary` hash from a fleet record; 0 if the record has no such data.
fn summary_hash(record: &AgentRecord, kind: EventKind) -> u64 {
    let summary = match kind {
        EventKind::Connected | EventKind::Disconnected => None,
        EventKind::Health => record.health.as_ref().map(|health| {
            let texts = (&*health.status, &*health.last_error);
            hash(&(health.healthy, texts))
        }),
        EventKind::Description => Some(hash_description(&record.description, record.capabilities)),
        EventKind::ConfigStatus => Some(hash_status(&ConfigReport {
            hash: record.config.reported_hash.as_deref().unwrap_or_default().to_vec(),
            status: record.config.status,
            error: record.config.error.clone(),
            error_class: record.config.error_class,
        })),
        EventKind::EffectiveConfig => record.effective.as_ref().map(hash),
        EventKind::Packages => record.profile.packages.as_deref().map(hash_counts),
    };
    summary.unwrap_or(0)
}

pub(crate) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(crate) fn hash_description(description: &Description, capabilities: u64) -> u64 {
    hash(&(description, capabilities))
}

/// Hashes a status. The error is included only for a failure, because the fleet record keeps the old error after the
/// status has changed.
pub(crate) fn hash_status(config: &ConfigReport) -> u64 {
    let error = match config.status {
        ConfigStatus::Failed => &*config.error,
        ConfigStatus::Unset | ConfigStatus::Applied | ConfigStatus::Applying => "",
    };
    hash(&(&config.hash, config.status as u8, error))
}

/// Hashes the counts of packages. Every supervisor reports that it has no packages; that hashes to 0 like a missing
/// report, so it causes no event.
pub(crate) fn hash_counts(aggregate: &AgentPackages) -> u64 {
    let AgentPackages { offered_hash, installed, pending, failed, .. } = aggregate;
    let is_empty = offered_hash.is_empty() && [installed, pending, failed] == [&0; 3];
    if is_empty { 0 } else { hash(&(offered_hash, installed, pending, failed)) }
}
