//! Merges and throttles each agent's updates before they are proposed to the replicated log.
//!
//! The first update is due immediately. Later ones are merged and, unless urgent, proposed at most
//! every five seconds, so that crash-looping agents cannot flood the log.

mod schedule;

use std::collections::{BTreeSet, HashMap, HashSet};

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::{AgentRecord, AgentUpdate, ConfigReport, ConfigStatus, Health};
use ampora_ids::InstanceUid;
use ampora_time::BootTime;

use self::schedule::Schedule;

/// The minimum interval between updates of fields that the server acts on, such as labels and health.
const STATE_INTERVAL_MS: u64 = 5_000;

/// The minimum interval between updates that only change text.
const TEXT_INTERVAL_MS: u64 = 60_000;

/// The updates waiting to be proposed: at most one per agent of this node.
#[derive(Debug, Default)]
pub struct PendingReports {
    pending: HashMap<InstanceUid, Box<PendingUpdate>>,
    /// The agents with a pending update that is not held.
    due: Schedule,
    last_proposed: HashMap<InstanceUid, LastProposed>,
    /// Agents whose updates are held until this node's claim of them is granted or has failed.
    held: HashSet<InstanceUid>,
    /// The number of proposed but uncommitted updates per agent.
    in_flight: HashMap<InstanceUid, u32>,
}

#[derive(Debug)]
struct PendingUpdate {
    /// A status that shows a failure, and that a later one in `update` has replaced. It is proposed before `update`, so
    /// that the fleet still records the failure.
    failed: Option<ConfigReport>,
    /// An unhealthy report that arrived before the offer recorded in `update`. It is proposed before `update`, so that
    /// a rollout does not count it as a failure of the offered configuration.
    unhealthy: Option<Box<Health>>,
    update: AgentUpdate,
    due_at: BootTime,
    quota_key: QuotaKey,
}

/// An agent's last proposed update.
#[derive(Clone, Copy, Debug)]
struct LastProposed {
    at: BootTime,
    /// The last proposed value of `Health::healthy`, if any.
    healthy: Option<bool>,
}

/// How soon an update has to reach the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// The update changes nothing.
    Unchanged,
    /// Only informational text or bodies changed.
    Text,
    /// A field that the server acts on changed.
    State,
    /// The update must not wait, for example because the next offer depends on its configuration status.
    Immediate,
}

impl PendingReports {
    /// Merges `update` into the agent's pending update. `record` is the committed state, without
    /// updates in flight.
    pub fn add(
        &mut self,
        uid: InstanceUid,
        quota_key: QuotaKey,
        update: AgentUpdate,
        record: Option<&AgentRecord>,
        now: BootTime,
    ) {
        // An overdue update keeps its due time. Otherwise, each new report would move it to the back of the queue, and
        // hide how long it has been waiting.
        let earlier = self.pending.remove(&uid);
        let earliest = earlier.as_ref().map_or(now, |earlier| earlier.due_at.min(now));
        let (failed, unhealthy, update) = match earlier {
            Some(earlier) => {
                self.due.remove(earlier.due_at, uid);
                let failed = overwritten_failure(&earlier.update, &update)
                    .or(earlier.failed)
                    .or_else(|| abandoned_attempt(&earlier.update, &update));
                let unhealthy = unhealthy_before_offer(&earlier.update, &update).or(earlier.unhealthy);
                (failed, unhealthy, merge(earlier.update, update))
            }
            None => (None, None, update),
        };
        let last = self.last_proposed.get(&uid);
        let last_at = last.map(|last| last.at);
        let urgency = if failed.is_some() || turns_unhealthy(&update, record, last) {
            Urgency::Immediate
        } else if self.in_flight.contains_key(&uid) {
            // The update in flight will change `record`, so even an update that matches `record` may be a change.
            // Keep it by also rating it as if there were no record.
            urgency(&update, record).max(urgency(&update, None))
        } else {
            urgency(&update, record)
        };
        let due_at = match (urgency, last_at) {
            (Urgency::Unchanged, _) => return,
            (Urgency::Immediate, _) | (_, None) => earliest,
            (Urgency::State, Some(last)) => earliest.max(last + STATE_INTERVAL_MS),
            (Urgency::Text, Some(last)) => earliest.max(last + TEXT_INTERVAL_MS),
        };
        if !self.held.contains(&uid) {
            self.due.insert(due_at, uid, quota_key.clone());
        }
        let pending = PendingUpdate { failed, unhealthy, update, due_at, quota_key };
        self.pending.insert(uid, Box::new(pending));
    }

