//! Counts and logs connected agents that have not sent a description. Such agents are not listed and get no
//! configuration.

use std::collections::BTreeMap;

use ampora_base::observability::names;
use ampora_ids::InstanceUid;
use ampora_time::BootTime;

use super::Sessions;

/// The time that an agent has to send its description. It normally takes milliseconds.
const GRACE_MS: u64 = 10_000;

/// The maximum number of agents logged per minute. The rest are logged later.
const LOGGED_PER_MINUTE_MAX: u32 = 10;

/// The period to which [`LOGGED_PER_MINUTE_MAX`] applies.
const MINUTE_MS: u64 = 60_000;

/// This node's agents that had no description at the last check.
#[derive(Debug, Default)]
pub struct UndescribedTracker {
    agents: BTreeMap<InstanceUid, UndescribedAgent>,
    minute_start: BootTime,
    logged_this_minute: u32,
}

#[derive(Clone, Copy, Debug)]
struct UndescribedAgent {
    since: BootTime,
    is_logged: bool,
}

impl UndescribedTracker {
    /// Updates the gauge and logs overdue agents.
    pub fn check(&mut self, sessions: &Sessions, now: BootTime) {
        let view = sessions.node.consensus.view();
        let owned = view.fleet.undescribed_agents().filter(|record| {
            let session = view.fleet.valid_session(record);
            session.is_some_and(|session| session.node == sessions.node.id)
        });
        let connected = owned.filter_map(|record| {
            let agent = sessions.registry.get(record.uid)?;
            agent.with(|state| state.ownership.is_connected().then_some((record.uid, state.client)))
        });
        let clients: BTreeMap<_, _> = connected.collect();
        let due = self.take_due(clients.keys().copied(), now);
        for uid in due {
            let client = clients.get(&uid).copied().flatten();
            tracing::warn!(
                agent.id = %uid,
                client.address = client.map(|client| client.to_string()),
                "an agent has sent no description for 10 s: no list shows it, and it gets no configuration until it sends one"
            );
        }
        let tracked = self.agents.values();
        let overdue = tracked.filter(|entry| now >= entry.since + GRACE_MS);
        let overdue_count = u32::try_from(overdue.count()).unwrap_or(u32::MAX);
        metrics::gauge!(names::AGENTS_UNDESCRIBED).set(f64::from(overdue_count));
    }

    /// Replaces the set of tracked agents and returns those to log now.
    fn take_due(&mut self, connected: impl Iterator<Item = InstanceUid>, now: BootTime) -> Vec<InstanceUid> {
        if now >= self.minute_start + MINUTE_MS {
            self.minute_start = now;
            self.logged_this_minute = 0;
        }
        let previous_agents = std::mem::take(&mut self.agents);
        let mut due = Vec::new();
        for uid in connected {
            let new_entry = UndescribedAgent { since: now, is_logged: false };
            let mut entry = previous_agents.get(&uid).copied().unwrap_or(new_entry);
            let is_overdue = now >= entry.since + GRACE_MS;
            if is_overdue && !entry.is_logged && self.logged_this_minute < LOGGED_PER_MINUTE_MAX {
                entry.is_logged = true;
                self.logged_this_minute += 1;
                due.push(uid);
            }
            self.agents.insert(uid, entry);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uids(count: u128) -> impl Iterator<Item = InstanceUid> {
        (1..=count).map(InstanceUid::from_u128)
    }

    #[test]
    fn agent_is_logged_once_per_connection() {
        let mut undescribed = UndescribedTracker::default();
        assert!(undescribed.take_due(uids(1), BootTime::ZERO).is_empty());
        assert!(undescribed.take_due(uids(1), BootTime::from_ms(GRACE_MS - 1)).is_empty());
        let logged: Vec<_> = uids(1).collect();
        assert_eq!(undescribed.take_due(uids(1), BootTime::from_ms(GRACE_MS)), logged);
        assert!(undescribed.take_due(uids(1), BootTime::from_ms(10 * GRACE_MS)).is_empty());
        // The agent disconnects and reconnects.
        assert!(undescribed.take_due(uids(0), BootTime::from_ms(11 * GRACE_MS)).is_empty());
        assert!(undescribed.take_due(uids(1), BootTime::from_ms(12 * GRACE_MS)).is_empty());
        assert_eq!(undescribed.take_due(uids(1), BootTime::from_ms(13 * GRACE_MS)), logged);
    }

    #[test]
    fn logging_is_rate_limited() {
        let mut undescribed = UndescribedTracker::default();
        undescribed.take_due(uids(25), BootTime::ZERO);
        let logged = [10_000, 20_000, 60_000, 120_000, 180_000].map(BootTime::from_ms).map(|now| {
            let due = undescribed.take_due(uids(25), now);
            due.len()
        });
        assert_eq!(logged, [10, 0, 10, 5, 0]);
    }
}
