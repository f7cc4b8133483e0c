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

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::proposal::Retention;
use ampora_fleet::records::{AgentRecord, AgentUpdate, ReleaseReason};
use ampora_fleet::state::Fleet;
use ampora_history::documents::ReportedConfig;
use ampora_history::event::{AgentEvent, DisconnectReason};
use ampora_history::queue::{HistoryQueue, PendingEvent};
use ampora_ids::{Fence, InstanceUid};
use ampora_index::row::reported_version;
use ampora_proto::session::Report;
use ampora_proto::wire;
use ampora_storage_history::event::EventKind;
use prost::Message;

use super::Reports;
use super::convert::LargeParts;
use crate::node::LocalNode;
use crate::sessions::agent::{Agent, ConnectionState};
use crate::sessions::last_reported::{HeldReport, ReportHashes, hash, hash_counts, hash_description, hash_status};

/// Records the start of a session, followed by the reports held during the claim.
pub(crate) fn record_connected(
    reports: &Reports,
    uid: InstanceUid,
    state: &mut ConnectionState,
    fence: Fence,
    record: Option<&AgentRecord>,
) {
    let transport = state.transport;
    let quota_key = state.quota_key(&reports.node, Some(uid));
    let push = |at, event| reports.history.push(quota_key.clone(), PendingEvent { at, agent: uid, fence, event });
    push(reports.node.clock.wall_time(), AgentEvent::Connected { transport });
    for report in state.last_reported.take_held() {
        let is_lost = report.is_discarded && !report.hashes.is_in(record);
        if !is_lost && state.last_reported.replace_baseline(report.hashes, record) {
            push(report.at, report.event);
        }
    }
}

/// Records the end of a session. Resets the baseline, because the next owner may get newer
/// reports.
pub(crate) fn record_disconnected(
    reports: &Reports,
    uid: InstanceUid,
    state: &mut ConnectionState,
    fence: Fence,
    why: DisconnectReason,
) {
    state.last_reported.clear();
    let at = reports.node.clock.wall_time();
    let event = AgentEvent::Disconnected(why);
    reports.history.push(state.quota_key(&reports.node, Some(uid)), PendingEvent { at, agent: uid, fence, event });
}

/// Records a disconnect for each session that the retention task released because its owner was declared dead.
///
/// `before` is the fleet before `removal` was applied. Agents that have reconnected are skipped.
pub fn record_dead_owners(node: &LocalNode, history: &HistoryQueue, before: &Fleet, removal: &Retention) {
    let Retention::ForgetAgents { agents, .. } = removal else {
        return;
    };
    let view = node.consensus.view();
    let at = node.clock.wall_time();
    for uid in agents {
        let session = before.agent_record(*uid).and_then(|record| record.session);
        let sessionless_record = view.fleet.agent_record(*uid).filter(|record| record.session.is_none());
        let released = sessionless_record.and_then(|record| record.released());
        let has_owner_died = released.is_some_and(|released| released.reason == ReleaseReason::OwnerDied);
        if has_owner_died && let Some(session) = session {
            let reason = DisconnectReason::OwnerDied(session.node);
            let pending =
                PendingEvent { at, agent: *uid, fence: session.fence, event: AgentEvent::Disconnected(reason) };
            history.push(before.quota_key(Some(*uid), None, None), pending);
        }
    }
}

/// Records the parts of a report that have changed. `update` and `parts` are derived from
/// `report`.
pub(crate) fn record_report(
    reports: &Reports,
    agent: &Agent,
    quota_key: &QuotaKey,
    report: &Report,
    update: &AgentUpdate,
    parts: &LargeParts,
) {
    let view = reports.node.consensus.view();
    let record = view.fleet.agent_record(agent.uid).map(|record| &**record);
    let at = reports.node.clock.wall_time();
    agent.with(|state| {
        let capabilities = state.session.capabilities();
        let mut observe = |hashes: ReportHashes, event: &dyn Fn() -> AgentEvent| {
            if let Some(fence) = state.ownership.fence() {
                if state.last_reported.replace_baseline(hashes, record) {
                    reports
                        .history
                        .push(quota_key.clone(), PendingEvent { at, agent: agent.uid, fence, event: event() });
                }
            } else if state.ownership.is_connected() && !state.last_reported.is_repeated(hashes) {
                let event = event();
                if let Some(reservation) = reports.history.reserve(quota_key.clone(), at, &event) {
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
                version: record.and_then(|record| reported_version(&view.fleet, record, &config.hash)).map(Box::new),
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