    /// Picks, in round-robin order, the next quota key with an update that is due at `now`. Returns that key, and its
    /// agent that has waited longest.
    pub fn next_turn(&mut self, now: BootTime) -> Option<(QuotaKey, InstanceUid)> {
        self.due.next_turn(now)
    }

    /// Returns the number of updates that are due at `now`.
    pub fn count_due(&mut self, now: BootTime) -> usize {
        self.due.count_due(now)
    }

    /// Like [`Self::take`], and starts the interval that the agent's next update has to wait.
    pub fn take_and_throttle(&mut self, uid: InstanceUid, now: BootTime) -> Option<AgentUpdate> {
        let update = self.take(uid)?;
        let is_healthy = update.health.as_ref().map(|health| health.healthy);
        let was_healthy = self.last_proposed.get(&uid).and_then(|last| last.healthy);
        let proposed = LastProposed { at: now, healthy: is_healthy.or(was_healthy) };
        self.last_proposed.insert(uid, proposed);
        Some(update)
    }

    /// Marks one of the agent's updates as no longer in flight.
    pub fn mark_committed(&mut self, uid: InstanceUid) {
        if let Some(count) = self.in_flight.get_mut(&uid) {
            *count -= 1;
            if *count == 0 {
                self.in_flight.remove(&uid);
            }
        }
    }

    /// Takes the agent's next pending update, even if it is not due, and counts it as in flight.
    pub fn take(&mut self, uid: InstanceUid) -> Option<AgentUpdate> {
        let pending = self.pending.get_mut(&uid)?;
        let failed = pending.failed.take();
        let unhealthy = pending.unhealthy.take();
        *self.in_flight.entry(uid).or_default() += 1;
        if failed.is_some() || unhealthy.is_some() {
            return Some(AgentUpdate {
                health: unhealthy.map(|health| *health),
                config: failed,
                ..AgentUpdate::default()
            });
        }
        let pending = self.pending.remove(&uid)?;
        self.due.remove(pending.due_at, uid);
        Some(pending.update)
    }

    /// Holds the agent's current and future updates.
    pub fn hold(&mut self, uid: InstanceUid) {
        self.held.insert(uid);
        if let Some(pending) = self.pending.get(&uid) {
            self.due.remove(pending.due_at, uid);
        }
    }

    /// Returns whether the updates of any agent are held.
    pub fn has_holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// Ends the hold. A pending update keeps its original due time.
    pub fn release_hold(&mut self, uid: InstanceUid) {
        if self.held.remove(&uid)
            && let Some(pending) = self.pending.get(&uid)
        {
            self.due.insert(pending.due_at, uid, pending.quota_key.clone());
        }
    }

    /// Drops the agent's pending update if `record` already has all of it, for example because a claim included the
    /// same report.
    pub fn drop_if_recorded(&mut self, uid: InstanceUid, record: Option<&AgentRecord>) {
        let is_recorded = self.pending.get(&uid).is_some_and(|pending| {
            pending.failed.is_none()
                && pending.unhealthy.is_none()
                && urgency(&pending.update, record) == Urgency::Unchanged
        });
        if is_recorded && !self.in_flight.contains_key(&uid) {
            self.drop_pending(uid);
        }
    }

    /// Drops the agent's pending update. Returns whether there was one.
    pub fn drop_pending(&mut self, uid: InstanceUid) -> bool {
        let pending = self.pending.remove(&uid);
        if let Some(pending) = &pending {
            self.due.remove(pending.due_at, uid);
        }
        pending.is_some()
    }

    /// Drops all pending updates and returns their agents.
    pub fn drop_all(&mut self) -> BTreeSet<InstanceUid> {
        self.due = Schedule::default();
        self.last_proposed.clear();
        std::mem::take(&mut self.pending).into_keys().collect()
    }

