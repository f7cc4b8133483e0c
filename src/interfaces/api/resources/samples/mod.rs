//! `/samples`: real records from taps. Viewers see counts. Only operators of the group's team read records, and each
//! such read is audited first. No route is open to other regions.
//!
//! A *tap* is a set of components that is added to an agent's files, so that the agent sends some of its records to
//! Ampora. A *standing* tap stays installed and sends little. A *temporary* tap is installed for one sample.

mod records;
mod replays;
mod take;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::replays::{LIST_SAVINGS, REPLAY_SAMPLE};
use ampora_api_types::samples::{
    self as rest, DELETE_SAMPLE, EXPORT_SAMPLE, GroupSamples, LIST_RECORDS, LIST_SAMPLES, SHOW_GROUP_SAMPLES,
    SHOW_SAMPLE, SampleList, SamplePoint, SampleState, SensitiveCount, TAKE_SAMPLE, TappedAgent,
};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{SampleUse, UseSample};
use ampora_fleet::records::{AgentRecord, Group, Sample, Tap, TapShape};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SAMPLE_LIFETIME_MS;
use ampora_flow::TapPoint;
use ampora_index::flow::PointFigures;
use ampora_samples::signal_name;
use ampora_text::truncate_bytes;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "samples",
    text: "Real records from the taps of a group, and replays of them. One node keeps a sample in its memory for an hour.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::NAME, PathParameter::opaque("samples/{id}", "The ID of a sample.", "3f9a02c1")],
};

fn routes() -> Vec<Route> {
    let reading = |route: Route| route.with_proposal_errors().errors(&[Code::SampleLost, Code::SampleNotFound]);
    let replaying =
        |route| reading(route).errors(&[Code::ReplayFailed, Code::ReplayUnavailable, Code::ValidationFailed]);
    let with_files = |route: Route| route.errors(&[Code::ConfigurationNotFound, Code::VersionNotFound]);
    vec![
        Route::new(LIST_SAMPLES, VIEWER, list).returns(200, "The samples"),
        Route::new(SHOW_GROUP_SAMPLES, VIEWER, of_group)
            .returns(200, "The taps and samples")
            .errors(&[Code::GroupNotFound]),
        Route::write(TAKE_SAMPLE, OPERATOR, take::take)
            .description(
                "The answer comes at once. The sample is `open` until it has its records, or its time is over.",
            )
            .example(json!({"signal": "logs"}))
            .returns(200, "The sample that a dry run would take")
            .returns(201, "The new sample")
            .errors(&[Code::GroupNotFound, Code::RestartsNeeded, Code::SampleNotFound, Code::SampleUnavailable]),
        Route::new(SHOW_SAMPLE, VIEWER, show).returns(200, "The sample").errors(&[Code::SampleNotFound]),
        Route::write(DELETE_SAMPLE, OPERATOR, delete)
            .returns(204, "The resource was deleted")
            .errors(&[Code::SampleNotFound]),
        reading(Route::new(LIST_RECORDS, OPERATOR, records::list)).returns(200, "The records"),
        with_files(reading(Route::write(EXPORT_SAMPLE, OPERATOR, records::export)))
            .example(json!({}))
            .returns(200, "The file"),
        with_files(replaying(Route::write(REPLAY_SAMPLE, OPERATOR, replays::replay)))
            .description("Processors can undo the masking, so a replay gives its caller the records as they are.")
            .example(json!({"config": {"name": "edge"}, "focus": {"outcomes": ["dropped"]}}))
            .returns(200, "The replay"),
        replaying(Route::new(LIST_SAVINGS, OPERATOR, replays::savings)).returns(200, "The savings"),
    ]
}

async fn list(State(api): State<Api>, QueryParams(NoQuery {}): QueryParams<NoQuery>) -> Json<SampleList> {
    let fleet = api.backend.view().fleet;
    Json(SampleList { items: describe(&api, &fleet, fleet.samples().cloned().collect()).await })
}

