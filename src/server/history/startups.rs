//! Merges the health reports of a collector that stops and starts into one event.
//!
//! A report that [only announces a stop or start](AgentEvent::Starting) is held back. If the agent becomes healthy in
//! time, the healthy report takes its place. If anything else happens to the agent's health or session, or if the time
//! passes, the last waiting report is recorded, with the time of the first.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::records::is_restart_status;
use ampora_ids::InstanceUid;
use ampora_proto::wire;
use ampora_storage_history::event::EventKind;
use ampora_time::BootTime;
use prost::Message;

use super::event::AgentEvent;
use super::queue::PendingEvent;

/// The longest startup that is merged. A killed node loses the reports that wait.
const STARTUP_MS_MAX: u64 = 10_000;

/// The maximum size of all waiting reports. Further ones are recorded at once.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The memory that a waiting report takes beside its payload.
const OVERHEAD_BYTES: usize = 256;

/// Returns whether a report only says that a collector is stopping, stopped or starting, and names no error.
pub(super) fn is_starting(tree: &wire::ComponentHealth) -> bool {
    // A supervisor sends an empty report while it has no collector.
    *tree == wire::ComponentHealth::default() || !tree.healthy && has_no_fault(tree)
}

/// Returns whether each component is healthy or restarting, and has no error. The decoder limits the depth of the
/// recursion.
fn has_no_fault(tree: &wire::ComponentHealth) -> bool {
    (tree.healthy || is_restart_status(&tree.status))
        && tree.last_error.is_empty()
        && tree.component_health_map.values().all(has_no_fault)
}

/// The first field of a `ComponentHealth` message. Decoding it skips the tree.
#[derive(Message)]
struct HealthRoot {
    #[prost(bool, tag = "1")]
    healthy: bool,
}

/// The agents that are starting.
#[derive(Debug, Default)]
pub(super) struct Startups {
    /// The deadline and the last report of each agent.
    waiting: BTreeMap<InstanceUid, (BootTime, PendingEvent)>,
    deadlines: BTreeSet<(BootTime, InstanceUid)>,
    bytes: usize,
}

impl Startups {
    /// Takes new events, and returns those that are to be recorded at `now`.
    pub(super) fn merge(&mut self, events: Vec<PendingEvent>, now: BootTime) -> Vec<PendingEvent> {
        let mut recorded = Vec::with_capacity(events.len());
        for pending in events {
            self.add(pending, now, &mut recorded);
        }
        while let Some(&(deadline, agent)) = self.deadlines.first()
            && deadline <= now
        {
            recorded.extend(self.take(agent).map(|(_, report)| report));
        }
        recorded
    }

    /// Returns all waiting reports.
    pub(super) fn finish(&mut self) -> Vec<PendingEvent> {
        std::mem::take(self).waiting.into_values().map(|(_, report)| report).collect()
    }

    fn add(&mut self, mut pending: PendingEvent, now: BootTime, recorded: &mut Vec<PendingEvent>) {
        let is_related =
            matches!(pending.event.kind(), EventKind::Health | EventKind::Connected | EventKind::Disconnected);
        let mut deadline = now + STARTUP_MS_MAX;
        if is_related && let Some((first_deadline, earlier)) = self.take(pending.agent) {
            let is_same_session = earlier.fence == pending.fence;
            if is_same_session && matches!(pending.event, AgentEvent::Starting(_)) {
                deadline = first_deadline;
                pending.at = earlier.at;
            } else if let AgentEvent::Health(health) = &pending.event
                && is_same_session
                && HealthRoot::decode(&health[..]).is_ok_and(|root| root.healthy)
            {
                let startup_ms = pending.at.as_ms().saturating_sub(earlier.at.as_ms());
                pending.event = AgentEvent::Started { health: health.clone(), startup_ms };
            } else {
                recorded.push(earlier);
            }
        }
        if matches!(pending.event, AgentEvent::Starting(_)) && self.bytes + memory_size(&pending) <= BYTES_MAX {
            self.bytes += memory_size(&pending);
            self.deadlines.insert((deadline, pending.agent));
            self.waiting.insert(pending.agent, (deadline, pending));
        } else {
            recorded.push(pending);
        }
    }

    fn take(&mut self, agent: InstanceUid) -> Option<(BootTime, PendingEvent)> {
        let (deadline, report) = self.waiting.remove(&agent)?;
        self.deadlines.remove(&(deadline, agent));
        self.bytes -= memory_size(&report);
        Some((deadline, report))
    }
}

fn memory_size(report: &PendingEvent) -> usize {
    OVERHEAD_BYTES + report.event.payload_bytes()
}

#[cfg(test)]
mod tests {
    use ampora_ids::Fence;
    use ampora_proto::frame;
    use ampora_time::WallTime;
    use bytes::Bytes;

    use super::*;
    use crate::event::DisconnectReason;

    /// Returns the health in a message that was captured from a supervisor.
    fn captured(number: u8) -> AgentEvent {
        let path = format!("{}/../../../proto/tests/vectors/supervisor-in-{number:02}.bin", env!("CARGO_MANIFEST_DIR"));
        let incoming = frame::decode_websocket(Bytes::from(std::fs::read(path).unwrap())).unwrap();
        let tree = incoming.message.health.unwrap();
        AgentEvent::of_health(&tree, tree.encode_to_vec().into())
    }

    /// Passes on events that are 100 ms apart. Returns the time and the name of each event that is recorded by
    /// `now_ms`.
    fn record(events: impl IntoIterator<Item = AgentEvent>, now_ms: u64) -> Vec<(u64, String)> {
        let events = (0..).zip(events).map(|(number, event)| PendingEvent {
            at: WallTime::from_ms(number * 100),
            agent: InstanceUid::from_u128(1),
            fence: Fence(1),
            event,
        });
        let mut startups = Startups::default();
        let mut recorded = startups.merge(events.collect(), BootTime::ZERO);
        recorded.extend(startups.merge(Vec::new(), BootTime::from_ms(now_ms)));
        assert_eq!(startups.bytes == 0, startups.finish().is_empty());
        let name = |event: &AgentEvent| {
            if let AgentEvent::Started { startup_ms, .. } = event {
                return format!("started in {startup_ms}");
            }
            if matches!(event, AgentEvent::Starting(_)) { "starting" } else { event.kind().as_str() }.to_owned()
        };
        recorded.iter().map(|pending| (pending.at.as_ms(), name(&pending.event))).collect()
    }

    #[test]
    fn a_restart_of_a_real_collector_is_one_event() {
        let restart = [13, 14, 15, 16, 6, 8, 9, 10].map(captured);
        assert_eq!(record(restart, STARTUP_MS_MAX), [(700, "started in 700".to_owned())]);
    }

    #[test]
    fn a_startup_that_does_not_end_well_is_recorded_with_its_beginning() {
        let starting = (0, "starting".to_owned());
        assert_eq!(record([13, 8].map(captured), STARTUP_MS_MAX - 1), []);
        assert_eq!(record([13, 8].map(captured), STARTUP_MS_MAX), std::slice::from_ref(&starting));
        assert_eq!(record([13, 8, 17].map(captured), 0), [starting.clone(), (200, "health".to_owned())]);
        let lost = AgentEvent::Disconnected(DisconnectReason::Lost);
        assert_eq!(record([captured(13), lost], 0), [starting, (100, "disconnected".to_owned())]);
    }
}
