//! The alerts about agents that have vanished, and about groups that have no agent left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition};
use ampora_api_types::sentences::{agents, number};
use ampora_fleet::records::{Alert, AlertCode, Cause, Group, WatchedSource};
use ampora_time::WallTime;

use super::survey::{MissingAgent, TeamInGroup};
use super::wording::{self, describe_affected, sentences};
use super::{ActiveAlert, AlertContext, agent_count, sorted_groups};
use crate::index::IndexedAgent;

/// Agents that vanish within this time of each other are assumed to have one cause. A new agent that appeared up to
/// this long before may count as a replacement.
const TOGETHER_MS: u64 = 300_000;

/// The longest time for which a host may be away, such as for a reboot.
const AWAY_MS_MAX: u64 = 120_000;

/// The smallest share of a group, in percent, whose loss raises an alert.
const LOST_PERCENT_MIN: usize = 5;

/// The agents that one team has lost from one group.
struct Loss<'a> {
    place: TeamInGroup,
    agents: Vec<&'a IndexedAgent>,
    since: WallTime,
    /// The number of agents that are still connected.
    connected_count: usize,
    /// Whether the silence detection (`SilenceWatches`) has found the group without connected agents.
    is_silent: bool,
    pending_ms: u64,
}

/// Agents that vanished at about the same time.
struct Departure<'a> {
    /// The latest first.
    agents: Vec<MissingAgent<'a>>,
    /// The number of these agents that no new agent has replaced.
    unreplaced_count: usize,
}

/// Returns one alert for the groups of a team that have lost agents at about the same time.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let ages = ages_of_connected_agents(context);
    let mut losses = BTreeMap::new();
    for (place, missing) in &context.survey.missing {
        if let Some(loss) = find_loss(context, place, missing, ages.get(place).map_or(&[], Vec::as_slice)) {
            losses.insert(place.clone(), loss);
        }
    }
    for group in context.index.fleet.groups(None) {
        let mut silences = context.watches.silences(&group.name);
        if let Some(silence) = silences.find(|silence| *silence.source == WatchedSource::Agents) {
            let place = TeamInGroup { team: group.team.clone(), group: Some(Arc::clone(&group.name)) };
            let since = silence.since;
            let loss = losses.entry(place.clone());
            let loss = loss.or_insert(Loss {
                place,
                agents: Vec::new(),
                since,
                connected_count: 0,
                is_silent: true,
                pending_ms: 0,
            });
            loss.is_silent = true;
        }
    }
    let mut losses: Vec<_> = losses.into_values().collect();
    losses.sort_by_key(|loss| (loss.place.team.clone(), loss.since));
    let are_related = |earlier: &Loss<'_>, later: &Loss<'_>| {
        earlier.place.team == later.place.team && later.since.ms_since(earlier.since) <= AWAY_MS_MAX
    };
    losses.chunk_by(are_related).filter_map(|related| alert_for(context, related)).collect()
}

/// Returns the ages of the connected agents in milliseconds, youngest first. That takes a scan, so it covers only the
/// groups that would have an alert if none of their missing agents had been replaced.
fn ages_of_connected_agents(context: &AlertContext<'_>) -> BTreeMap<TeamInGroup, Vec<u64>> {
    let mut ages = BTreeMap::<TeamInGroup, Vec<u64>>::new();
    let at_risk =
        context.survey.missing.iter().filter(|(place, missing)| find_loss(context, place, missing, &[]).is_some());
    let groups: BTreeSet<_> = at_risk.map(|(place, _)| place.group.as_deref()).collect();
    if groups.is_empty() {
        return ages;
    }
    for agent in context.index.unordered().filter(|agent| agent.state == AgentState::Connected) {
        if groups.contains(&agent.assignment.group.as_deref()) {
            ages.entry(TeamInGroup::of(agent)).or_default().push(context.now.ms_since(agent.record.first_seen));
        }
    }
    for ages in ages.values_mut() {
        ages.sort_unstable();
    }
    ages
}

