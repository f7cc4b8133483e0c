//! The alerts about data that no longer arrives, although the agents are connected.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::sentences::{agents, enumerated};
use ampora_fleet::records::{Alert, AlertCode, Cause, Group, WatchedSource};
use ampora_text::pluralize;

use super::watches::Silence;
use super::wording::{self, NAMED_MAX, quoted, sentences};
use super::{ActiveAlert, AlertContext, agent_count};

/// Returns one alert for each group that has agents and a silent source.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    context.index.fleet.groups(None).filter_map(|group| alert_for(context, group)).map(ActiveAlert::firing).collect()
}

fn alert_for(context: &AlertContext<'_>, group: &Group) -> Option<Alert> {
    let name = &group.name;
    let connected = context.survey.of_group(name).connected;
    if connected == 0 {
        return None;
    }
    // Whole signals come before their receivers.
    let silences: Vec<_> =
        context.watches.silences(name).filter(|silence| *silence.source != WatchedSource::Agents).collect();
    let since = silences.iter().map(|silence| silence.since).min()?;
    let mut causes = vec![Cause::Silence(Arc::clone(name))];
    for silence in &silences {
        causes.push(Cause::SilentSource { group: Arc::clone(name), source: silence.source.clone() });
    }
    let alert = Alert {
        team: group.team.clone(),
        causes,
        groups: vec![Arc::clone(name)],
        agents: agent_count(connected),
        filter: Some(format!("group={name}, state=connected").into()),
        since,
        ..Alert::new(AlertCode::Silence)
    };
    if silences.iter().any(|silence| *silence.source == WatchedSource::OwnMetrics) {
        let detail = "Its agents are connected, but their own metrics do not arrive, so losses and silence go unseen.";
        return Some(Alert {
            code: AlertCode::MonitoringGap,
            title: format!("Ampora gets no figures from {name}").into(),
            detail: detail.into(),
            figure: agents(connected).into(),
            ..alert
        });
    }
    describe_silent_data(alert, name, connected, &silences)
}

fn describe_silent_data(alert: Alert, group: &str, connected: usize, silences: &[Silence<'_>]) -> Option<Alert> {
    let mut whole_signals = BTreeSet::new();
    let mut receivers = Vec::new();
    for silence in silences {
        match silence.source {
            WatchedSource::Signal(signal) => drop(whole_signals.insert(*signal)),
            WatchedSource::Receiver(signal, id) => receivers.push(format!("{signal} of {}", quoted(id))),
            WatchedSource::Agents | WatchedSource::OwnMetrics => {}
        }
    }
    receivers.truncate(NAMED_MAX);
    let (title, stopped) = if whole_signals.is_empty() {
        let stopped = format!("The {} have stopped", enumerated(&receivers));
        (format!("A source of {group} has fallen silent"), Some(stopped))
    } else {
        (format!("{group} receives no {}", wording::signals(&whole_signals)), None)
    };
    let verb = pluralize(connected, "is", "are");
    let detail = format!("{} {verb} connected, but the data does not reach the collectors", agents(connected));
    let first = silences.first()?;
    let baseline =
        if first.usual_rate > 0.0 { format!("usually {}", wording::rate(first.usual_rate)) } else { String::new() };
    Some(Alert {
        is_error: true,
        title: title.into(),
        detail: sentences([stopped, Some(detail)]),
        figure: format!("0 {}/s", first.source.signal()?).into(),
        baseline: baseline.into(),
        signals: silences.iter().filter_map(|silence| silence.source.signal()).collect(),
        ..alert
    })
}
