//! The alerts about data that is lost.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::sentences::{agents, enumerated};
use ampora_fleet::records::{Alert, AlertCode, Cause, Rollout};
use ampora_fleet::state::Fleet;
use ampora_flow::{MAX_DESTINATIONS, Rates, Signal};
use ampora_ids::RolloutId;
use ampora_text::pluralize;

use super::wording::{self, NAMED_MAX, describe_affected, quoted, sentences};
use super::{ActiveAlert, AlertContext, agent_count, last_revision, rollouts, sorted_groups};
use crate::flow::SharedLoss;
use crate::index::IndexedAgent;

/// The maximum number of these alerts in one team. The last alert also covers all further losses.
const TEAM_ALERTS_MAX: usize = 10;

/// The maximum number of destinations that are causes of one alert: all that the agents of a node can name.
///
/// If the loss at a further destination outlasts the others, it opens an incident of its own.
const DESTINATIONS_MAX: usize = MAX_DESTINATIONS + 1;

/// The place at which data is lost: on the way to a destination, or else inside the collectors of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LossPlace<'a> {
    Destination(&'a Arc<str>),
    Group(Option<&'a Arc<str>>),
}

/// The agents that lose data at one place.
#[derive(Default)]
struct Losses<'a> {
    by_signal: BTreeMap<Signal, SharedLoss>,
    /// `None` stands for the agents without a group.
    groups: BTreeSet<Option<&'a Arc<str>>>,
    /// There are several if one rollout may have caused their losses, or if the team has too many alerts.
    destinations: BTreeSet<&'a Arc<str>>,
}

impl<'a> Losses<'a> {
    /// Returns the only group, if its open rollout began before these losses.
    fn suspected_group(&self, fleet: &Fleet) -> Option<&'a Arc<str>> {
        if self.groups.len() != 1 {
            return None;
        }
        let group = self.groups.first().copied().flatten()?;
        let started_at = fleet.open_rollout(group)?.started_at;
        self.by_signal.values().all(|loss| loss.since >= started_at).then_some(group)
    }

    /// Adds the losses at another place, which may be those of the same agents.
    fn join(&mut self, other: Self) {
        for (signal, loss) in other.by_signal {
            let known = self.by_signal.entry(signal).or_insert(loss);
            *known = SharedLoss { agents: known.agents.max(loss.agents), since: known.since.min(loss.since) };
        }
        self.groups.extend(other.groups);
        self.destinations.extend(other.destinations);
    }

    /// Returns the number of agents that lose the most affected signal. An agent may lose several.
    fn agents(&self) -> usize {
        self.by_signal.values().map(|loss| loss.agents).max().unwrap_or(0)
    }
}

/// The texts for [`Alert::figure`] and [`Alert::baseline`].
pub(super) struct LostShare {
    pub(super) figure: Arc<str>,
    pub(super) baseline: Arc<str>,
}

/// Returns one alert for each team and place, apart from the losses that belong to a stopped rollout.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let fleet = &context.index.fleet;
    let mut teams = BTreeMap::<_, BTreeMap<_, Losses<'_>>>::new();
    for (key, loss) in &context.figures.losses {
        let group = key.group.as_ref();
        if group.is_some_and(|name| rollouts::explains_loss(fleet, name, loss.since, context.now)) {
            continue;
        }
        let place = key.destination.as_ref().map_or(LossPlace::Group(group), LossPlace::Destination);
        let team = group.and_then(|name| fleet.group(name)).and_then(|group| group.team.as_ref());
        let losses = teams.entry(team).or_default().entry(place).or_default();
        losses.by_signal.entry(key.signal).and_modify(|known| known.merge(*loss)).or_insert(*loss);
        losses.groups.insert(group);
        losses.destinations.extend(&key.destination);
    }
    let mut alerts = Vec::new();
    for (team, places) in teams {
        let mut causes = merge_by_cause(fleet, places);
        causes.sort_by_key(|losses| Reverse(losses.agents()));
        let further = causes.split_off(causes.len().min(TEAM_ALERTS_MAX));
        if let Some(last) = causes.last_mut() {
            for losses in further {
                last.join(losses);
            }
        }
        for losses in &causes {
            let alert = Alert { team: team.cloned(), ..alert_for(context, losses) };
            alerts.push(context.firing_after(alert, context.pending_ms));
        }
    }
    alerts
}

fn merge_by_cause<'a>(fleet: &Fleet, places: BTreeMap<LossPlace<'a>, Losses<'a>>) -> Vec<Losses<'a>> {
    let on_the_way = places.iter().filter(|(place, _)| matches!(place, LossPlace::Destination(_)));
    let cannot_deliver: BTreeSet<_> = on_the_way.flat_map(|(_, losses)| losses.groups.iter().copied()).collect();
    let mut merged = BTreeMap::<_, Losses<'_>>::new();
    for (place, losses) in places {
        // Skip losses inside a group that also cannot deliver: its full queue makes the receivers refuse data.
        if matches!(place, LossPlace::Group(group) if cannot_deliver.contains(&group)) {
            continue;
        }
        // Losses at several destinations have one cause if a rollout may have broken their exporters.
        let cause = losses.suspected_group(fleet).map_or(place, |group| LossPlace::Group(Some(group)));
        merged.entry(cause).or_default().join(losses);
    }
    merged.into_values().collect()
}

