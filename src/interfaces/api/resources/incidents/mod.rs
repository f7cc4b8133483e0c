//! `GET /incidents`: the recorded incidents, the open ones with the figures that this node sees now.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::incidents::{self as rest, IncidentKind, IncidentList, IncidentQuery, LIST_INCIDENTS};
use ampora_api_types::summary::{ConcernCode, ConcernSeverity};
use ampora_base::observability::names;
use ampora_fleet::records::{Incident, Symptom};
use ampora_fleet::state::Fleet;
use ampora_index::incidents::Symptoms;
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
    team_routes: &[routes],
    routes: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_INCIDENTS, VIEWER, list)
            .description(
                "An incident opens once its cause has lasted, and keeps its id if the cause returns within half an \
                 hour. Until an upgrade from 0.3.0 is finalized, the list has the present causes, without lasting ids.",
            )
            .returns(200, "A page of results")
            .errors(&[Code::GroupNotFound]),
    ]
}

/// An incident as it is shown. The id is `None` if only this node knows it.
#[derive(Clone)]
pub(crate) struct Shown {
    pub(crate) id: Option<u64>,
    pub(crate) symptom: Symptom,
    pub(crate) until: Option<WallTime>,
}

impl Shown {
    /// Shows a recorded incident, with its present symptom if it is open.
    pub(crate) fn of(incident: &Incident, symptoms: &Symptoms) -> Self {
        let present = incident.until.is_none().then(|| symptoms.of(incident)).flatten();
        let symptom = Symptom { since: incident.symptom.since, ..present.unwrap_or(&incident.symptom).clone() };
        Self { id: Some(incident.id), symptom, until: incident.until }
    }

    pub(crate) fn body(&self) -> rest::Incident {
        let it = &self.symptom;
        rest::Incident {
            id: self.id.map_or_else(|| format!("{}-{}", it.code, it.since.as_ms()), |id| id.to_string()),
            kind: IncidentKind::from(&*it.kind),
            severity: if it.is_error { ConcernSeverity::Error } else { ConcernSeverity::Warning },
            group: it.only_group().cloned(),
            groups: it.groups.clone(),
            text: format!("{}. {}", it.title, it.detail).trim_end().to_owned(),
            title: Arc::clone(&it.title),
            detail: Arc::clone(&it.detail),
            figure: Arc::clone(&it.figure),
            baseline: Arc::clone(&it.baseline),
            agents: it.agents,
            filter: it.filter.clone(),
            rollout: it.rollout.map(|id| id.to_string()),
            signals: it.signals.iter().copied().map(signal_name).collect(),
            since: rfc3339(it.since),
            until: self.until.map(rfc3339),
        }
    }
}

/// The place of an incident in a list: open ones first, of those the errors, and then the newest.
fn rank(Incident { id, symptom, until, .. }: &Incident) -> [u8; 9] {
    rank_of(if until.is_some() { 2 } else { u8::from(!symptom.is_error) }, u64::MAX - id)
}

fn rank_of(class: u8, place: u64) -> [u8; 9] {
    let mut rank = [class; 9];
    rank[1..].copy_from_slice(&place.to_be_bytes());
    rank
}

/// Returns the incidents that the log does not have: the lack of a quorum, and all causes below feature level 2.
fn unrecorded(api: &Api, fleet: &Fleet, status: &RaftStatus, symptoms: &Symptoms) -> Vec<Shown> {
    let no_quorum = (!status.quorum).then(|| Symptom {
        kind: IncidentKind::NoQuorum.as_str().into(),
        code: ConcernCode::NoQuorum.as_str().into(),
        is_error: true,
        title: "The cluster has no quorum and accepts no changes".into(),
        detail: "Agents keep what they run, and other incidents are not up to date.".into(),
        since: api.backend.now().wall_time - status.leader_contact_ms.unwrap_or(0),
        ..Symptom::default()
    });
    let present = symptoms.all.iter().filter(|_| !fleet.has_level_2()).map(|it| it.symptom.clone());
    let mut all: Vec<_> =
        no_quorum.into_iter().chain(present).map(|symptom| Shown { id: None, symptom, until: None }).collect();
    all.sort_by_key(|it| !it.symptom.is_error);
    all
}

/// Returns the first `limit` open incidents.
pub(crate) fn open(api: &Api, fleet: &Fleet, status: &RaftStatus, limit: usize) -> Vec<Shown> {
    let (symptoms, mut recorded) = (api.backend.symptoms(), Vec::from_iter(fleet.open_incidents()));
    recorded.sort_by_key(|it| !it.symptom.is_error);
    let recorded = recorded.into_iter().map(|incident| Shown::of(incident, &symptoms));
    unrecorded(api, fleet, status, &symptoms).into_iter().chain(recorded).take(limit).collect()
}

/// Sets the numbers of open incidents.
pub(crate) fn set_gauges(api: &Api) {
    let open = open(api, &api.backend.view().fleet, &api.backend.status(), usize::MAX);
    for kind in IncidentKind::ALL {
        let count = open.iter().filter(|it| *it.symptom.kind == *kind.as_str()).count();
        metrics::gauge!(names::INCIDENTS, "kind" => kind.to_string()).set(u32::try_from(count).unwrap_or(u32::MAX));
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
    let (view, symptoms, group) = (api.backend.view(), api.backend.symptoms(), query.group.as_deref());
    group.map_or(Ok(()), |name| require_known_group(&view.fleet, name))?;
    let page =
        PageRequest::new(LIST_INCIDENTS.signature.path, query.limit.as_deref(), &[query.state.as_deref(), group])?;
    let after = query.r#continue.as_deref().map(|token| page.key_in(token)).transpose()?;
    let concerns = |symptom: &Symptom| group.is_none_or(|group| symptom.groups.iter().any(|it| **it == *group));
    let mut local = unrecorded(&api, &view.fleet, &api.backend.status(), &symptoms);
    local.retain(|it| concerns(&it.symptom));
    // They come before all recorded ones, whose ranks count down from the highest number.
    let local = (0_u64..).zip(local).map(|(place, it)| (rank_of(0, place), it));
    let is_later = |rank: &[u8; 9]| after.as_deref().is_none_or(|after| rank[..] > *after);
    let wanted = view.fleet.incidents().filter(|it| (wants_closed || it.until.is_none()) && concerns(&it.symptom));
    let mut ranked: Vec<_> = wanted.map(|it| (rank(it), it)).collect();
    ranked.retain(|(rank, _)| is_later(rank));
    ranked.sort_unstable_by_key(|(rank, _)| *rank);
    let recorded = ranked.into_iter().map(|(rank, incident)| (rank, Shown::of(incident, &symptoms)));
    let all = local.filter(|(rank, _)| is_later(rank)).chain(recorded);
    Ok(page.respond(view.applied_index, all, |(rank, _)| *rank, |(_, incident)| incident.body()))
}
