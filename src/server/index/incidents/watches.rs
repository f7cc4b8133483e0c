//! Watches the sources of every group for silence. Each node keeps its own watches, outside the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{Group, Symptom};
use ampora_fleet::state::Fleet;
use ampora_flow::{Activity, Signal, SourceWatch};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::census::{Census, Count, Unasked};
use crate::flow::{Board, Source, SourceRate};

/// The source that is active while a group has a connected agent.
pub(super) const AGENTS: &str = "agents";

/// The source that is active while some connected agent of a group exports its own metrics.
pub(super) const FIGURES: &str = "figures";

/// The longest time between two observations. After a longer one, the node was not listening.
const GAP_MS: u64 = 90_000;

/// The activity of the two sources that have no items.
const PRESENT: Activity = Activity::Active { rate: 1e9, age_ms: 0 };

/// The watches of all groups. A group has at most about 40.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Watches {
    observed_at: WallTime,
    groups: BTreeMap<Arc<str>, GroupWatch>,
    /// The time since which this process has observed without a gap. Before that, the watches are as they were last saved.
    #[serde(skip)]
    listening_since: Option<WallTime>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct GroupWatch {
    /// Tells the group from an earlier one of its name.
    created_at: WallTime,
    /// The watches by the name of their source: [`AGENTS`], [`FIGURES`], a signal, or `SIGNAL/RECEIVER`.
    sources: BTreeMap<Arc<str>, SourceWatch>,
}

/// Returns the cause under which an incident remembers a silent source.
pub(super) fn cause_of(group: &str, source: &str) -> Arc<str> {
    format!("silent/{group}/{source}").into()
}

/// Iterates over the group and the name of each silent source that a symptom remembers.
fn silent_sources(symptom: &Symptom) -> impl Iterator<Item = (&str, &str)> {
    symptom.causes.iter().filter_map(|cause| cause.strip_prefix("silent/")?.split_once('/'))
}

/// Returns the signal of a source, and its receiver if it has one.
pub(super) fn parse_source(name: &str) -> Option<(Signal, Option<&str>)> {
    let (signal, receiver) = name.split_once('/').map_or((name, None), |(signal, receiver)| (signal, Some(receiver)));
    Some((Signal::named(signal)?, receiver))
}

impl Watches {
    /// Returns `true` if there is nothing to remember.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns the time for which this node has observed without a gap.
    pub(super) fn listening_ms(&self) -> u64 {
        self.listening_since.map_or(0, |since| self.observed_at.ms_since(since))
    }

    /// Iterates over the silent sources of a group, each with its name and the time of its last items.
    pub(super) fn silent(&self, group: &str) -> impl Iterator<Item = (&str, WallTime, &SourceWatch)> {
        let sources = self.groups.get(group).into_iter().flat_map(|watch| &watch.sources);
        sources.filter_map(|(name, watch)| Some((&**name, watch.silent_since()?, watch)))
    }

    pub(super) fn observe(&mut self, fleet: &Fleet, board: &Board, census: &Census<'_>, now: WallTime) {
        let was_listening = now.abs_diff(std::mem::replace(&mut self.observed_at, now)) <= GAP_MS;
        if self.listening_since.is_none() || !was_listening {
            self.listening_since = Some(now);
            self.end_closed_silences(fleet, now);
            self.adopt_open_incidents(fleet);
        }
        self.groups.retain(|name, watch| {
            fleet.group(name).is_some_and(|group| group.created_at == watch.created_at && group.silence_seconds() > 0)
        });
        let sightings = board.sightings.as_ref().filter(|_| was_listening);
        for group in fleet.groups(None).filter(|group| group.silence_seconds() > 0) {
            let Count { members, connected } = census.of_group(&group.name);
            let has_agents = connected > 0;
            // Agents that go away stay members for a while, so these have moved to another group.
            let was_present = |watch: &GroupWatch| watch.sources.get(AGENTS).is_some_and(|it| !it.is_idle());
            if members == 0 && self.groups.get(&group.name).is_some_and(was_present) {
                self.groups.remove(&group.name);
            }
            if !has_agents && !self.groups.contains_key(&group.name) {
                continue;
            }
            let watch = self.watch_of(group);
            let rates = sightings.map(|sightings| sightings.sources.get(&group.name));
            let span_ms = u64::from(group.silence_seconds()) * 1000;
            let presence = |is_present| if is_present { PRESENT } else { Activity::Idle };
            watch.observe(AGENTS, if was_listening { presence(has_agents) } else { Activity::Unknown }, now, span_ms);
            let unasked = census.unasked.get(&*group.name).copied().unwrap_or_default();
            if !group.telemetry && unasked != Unasked::Sent {
                // After a move, an agent that sends unasked has no flow until its next export. The watches of its sources
                // stay, so that they keep the pauses which they have learned.
                watch.sources.retain(|name, _| &**name == AGENTS || unasked == Unasked::Possible && &**name != FIGURES);
                watch.observe_data(None, now, span_ms);
                continue;
            }
            let figures = rates.filter(|_| has_agents).map_or(Activity::Unknown, |rates| presence(rates.is_some()));
            watch.observe(FIGURES, figures, now, span_ms);
            watch.observe_data(rates.flatten(), now, span_ms);
            watch.forgive_declared_drop(fleet, group, now, span_ms);
        }
        self.groups.retain(|_, watch| {
            watch.sources.retain(|_, source| !source.is_over(now));
            !watch.sources.is_empty()
        });
    }

