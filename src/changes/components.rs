//! Finds collector components (receivers, exporters and so on) that a configuration requires but connected agents lack.
//!
//! Agents of the same build report the same component list, so a few lists cover a whole group.
//! An agent is ignored if it reports no list or if its list cannot be read in time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_collector::components::{Component, ComponentKind};
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::records::{AgentRecord, Group};
use ampora_raft::selector::Selector;
use ampora_rest::checks::MissingComponent;
use ampora_view::redact;
use serde_json::Value;

use crate::files::run_collector_checks;
use crate::groups::group_version;
use crate::render::RenderedVersion;
use crate::scan::AgentScan;
use crate::{Bodies, ChangeError};

/// Maximum number of distinct component lists to read.
const LISTS_MAX: usize = 16;
/// Total timeout for reading the lists, some of which are on other nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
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
}

/// The connected agents that reported the same component list.
struct AgentsWithList {
    count: usize,
    examples: Vec<InstanceUid>,
    hash: BodyHash,
    /// A node that stores the list.
    home: NodeId,
}

/// Finds the components that the connected members of a group have, and the `required` ones that they lack.
pub async fn survey_group(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    group: &Group,
    required: &[Component],
) -> ComponentSurvey {
    let is_member = |record: &AgentRecord| {
        let desired = fleet.desired(record);
        desired.group.is_some_and(|found| found.name == group.name)
    };
    let by_list = group_by_list(fleet, &group.selector, is_member).await;
    survey_lists(bodies, by_list, required).await
}

/// Like [`survey_group`], but for the connected agents that match `selector`.
pub async fn survey_selected(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    selector: &Selector,
    required: &[Component],
) -> ComponentSurvey {
    let by_list = group_by_list(fleet, selector, |_| true).await;
    survey_lists(bodies, by_list, required).await
}

/// Groups connected agents by the component list that they reported. An agent must match both `selector` and
/// `is_included`.
async fn group_by_list(
    fleet: &Fleet,
    selector: &Selector,
    is_included: impl Fn(&AgentRecord) -> bool,
) -> Vec<AgentsWithList> {
    let mut scan = AgentScan::new(fleet.search(Some(selector)));
    let mut lists: BTreeMap<BodyHash, AgentsWithList> = BTreeMap::new();
    while let Some(agents) = scan.next().await {
        for record in agents {
            let Some(hash) = record.components.filter(|_| fleet.session_valid(record)) else {
                continue;
            };
            let is_new = !lists.contains_key(&hash);
            if is_new && lists.len() == LISTS_MAX || !is_included(record) {
                continue;
            }
            let entry = lists.entry(hash).or_insert_with(|| AgentsWithList {
                count: 0,
                examples: Vec::new(),
                hash,
                home: record.home,
            });
            entry.count += 1;
            if entry.examples.len() < EXAMPLES_MAX {
                entry.examples.push(record.uid);
            }
        }
    }
    lists.into_values().collect()
}

/// Reads each component list and compares it with `required`. Stops after [`READ_TIMEOUT`].
async fn survey_lists(bodies: &dyn Bodies, by_list: Vec<AgentsWithList>, required: &[Component]) -> ComponentSurvey {
    let mut survey = ComponentSurvey::default();
    let required = &required[..required.len().min(REQUIRED_TYPES_MAX)];
    let deadline = tokio::time::sleep(READ_TIMEOUT);
    tokio::pin!(deadline);
    for entry in by_list {
        let read = bodies.components(entry.hash, entry.home);
        let list = tokio::select! {
            result = read => result.ok().flatten(),
            () = &mut deadline => break,
        };
        let Some(list) = list else { continue };
        add_missing(&mut survey.missing, &entry.examples, entry.count, (&list, required));
        for section in ComponentKind::ALL.map(ComponentKind::section) {
            let types = list[section]["components"].as_object().into_iter().flatten().take(AVAILABLE_TYPES_MAX);
            let types = types.map(|(name, _)| redact::text(name).into_owned());
            survey.available.entry(section.to_owned()).or_default().extend(types);
        }
    }
    survey
}

/// Adds each required component that `list` lacks to `missing`.
///
/// `agent_count` agents reported that list, and `examples` are some of them.
fn add_missing(
    missing: &mut Vec<MissingComponent>,
    examples: &[InstanceUid],
    agent_count: usize,
    (list, required): (&Value, &[Component]),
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

/// Rejects a version that requires components which members of the group lack.
pub(crate) async fn require(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    group: &Group,
    RenderedVersion { version, template, files }: &RenderedVersion,
) -> Result<(), ChangeError> {
    let required = run_collector_checks(files.clone()).await?.required;
    let mut missing = survey_group(bodies, fleet, group, &required).await.missing;
    if missing.is_empty() {
        return Ok(());
    }
    // The error reaches invited clusters and the logs of CI jobs, so it must not quote the value of a variable.
    let written = run_collector_checks(template.clone()).await?.required;
    for component in missing.iter_mut().filter(|missing| written.iter().all(|written| written.name != missing.r#type)) {
        redact::REPLACEMENT.clone_into(&mut component.r#type);
    }
    Err(ChangeError::ComponentsMissing { group: Arc::clone(&group.name), version: group_version(version), missing })
}