async fn of_group(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<GroupSamples>, Problem> {
    let fleet = api.backend.view().fleet;
    let group = find_group(&fleet, &name)?;
    let taps = tapped_agents(&fleet, fleet.group_taps(&name).map_or(&[], |row| &row.taps));
    let samples = fleet.samples().filter(|sample| sample.group == group.name).cloned().collect();
    Ok(Json(GroupSamples {
        no_taps: taps.is_empty().then(|| no_taps(&fleet, group)),
        taps,
        no_replay: api.settings.collectors.choose(None).await.err().map(|error| error.to_string()),
        items: describe(&api, &fleet, samples).await,
    }))
}

/// Says why a group has no standing tap.
fn no_taps(fleet: &Fleet, group: &Group) -> String {
    let name = &group.name;
    match fleet.group_taps(name).and_then(|row| row.failure.as_ref()) {
        _ if !group.samples => {
            format!("samples are off in {name}: an administrator runs `ampora groups put {name} --observe samples`")
        }
        Some((_, error)) => {
            format!("a tap has failed on an agent of {name}, and was removed: {}", ampora_redact::text(error))
        }
        None => {
            format!("no working agent of {name} reports a `failover` connector with which standing taps are tested")
        }
    }
}

async fn show(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<rest::Sample>, Problem> {
    Ok(Json(describe_one(&api, &id).await?))
}

async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, UseSample { id: id.into(), purpose: SampleUse::Delete }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns a sample, which may have been taken through another node a moment ago.
async fn find(api: &Api, id: &str) -> Result<Arc<Sample>, Problem> {
    let known = || api.backend.view().fleet.sample(id).cloned();
    if known().is_none() {
        // Without a quorum, there is no newer state to wait for.
        let _ = api.backend.read_barrier().await;
    }
    Ok(known().ok_or_else(|| Rejection::UnknownSample(truncate_bytes(id, 64).into()))?)
}

async fn describe_one(api: &Api, id: &str) -> Result<rest::Sample, Problem> {
    let sample = find(api, id).await?;
    let fleet = api.backend.view().fleet;
    Ok(describe(api, &fleet, vec![sample]).await.pop().ok_or_else(|| Rejection::UnknownSample(id.into()))?)
}

/// Describes samples, newest first, with the figures from their nodes.
async fn describe(api: &Api, fleet: &Fleet, mut samples: Vec<Arc<Sample>>) -> Vec<rest::Sample> {
    samples.sort_by_key(|sample| Reverse(sample.opened_at));
    let mut figures = api.sample_figures(samples.iter().map(|sample| sample.node).collect()).await;
    samples.iter().map(|sample| body(api, fleet, sample, figures.remove(&sample.id))).collect()
}

/// `figures` is `None` if the node of the sample does not have it.
fn body(api: &Api, fleet: &Fleet, sample: &Sample, figures: Option<BTreeMap<TapPoint, PointFigures>>) -> rest::Sample {
    let is_open = sample.takes_records(api.backend.now().fleet_time);
    let state = figures.as_ref().map(|_| if is_open { SampleState::Open } else { SampleState::Closed });
    let names = |names: &[Arc<str>]| names.iter().map(ampora_redact::arc_str).collect();
    let point = |(point, PointFigures { records, bytes, sensitive }): (TapPoint, _)| SamplePoint {
        exit: point.is_exit(),
        components: names(&point.components),
        destinations: names(&point.destinations),
        records,
        bytes,
        sensitive: BTreeMap::into_iter(sensitive).map(|(kind, records)| SensitiveCount { kind, records }).collect(),
    };
    let mut points: Vec<_> = figures.into_iter().flatten().map(point).collect();
    points.sort_by_key(|point| point.exit);
    let entrances = || points.iter().filter(|point| !point.exit);
    rest::Sample {
        id: Arc::clone(&sample.id),
        group: Arc::clone(&sample.group),
        team: sample.team.clone(),
        signal: signal_name(sample.signal).into(),
        state: state.unwrap_or(SampleState::Lost),
        agents: tapped_agents(fleet, &sample.taps),
        records: entrances().map(|point| point.records).sum(),
        bytes: entrances().map(|point| point.bytes).sum(),
        wanted: sample.wanted_records,
        taken_at: rfc3339(sample.taken_at),
        taken_by: Arc::clone(&sample.taken_by),
        closes_at: rfc3339(sample.taken_at + u64::from(sample.seconds) * 1000),
        expires_at: rfc3339(sample.taken_at + SAMPLE_LIFETIME_MS),
        cost: take::describe_cost(&sample.taps),
        points,
    }
}

fn tapped_agents(fleet: &Fleet, taps: &[Tap]) -> Vec<TappedAgent> {
    let describe = |tap: &Tap| {
        let agent = fleet.agent(tap.agent);
        let is_running = |agent: &AgentRecord| fleet.desired(agent).version.is_some_and(|spec| agent.runs(&spec));
        TappedAgent {
            instance_uid: tap.agent,
            name: agent.map_or_else(
                || tap.agent.to_string().into(),
                |record| ampora_redact::text(record.description.name()).into(),
            ),
            temporary: tap.shape != TapShape::Standing,
            installed: agent.is_some_and(|agent| agent.tap() == Some(*tap) && is_running(agent)),
        }
    };
    taps.iter().map(describe).collect()
}