    /// Resets the throttling of an agent whose session has ended.
    pub fn reset_throttling(&mut self, uid: InstanceUid) {
        self.last_proposed.remove(&uid);
    }

    /// Frees the memory of agents whose next update no longer has to wait.
    pub fn forget_quiet_agents(&mut self, now: BootTime) {
        self.last_proposed.retain(|uid, last| now < last.at + TEXT_INTERVAL_MS || self.in_flight.contains_key(uid));
        self.last_proposed.shrink_to(2 * self.last_proposed.len());
        self.pending.shrink_to(2 * self.pending.len());
    }

    /// Whether no update is pending or in flight.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.in_flight.is_empty()
    }

    /// Returns the time at which the next update is due.
    pub fn next_due(&self) -> Option<BootTime> {
        self.due.next_due()
    }
}

/// Returns the failure in `earlier` that the status of `later` would replace.
fn overwritten_failure(earlier: &AgentUpdate, later: &AgentUpdate) -> Option<ConfigReport> {
    let failed = earlier.config.as_ref()?;
    let is_overwritten =
        failed.status == ConfigStatus::Failed && later.config.as_ref().is_some_and(|config| config != failed);
    is_overwritten.then(|| failed.clone())
}

/// Returns the status *applying* in `earlier`, if the agent has another configuration in `later`. Only the two together
/// show that it went back without reporting a failure.
fn abandoned_attempt(earlier: &AgentUpdate, later: &AgentUpdate) -> Option<ConfigReport> {
    let applying = earlier.config.as_ref().filter(|config| config.status == ConfigStatus::Applying)?;
    let applied = later.config.as_ref().filter(|config| config.status == ConfigStatus::Applied)?;
    (applied.hash != applying.hash).then(|| applying.clone())
}

/// Returns the bad health in `earlier`, if `later` records a new offer.
fn unhealthy_before_offer(earlier: &AgentUpdate, later: &AgentUpdate) -> Option<Box<Health>> {
    let health = earlier.health.as_ref().filter(|health| !health.healthy)?;
    differs(later.sent_hash.as_ref(), earlier.sent_hash.as_ref()).then(|| Box::new(health.clone()))
}

/// Merges two updates. Later values replace earlier ones, field by field.
fn merge(earlier: AgentUpdate, later: AgentUpdate) -> AgentUpdate {
    AgentUpdate {
        description: later.description.or(earlier.description),
        capabilities: later.capabilities.or(earlier.capabilities),
        health: later.health.or(earlier.health),
        config: later.config.or(earlier.config),
        sent_hash: later.sent_hash.or(earlier.sent_hash),
        sent_telemetry: later.sent_telemetry.or(earlier.sent_telemetry),
        unrenderable: later.unrenderable.or(earlier.unrenderable),
        effective: later.effective.or(earlier.effective),
        pipelines: match (later.effective, later.sent_hash) {
            (None, None) => earlier.pipelines,
            (Some(_), _) | (_, Some(_)) => later.pipelines,
        },
        components: later.components.or_else(|| {
            // A new hash invalidates the earlier list of components.
            let hash = later.components_hash.as_ref();
            let is_same_hash = hash.is_none() || hash == earlier.components_hash.as_ref();
            is_same_hash.then_some(earlier.components).flatten()
        }),
        components_hash: later.components_hash.or(earlier.components_hash),
        packages: later.packages.or(earlier.packages),
        custom_capabilities: later.custom_capabilities.or(earlier.custom_capabilities),
        moves_body_node: later.moves_body_node || earlier.moves_body_node,
        host_readers: later.host_readers.or(earlier.host_readers),
    }
}

