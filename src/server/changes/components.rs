//! Finds collector components (receivers, exporters and so on) that a configuration requires but connected agents lack.
//!
//! Agents of the same build report the same component list, so a few lists cover a whole group.
//! An agent that reports no list cannot be checked. A list that was reported but cannot be read fails the check.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::checks::MissingComponent;
use ampora_base::tasks::heavy;
use ampora_collector::components::{Component, ComponentKind};
use ampora_collector::composition::Layer;
use ampora_collector::files::check_files;
use ampora_collector::generated::required_for_volume;
use ampora_collector::parts;
use ampora_fleet::records::{AgentRecord, Group, RevisionSpec};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_proto::config::Files;
use ampora_rollouts::impact::PartSet;
use ampora_text::pluralize;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::files::run_collector_checks;
use crate::groups::revision_name;
use crate::in_use::{Combination, Members};
use crate::render::Renderer;
use crate::scan::AgentScan;
use crate::{Bodies, ChangeError};

/// Maximum number of distinct component lists to read.
const LISTS_MAX: usize = 64;
/// The number of lists that are read at the same time.
const CONCURRENT_READS: usize = 8;
/// The timeout for asking one node for a list.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for reading all lists.
const READ_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum number of required types that are compared. No collector has this many component types.
const REQUIRED_TYPES_MAX: usize = 512;
/// Maximum number of example agents per component.
const EXAMPLES_MAX: usize = 3;
/// Maximum number of types read from each section of a list. The largest collector distribution has about 120.
const AVAILABLE_TYPES_MAX: usize = 512;

/// The components that a set of agents has, and the required components that it lacks.
#[derive(Debug, Default)]
pub struct ComponentSurvey {
    /// The required types that some of the agents lack.
    pub missing: Vec<MissingComponent>,
    /// The types that any of the agents has, by section.
    pub available: BTreeMap<String, BTreeSet<String>>,
    /// The number of agents whose list could not be read in time, or was beyond the limit of distinct lists.
    pub unread_count: usize,
    /// The number of agents that accept configuration, but report no list.
    pub unreported_count: usize,
}

/// The connected agents that reported the same component list.
struct AgentsWithList {
    count: usize,
    examples: Vec<InstanceUid>,
    hash: BodyHash,
    /// The node that is asked first.
    body_node: NodeId,
}

/// Finds the components that the connected members of a group have, and the `required` ones that they lack.
pub fn survey_group<'a>(
    bodies: &'a dyn Bodies,
    fleet: &'a Fleet,
    group: &'a Group,
    required: &'a [Component],
) -> BoxFuture<'a, ComponentSurvey> {
    let is_member = |record: &AgentRecord| fleet.group_of(record).is_some_and(|own| own.name == group.name);
    Box::pin(survey(bodies, fleet, &group.selector, is_member, required))
}

/// Like [`survey_group`], but for the connected agents that match `selector`.
pub fn survey_selected<'a>(
    bodies: &'a dyn Bodies,
    fleet: &'a Fleet,
    selector: &'a Selector,
    required: &'a [Component],
) -> BoxFuture<'a, ComponentSurvey> {
    Box::pin(survey(bodies, fleet, selector, |_| true, required))
}

