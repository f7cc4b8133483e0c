//! Updates an agent's record with a status report, which the node that owns the agent's session has forwarded.
//!
//! A report that only repeats stored values changes nothing.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};

use super::Owner;
use crate::outcome::OpOutcome;
use crate::records::{AgentRecord, AgentUpdate, ConfigReport, ConfigState, ConfigStatus, ErrorClass, Health, Profile};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{DETAIL_BYTES_MAX, OPAQUE_HASH_BYTES_MAX, TELEMETRY_URL_BYTES_MAX};
use crate::state::sizes::record_bytes;

impl Fleet {
    /// Returns a record as it will be once an offer reaches the Raft log; `None` if it shows that offer already.
    ///
    /// A session chooses its next offer from this record. With the stored record, a pause would withdraw an offer that
    /// has not reached the log yet. When that offer arrived, the session would send the revision again, and the two
    /// offers could alternate indefinitely.
    pub fn with_offer(&self, now: FleetTime, stored: &AgentRecord, offer: &AgentUpdate) -> Option<AgentRecord> {
        let has_telemetry = offer.sent_telemetry.as_ref().is_none_or(|sent| *sent == stored.rollout_history.telemetry);
        if stored.config.sent_hash == offer.sent_hash && has_telemetry {
            return None;
        }
        let mut agent = stored.clone();
        apply_update(&mut agent, offer, stored.last_change);
        self.update_rollout_state(now, stored, offer, &mut agent);
        Some(agent)
    }

    pub(super) fn report(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        uid: InstanceUid,
        update: &AgentUpdate,
    ) -> OpOutcome {
        let Some(stored) = self.agents.get(&uid).cloned() else {
            return OpOutcome::NotOwner;
        };
        if !owner.owns(&stored) {
            return OpOutcome::NotOwner;
        }
        let mut agent = (*stored).clone();
        apply_update(&mut agent, update, cx.wall_time);
        self.update_rollout_state(cx.fleet_time, &stored, update, &mut agent);
        if update.moves_body_node {
            agent.body_node = owner.node;
        }
        if agent == *stored {
            return OpOutcome::Done;
        }
        if !is_within_limits(&agent) {
            return OpOutcome::TooLarge;
        }
        agent.last_change = cx.wall_time;
        self.put_agent_and_update_rollout(cx, &stored, agent);
        OpOutcome::Done
    }
}

/// Merges the parts that are present in `update` into the record.
pub(super) fn apply_update(agent: &mut AgentRecord, update: &AgentUpdate, wall_time: WallTime) {
    if let Some(description) = &update.description {
        agent.description = Arc::clone(description);
    }
    if let Some(capabilities) = update.capabilities.filter(|bits| *bits != 0) {
        agent.capabilities = capabilities;
    }
    if let Some(health) = &update.health {
        agent.health = Some(merge_health(agent.health.as_ref(), health, wall_time));
    }
    if let Some(offer) = update.sent_telemetry.as_ref().filter(|offer| **offer != agent.rollout_history.telemetry) {
        Arc::make_mut(&mut agent.rollout_history).telemetry.clone_from(offer);
    }
    agent.effective = update.effective.or(agent.effective);
    let is_unhealthy = agent.is_unhealthy();
    apply_to_config(Arc::make_mut(&mut agent.config), update, is_unhealthy);
    let has_components = update.components_hash.is_some() || update.components.is_some();
    if has_components || update.packages.is_some() || update.custom_capabilities.is_some() {
        apply_to_profile(Arc::make_mut(&mut agent.profile), update);
    }
}

fn apply_to_config(config: &mut ConfigState, update: &AgentUpdate, is_unhealthy: bool) {
    // Record the offer before the status: if an update contains both, the offer happened first.
    if let Some(hash) = update.sent_hash {
        config.sent_hash = Some(hash);
        config.pipelines = None;
    }
    if let Some(report) = &update.config {
        apply_config_report(config, report, is_unhealthy);
    }
    clear_resolved_failure(config, is_unhealthy);
    if update.effective.is_some() {
        config.pipelines = update.pipelines;
    }
    config.host_readers = update.host_readers.or(config.host_readers);
}

