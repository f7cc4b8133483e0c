//! Passes an agent's report to the disk, to history, and to the queue for the Raft log.

use ampora_collector::synopsis;
use ampora_fleet::records::{AgentUpdate, HostReaders};
use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_proto::session::Report;
use ampora_proto::wire;

use super::Reports;
use super::convert::{self, LargeParts};
use super::{body_nodes, components, recorder};
use crate::sessions::agent::Agent;
use crate::sessions::source::MessageSource;

/// Builds the report that is committed with this node's claim of an agent, so that a new agent and its data are added
/// to the fleet in one step.
///
/// Returns `None` if the message has no description, or if the fleet already has a description of the agent. Otherwise,
/// leaves the converted parts of the message in `parts`.
pub(crate) fn first_report(
    reports: &Reports,
    source: &MessageSource,
    agent: &Agent,
    message: &wire::AgentToServer,
    parts: &mut Option<Box<LargeParts>>,
) -> Option<Box<AgentUpdate>> {
    message.agent_description.as_ref()?;
    let uid = agent.uid;
    let view = reports.node.consensus.view();
    if view.fleet.agent(uid).is_some() {
        return None;
    }
    let report = Report {
        capabilities: Some(message.capabilities).filter(|bits| *bits != 0),
        remote_config_status: message.remote_config_status.clone(),
        package_statuses: message.package_statuses.clone(),
        custom_capabilities: message.custom_capabilities.clone(),
        available_components: message.available_components.clone(),
        ..Report::default()
    };
    let mut reporter = reports.body_reporter(uid, source);
    let wall_time = reports.node.clock.wall_time();
    // The fleet may lack the agent for many messages, because it is full or has no quorum. These must be rate limited.
    let has_room = view.fleet.agent_records_len() < reports.node.agents_max as usize;
    reporter.is_new_agent = has_room && agent.with(|state| state.session.last_sequence().is_none());
    let parts = parts.insert(LargeParts::of_message(uid, message));
    parts.compact(&reports.bodies, &reporter.quota_key);
    let mut update = convert::to_update(&reporter, &report, parts, &reports.bodies, wall_time);
    components::share(reports, source, uid, &mut update);
    Some(Box::new(update))
}

/// Stores the bodies of a report, and queues it for history and for the log. `parts` are converted now if necessary.
pub(crate) fn record_report(
    reports: &Reports,
    source: &MessageSource,
    agent: &Agent,
    report: &Report,
    parts: Option<Box<LargeParts>>,
) {
    let mut parts = parts.map_or_else(|| LargeParts::of_report(agent.uid, report), |parts| *parts);
    let reporter = reports.body_reporter(agent.uid, source);
    let wall_time = reports.node.clock.wall_time();
    parts.compact(&reports.bodies, &reporter.quota_key);
    let mut update = convert::to_update(&reporter, report, &mut parts, &reports.bodies, wall_time);
    components::share(reports, source, agent.uid, &mut update);
    update.moves_body_node = body_nodes::completes_move(reports, agent.uid, &update);
    update.host_readers = note_host_readers(reports, agent, report);
    recorder::record_report(reports, agent, &reporter.quota_key, report, &update, &parts);
    let consensus = &reports.node.consensus;
    let now = reports.node.clock.boot_time();
    reports.batches.report(agent.uid, reporter.quota_key, update, consensus, now);
}

/// Returns the readers of the host if the report shows them, and keeps them for the next offer.
fn note_host_readers(reports: &Reports, agent: &Agent, report: &Report) -> Option<HostReaders> {
    let effective = report.effective_config.as_ref()?;
    if agent.with(|state| state.session.capabilities()) & REPORTS_OWN_METRICS == 0 {
        return None;
    }
    let view = reports.node.consensus.view();
    let offered = view.fleet.agent_record(agent.uid).and_then(|record| record.rollout_history.telemetry.as_ref());
    let readers = synopsis::reported_readers(effective, offered.map(|offer| &*offer.url))?;
    agent.with(|state| state.host_readers = Some(readers));
    Some(readers)
}
