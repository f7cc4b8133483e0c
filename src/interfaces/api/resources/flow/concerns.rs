//! The losses of data that the summary lists for operators.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::summary::{Concern, ConcernCode, ConcernSeverity};
use ampora_flow::Signal;
use ampora_index::flow::{Figures, NO_GROUP, SharedLoss};
use ampora_time::timestamp::rfc3339;

use super::overview::NAMED_GROUPS_MAX;

/// The maximum number of destinations for which a loss is listed.
const LOSSES_MAX: usize = 10;

/// The agents that lose data on the way to one destination.
#[derive(Default)]
struct Losses<'a> {
    by_signal: BTreeMap<Signal, SharedLoss>,
    groups: BTreeSet<&'a Arc<str>>,
}

/// Returns one concern for each destination, with the largest number of agents first.
pub(crate) fn data_losses(figures: &Figures) -> Vec<Concern> {
    let mut destinations = BTreeMap::<_, Losses<'_>>::new();
    for (place, loss) in &figures.losses {
        let losses = destinations.entry(place.destination.as_deref()).or_default();
        losses.by_signal.entry(place.signal).and_modify(|known| known.merge(*loss)).or_insert(*loss);
        losses.groups.insert(&place.group);
    }
    let mut destinations: Vec<_> = destinations.into_iter().collect();
    destinations.sort_by_key(|(_, losses)| Reverse(losses.agents()));
    destinations.iter().take(LOSSES_MAX).map(|(destination, losses)| losses.concern(*destination)).collect()
}

impl Losses<'_> {
    /// Returns the number of agents that lose the most affected signal. An agent may lose several.
    fn agents(&self) -> usize {
        self.by_signal.values().map(|loss| loss.agents).max().unwrap_or(0)
    }

    fn concern(&self, destination: Option<&str>) -> Concern {
        let agents = self.agents();
        let subject = if agents == 1 { "1 agent loses".to_owned() } else { format!("{agents} agents lose") };
        let signals = match self.by_signal.keys().collect::<Vec<_>>()[..] {
            [one] => one.to_string(),
            [one, other] => format!("{one} and {other}"),
            _ => "data".to_owned(),
        };
        let place = destination.map(|name| format!(" on the way to {}", ampora_redact::text(name))).unwrap_or_default();
        let groups = self.groups.iter().filter(|name| &****name != NO_GROUP).take(NAMED_GROUPS_MAX);
        let groups: Vec<_> = groups.map(|name| Arc::clone(name)).collect();
        let filter = if groups.len() == self.groups.len() {
            format!("flow=losing, group in ({})", groups.join(","))
        } else {
            "flow=losing".to_owned()
        };
        Concern {
            code: ConcernCode::DataLoss,
            severity: ConcernSeverity::Error,
            text: format!("{subject} {signals}{place}"),
            message: None,
            agents,
            groups,
            since: rfc3339(self.by_signal.values().map(|loss| loss.since).min().unwrap_or_default()),
            filter: Some(filter),
            change_request: None,
            region: None,
        }
    }
}
