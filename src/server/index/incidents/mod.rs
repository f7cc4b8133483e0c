//! Finds the problems that need a person, and raises one alert for each cause. All incidents and their notifications
//! come from these alerts.
//!
//! Each node evaluates the alert rules on its index, the cluster's data flow and its [`SilenceWatches`], which gives
//! [`Alerts`]. One node lets a [`Recorder`] compare them with the incidents in the fleet. See
//! `docs/adr/2026-12-29-incidents.md`.

mod agent_rules;
mod cluster;
mod data_loss;
mod exits;
mod last_revision;
mod lost_agents;
mod recorder;
mod reverts;
mod rollouts;
mod silence;
mod sources;
mod survey;
mod watches;
mod wording;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::{Alert, Incident};
use ampora_time::{FleetTime, WallTime};

pub use self::recorder::Recorder;
use self::survey::AgentSurvey;
pub use self::watches::SilenceWatches;
use crate::flow::{ClusterFlow, Figures};
use crate::index::AgentIndex;
use crate::state::StateContext;

/// All alerts at one moment, as one node sees them.
#[derive(Clone, Debug, Default)]
pub struct Alerts {
    /// The alerts. No two have the same team and first cause.
    pub all: Vec<ActiveAlert>,
    /// Whether the figures of some node are missing, so that the absence of an alert proves nothing.
    pub is_partial: bool,
}

/// An alert that is pending or firing.
#[derive(Clone, Debug)]
pub struct ActiveAlert {
    pub alert: Alert,
    /// Whether it has lasted long enough to open an incident. A single failed export never does.
    pub is_firing: bool,
}

impl ActiveAlert {
    fn firing(alert: Alert) -> Self {
        Self { alert, is_firing: true }
    }
}

/// The inputs of the alert rules.
struct AlertContext<'a> {
    index: &'a AgentIndex,
    cluster_flow: &'a ClusterFlow,
    /// The figures of `cluster_flow`, without those of a group whose name another team has taken since.
    figures: Figures,
    survey: &'a AgentSurvey<'a>,
    watches: &'a SilenceWatches,
    now: WallTime,
    fleet_time: FleetTime,
    /// How long most alerts are pending: as long as an agent must be unhealthy before it counts toward a gate.
    pending_ms: u64,
}

impl AlertContext<'_> {
    /// Returns an alert that fires once it has lasted for `pending_ms`.
    fn firing_after(&self, alert: Alert, pending_ms: u64) -> ActiveAlert {
        // A start in the future comes from a clock that was set back since, and must not hide the alert until then.
        ActiveAlert { is_firing: self.now.abs_diff(alert.since) >= pending_ms, alert }
    }

    /// Converts a past fleet time to wall time.
    fn wall_time_of(&self, at: FleetTime) -> WallTime {
        self.now - self.fleet_time.ms_since(at)
    }
}

impl Alerts {
    /// Evaluates all rules, and updates the silence detection in `watches`. The index must have the agents of all
    /// teams. Takes time in proportion to the groups, and to the agents that have a problem.
    pub fn find(
        index: &AgentIndex,
        cluster_flow: &ClusterFlow,
        watches: &mut SilenceWatches,
        state: StateContext,
    ) -> Self {
        let survey = AgentSurvey::of(index, state);
        watches.observe(&index.fleet, cluster_flow, &survey, state.wall_time);
        let context = AlertContext {
            index,
            cluster_flow,
            figures: cluster_flow.figures.within(&index.fleet),
            survey: &survey,
            watches,
            now: state.wall_time,
            fleet_time: state.fleet_time,
            pending_ms: index.fleet.rollout_rules().unhealthy_limit_ms(),
        };
        let mut all = cluster::nodes_down(&context, state.fleet_time);
        all.extend(about_revisions(&context));
        all.extend(data_loss::alerts(&context));
        all.extend(silence::alerts(&context));
        all.extend(lost_agents::alerts(&context));
        all.extend(agent_rules::alerts(&context));
        all.extend(cluster::refusals(&context));
        all.extend(sources::alerts(&context));
        Self { all, is_partial: !cluster_flow.missing.is_empty() }
    }

    /// Returns the present alert of an open incident.
    pub fn of(&self, incident: &Incident) -> Option<&Alert> {
        let recorded = &incident.alert;
        let related = || self.all.iter().map(|active| &active.alert).filter(|alert| alert.shares_cause_with(recorded));
        related().find(|alert| alert.causes.first() == recorded.causes.first()).or_else(|| related().next())
    }
}

/// Returns the alerts whose cause is a revision. Each team gets only the first for each revision, because a stopped rollout
/// includes its reverts, and those include the exits of its collectors.
fn about_revisions(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let mut alerts = rollouts::alerts(context);
    alerts.extend(reverts::alerts(context));
    alerts.extend(exits::alerts(context));
    let mut seen = BTreeSet::new();
    alerts.retain(|active| seen.insert((active.alert.team.clone(), active.alert.causes.first().cloned())));
    alerts
}

/// Returns the names for [`Alert::groups`]: sorted, and without duplicates.
fn sorted_groups<'a>(groups: impl IntoIterator<Item = &'a Arc<str>>) -> Vec<Arc<str>> {
    let sorted: BTreeSet<_> = groups.into_iter().cloned().collect();
    sorted.into_iter().collect()
}

/// Converts a number of agents for [`Alert::agents`].
fn agent_count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