/// Rates an update by how it differs from `record`. Without a record, every update counts as a change.
fn urgency(update: &AgentUpdate, record: Option<&AgentRecord>) -> Urgency {
    let Some(record) = record else {
        return if update.config.is_some() || update.sent_hash.is_some() { Urgency::Immediate } else { Urgency::State };
    };
    let config = &record.config;
    let status_differs = update.config.as_ref().is_some_and(|report| {
        report.status != config.status
            || Some(report.hash.as_slice()).filter(|hash| !hash.is_empty())
                != config.reported_hash.as_deref().filter(|hash| !hash.is_empty())
    });
    // After a restore, an agent is offered nothing until its report is committed, even if the report equals the
    // restored record.
    let verifies = record.rollout_history.is_unverified && (update.description.is_some() || update.config.is_some());
    if status_differs
        || verifies
        || update.unrenderable.is_some()
        || is_new_failure(update, record)
        || recovers_after_offer(update, record)
        || differs(update.sent_hash.as_ref(), config.sent_hash.as_ref())
        || differs(update.sent_telemetry.as_ref(), Some(&record.rollout_history.telemetry))
    {
        return Urgency::Immediate;
    }
    let condition_differs = update.health.as_ref().is_some_and(|new| {
        // The gates read the ready pods of a bridge.
        let counts_pods = |health: &Health| health.ready_pods().is_some();
        record.health.as_ref().is_none_or(|old| {
            let pods_differ = (counts_pods(old) || counts_pods(new)) && old.status != new.status;
            pods_differ || old.condition() != new.condition() || old.components != new.components
        })
    });
    let state_differs = condition_differs
        || update.moves_body_node
        || differs(update.description.as_ref(), Some(&record.description))
        || differs(update.capabilities.as_ref(), Some(&record.capabilities))
        || differs(update.effective.as_ref(), record.effective.as_ref())
        || differs(update.pipelines.as_ref(), config.pipelines.as_ref())
        || differs(update.host_readers.as_ref(), config.host_readers.as_ref())
        || differs(update.components_hash.as_deref(), record.profile.components_hash.as_deref())
        || differs(update.components.as_ref(), record.profile.components.as_ref())
        || differs(update.packages.as_ref(), record.profile.packages.as_deref())
        || differs(update.custom_capabilities.as_ref(), Some(&record.profile.custom_capabilities));
    if state_differs {
        return Urgency::State;
    }
    let text_differs =
        update.health.as_ref().is_some_and(|new| {
            record.health.as_ref().is_none_or(|old| {
                (&old.status, &old.last_error, &old.body) != (&new.status, &new.last_error, &new.body)
            })
        }) || update.config.as_ref().is_some_and(|report| !report.error.is_empty() && report.error != config.error);
    if text_differs { Urgency::Text } else { Urgency::Unchanged }
}

/// Whether the update reports a failure that the record does not have.
fn is_new_failure(update: &AgentUpdate, record: &AgentRecord) -> bool {
    update.config.as_ref().is_some_and(|report| {
        let hash = <[u8; 32]>::try_from(report.hash.as_slice()).ok();
        report.status == ConfigStatus::Failed && hash.is_some() && hash != record.config.failed_hash.map(|hash| hash.0)
    })
}

/// Whether the update turns a healthy agent unhealthy.
///
/// This is urgent, because a rollout must see it before it advances. An agent whose health keeps changing causes only
/// one extra proposal per interval.
fn turns_unhealthy(update: &AgentUpdate, record: Option<&AgentRecord>, last: Option<&LastProposed>) -> bool {
    let stored = record.and_then(|record| record.health.as_ref());
    let was_healthy = last.and_then(|last| last.healthy).or(stored.map(|stored| stored.healthy));
    let is_unhealthy = update.health.as_ref().is_some_and(|new| !new.healthy);
    was_healthy == Some(true) && is_unhealthy
}

/// Whether the update reports the first recovery of an agent since an offer. A rollout does not count the bad
/// health before it.
///
/// This is urgent: if the recovery waited, a new unhealthy report could overwrite it. The agent would then seem to have
/// been unhealthy all along, and the rollout would miss the new failure.
fn recovers_after_offer(update: &AgentUpdate, record: &AgentRecord) -> bool {
    let is_healthy = update.health.as_ref().is_some_and(|new| new.healthy);
    is_healthy
        && record.is_unhealthy()
        && record.attempt().is_some_and(|attempt| attempt.bad_health.precedes_offer || !attempt.bad_health.has_worked)
}

/// Whether a value was reported and differs from the stored one.
fn differs<T: PartialEq + ?Sized>(reported: Option<&T>, stored: Option<&T>) -> bool {
    reported.is_some() && reported != stored
}

#[cfg(test)]
mod tests;
