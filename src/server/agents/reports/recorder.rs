//! Records history events: the start and end of sessions, and reports that differ from the last
//! one.
//!
//! A report is compared by hash with the last one recorded in this session, because the agent's record in the
//! replicated state (the fleet record) lags behind and omits details. The first report of each kind is compared with
//! the record, so a reconnecting agent that repeats its state adds no events. The value that a report is compared with
//! is called the baseline.
//!
//! Every event carries the fence of its session, a number that grows with each new owner. The fence is unknown while
//! this node's claim of the agent is pending, so its reports are held back. Held reports are recorded
//! after the start of the session, with their original times. If the agent disconnects first, only those that
//! the claim has put into the fleet are recorded, and the agent's full state is requested later.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroU64;

use ampora_base::observability::history::DropReason;
use ampora_fleet::proposal::Retention;
use ampora_fleet::records::{
    AgentRecord, AgentUpdate, ConfigReport, ConfigStatus, Description, PackageAggregate, ReleaseReason,
};
use ampora_fleet::state::Fleet;
use ampora_history::documents::ReportedConfig;
use ampora_history::event::{AgentEvent, DisconnectReason};
use ampora_history::queue::{EventReservation, PendingEvent};
use ampora_ids::{Fence, InstanceUid};
use ampora_proto::session::Report;
use ampora_proto::wire;
use ampora_storage_history::event::EventKind;
use ampora_time::WallTime;
use prost::Message;

use super::agent::{Agent, ConnectionState};
use super::convert::LargeParts;
use super::server::AgentServer;

/// The number of event kinds that come from reports.
const REPORT_KINDS: usize = 5;

/// The maximum number of held reports of one kind. A supervisor reports its health about six times while it starts.
const HELD_PER_KIND_MAX: usize = 8;

/// The hashes of an agent's last recorded reports.
#[derive(Debug, Default)]
pub struct LastReported {
    /// Indexed by [`index_of`]; `None` means that the fleet record is the baseline.
    baselines: [Option<NonZeroU64>; REPORT_KINDS],
    /// Reports held until a claim is granted; usually `None`.
    #[expect(clippy::box_collection, reason = "takes 8 bytes per idle agent instead of 24")]
    held: Option<Box<Vec<HeldReport>>>,
}

#[derive(Debug)]
struct HeldReport {
    hashes: ReportHashes,
    at: WallTime,
    event: AgentEvent,
    /// Whether the agent has disconnected since. The report then reaches the fleet only if it is part of the claim.
    is_discarded: bool,
    /// The memory reserved in the history queue.
    _reservation: EventReservation,
}

/// The hashes of one part of a report.
#[derive(Clone, Copy, Debug)]
struct ReportHashes {
    kind: EventKind,
    /// The hash of everything except timestamps and progress.
    full: NonZeroU64,
    /// The hash of the fields that a fleet record stores.
    summary: u64,
}

impl LastReported {
    /// Resets the baseline to the fleet record and drops held reports.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Resets the baseline to the fleet record, and notes that the held reports will not be proposed.
    pub fn discard_held(&mut self) {
        self.reset_baseline();
        self.held.iter_mut().flat_map(|reports| reports.iter_mut()).for_each(|report| report.is_discarded = true);
    }

    /// Resets the baseline to the fleet record.
    pub fn reset_baseline(&mut self) {
        self.baselines = Default::default();
    }

    /// Treats the next report of each kind as a change. Used when a claim included the first report: the fleet record
    /// then has data that history still lacks.
    pub fn treat_all_as_changed(&mut self) {
        // A placeholder that, in practice, differs from the hash of every report.
        self.baselines = [Some(NonZeroU64::MIN); REPORT_KINDS];
    }

