//! The symptoms of data that is lost, or that no longer arrives.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::sentences::{agents, enumerated};
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{Group, NoticeKind, Symptom};
use ampora_fleet::state::Fleet;
use ampora_flow::{Rates, Signal};

use super::watches::{self, AGENTS, FIGURES, parse_source};
use super::words::{self, quoted, sentences};
use super::{Observed, Scene, rollouts, symptom};
use crate::flow::SharedLoss;

/// The maximum number of destinations of one team for which a loss is a symptom.
const LOSSES_MAX: usize = 10;

/// The maximum number of silent sources that a symptom remembers, and of the sources or destinations that it names.
const SOURCES_MAX: usize = 16;
const NAMED_MAX: usize = 3;

/// The place at which data is lost: on the way to a destination, or else inside the collectors of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Leak<'a> {
    Destination(&'a Arc<str>),
    Group(&'a Arc<str>),
}

/// The agents that lose data at one place.
#[derive(Default)]
struct Losses<'a> {
    by_signal: BTreeMap<Signal, SharedLoss>,
    groups: BTreeSet<&'a Arc<str>>,
    /// The destinations. There are several only if one rollout may have caused their losses.
    destinations: BTreeSet<&'a Arc<str>>,
}

impl<'a> Losses<'a> {
    /// Returns the only group, if its open rollout began before these losses.
    fn suspected_group(&self, fleet: &Fleet) -> Option<&'a Arc<str>> {
        let group = *self.groups.first().filter(|_| self.groups.len() == 1)?;
        let started_at = fleet.open_rollout(group)?.started_at;
        self.by_signal.values().all(|loss| loss.since >= started_at).then_some(group)
    }

    /// Adds the losses of the same agents at another place.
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

/// Returns one symptom for each team and place, apart from the losses that belong to a stopped rollout.
pub(super) fn losses(scene: &Scene<'_>) -> Vec<Observed> {
    let (fleet, mut teams) = (&scene.index.fleet, BTreeMap::<_, BTreeMap<_, Losses<'_>>>::new());
    for (place, loss) in &scene.figures.losses {
        if !rollouts::explains_loss(fleet, &place.group, loss.since, scene.now) {
            let leak = place.destination.as_ref().map_or(Leak::Group(&place.group), Leak::Destination);
            let team = fleet.group(&place.group).and_then(|group| group.team.as_ref());
            let losses = teams.entry(team).or_default().entry(leak).or_default();
            losses.by_signal.entry(place.signal).and_modify(|known| known.merge(*loss)).or_insert(*loss);
            losses.groups.insert(&place.group);
            losses.destinations.extend(&place.destination);
        }
    }
    let mut found = Vec::new();
    for (team, leaks) in teams {
        // A full queue makes receivers refuse, which is the same cause.
        let sending = leaks.iter().filter(|(leak, _)| matches!(leak, Leak::Destination(_)));
        let sending: BTreeSet<_> = sending.flat_map(|(_, losses)| losses.groups.iter().copied()).collect();
        let leaks =
            leaks.into_iter().filter(|(leak, _)| !matches!(leak, Leak::Group(group) if sending.contains(group)));
        // So is a revision that breaks several exporters.
        let mut joined = BTreeMap::<_, Losses<'_>>::new();
        for (leak, losses) in leaks {
            joined.entry(losses.suspected_group(fleet).map_or(leak, Leak::Group)).or_default().join(losses);
        }
        let mut leaks = Vec::from_iter(joined.values());
        leaks.sort_by_key(|losses| Reverse(losses.agents()));
        let symptoms = leaks.into_iter().take(LOSSES_MAX).map(|losses| loss(scene, losses));
        found.extend(symptoms.map(|it| scene.held(Symptom { team: team.cloned(), ..it }, scene.hold_ms)));
    }
    found
}

fn loss(scene: &Scene<'_>, losses: &Losses<'_>) -> Symptom {
    let (groups, signals) = (&losses.groups, BTreeSet::from_iter(losses.by_signal.keys().copied()));
    let listed = words::listed(groups.iter().copied());
    let destinations = Vec::from_iter(losses.destinations.iter().take(NAMED_MAX).map(|name| quoted(name)));
    let (causes, place): (Vec<_>, _) = if destinations.is_empty() {
        (groups.iter().map(|name| format!("loss within {name}")).collect(), "inside the collector".to_owned())
    } else {
        let causes = destinations.iter().map(|name| format!("loss/{name}"));
        (causes.collect(), format!("on the way to {}", enumerated(&destinations)))
    };
    // The gate may yet blame an open rollout.
    let open = listed.iter().filter_map(|group| scene.index.fleet.open_rollout(group));
    let suspects = open.map(|rollout| rollouts::cause_of(&rollout.group, rollout.to.id));
    let (subject, verb) = (agents(losses.agents()), if losses.agents() == 1 { "loses" } else { "lose" });
    let affected: Vec<_> =
        groups.iter().filter_map(|group| scene.census.losing.get(&***group)).flatten().copied().collect();
    // Other agents of these groups may lose data elsewhere.
    let who = words::who(scene.index, &affected).filter(|_| affected.len() == losses.agents());
    let (figure, baseline) =
        lost_share(scene, groups, &signals).unwrap_or_else(|| (subject.as_str().into(), "".into()));
    Symptom {
        is_error: true,
        causes: causes.into_iter().map(Arc::from).chain(suspects).collect(),
        groups: listed,
        title: words::about(groups, ["loses", "lose"], &words::signals(&signals)),
        detail: sentences([Some(format!("{subject} {verb} {} {place}", words::signals(&signals))), who]),
        figure,
        baseline,
        agents: u32::try_from(losses.agents()).unwrap_or(u32::MAX),
        filter: Some(words::filter("flow=losing", groups)),
        signals,
        destination: destinations.first().filter(|_| destinations.len() == 1).map(|name| name.as_str().into()),
        since: losses.by_signal.values().map(|loss| loss.since).min().unwrap_or_default(),
        twin: Some(NoticeKind::DataLoss),
        ..symptom(&IncidentKind::DataLoss, &ConcernCode::DataLoss)
    }
}

/// Returns the share that some groups lose of the worst of these signals, and its rates. A stuck queue has none yet.
pub(super) fn lost_share(
    scene: &Scene<'_>,
    groups: &BTreeSet<&Arc<str>>,
    signals: &BTreeSet<Signal>,
) -> Option<(Arc<str>, Arc<str>)> {
    let shares = signals.iter().map(|signal| {
        let mut sum = Rates::default();
        groups.iter().filter_map(|group| scene.figures.of_group(group)).for_each(|it| sum += it[*signal].rates);
        let lost = sum.refused + sum.failed;
        (lost, (lost + sum.sent).max(sum.accepted + sum.refused))
    });
    let (lost, all) = shares.filter(|(lost, _)| *lost > 0.0).max_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)))?;
    let figure = format!("{:.0} % lost", (100.0 * lost / all).max(1.0));
    Some((figure.into(), format!("{} of {}", words::rate(lost), words::rate(all)).into()))
}

