//! `GET /incidents`: lists the recorded incidents. Open incidents show the figures that this node sees now.

#[cfg(test)]
mod revision_tests;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::incidents::{
    self as rest, IncidentCode, IncidentKind, IncidentList, IncidentQuery, IncidentSeverity, LIST_INCIDENTS,
};
use ampora_base::observability::names;
use ampora_fleet::records::{Alert, AlertCode, Incident};
use ampora_fleet::state::Fleet;
use ampora_index::incidents::Alerts;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::backend::RaftStatus;
use crate::http::extract::{QueryParams, invalid_parameter};
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};
use crate::resources::flow::values::signal_name;
use crate::resources::groups::require_known_group;

pub(super) const RESOURCE: Resource = Resource {
    tag: "incidents",
    text: "Whatever needs a person.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_INCIDENTS, VIEWER, list)
            .description(
                "An incident opens once its cause has lasted, and keeps its id if the cause returns within half an \
                 hour.",
            )
            .returns(200, "A page of results")
            .errors(&[Code::GroupNotFound]),
    ]
}

/// An incident as it is shown.
#[derive(Clone)]
pub(crate) struct IncidentView {
    /// `None` if only this node knows the incident.
    pub(crate) id: Option<u64>,
    pub(crate) alert: Alert,
    pub(crate) until: Option<WallTime>,
}

impl IncidentView {
    /// Shows a recorded incident, with its present alert if it is open.
    fn of(incident: &Incident, alerts: &Alerts) -> Self {
        let present = if incident.until.is_none() { alerts.of(incident) } else { None };
        let alert = Alert { since: incident.alert.since, ..present.unwrap_or(&incident.alert).clone() };
        Self { id: Some(incident.id), alert, until: incident.until }
    }

    fn severity(&self) -> IncidentSeverity {
        if self.alert.is_error { IncidentSeverity::Error } else { IncidentSeverity::Warning }
    }

    pub(crate) fn body(&self) -> rest::Incident {
        let alert = &self.alert;
        let kind = alert.code.kind().as_str();
        rest::Incident {
            id: self.id.map_or_else(|| format!("{kind}-{}", alert.since.as_ms()), |id| id.to_string()),
            kind: IncidentKind::from(kind),
            code: IncidentCode::from(alert.code.as_str()),
            severity: self.severity(),
            group: alert.only_group().cloned(),
            groups: alert.groups.clone(),
            text: format!("{}. {}", alert.title, alert.detail).trim_end().to_owned(),
            title: Arc::clone(&alert.title),
            detail: Arc::clone(&alert.detail),
            message: alert.message.clone(),
            figure: Arc::clone(&alert.figure),
            baseline: Arc::clone(&alert.baseline),
            agents: alert.agents,
            filter: alert.filter.clone(),
            rollout: alert.rollout.map(|id| id.to_string()),
            signals: alert.signals.iter().copied().map(signal_name).collect(),
            since: rfc3339(alert.since),
            until: self.until.map(rfc3339),
            region: None,
        }
    }
}

/// Returns the sort key of an incident: open errors first, then other open incidents, then closed ones. Within each
/// class, the newest comes first.
fn rank(Incident { id, alert, until, .. }: &Incident) -> [u8; 9] {
    rank_of(if until.is_some() { 2 } else { u8::from(!alert.is_error) }, u64::MAX - id)
}

fn rank_of(class: u8, place: u64) -> [u8; 9] {
    let mut rank = [class; 9];
    rank[1..].copy_from_slice(&place.to_be_bytes());
    rank
}

/// Returns the one incident that the Raft log cannot record: the lack of a quorum.
fn no_quorum(api: &Api, status: &RaftStatus) -> Option<IncidentView> {
    if status.quorum {
        return None;
    }
    let alert = Alert {
        is_error: true,
        title: "This node reaches no quorum, and accepts no changes".into(),
        detail: "Agents keep what they run, and other incidents are not up to date.".into(),
        since: api.backend.now().wall_time - status.leader_contact_ms.unwrap_or(0),
        ..Alert::new(AlertCode::NoQuorum)
    };
    Some(IncidentView { id: None, alert, until: None })
}

/// Returns the first `limit` open incidents.
pub(crate) fn open(api: &Api, fleet: &Fleet, status: &RaftStatus, limit: usize) -> Vec<IncidentView> {
    let alerts = api.backend.alerts();
    let mut recorded = Vec::from_iter(fleet.open_incidents());
    recorded.sort_by_key(|incident| !incident.alert.is_error);
    let recorded = recorded.into_iter().map(|incident| IncidentView::of(incident, &alerts));
    no_quorum(api, status).into_iter().chain(recorded).take(limit).collect()
}

/// Sets the numbers of open incidents.
pub(crate) fn set_gauges(api: &Api) {
    let open = open(api, &api.backend.view().fleet, &api.backend.status(), usize::MAX);
    for kind in IncidentKind::ALL {
        for severity in IncidentSeverity::ALL {
            let of_kind = open.iter().filter(|incident| incident.alert.code.kind().as_str() == kind.as_str());
            let count = of_kind.filter(|incident| incident.severity() == *severity).count();
            metrics::gauge!(names::INCIDENTS, "kind" => kind.to_string(), "severity" => severity.to_string())
                .set(u32::try_from(count).unwrap_or(u32::MAX));
        }
    }
}

/// `GET /incidents`. The incidents that only this node knows are on the first page.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<IncidentQuery>,
) -> Result<Json<IncidentList>, Problem> {
    let wants_closed = match query.state.as_deref() {
        None | Some("open") => false,
        Some("all") => true,
        Some(_) => return Err(invalid_parameter("state", "must be open or all")),
    };
    let view = api.backend.view();
    let alerts = api.backend.alerts();
    let group = query.group.as_deref();
    group.map_or(Ok(()), |name| require_known_group(&view.fleet, name))?;
    let page =
        PageRequest::new(LIST_INCIDENTS.signature.path, query.limit.as_deref(), &[query.state.as_deref(), group])?;
    let after = query.r#continue.as_deref().map(|token| page.key_in(token)).transpose()?;
    let concerns = |alert: &Alert| group.is_none_or(|group| alert.affects(group));
    let local = no_quorum(&api, &api.backend.status()).filter(|incident| concerns(&incident.alert));
    // The lack of a quorum sorts before all recorded incidents, whose ranks count down from `u64::MAX`.
    let local = local.into_iter().map(|incident| (rank_of(0, 0), incident));
    let is_later = |rank: &[u8; 9]| after.as_deref().is_none_or(|after| rank[..] > *after);
    let wanted = view
        .fleet
        .incidents()
        .filter(|incident| (wants_closed || incident.until.is_none()) && concerns(&incident.alert));
    let mut ranked: Vec<_> = wanted.map(|incident| (rank(incident), incident)).collect();
    ranked.retain(|(rank, _)| is_later(rank));
    ranked.sort_unstable_by_key(|(rank, _)| *rank);
    let recorded = ranked.into_iter().map(|(rank, incident)| (rank, IncidentView::of(incident, &alerts)));
    let all = local.filter(|(rank, _)| is_later(rank)).chain(recorded);
    Ok(page.respond(view.applied_index, all, |(rank, _)| *rank, |(_, incident)| incident.body()))
}