fn apply_to_profile(profile: &mut Profile, update: &AgentUpdate) {
    if let Some(hash) = &update.components_hash
        && profile.components_hash.as_deref() != Some(hash)
    {
        profile.components_hash = Some(hash.as_slice().into());
        profile.components = None;
    }
    profile.components = update.components.or(profile.components);
    if let Some(packages) = &update.packages {
        profile.packages = Some(Box::new(packages.clone()));
    }
    if let Some(names) = &update.custom_capabilities {
        profile.custom_capabilities.clone_from(names);
    }
}

/// Combines the reported health with the stored one. `since` only changes when `healthy` changes.
fn merge_health(stored: Option<&Health>, reported: &Health, wall_time: WallTime) -> Health {
    let unchanged = stored.filter(|stored| stored.healthy == reported.healthy);
    Health { since: unchanged.map_or(wall_time, |stored| stored.since), ..reported.clone() }
}

/// Updates the configuration status.
///
/// A failure and its message are kept until the same hash is applied or another hash fails. Applying another hash, for
/// example after a rollback, does not clear the failure. A hash that cannot be from this server, because its length
/// differs, is never recorded as failed.
fn apply_config_report(config: &mut ConfigState, report: &ConfigReport, is_unhealthy: bool) {
    let previous_hash = config.reported();
    let previous_status = std::mem::replace(&mut config.status, report.status);
    config.reported_hash = (!report.hash.is_empty()).then(|| report.hash.as_slice().into());
    let Some(hash) = config.reported() else {
        return;
    };
    let error = match report.status {
        ConfigStatus::Failed => Arc::clone(&report.error),
        // A supervisor reports APPLIED for an unchanged hash, even while its collector crashes.
        ConfigStatus::Applied
            if is_unhealthy && previous_status == ConfigStatus::Failed && previous_hash == Some(hash) =>
        {
            if config.failed_hash == Some(hash) {
                return;
            }
            "the agent is still unhealthy".into()
        }
        // The agent returned to its previous configuration without reporting a result for the newest offer.
        ConfigStatus::Applied
            if previous_status == ConfigStatus::Applying
                && previous_hash.is_some_and(|previous_hash| previous_hash != hash)
                && previous_hash == config.sent_hash =>
        {
            config.failed_hash = previous_hash;
            config.error = "the agent went back to another configuration".into();
            config.error_class = ErrorClass::default();
            config.is_failure_retracted = false;
            return;
        }
        ConfigStatus::Applied | ConfigStatus::Applying | ConfigStatus::Unset => return,
    };
    config.failed_hash = Some(hash);
    config.error = error;
    config.error_class = if report.status == ConfigStatus::Failed { report.error_class } else { ErrorClass::default() };
    config.is_failure_retracted = report.status == ConfigStatus::Applied;
}

/// Clears a failure once the agent has reported both APPLIED for the failed hash and good health, in either order.
fn clear_resolved_failure(config: &mut ConfigState, is_unhealthy: bool) {
    let running_hash = config.reported();
    let is_applied = config.status == ConfigStatus::Applied && running_hash == config.failed_hash;
    if is_applied && running_hash.is_some() && !is_unhealthy {
        config.clear_failure();
    }
}

/// Returns `true` if the record as a whole, and its reported hashes and texts, are within their size limits.
pub(super) fn is_within_limits(agent: &AgentRecord) -> bool {
    let opaque_hashes = [
        agent.config.reported_hash.as_deref(),
        agent.profile.components_hash.as_deref(),
        agent.profile.packages.as_ref().map(|packages| packages.offered_hash.as_slice()),
    ];
    let health = agent.health.as_ref();
    let texts =
        [health.map(|health| &health.status), health.map(|health| &health.last_error), Some(&agent.config.error)];
    opaque_hashes.into_iter().flatten().all(|hash| hash.len() <= OPAQUE_HASH_BYTES_MAX)
        && texts.into_iter().flatten().all(|text| text.len() <= DETAIL_BYTES_MAX)
        && agent.rollout_history.telemetry.as_ref().is_none_or(|offer| offer.url.len() <= TELEMETRY_URL_BYTES_MAX)
        && agent.profile.packages.as_ref().is_none_or(|packages| packages.is_within_limits())
        && record_bytes(agent) <= AgentRecord::BYTES_MAX
}
