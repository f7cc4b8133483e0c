//! Adds up the flows of data of several regions (Ampora clusters).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::flow::{FleetFlow, FlowPoint, Rates, SignalRates};

/// Adds up flows. Groups, destinations and edges stay apart, each with the name of its region.
///
/// The series keeps only the times at which every region with a series has a point, because a partial sum would look
/// like a loss.
pub fn sum(parts: Vec<(Arc<str>, FleetFlow)>) -> FleetFlow {
    let mut sum = FleetFlow::default();
    sum.series.step_seconds = parts.iter().map(|(_, part)| part.series.step_seconds).max().unwrap_or(0);
    sum.series.points = shared_points(&parts);
    let times: BTreeSet<_> = sum.series.points.iter().map(|point| point.at.clone()).collect();
    for (region, mut part) in parts {
        sum.at = sum.at.take().max(part.at);
        sum.agents.total = sum.agents.total.saturating_add(part.agents.total);
        sum.agents.reporting = sum.agents.reporting.saturating_add(part.agents.reporting);
        sum.agents.losing = sum.agents.losing.saturating_add(part.agents.losing);
        sum.agents.cannot_be_judged = sum.agents.cannot_be_judged.saturating_add(part.agents.cannot_be_judged);
        sum.agents.off = sum.agents.off.saturating_add(part.agents.off);
        sum.signals = add(&sum.signals, &part.signals);
        for silent in part.silent {
            match sum.silent.iter_mut().find(|known| known.cause == silent.cause) {
                Some(known) => known.agents = known.agents.saturating_add(silent.agents),
                None => sum.silent.push(silent),
            }
        }
        for destination in &mut part.destinations {
            let trend =
                part.series.points.iter().zip(&destination.trend).filter(|(point, _)| times.contains(&point.at));
            destination.trend = trend.map(|(_, sent)| *sent).collect();
            destination.region = Some(Arc::clone(&region));
        }
        part.groups.iter_mut().for_each(|group| group.region = Some(Arc::clone(&region)));
        part.edges.iter_mut().for_each(|edge| edge.region = Some(Arc::clone(&region)));
        sum.groups.extend(part.groups);
        sum.destinations.extend(part.destinations);
        sum.edges.extend(part.edges);
        sum.series.markers.extend(part.series.markers);
        sum.missing_nodes.extend(part.missing_nodes);
    }
    sum.silent.sort_by_key(|silent| Reverse(silent.agents));
    sum.groups.sort_by(|a, b| a.name.cmp(&b.name));
    sum.destinations.sort_by_key(|destination| Reverse(destination.losing));
    sum.series.markers.sort_by(|a, b| a.at.cmp(&b.at));
    sum
}

fn shared_points(parts: &[(Arc<str>, FleetFlow)]) -> Vec<FlowPoint> {
    let series: Vec<_> =
        parts.iter().map(|(_, part)| &part.series.points).filter(|points| !points.is_empty()).collect();
    if let [only] = series[..] {
        return only.clone();
    }
    let mut sums = BTreeMap::<&str, (usize, SignalRates)>::new();
    for point in series.iter().copied().flatten() {
        let (regions, signals) = sums.entry(&point.at).or_default();
        *regions += 1;
        *signals = add(signals, &point.signals);
    }
    let shared = sums.into_iter().filter(|(_, (regions, _))| *regions == series.len());
    shared
        .map(|(at, (_, signals))| FlowPoint { at: at.to_owned(), signals, memory_bytes: None, cpu_cores: None })
        .collect()
}

fn add(one: &SignalRates, other: &SignalRates) -> SignalRates {
    SignalRates::from_fn(|signal| {
        let one = one.of(signal);
        let other = other.of(signal);
        Rates {
            accepted: one.accepted + other.accepted,
            refused: one.refused + other.refused,
            filtered: one.filtered + other.filtered,
            sent: one.sent + other.sent,
            failed: one.failed + other.failed,
            unconfirmed: one.unconfirmed + other.unconfirmed,
            queue_share: one.queue_share.into_iter().chain(other.queue_share).reduce(f64::max),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str, minutes: &[&str]) -> (Arc<str>, FleetFlow) {
        let signals = SignalRates::from_fn(|_| Rates { sent: 2.0, ..Rates::default() });
        let point = |at: &&str| FlowPoint { at: (*at).to_owned(), signals, memory_bytes: None, cpu_cores: None };
        let mut flow = FleetFlow { signals, ..FleetFlow::default() };
        flow.series.points = minutes.iter().map(point).collect();
        (name.into(), flow)
    }

    #[test]
    fn a_minute_that_one_region_lacks_is_a_gap() {
        let sum = sum(vec![region("eu", &["1", "2", "3"]), region("us", &["1", "3"]), region("new", &[])]);
        let points = sum.series.points.iter().map(|point| format!("{}={}", point.at, point.signals.logs.sent));
        assert_eq!(points.collect::<Vec<_>>(), ["1=4", "3=4"]);
    }
}
