//! Builds the short form of an agent, for tables and events.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{AgentRow, DesiredVersion, RowConfig, RowHealth};
use ampora_fleet::records::{AgentRecord, ClassifiedError, RevisionSpecRef, Role};
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;

use crate::index::IndexedAgent;

/// Returns the name and number of a version, and the parts that an agent gets with it.
pub fn desired_version(agent: &AgentRecord, version: &RevisionSpecRef) -> DesiredVersion {
    let parts = agent.parts_of(version).map(|part| format!("{}@{}", part.configuration, part.version)).collect();
    DesiredVersion { name: Arc::clone(&version.configuration), version: version.version, parts }
}

/// Returns the version that an agent means when it reports this hash now. Versions with equal files share a hash, so
/// the desired one is preferred.
pub fn reported_version(fleet: &Fleet, agent: &AgentRecord, hash: &[u8]) -> Option<DesiredVersion> {
    let hash: [u8; 32] = hash.try_into().ok()?;
    let desired = fleet.desired(agent);
    let of_group = desired.group.iter().flat_map(|group| group.specs());
    let given = agent.rollout_history.spec.into_iter().chain(agent.attempt().map(|attempt| attempt.spec));
    let given = given.filter_map(|id| fleet.revision_spec(id)).map(|spec| &spec.reference);
    let spec = desired.version.iter().chain(of_group).chain(given).find(|spec| agent.hash_of(spec).0 == hash)?;
    Some(desired_version(agent, spec))
}

/// Returns the number of the revision that an agent should run.
pub fn revision_number(fleet: &Fleet, agent: &IndexedAgent) -> Option<u32> {
    let (group, spec) = agent.assignment.group.as_ref().zip(agent.assignment.desired.as_ref())?;
    Some(fleet.revision_of(group, spec.id)?.number)
}

/// Returns the row as a role may see it, without labels. `component` is the failing component.
pub fn agent_row(
    agent: &IndexedAgent,
    role: Role,
    component: Option<Arc<str>>,
    revision_number: Option<u32>,
) -> AgentRow {
    let description = &agent.visible_to(role).description;
    AgentRow {
        instance_uid: agent.uid(),
        name: description.name().into(),
        agent_type: description.agent_type().into(),
        agent_version: description.agent_version().into(),
        state: agent.state,
        left: agent.record.has_left(),
        flow: agent.flow.state(),
        health: agent.redacted().shown_health().map(|health| RowHealth {
            healthy: health.healthy,
            status: Arc::clone(&health.status),
            last_error: Arc::clone(&health.last_error),
            component,
        }),
        config: RowConfig {
            state: agent.config_state(),
            reason: agent.config,
            desired: agent.assignment.desired.as_ref().map(|spec| desired_version(&agent.record, spec)),
            revision_number,
            withheld: agent.assignment.withheld.as_ref().map(|spec| desired_version(&agent.record, spec)),
            error: agent.config_error().map(|error| Arc::clone(error.text)).unwrap_or_default(),
        },
        error_summary: agent.classified_error().and_then(ClassifiedError::crash_summary),
        collector: agent.assignment.collector.as_deref().cloned(),
        group: agent.assignment.group.clone(),
        labels: BTreeMap::new(),
        last_change: rfc3339(agent.record.last_change),
        last_seen: None,
        matches: None,
        region: None,
    }
}
