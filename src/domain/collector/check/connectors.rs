//! Checks that each connector has its own ID and joins pipelines of fitting signals, and that no data flows in a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::findings::Findings;
use super::outline::{Id, Outline};
use super::signals::{SIGNALS, connects};
use crate::components::ComponentKind::{Connector, Exporter, Receiver};

/// Maximum number of pipelines that the finding about a cycle names.
const CYCLE_NAMES_MAX: usize = 8;

/// The indexes of some pipelines, by their signal.
type PipelinesBySignal<'a> = BTreeMap<&'a str, Vec<usize>>;

/// The pipelines on both sides of a connector.
#[derive(Default)]
struct Sides<'a> {
    /// The pipelines that export to the connector.
    inputs: PipelinesBySignal<'a>,
    /// The pipelines that receive from it.
    outputs: PipelinesBySignal<'a>,
}

/// Checks all connectors.
pub(super) fn check(outline: &Outline<'_>, findings: &mut Findings) {
    let mut sides = sides_by_id(outline);
    // The first nodes of the graph are the pipelines. Each further node is a connector for one pair of signals.
    let mut successors = vec![Vec::new(); outline.pipelines.len()];
    for id in &outline.defined(Connector).ids {
        if let Some(other) = [Receiver, Exporter].into_iter().find(|kind| outline.defined(*kind).contains(&id.text)) {
            let message = format!(
                "{:?} is the ID of both a connector and one of the {}: rename one",
                id.truncated(),
                other.section()
            );
            findings.error("ambiguous_id", id.location, &["connectors", &id.text], message);
            continue;
        }
        let Some(sides) = sides.remove(&*id.text) else { continue };
        if outline.has_complete_pipelines {
            check_sides(id, &sides, findings);
        }
        // If one side has a single signal, a collector accepts the connector only if it supports every pair of an input
        // and an output signal. A connector that is not in our table is then assumed to do so.
        let joins_all = outline.has_complete_pipelines && (sides.inputs.len() == 1 || sides.outputs.len() == 1);
        for (from, inputs) in &sides.inputs {
            for (_, outputs) in sides.outputs.iter().filter(|(to, _)| connects(id, from, to).unwrap_or(joins_all)) {
                let node = successors.len();
                successors.push(outputs.clone());
                inputs.iter().for_each(|input| successors[*input].push(node));
            }
        }
    }
    let cycle: Vec<_> = find_cycle(&successors).into_iter().filter_map(|node| outline.pipelines.get(node)).collect();
    if let Some(first) = cycle.first() {
        let names: Vec<_> =
            cycle.iter().chain([first]).take(CYCLE_NAMES_MAX).map(|pipeline| pipeline.id.truncated()).collect();
        let message = format!("connectors lead data in a cycle: {}", names.join(" -> "));
        findings.error("connector_cycle", first.id.location, &first.path(Exporter), message);
    }
}

/// Returns the sides of every ID that a pipeline names as a receiver or an exporter.
fn sides_by_id<'a>(outline: &'a Outline<'_>) -> BTreeMap<&'a str, Sides<'a>> {
    let mut sides = BTreeMap::<_, Sides<'_>>::new();
    for (index, pipeline) in outline.pipelines.iter().enumerate() {
        // All invalid signals count as one, which bounds the number of pairs.
        let signal = SIGNALS.into_iter().find(|signal| *signal == pipeline.id.type_name()).unwrap_or_default();
        for id in &pipeline.exporters.ids {
            sides.entry(&*id.text).or_default().inputs.entry(signal).or_default().push(index);
        }
        for id in &pipeline.receivers.ids {
            sides.entry(&*id.text).or_default().outputs.entry(signal).or_default().push(index);
        }
    }
    sides
}

/// Reports a connector that is used on one side only, or with a signal that has no counterpart on the other side.
fn check_sides(id: &Id, Sides { inputs, outputs }: &Sides<'_>, findings: &mut Findings) {
    let name = id.truncated();
    let path = ["connectors", &id.text];
    if inputs.is_empty() || outputs.is_empty() {
        let role = if inputs.is_empty() { Exporter } else { Receiver };
        let message = format!("connector {name:?} is the {} of no pipeline", role.name());
        findings.error("one_sided_connector", id.location, &path, message);
        return;
    }
    let is_unsupported = |from: &str, to: &str| connects(id, from, to) == Some(false);
    let message = if let Some(from) = inputs.keys().find(|from| outputs.keys().all(|to| is_unsupported(from, to))) {
        format!("connector {name:?} cannot pass {from} to any pipeline that receives from it")
    } else if let Some(to) = outputs.keys().find(|to| inputs.keys().all(|from| is_unsupported(from, to))) {
        format!("connector {name:?} cannot get {to} from any pipeline that exports to it")
    } else {
        return;
    };
    findings.warning("unsupported_signal", id.location, &path, message);
}

/// Returns the nodes of one cycle in a graph, or none. The search is depth-first, and takes linear time.
fn find_cycle(successors: &[Vec<usize>]) -> Vec<usize> {
    let mut unvisited: Vec<_> = successors.iter().map(|nodes| nodes.iter()).collect();
    for start in 0..successors.len() {
        let mut path = vec![start];
        let mut on_path = BTreeSet::from([start]);
        while let Some(&node) = path.last() {
            match unvisited[node].next() {
                Some(&next) if on_path.insert(next) => path.push(next),
                Some(&next) => return path.into_iter().skip_while(|node| *node != next).collect(),
                None => {
                    on_path.remove(&node);
                    path.pop();
                }
            }
        }
    }
    Vec::new()
}