/// Returns one symptom for each group that has agents and a silent source.
pub(super) fn silences(scene: &Scene<'_>) -> Vec<Observed> {
    let symptoms = scene.index.fleet.groups(None).filter_map(|group| silence(scene, group));
    symptoms.map(|symptom| Observed { symptom, is_ripe: true }).collect()
}

fn silence(scene: &Scene<'_>, group: &Group) -> Option<Symptom> {
    let (name, connected) = (&group.name, scene.census.of_group(&group.name).connected);
    let mut silent: Vec<_> =
        scene.watches.silent(name).filter(|(source, ..)| *source != AGENTS && connected > 0).collect();
    // A signal comes before its receivers.
    silent.sort_by_key(|(source, ..)| source.contains('/'));
    let since = silent.iter().map(|(_, since, _)| *since).min()?;
    let remembered = silent.iter().take(SOURCES_MAX).map(|(source, ..)| watches::cause_of(name, source));
    let common = Symptom {
        team: group.team.clone(),
        causes: [format!("silence/{name}").into()].into_iter().chain(remembered).collect(),
        groups: vec![Arc::clone(name)],
        agents: u32::try_from(connected).unwrap_or(u32::MAX),
        filter: Some(format!("group={name}, state=connected").into()),
        since,
        ..symptom(&IncidentKind::Silence, &ConcernCode::Silence)
    };
    if silent.iter().any(|(source, ..)| *source == FIGURES) {
        let Symptom { kind, code, .. } = symptom(&IncidentKind::NotListening, &ConcernCode::NotListening);
        let title = format!("Ampora gets no figures from {name}").into();
        let detail = "Its agents are connected, but their own metrics do not arrive, so losses and silence go unseen.";
        return Some(Symptom { kind, code, title, detail: detail.into(), figure: agents(connected).into(), ..common });
    }
    let sources: Vec<_> = silent.iter().filter_map(|(source, ..)| parse_source(source)).collect();
    let whole: BTreeSet<_> =
        sources.iter().filter(|(_, receiver)| receiver.is_none()).map(|(signal, _)| *signal).collect();
    let receivers = sources.iter().filter_map(|(signal, id)| Some(format!("{signal} of {}", quoted((*id)?))));
    let receivers: Vec<_> = receivers.take(NAMED_MAX).collect();
    let (title, what) = if whole.is_empty() {
        (format!("A source of {name} has fallen silent"), format!("The {} have stopped", enumerated(&receivers)))
    } else {
        (format!("{name} receives no {}", words::signals(&whole)), String::new())
    };
    let verb = if connected == 1 { "is" } else { "are" };
    let detail = format!("{} {verb} connected, but the data does not reach the collectors", agents(connected));
    let ((signal, _), (.., watch)) = sources.first().zip(silent.first())?;
    Some(Symptom {
        is_error: true,
        title: title.into(),
        detail: sentences([Some(what), Some(detail)]),
        figure: format!("0 {signal}/s").into(),
        baseline: if watch.usual_rate() > 0.0 {
            format!("usually {}", words::rate(watch.usual_rate())).into()
        } else {
            "".into()
        },
        signals: sources.iter().map(|(signal, _)| *signal).collect(),
        ..common
    })
}
