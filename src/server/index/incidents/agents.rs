//! The symptoms of agents that have vanished, that fail, or that do not get their revision.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition};
use ampora_api_types::flow::FlowState;
use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::sentences::{agents, number};
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{self, Group, Symptom};
use ampora_time::WallTime;

use super::census::Place;
use super::watches::{self, AGENTS};
use super::words::{self, quoted, sentences};
use super::{Observed, Scene, rollouts, symptom};
use crate::index::{IndexedAgent, error_filter, message_pattern};

/// The time within which agents must vanish to have one cause, and by which a replacement may precede them.
const TOGETHER_MS: u64 = 300_000;

/// The longest time for which a host may be away, such as for a reboot.
const AWAY_MS: u64 = 120_000;

/// The smallest share of a group, in percent, whose loss is a symptom.
const LOST_PERCENT: usize = 5;

/// The maximum number of symptoms of ailing agents in one team.
const AILMENTS_MAX: usize = 20;

/// The agents that one team has lost from one group.
struct Loss<'a> {
    group: Arc<str>,
    agents: Vec<&'a IndexedAgent>,
    since: WallTime,
    connected: usize,
    /// Whether the group's watch has found it without agents.
    is_silent: bool,
    hold_ms: u64,
}

/// Returns one symptom for the groups of a team that have lost agents at about the same time.
pub(super) fn lost(scene: &Scene<'_>) -> Vec<Observed> {
    let (fleet, arrivals) = (&scene.index.fleet, arrivals(scene));
    let mut losses = BTreeMap::new();
    for (place @ (team, name), missing) in &scene.census.missing {
        let span_ms = u64::from(fleet.group(name).map_or(Group::SILENCE_SECONDS, |it| it.silence_seconds())) * 1000;
        let connected = scene.census.of_team(team.as_ref(), name).connected;
        let (unreplaced, together) = worst_departure(missing, arrivals.get(place).map_or(&[], Vec::as_slice));
        if let Some((oldest_ms, _)) = together.last()
            && span_ms > 0
            && unreplaced * 100 >= LOST_PERCENT * (connected + unreplaced)
        {
            let (agents, since) = (together.iter().map(|(_, agent)| *agent).collect(), scene.now - *oldest_ms);
            let (group, hold_ms) = (Arc::clone(name), span_ms.min(AWAY_MS));
            losses.insert(place.clone(), Loss { group, agents, since, connected, is_silent: false, hold_ms });
        }
    }
    for group in fleet.groups(None) {
        if let Some((_, since, _)) = scene.watches.silent(&group.name).find(|(source, ..)| *source == AGENTS) {
            let name = Arc::clone(&group.name);
            let left =
                Loss { group: Arc::clone(&name), agents: Vec::new(), since, connected: 0, is_silent: true, hold_ms: 0 };
            losses.entry((group.team.clone(), name)).or_insert(left).is_silent = true;
        }
    }
    let mut losses: Vec<_> = losses.into_iter().map(|((team, _), loss)| (team, loss)).collect();
    losses.sort_by(|(a, one), (b, other)| (a, one.since).cmp(&(b, other.since)));
    let together = losses.chunk_by(|(a, one), (b, other)| a == b && other.since.ms_since(one.since) <= AWAY_MS);
    together.filter_map(|losses| loss_symptom(scene, losses)).collect()
}

/// Returns the ages of the connected agents in the places that miss some, youngest first.
fn arrivals(scene: &Scene<'_>) -> BTreeMap<Place, Vec<u64>> {
    let mut ages = BTreeMap::<Place, Vec<u64>>::new();
    let groups: BTreeSet<_> = scene.census.missing.keys().map(|(_, group)| &**group).collect();
    let connected =
        scene.index.unordered().take_while(|_| !groups.is_empty()).filter(|it| it.state == AgentState::Connected);
    for agent in connected.filter(|it| groups.contains(it.assignment.group.as_deref().unwrap_or_default())) {
        let place = (agent.record.team().cloned(), agent.assignment.group.clone().unwrap_or_default());
        ages.entry(place).or_default().push(scene.now.ms_since(agent.record.first_seen));
    }
    ages.values_mut().for_each(|ages| ages.sort_unstable());
    ages
}