fn find_loss<'a>(
    context: &AlertContext<'_>,
    place: &TeamInGroup,
    missing: &[MissingAgent<'a>],
    ages: &[u64],
) -> Option<Loss<'a>> {
    let group = place.group.as_deref().and_then(|name| context.index.fleet.group(name));
    let silence_ms =
        u64::from(group.map_or(Group::SILENCE_AFTER_SECONDS, |group| group.silence_after_seconds())) * 1000;
    let connected = context.survey.of_team(place.team.as_ref(), place.group.as_deref()).connected;
    let Departure { agents, unreplaced_count } = worst_departure(missing, ages)?;
    if silence_ms == 0 || unreplaced_count * 100 < LOST_PERCENT_MIN * (connected + unreplaced_count) {
        return None;
    }
    Some(Loss {
        place: place.clone(),
        since: context.now - agents.last()?.missing_ms,
        agents: agents.iter().map(|missing| missing.agent).collect(),
        connected_count: connected,
        is_silent: false,
        pending_ms: silence_ms.min(AWAY_MS_MAX),
    })
}

/// Finds the departure that has left the most agents unreplaced. `ages` are those of the connected agents.
fn worst_departure<'a>(missing: &[MissingAgent<'a>], ages: &[u64]) -> Option<Departure<'a>> {
    let mut missing = missing.to_vec();
    missing.sort_by_key(|missing| missing.missing_ms);
    // Each agent in turn is taken as the first that vanished.
    let candidates = missing.iter().enumerate().map(|(end, first)| {
        let start = missing.partition_point(|later| later.missing_ms + TOGETHER_MS < first.missing_ms);
        // An agent that is older than the one that has vanished has not taken its place.
        let lived_ms = first.agent.record.last_change.ms_since(first.agent.record.first_seen);
        let replacements = ages.partition_point(|age_ms| *age_ms < first.missing_ms + TOGETHER_MS.min(lived_ms / 2));
        ((end + 1 - start).saturating_sub(replacements), start..=end)
    });
    let (unreplaced_count, range) = candidates.max_by_key(|(unreplaced_count, _)| *unreplaced_count)?;
    (unreplaced_count > 0).then(|| Departure { agents: missing[range].to_vec(), unreplaced_count })
}

fn alert_for(context: &AlertContext<'_>, losses: &[Loss<'_>]) -> Option<ActiveAlert> {
    let first = losses.first()?;
    let team = &first.place.team;
    let groups: BTreeSet<_> = losses.iter().map(|loss| loss.place.group.as_ref()).collect();
    let lost: Vec<_> = losses.iter().flat_map(|loss| &loss.agents).copied().collect();
    let connected: usize = losses.iter().map(|loss| loss.connected_count).sum();
    // In a group of several teams, only its owner learns that no agent is left.
    let is_empty = |loss: &Loss<'_>| {
        let Some(name) = &loss.place.group else { return false };
        let is_owner = context.index.fleet.group(name).is_some_and(|group| group.team == *team);
        is_owner && context.survey.of_group(name).connected == 0
    };
    let code = if losses.iter().any(is_empty) {
        AlertCode::Silence
    } else if lost.iter().all(|agent| agent.condition == Condition::Stale) {
        AlertCode::AgentsStale
    } else {
        AlertCode::AgentsLost
    };
    let title_end = if losses.iter().all(is_empty) {
        "no connected agent".to_owned()
    } else {
        format!("lost {}", agents(lost.len()))
    };
    let cause_text = match lost.len() {
        0 => "The last agent has shut down".to_owned(),
        count => format!("{} vanished without shutting down", agents(count)),
    };
    let mut causes: Vec<_> = groups.iter().map(|group| Cause::AgentsLost(group.cloned())).collect();
    for group in losses.iter().filter(|loss| loss.is_silent).filter_map(|loss| loss.place.group.clone()) {
        causes.push(Cause::SilentSource { group, source: WatchedSource::Agents });
    }
    let baseline =
        if lost.is_empty() { "connected".to_owned() } else { format!("of {}", number(connected + lost.len())) };
    let alert = Alert {
        is_error: code == AlertCode::Silence,
        team: team.clone(),
        causes,
        groups: sorted_groups(groups.iter().copied().flatten()),
        title: wording::about(&groups, "has", "have", &title_end),
        detail: sentences([Some(cause_text), describe_affected(context.index, &lost)]),
        figure: agents(lost.len()).into(),
        baseline: baseline.into(),
        agents: agent_count(lost.len()),
        filter: Some(wording::filter("state!=connected", &groups)),
        since: first.since,
        ..Alert::new(code)
    };
    // No agent can return while the cluster is down, so only the time in which this node has listened counts.
    let away_ms = |loss: &Loss<'_>| context.now.ms_since(loss.since).min(context.watches.listening_ms());
    let is_firing = losses.iter().any(|loss| loss.is_silent || away_ms(loss) >= loss.pending_ms);
    Some(ActiveAlert { alert, is_firing })
}