/// Compares `required` with the lists of the connected agents that match both `selector` and `is_included`.
async fn survey(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    selector: &Selector,
    is_included: impl Fn(&AgentRecord) -> bool,
    required: &[Component],
) -> ComponentSurvey {
    let mut survey = ComponentSurvey::default();
    let mut lists: BTreeMap<BodyHash, AgentsWithList> = BTreeMap::new();
    let mut scan = AgentScan::new(fleet.search(Some(selector)));
    while let Some(agents) = scan.next().await {
        for record in agents.into_iter().filter(|record| fleet.session_valid(record) && is_included(record)) {
            let Some(hash) = record.profile.components else {
                survey.unreported_count += usize::from(record.accepts_config());
                continue;
            };
            survey.unread_count += 1;
            if lists.len() < LISTS_MAX || lists.contains_key(&hash) {
                let new = || AgentsWithList { count: 0, examples: Vec::new(), hash, body_node: record.body_node };
                let entry = lists.entry(hash).or_insert_with(new);
                entry.count += 1;
                // Every node names the same agents: those with the lowest uids.
                entry.examples.insert(entry.examples.partition_point(|uid| *uid < record.uid), record.uid);
                entry.examples.truncate(EXAMPLES_MAX);
            }
        }
    }
    let required = &required[..required.len().min(REQUIRED_TYPES_MAX)];
    let reads: Vec<_> = lists.into_values().map(|agents| read_list(bodies, fleet, agents)).collect();
    let mut reads = pin!(stream::iter(reads).buffered(CONCURRENT_READS).take_until(sleep(READ_TIMEOUT)));
    while let Some(read) = reads.next().await {
        let Some((agents, list)) = read else { continue };
        survey.unread_count -= agents.count;
        add_missing(&mut survey.missing, &agents.examples, agents.count, &list, required);
        for section in ComponentKind::ALL.map(ComponentKind::section) {
            let types = list[section]["components"].as_object().into_iter().flatten().take(AVAILABLE_TYPES_MAX);
            let types = types.map(|(name, _)| ampora_redact::text(name).into_owned());
            survey.available.entry(section.to_owned()).or_default().extend(types);
        }
    }
    survey
}

/// Reads the component list of some agents. If the node that stored it lacks it, any other live node may have it from
/// an agent of the same build.
async fn read_list(bodies: &dyn Bodies, fleet: &Fleet, agents: AgentsWithList) -> Option<(AgentsWithList, Value)> {
    let others = fleet.nodes().filter(|node| node.live && node.id != agents.body_node).map(|node| node.id);
    let nodes: Vec<_> = std::iter::once(agents.body_node).chain(others).collect();
    for node in nodes {
        if let Ok(Ok(Some(list))) = timeout(NODE_TIMEOUT, bodies.components(agents.hash, node)).await {
            return Some((agents, list));
        }
    }
    None
}

