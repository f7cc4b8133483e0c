//! Watches the sources of every group for silence. Each node keeps its own watches, outside the Raft log.
//!
//! A *source* here is something that can fall silent: a signal, a receiver, the group's agents, or their own metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{Alert, Cause, Group, WatchedSource};
use ampora_fleet::state::Fleet;
use ampora_flow::{Activity, SourceWatch};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::survey::{AgentCounts, AgentSurvey};
use crate::flow::{ClusterFlow, SourceKey, SourceRate};
use crate::index::UnrequestedMetrics;

/// The longest time between two observations. After a longer one, the node was not listening.
const GAP_MS: u64 = 90_000;

/// The activity that stands for "present" for `WatchedSource::Agents` and `WatchedSource::OwnMetrics`, which have no
/// real rate.
const PRESENT: Activity = Activity::Active { rate: 1e9, age_ms: 0 };

/// The watches of all groups. A group has at most about 40.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SilenceWatches {
    observed_at: WallTime,
    groups: BTreeMap<Arc<str>, GroupWatch>,
    /// The time since which this process has observed without a gap. Before that, the watches are as they were last saved.
    #[serde(skip)]
    listening_since: Option<WallTime>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct GroupWatch {
    /// Distinguishes the group from a deleted one with the same name.
    created_at: WallTime,
    #[serde(with = "as_pairs")]
    sources: BTreeMap<WatchedSource, SourceWatch>,
}

/// Stores a map as a list, because the keys of a JSON object must be strings.
mod as_pairs {
    use serde::{Deserializer, Serializer};

    use super::{BTreeMap, Deserialize, SourceWatch, WatchedSource};

    type Sources = BTreeMap<WatchedSource, SourceWatch>;

    pub(super) fn serialize<S: Serializer>(sources: &Sources, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(sources)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Sources, D::Error> {
        Vec::<(WatchedSource, SourceWatch)>::deserialize(deserializer).map(Sources::from_iter)
    }
}

/// A source that is silent.
pub(super) struct Silence<'a> {
    pub(super) source: &'a WatchedSource,
    /// The time of its last items.
    pub(super) since: WallTime,
    /// In items per second.
    pub(super) usual_rate: f64,
}

/// Iterates over the silent sources that an alert names, each with its group.
fn silent_sources(alert: &Alert) -> impl Iterator<Item = (&Arc<str>, &WatchedSource)> {
    alert.causes.iter().filter_map(|cause| {
        if let Cause::SilentSource { group, source } = cause { Some((group, source)) } else { None }
    })
}

/// Returns the time for which a source of a group may be silent without an alert.
fn allowed_silence_ms(group: &Group) -> u64 {
    u64::from(group.silence_after_seconds()) * 1000
}

fn presence(is_present: bool) -> Activity {
    if is_present { PRESENT } else { Activity::Idle }
}

impl SilenceWatches {
    /// Returns `true` if there is nothing to remember.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns the time for which this node has observed without a gap.
    pub(super) fn listening_ms(&self) -> u64 {
        self.listening_since.map_or(0, |since| self.observed_at.ms_since(since))
    }