/// Finds the agents that vanished together, and of which the most have not been replaced. Returns that number, and
/// the agents with the latest first. `arrivals` has the ages of the connected agents.
fn worst_departure<'a>(missing: &[(u64, &'a IndexedAgent)], arrivals: &[u64]) -> (usize, Vec<(u64, &'a IndexedAgent)>) {
    let mut missing = missing.to_vec();
    missing.sort_by_key(|(ms, _)| *ms);
    let candidates = missing.iter().enumerate().map(|(last, (ms, first))| {
        let start = missing.partition_point(|(later_ms, _)| later_ms + TOGETHER_MS < *ms);
        // An agent that is older than the one that has vanished has not taken its place.
        let lived_ms = first.record.last_change.ms_since(first.record.first_seen);
        let replacements = arrivals.partition_point(|age_ms| *age_ms < ms + TOGETHER_MS.min(lived_ms / 2));
        ((last + 1 - start).saturating_sub(replacements), start..last + 1)
    });
    let worst = candidates.filter(|(unreplaced, _)| *unreplaced > 0).max_by_key(|(unreplaced, _)| *unreplaced);
    worst.map(|(unreplaced, range)| (unreplaced, missing[range].to_vec())).unwrap_or_default()
}

fn loss_symptom(scene: &Scene<'_>, losses: &[(Option<Arc<str>>, Loss<'_>)]) -> Option<Observed> {
    let ((team, first), all) = (losses.first()?, || losses.iter().map(|(_, loss)| loss));
    let (groups, lost): (BTreeSet<_>, Vec<_>) =
        (all().map(|loss| &loss.group).collect(), all().flat_map(|loss| &loss.agents).copied().collect());
    let (connected, listed) = (all().map(|loss| loss.connected).sum::<usize>(), words::listed(groups.iter().copied()));
    // In a group of several teams, only its owner learns that no agent is left.
    let is_empty = |loss: &Loss<'_>| {
        let is_owner = scene.index.fleet.group(&loss.group).is_some_and(|group| group.team == *team);
        is_owner && scene.census.of_group(&loss.group).connected == 0
    };
    let is_silence = all().any(is_empty);
    let (kind, code) = match (is_silence, lost.iter().all(|agent| agent.condition == Condition::Stale)) {
        (true, _) => (IncidentKind::Silence, ConcernCode::Silence),
        (false, true) => (IncidentKind::AgentsLost, ConcernCode::Silent),
        (false, false) => (IncidentKind::AgentsLost, ConcernCode::AgentsLost),
    };
    let rest =
        if all().all(is_empty) { "no connected agent".to_owned() } else { format!("lost {}", agents(lost.len())) };
    let how = match lost.len() {
        0 => "The last agent has shut down".to_owned(),
        count => format!("{} vanished without shutting down", agents(count)),
    };
    let silent = all().filter(|loss| loss.is_silent).map(|loss| watches::cause_of(&loss.group, AGENTS));
    let places = groups.iter().take(listed.len().max(1)).map(|group| format!("lost/{group}").into());
    let symptom = Symptom {
        is_error: is_silence,
        team: team.clone(),
        causes: places.chain(silent.take(listed.len())).collect(),
        groups: listed,
        title: words::about(&groups, ["has", "have"], &rest),
        detail: sentences([Some(how), words::who(scene.index, &lost)]),
        figure: agents(lost.len()).into(),
        baseline: if lost.is_empty() {
            "connected".into()
        } else {
            format!("of {}", number(connected + lost.len())).into()
        },
        agents: u32::try_from(lost.len()).unwrap_or(u32::MAX),
        filter: Some(words::filter("state!=connected", &groups)),
        since: first.since,
        ..symptom(&kind, &code)
    };
    // No agent can return while the cluster is down, so only the time in which this node has listened counts.
    let away_ms = |loss: &Loss<'_>| scene.now.ms_since(loss.since).min(scene.watches.listening_ms());
    let is_ripe = all().any(|loss| loss.is_silent || away_ms(loss) >= loss.hold_ms);
    Some(Observed { symptom, is_ripe })
}