/// Adds each required component that `list` lacks to `missing`.
///
/// `agent_count` agents reported that list, and `examples` are some of them.
fn add_missing(
    missing: &mut Vec<MissingComponent>,
    examples: &[InstanceUid],
    agent_count: usize,
    list: &Value,
    required: &[Component],
) {
    for component in required.iter().filter(|component| component.is_missing(list)) {
        let kind = component.kind.name();
        let existing = missing.iter_mut().find(|existing| existing.kind == kind && existing.r#type == component.name);
        if let Some(existing) = existing {
            existing.agents += agent_count;
            let free_slots = EXAMPLES_MAX - existing.examples.len();
            existing.examples.extend(examples.iter().take(free_slots));
        } else {
            missing.push(MissingComponent {
                agents: agent_count,
                examples: examples.to_vec(),
                kind,
                r#type: component.name.clone(),
            });
        }
    }
}

/// Rejects a revision whose merged files require components which the members that get them lack, or may lack because
/// their lists cannot be read. Returns notes for the effect.
pub(crate) async fn require(
    bodies: &dyn Bodies,
    renderer: &mut Renderer<'_>,
    fleet: &Fleet,
    group: &Group,
    spec: &RevisionSpec,
) -> Result<Vec<String>, ChangeError> {
    let mut templates = Vec::new();
    let mut layers = Vec::new();
    for layer in Layer::of_spec(spec, |_, _| true) {
        let files = renderer.files_of(&layer).await?;
        templates.push(files.stored);
        layers.push((layer, files.rendered));
    }
    let in_use = Members::of(fleet, &group.name, &spec.reference, &[]).await.combinations;
    let by_part_sets = heavy(move || requirements(&layers, in_use)).await.map_err(ChangeError::check_failed)?;
    let name = Arc::clone(&group.name);
    let version = revision_name(fleet, &group.name, &spec.reference);
    let mut unchecked = 0;
    let mut held = Vec::new();
    for (part_sets, required) in by_part_sets {
        let gets_them = |record: &AgentRecord| {
            fleet.group_of(record).is_some_and(|own| own.name == name)
                && part_sets.contains(&PartSet::of(spec.reference.parts(), record))
        };
        // The components of a collector that an agent has yet to install are unknown here, so its host checks them. An
        // agent that cannot install collectors does not fail the check: the revision is withheld from it instead.
        let has_collector = spec.reference.collector().is_some();
        let is_held = |record: &AgentRecord| has_collector && record.package_platform().is_none();
        let is_checked = |record: &AgentRecord| {
            let current = record.rollout_history.spec.and_then(|id| fleet.revision_spec(id));
            let keeps_collector =
                current.and_then(|spec| record.package_in(&spec.reference)) == record.package_in(&spec.reference);
            keeps_collector && !is_held(record) && !record.lacks_file_in(&spec.reference)
        };
        if has_collector {
            held.extend(
                survey(bodies, fleet, &group.selector, |agent| is_held(agent) && gets_them(agent), &required)
                    .await
                    .missing,
            );
        }
        let ComponentSurvey { missing, unread_count, unreported_count, .. } =
            survey(bodies, fleet, &group.selector, |agent| is_checked(agent) && gets_them(agent), &required).await;
        if !missing.is_empty() {
            let missing = without_values(missing, templates).await?;
            return Err(ChangeError::ComponentsMissing { group: name, version, missing });
        } else if unread_count > 0 {
            return Err(ChangeError::ComponentsUnknown { group: name, version, agents: unread_count });
        }
        unchecked = unreported_count.max(unchecked);
    }
    let agents = pluralize(unchecked, "agent", "agents");
    let report = pluralize(unchecked, "reports", "report");
    let note =
        format!("the components of {version} are not checked for {unchecked} {agents} of {name} that {report} none");
    let held = if held.is_empty() { held } else { without_values(held, templates).await? };
    let held = held.into_iter().take(EXAMPLES_MAX).map(|MissingComponent { agents, kind, r#type, .. }| {
        let agents = ampora_api_types::sentences::agents(agents);
        format!("{version} is withheld from {agents} of {name} whose own collector lacks the {kind} {type}")
    });
    Ok((unchecked > 0).then_some(note).into_iter().chain(held).collect())
}

/// Returns the components that the merged files require, grouped by the sets of parts that require them. `layers` has
/// the configuration and all its parts.
fn requirements(layers: &[(Layer, Files)], in_use: BTreeSet<Combination>) -> BTreeMap<Vec<PartSet>, Vec<Component>> {
    let [(base, files), all_parts @ ..] = layers else { return BTreeMap::new() };
    let mut required_by: Vec<(Component, Vec<PartSet>)> = Vec::new();
    for (own, _) in in_use {
        let included = all_parts.iter().enumerate().filter(|(index, _)| own.contains(*index));
        let included: Vec<_> = included.map(|(_, (layer, files))| layer.as_part(files)).collect();
        // No agent gets files that cannot be merged.
        let Ok(merged) = parts::merge_leniently(&base.name, files, &included) else { continue };
        let mut required = check_files(&merged.files).required;
        let counters = required_for_volume()
            .into_iter()
            .filter(|component| base.source.counts_volume && !required.contains(component));
        required.extend(counters.collect::<Vec<_>>());
        for component in required.into_iter().take(REQUIRED_TYPES_MAX) {
            match required_by.iter_mut().find(|(known, _)| *known == component) {
                Some((_, sets)) => sets.push(own),
                None => required_by.push((component, vec![own])),
            }
        }
        required_by.truncate(REQUIRED_TYPES_MAX);
    }
    let mut by_part_sets = BTreeMap::<_, Vec<_>>::new();
    for (component, sets) in required_by {
        by_part_sets.entry(sets).or_default().push(component);
    }
    by_part_sets
}

/// Hides the types that are not written in the stored files. The error reaches invited clusters and the logs of CI jobs,
/// so it must not quote the value of a variable.
async fn without_values(
    mut missing: Vec<MissingComponent>,
    stored: Vec<Files>,
) -> Result<Vec<MissingComponent>, ChangeError> {
    let mut written = Vec::from(required_for_volume());
    for files in stored {
        written.extend(run_collector_checks(files).await?.required);
    }
    for component in missing.iter_mut().filter(|missing| written.iter().all(|written| written.name != missing.r#type)) {
        ampora_redact::REPLACEMENT.clone_into(&mut component.r#type);
    }
    Ok(missing)
}
