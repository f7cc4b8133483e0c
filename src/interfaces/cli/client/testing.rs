//! Renders responses for snapshot tests.

use std::collections::BTreeMap;

use ampora_api_types::agents::{Agent, AgentConfig, AgentState, ConfigCondition, ConfigState, ConfigStatus};
use ampora_api_types::packages::{AgentCollector, CollectorState};
use ampora_time::WallTime;
use uuid::Uuid;

use super::output::Renderers;
use super::text::RenderOptions;

/// A time one minute before the one at which [`rendered`] computes ages.
pub(super) const A_MINUTE_AGO: &str = "1970-01-01T00:00:00.000Z";

/// Returns what a command prints for a response: its table, its wide table if that differs, and its names.
pub(super) fn rendered<T>(renderers: Renderers<T>, response: &T) -> String {
    let [narrow, wide] = [false, true]
        .map(|is_wide| (renderers.text)(response, &RenderOptions { is_wide, now: WallTime::from_ms(60_000) }));
    let wide = if wide == narrow { String::new() } else { format!("--- wide\n{wide}") };
    format!("{narrow}{wide}--- name\n{}", (renderers.names)(response).join("\n"))
}

/// Returns a stale agent that has reported nothing but its name.
pub(super) fn agent(uid: u128, name: &str) -> Agent {
    Agent {
        instance_uid: Uuid::from_u128(uid),
        collector: AgentCollector {
            desired: None,
            running: "".into(),
            state: CollectorState::Unmanaged,
            percent: None,
            error: None,
            message: "".into(),
            remedy: String::new(),
        },
        name: name.into(),
        agent_type: "".into(),
        agent_version: "".into(),
        state: AgentState::Stale.into(),
        left: false,
        transport: None,
        owner_node: None,
        fence: None,
        labels: BTreeMap::new(),
        reported_labels: BTreeMap::new(),
        labels_truncated: false,
        labels_cut: Vec::new(),
        server_labels: BTreeMap::new(),
        credential: None,
        token_labels: BTreeMap::new(),
        capabilities: Vec::new(),
        custom_capabilities: Vec::new(),
        custom_capabilities_truncated: false,
        health: None,
        config: AgentConfig {
            state: ConfigState::Unmanaged,
            revision_number: None,
            revision_summary: None,
            desired_hash: None,
            desired: None,
            withheld: None,
            reported_hash: None,
            reported_status: ConfigStatus::Unset.into(),
            error: "".into(),
            error_code: None,
            effective_hash: None,
            outdated: false,
            reason: ConfigCondition::Unmanaged.into(),
            hint: "".into(),
        },
        packages: None,
        group: None,
        first_seen: A_MINUTE_AGO.to_owned(),
        last_seen: A_MINUTE_AGO.to_owned(),
        last_seen_exact: false,
        last_change: A_MINUTE_AGO.to_owned(),
        dry_run: None,
        error_filter: None,
        effect: None,
        region: None,
        incomplete: None,
    }
}