    /// Ends the silences whose incidents were closed while this node was not listening. Otherwise it would open them again.
    fn end_closed_silences(&mut self, fleet: &Fleet, now: WallTime) {
        for (symptom, until) in fleet.incidents().filter_map(|it| Some((&it.symptom, it.until?))) {
            for (name, source) in silent_sources(symptom) {
                let watch = self.groups.get_mut(name).and_then(|watch| watch.sources.get_mut(source));
                if let Some((watch, group)) = watch.zip(fleet.group(name))
                    && watch.silent_since().is_some_and(|since| since <= until)
                {
                    let activity = Activity::Active { rate: watch.usual_rate(), age_ms: now.ms_since(until) };
                    watch.observe(activity, now, u64::from(group.silence_seconds()) * 1000);
                    watch.observe(Activity::Unknown, now, 0);
                }
            }
        }
    }

    /// Takes over the silences that other nodes have found while this one was not listening. Otherwise it would close them.
    fn adopt_open_incidents(&mut self, fleet: &Fleet) {
        for symptom in fleet.open_incidents().map(|incident| &incident.symptom) {
            for (name, source) in silent_sources(symptom) {
                if let Some(group) = fleet.group(name) {
                    let sources = &mut self.watch_of(group).sources;
                    let known = sources.entry(source.into()).or_insert_with(|| SourceWatch::silent(symptom.since));
                    if known.silent_since().is_none() {
                        *known = SourceWatch::silent(symptom.since);
                    }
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
    /// Passes an observation to the watch of a source, which begins when the source is first active.
    fn observe(&mut self, name: &str, activity: Activity, now: WallTime, span_ms: u64) {
        if matches!(activity, Activity::Active { .. }) && !self.sources.contains_key(name) {
            self.sources.insert(name.into(), SourceWatch::new(now, name == AGENTS));
        }
        if let Some(watch) = self.sources.get_mut(name) {
            watch.observe(activity, now, span_ms);
        }
    }

    /// Observes the signals and receivers. One that no reporting agent has any more has been removed, and is forgotten.
    fn observe_data(&mut self, rates: Option<&BTreeMap<Source, SourceRate>>, now: WallTime, span_ms: u64) {
        let Some(rates) = rates else {
            let data = self.sources.iter_mut().filter(|(name, _)| parse_source(name).is_some());
            return data.for_each(|(_, watch)| watch.observe(Activity::Unknown, now, span_ms));
        };
        self.sources.retain(|name, _| {
            parse_source(name).is_none_or(|(signal, receiver)| rates.contains_key(&(signal, receiver.map(Arc::from))))
        });
        for ((signal, receiver), &SourceRate { rate, age_ms }) in rates {
            let name = receiver.as_ref().map_or_else(|| signal.to_string(), |id| format!("{signal}/{id}"));
            self.observe(
                &name,
                if rate > 0.0 { Activity::Active { rate, age_ms } } else { Activity::Idle },
                now,
                span_ms,
            );
        }
    }

    /// Forgets the sources that have stopped during a rollout which is meant to drop their signal.
    fn forgive_declared_drop(&mut self, fleet: &Fleet, group: &Group, now: WallTime, span_ms: u64) {
        let Some(rollout) = group.rollout.and_then(|id| fleet.rollout(id)).filter(|it| !it.is_withdrawn()) else {
            return;
        };
        let during = rollout.started_at - GAP_MS..=if rollout.is_open() { now } else { rollout.changed_at + span_ms };
        self.sources.retain(|name, watch| {
            let is_declared = parse_source(name).is_some_and(|(signal, _)| rollout.expected_drop[signal] > 0);
            !is_declared || watch.silent_since().is_none_or(|since| !during.contains(&since))
        });
    }
}