    /// Makes the report the new baseline and returns whether it differs from the old one.
    fn replace_baseline(&mut self, hashes: ReportHashes, record: Option<&AgentRecord>) -> bool {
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
    fn is_repeated(&self, hashes: ReportHashes) -> bool {
        let held = self.held.iter().flat_map(|reports| reports.iter());
        let held_hashes = held.filter(|report| !report.is_discarded).map(|report| report.hashes);
        let last_held = held_hashes.rev().find(|held| held.kind == hashes.kind);
        let recorded = || self.baselines.get(index_of(hashes.kind)?).copied().flatten();
        last_held.map(|held| held.full).or_else(recorded) == Some(hashes.full)
    }

    /// Holds a report until the fence of its session is known. If too many of its kind are held, it replaces the
    /// oldest.
    fn hold(&mut self, report: HeldReport) {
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

/// Records the start of a session, followed by the reports held during the claim.
pub(super) fn record_connected(
    server: &AgentServer,
    uid: InstanceUid,
    state: &mut ConnectionState,
    fence: Fence,
    record: Option<&AgentRecord>,
) {
    let transport = state.transport;
    let at = server.clock.wall_time();
    record_event(server, uid, fence, at, AgentEvent::Connected { transport });
    let held = state.last_reported.held.take();
    for report in held.into_iter().flat_map(|reports| *reports) {
        let is_lost = report.is_discarded && !report.hashes.is_in(record);
        if !is_lost && state.last_reported.replace_baseline(report.hashes, record) {
            record_event(server, uid, fence, report.at, report.event);
        }
    }
}

/// Records the end of a session. Resets the baseline, because the next owner may get newer
/// reports.
pub(super) fn record_disconnected(
    server: &AgentServer,
    uid: InstanceUid,
    state: &mut ConnectionState,
    fence: Fence,
    why: DisconnectReason,
) {
    state.last_reported.clear();
    record_event(server, uid, fence, server.clock.wall_time(), AgentEvent::Disconnected(why));
}

/// Records a disconnect for each session that the retention task released because its owner was declared dead.
///
/// `before` is the fleet before `removal` was applied. Agents that have reconnected are skipped.
pub fn record_dead_owners(server: &AgentServer, before: &Fleet, removal: &Retention) {
    let Retention::ForgetAgents { agents, .. } = removal else {
        return;
    };
    let view = server.consensus.view();
    let at = server.clock.wall_time();
    for uid in agents {
        let session = before.agent_record(*uid).and_then(|record| record.session);
        let sessionless_record = view.fleet.agent_record(*uid).filter(|record| record.session.is_none());
        let released = sessionless_record.and_then(|record| record.released());
        let has_owner_died = released.is_some_and(|released| released.reason == ReleaseReason::OwnerDied);
        if let Some(session) = session.filter(|_| has_owner_died) {
            let reason = DisconnectReason::OwnerDied(session.node);
            record_event(server, *uid, session.fence, at, AgentEvent::Disconnected(reason));
        }
    }
}

fn record_event(server: &AgentServer, agent: InstanceUid, fence: Fence, at: WallTime, event: AgentEvent) {
    server.history.push(PendingEvent { at, agent, fence, event });
}

/// Records the parts of a report that have changed. `update` and `parts` are derived from
/// `report`.
pub(super) fn record_report(
    server: &AgentServer,
    agent: &Agent,
    report: &Report,
    update: &AgentUpdate,
    parts: &LargeParts,
) {
    let view = server.consensus.view();
    let record = view.fleet.agent_record(agent.uid).map(|record| &**record);
    let at = server.clock.wall_time();
    agent.with(|state| {
        let capabilities = state.session.capabilities();
        let mut observe = |hashes: ReportHashes, event: &dyn Fn() -> AgentEvent| {
            if let Some(fence) = state.ownership.fence() {
                if state.last_reported.replace_baseline(hashes, record) {
                    record_event(server, agent.uid, fence, at, event());
                }
            } else if state.ownership.is_connected() && !state.last_reported.is_repeated(hashes) {
                let event = event();
                if let Some(reservation) = server.history.reserve(&event) {
                    state.last_reported.hold(HeldReport {
                        hashes,
                        at,
                        event,
                        is_discarded: false,
                        _reservation: reservation,
                    });
                }
            }
        };
        record_description(report, update, record, capabilities, &mut observe);
        if let (Some(tree), Some((_, body))) = (&report.health, &parts.health) {
            let summary = update.health.as_ref().map(|health| {
                let texts = (&*health.status, &*health.last_error);
                hash(&(health.healthy, texts))
            });
            let hashes = ReportHashes::new(EventKind::Health, hash_health(tree), summary.unwrap_or(0));
            observe(hashes, &|| AgentEvent::of_health(tree, body.content.to_bytes()));
        }
        if let (Some(status), Some(config)) = (&report.remote_config_status, &update.config) {
            let full = hash(&(&status.last_remote_config_hash[..], status.status, &status.error_message));
            let hashes = ReportHashes::new(EventKind::ConfigStatus, full, hash_status(config));
            observe(hashes, &|| AgentEvent::ConfigStatus {
                hash: config.hash.as_slice().into(),
                status: config.status,
                error: status.error_message.as_str().into(),
            });
        }
        if let (Some(body), Some(hash)) = (&parts.effective, update.effective) {
            let full = self::hash(&hash);
            let hashes = ReportHashes::new(EventKind::EffectiveConfig, full, full);
            observe(hashes, &|| {
                let keyed = |hash| view.fleet.meta().hash_key.effective_hash(hash);
                let base_hash = body.content.base().map(|base| keyed(base.hash));
                let config = ReportedConfig { hash: keyed(hash), base_hash, body: body.content.clone() };
                AgentEvent::EffectiveConfig(Box::new(config))
            });
        }
        if let (Some(statuses), Some(aggregate)) = (&report.package_statuses, &update.packages) {
            let full = hash_packages(statuses);
            // An error is an event even without packages.
            let summary = hash_counts(aggregate).max((!statuses.error_message.is_empty()).into());
            let hashes = ReportHashes::new(EventKind::Packages, full, summary);
            observe(hashes, &|| AgentEvent::Packages(statuses.encode_to_vec().into()));
        }
    });
}

/// Passes description and capabilities to `observe` as one event when either is reported.
fn record_description(
    report: &Report,
    update: &AgentUpdate,
    record: Option<&AgentRecord>,
    capabilities: u64,
    observe: &mut impl FnMut(ReportHashes, &dyn Fn() -> AgentEvent),
) {
    if report.description.is_none() && report.capabilities.is_none() {
        return;
    }
    // Capabilities are not recorded until the agent has a description.
    let described_record = record.filter(|record| record.is_described());
    let recorded_description = described_record.map(|record| &record.description);
    let Some(description) = update.description.as_ref().or(recorded_description) else {
        return;
    };
    let full = hash_description(description, capabilities);
    let hashes = ReportHashes::new(EventKind::Description, full, full);
    observe(hashes, &|| AgentEvent::Description { description: description.clone(), capabilities });
}

impl ReportHashes {
    /// Whether the fleet record has this report.
    fn is_in(self, record: Option<&AgentRecord>) -> bool {
        record.is_some_and(|record| summary_hash(record, self.kind) == self.summary)
    }

    fn new(kind: EventKind, full: u64, summary: u64) -> Self {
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
        })),
        EventKind::EffectiveConfig => record.effective.as_ref().map(hash),
        EventKind::Packages => record.packages.as_deref().map(hash_counts),
    };
    summary.unwrap_or(0)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn hash_description(description: &Description, capabilities: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    let Description { name, agent_type, agent_version, labels, truncated } = description;
    (name, agent_type, agent_version, truncated, capabilities).hash(&mut hasher);
    for label in labels {
        (&label.key, &label.value, label.scalar).hash(&mut hasher);
    }
    hasher.finish()
}

/// Hashes a status. The error is included only for a failure, because the fleet record keeps the old error after the
/// status has changed.
fn hash_status(config: &ConfigReport) -> u64 {
    let error = match config.status {
        ConfigStatus::Failed => &*config.error,
        ConfigStatus::Unset | ConfigStatus::Applied | ConfigStatus::Applying => "",
    };
    hash(&(&config.hash, config.status as u8, error))
}

/// Every supervisor reports that it has no packages. That has the hash of no report, so it causes no event.
fn hash_counts(aggregate: &PackageAggregate) -> u64 {
    let PackageAggregate { offered_hash, installed, pending, failed } = aggregate;
    let is_empty = offered_hash.is_empty() && [installed, pending, failed] == [&0; 3];
    if is_empty { 0 } else { hash(&(offered_hash, installed, pending, failed)) }
}

/// Hashes a health tree without its timestamps, which change constantly.
fn hash_health(tree: &wire::ComponentHealth) -> u64 {
    let mut hasher = DefaultHasher::new();
    hash_tree(tree, &mut hasher);
    hasher.finish()
}

/// Hashes a health tree recursively. The depth is bounded by the decoder's nesting limit of 100.
fn hash_tree(tree: &wire::ComponentHealth, hasher: &mut DefaultHasher) {
    (tree.healthy, &tree.status, &tree.last_error).hash(hasher);
    for attribute in &tree.attributes {
        attribute.encode_to_vec().hash(hasher);
    }
    tree.component_health_map.len().hash(hasher);
    for (name, child) in &tree.component_health_map {
        name.hash(hasher);
        hash_tree(child, hasher);
    }
}

/// Hashes package statuses without download progress.
fn hash_packages(statuses: &wire::PackageStatuses) -> u64 {
    let mut hasher = DefaultHasher::new();
    statuses.server_provided_all_packages_hash.hash(&mut hasher);
    statuses.error_message.hash(&mut hasher);
    for (name, package) in &statuses.packages {
        name.hash(&mut hasher);
        let texts = (&package.agent_has_version, &package.server_offered_version);
        let hashes = (&package.agent_has_hash, &package.server_offered_hash);
        (texts, hashes, package.status, &package.error_message).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests;
