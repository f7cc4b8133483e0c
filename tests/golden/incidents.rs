//! Golden samples of alerts and incidents.

use ampora_fleet::proposal::{IncidentStep, NoteIncidents, Proposal};
use ampora_fleet::records::{
    Alert, AlertCode, Cause, Incident, IncidentEvent, LateGroup, Subject, Transition, WatchedSource,
};
use ampora_fleet::rows::Row;
use ampora_flow::Signal;
use ampora_ids::{NodeId, RevisionSpecId};
use ampora_time::{FleetTime, WallTime};

use super::rows::rollouts::ROLLOUT;

const CODES: [AlertCode; 22] = [
    AlertCode::NoQuorum,
    AlertCode::NodeDown,
    AlertCode::MonitoringGap,
    AlertCode::AgentsRefused,
    AlertCode::Drift,
    AlertCode::RevisionBlocked,
    AlertCode::TeamsLeftOut,
    AlertCode::RolloutPaused,
    AlertCode::DataLoss,
    AlertCode::Silence,
    AlertCode::AgentsLost,
    AlertCode::AgentsStale,
    AlertCode::Stranded,
    AlertCode::ExpiredPartRunning,
    AlertCode::ConfigFailed,
    AlertCode::Unhealthy,
    AlertCode::Diverged,
    AlertCode::RemoteConfigUnsupported,
    AlertCode::Held,
    AlertCode::CannotRender,
    AlertCode::AgentsReverted,
    AlertCode::CollectorExits,
];

/// Returns every kind of cause. Together they have every source and every code.
fn causes() -> Vec<Cause> {
    let mut causes = vec![
        Cause::Node(NodeId(300)),
        Cause::Refusal("clone".into()),
        Cause::Drift("git".into()),
        Cause::RevisionSpec { group: "edge".into(), spec: RevisionSpecId([4; 16]) },
        Cause::LossTo("logs.example:443".into()),
        Cause::LossWithin(Some("edge".into())),
        Cause::AgentsLost(Some("edge".into())),
        Cause::Silence("edge".into()),
    ];
    let sources = [
        WatchedSource::Agents,
        WatchedSource::OwnMetrics,
        WatchedSource::Signal(Signal::Metrics),
        WatchedSource::Receiver(Signal::Logs, "otlp".into()),
    ];
    causes.extend(sources.map(|source| Cause::SilentSource { group: "edge".into(), source }));
    causes.extend(CODES.map(|code| Cause::Agents { code, error_pattern: Some("no".into()) }));
    causes
}

fn alert() -> Alert {
    Alert {
        code: AlertCode::DataLoss,
        is_error: true,
        team: Some("pay".into()),
        is_for_all_teams: true,
        causes: vec![Cause::LossTo("logs.example:443".into())],
        groups: vec!["core".into(), "edge".into()],
        title: "title".into(),
        detail: "detail".into(),
        message: Some("message".into()),
        figure: "figure".into(),
        baseline: "baseline".into(),
        agents: 3,
        filter: Some("flow=losing".into()),
        rollout: Some(ROLLOUT),
        signals: [Signal::Logs].into(),
        destination: Some("logs.example:443".into()),
        since: WallTime::from_ms(5),
    }
}

fn incident() -> Incident {
    let event = |transition, ms| IncidentEvent { transition, at: WallTime::from_ms(ms), alert: alert() }.into();
    Incident {
        id: 268,
        alert: alert(),
        until: Some(WallTime::from_ms(6)),
        changed_at: FleetTime::from_ms(7),
        earlier_groups: vec!["old".into()],
        relapses: 2,
        opened_as: AlertCode::RolloutPaused,
        events: vec![event(Transition::Opened, 8), event(Transition::Closed, 9)],
        late_groups: [].into(),
    }
}

pub(super) fn proposal() -> Proposal {
    let steps = vec![
        IncidentStep::Open(Box::new(Alert { causes: causes(), ..alert() })),
        IncidentStep::Continue(1, Box::new(alert())),
        IncidentStep::Close(2, WallTime::from_ms(6)),
    ];
    NoteIncidents { steps }.into()
}

pub(super) fn row() -> Row {
    let late = LateGroup { opening: 0, spread_at: Some(WallTime::from_ms(9)) };
    Row::Incident(Incident { late_groups: [("lab".into(), late)].into(), ..incident() }.into())
}

pub(super) fn subject() -> Subject {
    Subject::Incident(Incident { events: Vec::new(), ..incident() }.into())
}