    /// Iterates over the silent sources of a group, in the order of [`WatchedSource`].
    pub(super) fn silences(&self, group: &str) -> impl Iterator<Item = Silence<'_>> {
        let sources = self.groups.get(group).into_iter().flat_map(|watch| &watch.sources);
        sources.filter_map(|(source, watch)| {
            Some(Silence { source, since: watch.silent_since()?, usual_rate: watch.usual_rate() })
        })
    }

    pub(super) fn observe(
        &mut self,
        fleet: &Fleet,
        cluster_flow: &ClusterFlow,
        survey: &AgentSurvey<'_>,
        now: WallTime,
    ) {
        let was_listening = now.abs_diff(self.observed_at) <= GAP_MS;
        self.observed_at = now;
        if self.listening_since.is_none() || !was_listening {
            self.listening_since = Some(now);
            self.end_closed_silences(fleet, now);
            self.adopt_open_incidents(fleet);
        }
        self.groups.retain(|name, watch| {
            fleet
                .group(name)
                .is_some_and(|group| group.created_at == watch.created_at && group.silence_after_seconds() > 0)
        });
        let observations = if was_listening { cluster_flow.observations.as_ref() } else { None };
        for group in fleet.groups(None).filter(|group| group.silence_after_seconds() > 0) {
            let AgentCounts { members, connected } = survey.of_group(&group.name);
            let has_agents = connected > 0;
            // Disconnected agents stay members for a while. If no member is left, the agents have moved to another
            // group, which is not a silence.
            if members == 0 && self.groups.get(&group.name).is_some_and(GroupWatch::had_agents) {
                self.groups.remove(&group.name);
            }
            if !has_agents && !self.groups.contains_key(&group.name) {
                continue;
            }
            let watch = self.watch_of(group);
            let allowed_ms = allowed_silence_ms(group);
            let agents = if was_listening { presence(has_agents) } else { Activity::Unknown };
            watch.observe(WatchedSource::Agents, agents, now, allowed_ms);

            let unrequested = survey.unrequested_metrics.get(&*group.name).copied().unwrap_or_default();
            if !group.flow && unrequested != UnrequestedMetrics::Sent {
                // After moving to another node, an agent that sends its metrics unasked has no flow until its next
                // export. Keep the watches of its sources, so that their usual pauses need not be learned again.
                let keeps_data = unrequested == UnrequestedMetrics::Possible;
                watch
                    .sources
                    .retain(|source, _| *source == WatchedSource::Agents || keeps_data && source.signal().is_some());
                watch.observe_data(None, now, allowed_ms);
                continue;
            }
            let rates = observations.and_then(|observations| observations.sources.get(&group.name));
            let own_metrics =
                if has_agents && observations.is_some() { presence(rates.is_some()) } else { Activity::Unknown };
            watch.observe(WatchedSource::OwnMetrics, own_metrics, now, allowed_ms);
            watch.observe_data(rates, now, allowed_ms);
            watch.forget_sources_dropped_on_purpose(fleet, group, now);
        }
        self.groups.retain(|_, watch| {
            watch.sources.retain(|_, source| !source.is_expired(now));
            !watch.sources.is_empty()
        });
    }

    /// Ends the silences whose incidents were closed while this node was not listening. Otherwise it would open them again.
    fn end_closed_silences(&mut self, fleet: &Fleet, now: WallTime) {
        for incident in fleet.incidents() {
            let Some(until) = incident.until else { continue };
            for (name, source) in silent_sources(&incident.alert) {
                if let Some(group) = fleet.group(name)
                    && let Some(watch) = self.groups.get_mut(name).and_then(|watch| watch.sources.get_mut(source))
                    && watch.silent_since().is_some_and(|since| since <= until)
                {
                    let activity = Activity::Active { rate: watch.usual_rate(), age_ms: now.ms_since(until) };
                    watch.observe(activity, now, allowed_silence_ms(group));
                    watch.observe(Activity::Unknown, now, 0);
                }
            }
        }
    }

    /// Takes over the silences that other nodes have found while this one was not listening. Otherwise it would close them.
    fn adopt_open_incidents(&mut self, fleet: &Fleet) {
        for alert in fleet.open_incidents().map(|incident| &incident.alert) {
            for (name, source) in silent_sources(alert) {
                let Some(group) = fleet.group(name) else { continue };
                let sources = &mut self.watch_of(group).sources;
                if sources.get(source).is_none_or(|known| known.silent_since().is_none()) {
                    sources.insert(source.clone(), SourceWatch::silent(alert.since));
                }
            }
        }
    }

    fn watch_of(&mut self, group: &Group) -> &mut GroupWatch {
        let new = || GroupWatch { created_at: group.created_at, sources: BTreeMap::new() };
        self.groups.entry(Arc::clone(&group.name)).or_insert_with(new)
    }
}

impl GroupWatch {
    fn had_agents(&self) -> bool {
        self.sources.get(&WatchedSource::Agents).is_some_and(|watch| !watch.is_idle())
    }

    /// Passes an observation to the watch of a source, which begins when the source is first active.
    fn observe(&mut self, source: WatchedSource, activity: Activity, now: WallTime, allowed_ms: u64) {
        if let Some(watch) = self.sources.get_mut(&source) {
            watch.observe(activity, now, allowed_ms);
        } else if matches!(activity, Activity::Active { .. }) {
            let mut watch = SourceWatch::new(now, source == WatchedSource::Agents);
            watch.observe(activity, now, allowed_ms);
            self.sources.insert(source, watch);
        }
    }

    /// Observes the signals and receivers. A source that no reporting agent has any more was removed from the
    /// configuration, so its watch is dropped.
    fn observe_data(&mut self, rates: Option<&BTreeMap<SourceKey, SourceRate>>, now: WallTime, allowed_ms: u64) {
        let Some(rates) = rates else {
            for (_, watch) in self.sources.iter_mut().filter(|(source, _)| source.signal().is_some()) {
                watch.observe(Activity::Unknown, now, allowed_ms);
            }
            return;
        };
        self.sources.retain(|source, _| match source {
            WatchedSource::Agents | WatchedSource::OwnMetrics => true,
            WatchedSource::Signal(signal) => rates.contains_key(&(*signal, None)),
            WatchedSource::Receiver(signal, id) => rates.contains_key(&(*signal, Some(Arc::clone(id)))),
        });
        for ((signal, receiver), &SourceRate { rate, age_ms }) in rates {
            let source = match receiver {
                Some(id) => WatchedSource::Receiver(*signal, Arc::clone(id)),
                None => WatchedSource::Signal(*signal),
            };
            let activity = if rate > 0.0 { Activity::Active { rate, age_ms } } else { Activity::Idle };
            self.observe(source, activity, now, allowed_ms);
        }
    }

    /// Forgets the sources that have stopped during a rollout which is meant to drop their signal.
    fn forget_sources_dropped_on_purpose(&mut self, fleet: &Fleet, group: &Group, now: WallTime) {
        let Some(rollout) = group.rollout.and_then(|id| fleet.rollout(id)) else { return };
        if rollout.is_withdrawn() {
            return;
        }
        let end = if rollout.is_open() { now } else { rollout.changed_at + allowed_silence_ms(group) };
        let during = rollout.started_at - GAP_MS..=end;
        self.sources.retain(|source, watch| {
            let is_declared = source.signal().is_some_and(|signal| rollout.expected_drop[signal] > 0);
            !is_declared || watch.silent_since().is_none_or(|since| !during.contains(&since))
        });
    }
}