/// A trouble of an agent.
struct Ailment {
    code: ConcernCode,
    kind: IncidentKind,
    applies: fn(&IndexedAgent) -> bool,
    /// A filter for the agents to which it applies, and no earlier one does.
    filter: &'static str,
    /// The end of a sentence about one agent, and about several.
    predicates: [&'static str; 2],
}

/// An agent has the first ailment that applies to it.
static AILMENTS: [Ailment; 8] = [
    Ailment {
        code: ConcernCode::Stranded,
        kind: IncidentKind::AgentsFailing,
        applies: |agent| agent.assignment.is_stranded && agent.config != ConfigCondition::Failed,
        filter: "config=stranded, config!=failed, state!=disconnected",
        predicates: ["keeps a withdrawn revision and cannot go back", "keep a withdrawn revision and cannot go back"],
    },
    Ailment {
        code: ConcernCode::EndedPart,
        kind: IncidentKind::AgentsFailing,
        applies: |agent| agent.assignment.keeps_ended_part,
        filter: "config=ended_part, state!=disconnected",
        predicates: ["keeps a temporary part that has ended", "keep a temporary part that has ended"],
    },
    Ailment {
        code: ConcernCode::ConfigFailed,
        kind: IncidentKind::AgentsFailing,
        applies: |agent| agent.config == ConfigCondition::Failed,
        filter: "config=failed, state!=disconnected",
        predicates: ["failed to apply its configuration", "failed to apply their configuration"],
    },
    Ailment {
        code: ConcernCode::Unhealthy,
        kind: IncidentKind::AgentsFailing,
        applies: |agent| agent.condition == Condition::Unhealthy,
        filter: "state=unhealthy, config!=failed",
        predicates: ["is unhealthy", "are unhealthy"],
    },
    Ailment {
        code: ConcernCode::Diverged,
        kind: IncidentKind::AgentsFailing,
        applies: |agent| agent.config == ConfigCondition::Diverged,
        filter: "config=diverged, state in (healthy, unknown, stale)",
        predicates: ["lacks pipelines of its configuration", "lack pipelines of their configuration"],
    },
    Ailment {
        code: ConcernCode::NoCapability,
        kind: IncidentKind::AgentsBlocked,
        applies: |agent| agent.config == ConfigCondition::NoCapability,
        filter: "config=no_capability, state in (healthy, unknown, stale)",
        predicates: ["does not accept remote configuration", "do not accept remote configuration"],
    },
    Ailment {
        code: ConcernCode::Held,
        kind: IncidentKind::AgentsBlocked,
        applies: |agent| agent.config == ConfigCondition::Held,
        filter: "config=held, state in (healthy, unknown, stale)",
        predicates: [
            "keeps its configuration until a rollout is started",
            "keep their configuration until a rollout is started",
        ],
    },
    Ailment {
        code: ConcernCode::CannotRender,
        kind: IncidentKind::AgentsBlocked,
        applies: |agent| agent.config == ConfigCondition::CannotRender,
        filter: "config=cannot_render, state in (healthy, unknown, stale)",
        predicates: [
            "keeps its configuration, because its files cannot be rendered",
            "keep their configuration, because their files cannot be rendered",
        ],
    },
];

impl Ailment {
    /// Returns `true` if the agent itself reports it, with an error.
    fn is_reported(&self) -> bool {
        matches!(self.code, ConcernCode::ConfigFailed | ConcernCode::Unhealthy)
    }
}

/// Returns one symptom for each team, ailment and kind of error, apart from the agents that a stopped rollout explains.
pub(super) fn ailing(scene: &Scene<'_>) -> Vec<Observed> {
    let (fleet, mut teams) = (&scene.index.fleet, BTreeMap::<_, BTreeMap<(usize, _), Vec<&IndexedAgent>>>::new());
    let mut patterns = BTreeMap::<_, Arc<str>>::new();
    for &agent in &scene.census.ailing {
        let Some(position) = AILMENTS.iter().position(|ailment| (ailment.applies)(agent)) else { continue };
        let (is_reported, team) = (AILMENTS[position].is_reported(), agent.record.team());
        let stopped = agent.assignment.group.as_deref().and_then(|group| rollouts::stopped_in(fleet, group));
        let is_explained = stopped.is_some_and(|rollout| {
            let has_it = agent.assignment.has_failed || rollout.is_open();
            agent.assignment.offered_in == Some(rollout.id) && rollout.to.team.as_ref() == team && has_it
        });
        // A collector that cannot deliver says so in its health too.
        let is_loss = AILMENTS[position].code == ConcernCode::Unhealthy && agent.flow.state() == FlowState::Losing;
        if !(is_reported && is_explained || is_loss) {
            let error = agent.error().filter(|_| is_reported);
            let pattern = error.map(|it| Arc::clone(patterns.entry(it).or_insert_with(|| message_pattern(it).into())));
            teams.entry(team).or_default().entry((position, pattern)).or_default().push(agent);
        }
    }
    let mut found = Vec::new();
    for (team, ailments) in teams {
        let mut ailments = Vec::from_iter(ailments);
        ailments.sort_by_key(|((position, _), agents)| Reverse((AILMENTS[*position].is_reported(), agents.len())));
        for ((position, pattern), agents) in ailments.into_iter().take(AILMENTS_MAX) {
            let symptom = ailment_symptom(scene, &AILMENTS[position], pattern.as_deref(), &agents);
            let hold_ms =
                if AILMENTS[position].code == ConcernCode::Unhealthy { scene.hold_ms } else { scene.hold_ms / 6 };
            found.extend(symptom.map(|it| scene.held(Symptom { team: team.cloned(), ..it }, hold_ms)));
        }
    }
    found
}

fn ailment_symptom(
    scene: &Scene<'_>,
    ailment: &Ailment,
    pattern: Option<&str>,
    affected: &[&IndexedAgent],
) -> Option<Symptom> {
    let began = |agent: &IndexedAgent| {
        let health = agent.record.health.as_ref().filter(|_| ailment.code == ConcernCode::Unhealthy);
        // The `since` of a collector that starts may be that of the shutdown before it.
        let ill = health.filter(|health| health.condition() != records::Condition::Starting);
        ill.map_or(agent.record.last_change, |health| health.since)
    };
    let first = affected.iter().min_by_key(|agent| began(agent))?;
    let message = first.error().filter(|_| ailment.is_reported());
    let groups = words::listed(affected.iter().filter_map(|agent| agent.assignment.group.as_ref()));
    let filter = match message {
        Some(message) => format!("{}, {}", ailment.filter, error_filter(message)),
        None if ailment.is_reported() => format!("{}, !error", ailment.filter),
        None => ailment.filter.to_owned(),
    };
    // A gate may yet stop the rollout that has reached these agents.
    let open = groups.iter().filter_map(|group| scene.index.fleet.open_rollout(group));
    let suspects = open.filter(|open| ailment.is_reported() && first.assignment.offered_in == Some(open.id));
    let suspects = suspects.map(|rollout| rollouts::cause_of(&rollout.group, rollout.to.id));
    let cause = format!("{}/{}", ailment.code, pattern.unwrap_or_default());
    let members: usize = groups.iter().map(|group| scene.census.of_team(first.record.team(), group).members).sum();
    let (subject, predicate) = (agents(affected.len()), ailment.predicates[usize::from(affected.len() > 1)]);
    let only = groups.first().filter(|only| affected.iter().all(|it| it.assignment.group.as_ref() == Some(only)));
    Some(Symptom {
        is_error: ailment.is_reported(),
        causes: [cause.into()].into_iter().chain(suspects).collect(),
        title: format!("{subject}{} {predicate}", only.map(|name| format!(" of {name}")).unwrap_or_default()).into(),
        detail: sentences([
            words::who(scene.index, affected),
            message.map(|it| format!("The error is: {}", quoted(it))),
        ]),
        message: message.cloned(),
        figure: subject.into(),
        baseline: if members >= affected.len() { format!("of {}", number(members)).into() } else { "".into() },
        agents: u32::try_from(affected.len()).unwrap_or(u32::MAX),
        filter: Some(filter.into()),
        since: began(first),
        groups,
        ..symptom(&ailment.kind, &ailment.code)
    })
}