fn alert_for(context: &AlertContext<'_>, losses: &Losses<'_>) -> Alert {
    let groups = &losses.groups;
    let signals: BTreeSet<_> = losses.by_signal.keys().copied().collect();
    let destinations: Vec<Arc<str>> =
        losses.destinations.iter().take(DESTINATIONS_MAX).map(|name| quoted(name).into()).collect();
    let mut causes: Vec<_> = destinations.iter().cloned().map(Cause::LossTo).collect();
    let place = if destinations.is_empty() {
        causes.extend(groups.iter().map(|group| Cause::LossWithin(group.cloned())));
        "inside the collector".to_owned()
    } else {
        format!("on the way to {}", enumerated(&destinations[..destinations.len().min(NAMED_MAX)]))
    };
    // The gate may yet blame an open rollout. One that it has paused can succeed as soon as it is resumed, and its
    // incident must not end while the loss goes on.
    let fleet = &context.index.fleet;
    let latest = groups.iter().copied().flatten().filter_map(|group| rollouts::latest_rollout(fleet, group));
    let paused = rollouts_with_incident_of_pause(fleet);
    let related = latest.filter(|rollout| rollout.is_open() || paused.contains(&rollout.id));
    causes.extend(related.map(|rollout| rollouts::cause_of(rollout)));

    let subject = agents(losses.agents());
    let verb = pluralize(losses.agents(), "loses", "lose");
    let losing: Vec<_> = groups
        .iter()
        .filter_map(|group| context.survey.losing.get(&group.map(|name| &**name)))
        .flatten()
        .copied()
        .collect();
    // Other agents of these groups may lose data elsewhere.
    let affected = if losing.len() == losses.agents() { describe_affected(context.index, &losing) } else { None };
    let LostShare { figure, baseline } = lost_share(context, groups, &signals)
        .unwrap_or_else(|| LostShare { figure: subject.as_str().into(), baseline: Arc::default() });
    let since = losses.by_signal.values().map(|loss| loss.since).min().unwrap_or_default();
    // Of the revisions that came before the loss, the newest is its likeliest cause.
    let last_rollouts = groups.iter().copied().flatten().filter_map(|group| last_revision::rollout_in(fleet, group));
    let suspect = last_rollouts.filter(|rollout| rollout.started_at <= since).max_by_key(|rollout| rollout.id);
    let without_revert = suspect.filter(|rollout| losing.iter().any(|agent| cannot_revert(fleet, rollout, agent)));
    Alert {
        is_error: true,
        causes,
        groups: sorted_groups(groups.iter().copied().flatten()),
        title: wording::about(groups, "loses", "lose", &wording::signals(&signals)),
        detail: sentences([
            Some(format!("{subject} {verb} {} {place}", wording::signals(&signals))),
            affected,
            suspect.map(|rollout| last_revision::describe(context, rollout)),
            without_revert.and_then(|rollout| last_revision::rollback_advice(context, rollout)),
        ]),
        figure,
        baseline,
        agents: agent_count(losses.agents()),
        filter: Some(wording::filter("flow=losing", groups)),
        signals,
        destination: if destinations.len() == 1 { destinations.first().cloned() } else { None },
        since,
        ..Alert::new(AlertCode::DataLoss)
    }
}

fn rollouts_with_incident_of_pause(fleet: &Fleet) -> BTreeSet<RolloutId> {
    let pauses = fleet.open_incidents().filter(|incident| incident.alert.code == AlertCode::RolloutPaused);
    pauses.filter_map(|incident| incident.alert.rollout).collect()
}

/// Returns `true` if an agent runs the revision of a rollout, and lost data does not make it go back by itself.
fn cannot_revert(fleet: &Fleet, rollout: &Rollout, agent: &IndexedAgent) -> bool {
    let is_reached =
        agent.record.attempt().is_some_and(|attempt| rollout.has_made(attempt) && attempt.failure.is_none());
    is_reached && fleet.revert_target(rollout, &agent.record).is_none()
}

/// Returns the share of data that `groups` lose, for the signal with the highest share. Returns `None` if nothing is
/// lost yet, as while a queue is only stuck.
pub(super) fn lost_share(
    context: &AlertContext<'_>,
    groups: &BTreeSet<Option<&Arc<str>>>,
    signals: &BTreeSet<Signal>,
) -> Option<LostShare> {
    let rates = signals.iter().map(|signal| {
        let mut sum = Rates::default();
        for figures in groups.iter().filter_map(|group| context.figures.of_group(*group)) {
            sum += figures[*signal].rates;
        }
        let lost = sum.refused + sum.failed;
        let total = (lost + sum.sent).max(sum.accepted + sum.refused);
        (lost, total)
    });
    let share = |(lost, total): &(f64, f64)| lost / total;
    let (lost, total) =
        rates.filter(|(lost, _)| *lost > 0.0).max_by(|one, other| share(one).total_cmp(&share(other)))?;
    Some(LostShare {
        figure: format!("{:.0} % lost", (100.0 * lost / total).max(1.0)).into(),
        baseline: format!("{} of {}", wording::rate(lost), wording::rate(total)).into(),
    })
}
