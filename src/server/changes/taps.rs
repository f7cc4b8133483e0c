//! Chooses the agents that get *taps*: components added to a collector so that it sends some of its records to Ampora.
//!
//! A *standing* tap stays in place while its group has samples switched on. A *temporary* tap is for one signal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_collector::generated::tap_shape;
use ampora_fleet::records::{AgentRecord, ConfigKind, Group, GroupTaps, Tap, TapShape};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{DETAIL_BYTES_MAX, TAPS_MAX};
use ampora_flow::Signal;
use ampora_ids::{BodyHash, InstanceUid};
use ampora_text::truncate_bytes;
use ampora_time::FleetTime;
use futures_util::future::BoxFuture;
use serde_json::json;

use crate::Bodies;
use crate::scan::AgentScan;

/// The most lists of components that are read for one choice. The agents of one build share theirs.
const LISTS_MAX: usize = 16;

/// The time within which one list must be read.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which an absent agent keeps its standing tap. Each replacement restarts another collector.
const ABSENCE_MS: u64 = 120_000;

/// The search for taps in one group.
pub struct TapSearch<'a> {
    pub bodies: &'a dyn Bodies,
    pub fleet: &'a Fleet,
    pub group: &'a Group,
    /// The agents whose queue a restart would discard.
    pub stuck: &'a BTreeSet<InstanceUid>,
}

impl<'a> TapSearch<'a> {
    /// Returns up to `count` taps for working members that `is_wanted` accepts. With a signal, they are temporary taps for
    /// it, and otherwise standing ones.
    pub fn find(
        &'a self,
        signal: Option<Signal>,
        count: usize,
        is_wanted: impl Fn(InstanceUid) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Vec<Tap>> {
        Box::pin(async move {
            let mut found = Vec::new();
            let mut shapes = BTreeMap::<BodyHash, Option<TapShape>>::new();
            let mut scan = AgentScan::in_uid_order(self.fleet.search(Some(&self.group.selector)));
            while found.len() < count
                && let Some(agents) = scan.next().await
            {
                for agent in agents {
                    let is_candidate = found.len() < count && is_wanted(agent.uid) && self.can_be_tapped(agent);
                    if !is_candidate {
                        continue;
                    }
                    let Some(components) = agent.profile.components else { continue };
                    if shapes.len() < LISTS_MAX && !shapes.contains_key(&components) {
                        let list =
                            tokio::time::timeout(READ_TIMEOUT, self.bodies.components(components, agent.body_node));
                        let list = list.await.ok().and_then(Result::ok).flatten();
                        shapes.insert(components, list.and_then(|list| tap_shape(&list, signal)));
                    }
                    let Some(shape) = shapes.get(&components).copied().flatten() else { continue };
                    let credential_tag = credential_tag(self.fleet, agent.uid);
                    found.push(Tap {
                        agent: agent.uid,
                        components,
                        shape,
                        credential_tag,
                        collector: self.collector_of(agent),
                    });
                }
            }
            found
        })
    }

    /// Returns the standing taps that the group should have. A tap stays on its agent for as long as it works.
    pub fn standing(&'a self, now: FleetTime) -> BoxFuture<'a, GroupTaps> {
        Box::pin(async move {
            let fleet = self.fleet;
            let group = self.group;
            let stored = fleet.group_taps(&group.name);
            let mut row = GroupTaps {
                group: Arc::clone(&group.name),
                taps: Vec::new(),
                failure: stored.and_then(|row| row.failure.clone()),
            };
            let earlier: Vec<Tap> = stored.map(|row| row.taps.clone()).unwrap_or_default();
            for tap in &earlier {
                let Some(agent) = fleet.agent(tap.agent).filter(|agent| self.keeps(agent, tap, now)) else { continue };
                let overlay = agent.rollout_history.overlay.as_ref().filter(|overlay| overlay.tap == Some(*tap));
                match overlay.and_then(|overlay| Some((overlay.failure.as_ref()?, overlay.was_failing))) {
                    None => row.taps.push(Tap { credential_tag: credential_tag(fleet, tap.agent), ..*tap }),
                    Some((_, true)) => {}
                    Some((error, false)) => {
                        let error = truncate_bytes(error, DETAIL_BYTES_MAX);
                        row.failure = fleet.desired(agent).version.map(|spec| (spec.id, error.into()));
                    }
                }
            }
            row.failure
                .take_if(|(failed, _)| group.assigned.iter().chain(&group.settled).all(|spec| spec.id != *failed));
            if row
                .failure
                .as_ref()
                .is_none_or(|(failed, _)| group.settled.as_ref().is_some_and(|settled| settled.id != *failed))
            {
                let is_wanted = move |uid| earlier.iter().all(|tap| tap.agent != uid) && !self.awaits_collector(uid);
                row.taps.extend(self.find(None, TAPS_MAX - row.taps.len(), is_wanted).await);
            } else {
                row.taps.retain(|tap| fleet.agent(tap.agent).is_some_and(|agent| agent.tap().is_some()));
            }
            row
        })
    }

    fn is_member(&self, agent: &AgentRecord) -> bool {
        self.fleet.group_of(agent).is_some_and(|own| own.name == self.group.name)
    }

    fn can_be_tapped(&self, agent: &AgentRecord) -> bool {
        let runs_collector = || {
            let spec = self.fleet.desired(agent).version;
            spec.is_some_and(|spec| spec.synopsis.kind == ConfigKind::Collector && agent.runs(&spec))
        };
        self.fleet.session_valid(agent)
            && agent.accepts_config()
            && !agent.is_unhealthy()
            && !self.stuck.contains(&agent.uid)
            && self.is_member(agent)
            && runs_collector()
    }

    fn keeps(&self, agent: &AgentRecord, tap: &Tap, now: FleetTime) -> bool {
        let is_gone = agent.released().is_some_and(|released| now.ms_since(released.at) > ABSENCE_MS);
        !is_gone
            && agent.profile.components == Some(tap.components)
            && self.collector_of(agent) == tap.collector
            && self.is_member(agent)
    }

    /// Returns `true` if a rollout has yet to give the agent another collector. A tap would restart it in vain.
    fn awaits_collector(&self, uid: InstanceUid) -> bool {
        let target = self.fleet.agent(uid).zip(self.fleet.target_spec(self.group));
        target.is_some_and(|(agent, spec)| agent.collector_tag(spec) != self.collector_of(agent))
    }

    /// Returns a few bytes that identify the collector that the agent should run.
    fn collector_of(&self, agent: &AgentRecord) -> [u8; 4] {
        self.fleet.desired(agent).version.map(|spec| agent.collector_tag(&spec)).unwrap_or_default()
    }
}

/// Returns a few bytes that change whenever the credential of an agent's tap does. That credential is derived from the
/// agent's own credential and enrollment token.
fn credential_tag(fleet: &Fleet, uid: InstanceUid) -> [u8; 4] {
    let own: Vec<_> = fleet.credential(uid).into_iter().flat_map(|credential| credential.proofs()).collect();
    let proofs = json!([own, fleet.enrollment(uid).map(|enrollment| &enrollment.token)]);
    fleet.meta().hash_key.telemetry_code(uid, &proofs.to_string()).first_chunk().copied().unwrap_or_default()
}
