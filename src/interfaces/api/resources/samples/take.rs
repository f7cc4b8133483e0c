//! `POST /groups/{name}/samples`: chooses the taps of a new sample, and opens them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::samples::{self as rest, NewSample, TakeSampleQuery};
use ampora_api_types::sentences::{agents, enumerated};
use ampora_base::tasks::heavy;
use ampora_changes::replays::ReplayLayers;
use ampora_changes::taps::TapSearch;
use ampora_collector::generated::tapped_signals;
use ampora_fleet::proposal::TakeSample;
use ampora_fleet::records::{Group, Tap, TapShape};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{SAMPLE_RECORDS_MAX, SAMPLE_SECONDS_MAX, TAPS_MAX};
use ampora_flow::Signal;
use ampora_ids::InstanceUid;
use ampora_text::pluralize;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use sha2::{Digest, Sha256};

use super::{body, describe_one, no_taps};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;

const RECORDS_DEFAULT: u32 = 2000;
const SECONDS_DEFAULT: u32 = 60;

pub(super) async fn take(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<TakeSampleQuery>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Sample>), Problem> {
    let request: NewSample = write.json()?;
    let wanted_records = request.records.unwrap_or(RECORDS_DEFAULT);
    let seconds = request.seconds.unwrap_or(SECONDS_DEFAULT);
    let limits = [("/records", wanted_records, SAMPLE_RECORDS_MAX), ("/seconds", seconds, SAMPLE_SECONDS_MAX)];
    if let Some((pointer, _, max)) = limits.into_iter().find(|(_, value, max)| !(1..=*max).contains(value)) {
        return Err(Problem::at(Code::ValidationFailed, pointer, format!("{} must be from 1 to {max}", &pointer[1..])));
    } else if request.agents.len() > TAPS_MAX {
        return Err(Problem::at(Code::ValidationFailed, "/agents", format!("a sample has at most {TAPS_MAX} agents")));
    }
    // A repeated request has the same key, and so finds the sample of its first attempt.
    let key = write.origin.idempotency.as_ref().map_or("", |idempotency| &idempotency.key);
    let id: Arc<str> = hex::encode(&Sha256::digest(key)[..4]).into();
    let is_dry_run = query.dry_run == Some(true);
    api.backend.read_barrier().await?;
    let view = api.backend.view();
    if !is_dry_run && write.earlier_outcome(&view.fleet)?.is_some_and(|outcome| outcome.check().is_ok()) {
        return Ok((StatusCode::CREATED, Json(describe_one(&api, &id).await?)));
    }
    let group = find_group(&view.fleet, &name)?;
    if !group.samples {
        return Err(Problem::new(Code::SampleUnavailable, no_taps(&view.fleet, group)));
    }
    let named = request.signal.and_then(|signal| Signal::named(signal.as_str()));
    let signal = choose_signal(&api, &view.fleet, group, named).await?;
    let taps = choose_taps(&api, &view.fleet, group, signal, &request.agents).await?;
    let group = Arc::clone(&group.name);
    let node = api.backend.status().node;
    let cost = describe_cost(&taps);
    let proposal = TakeSample { id: Arc::clone(&id), group, signal, taps, node, wanted_records, seconds };
    if is_dry_run {
        let (after, _) = api.change_context(write.step_origin()).apply_to_copy(&view, &proposal.into())?;
        let sample = after.fleet.sample(&id).ok_or_else(|| Problem::new(Code::Internal, "the sample was not taken"))?;
        let shown = body(&api, &after.fleet, sample, Some(BTreeMap::new()));
        return Ok((StatusCode::OK, Json(rest::Sample { id: Arc::default(), ..shown })));
    } else if !request.allow_restarts
        && let Some(cost) = cost
    {
        return Err(Problem::at(Code::RestartsNeeded, "/allow_restarts", cost));
    }
    write.propose(&api, proposal).await?;
    Ok((StatusCode::CREATED, Json(describe_one(&api, &id).await?)))
}

/// Describes the restarts and the CPU time that the temporary taps among `taps` cost; `None` if there are none.
pub(super) fn describe_cost(taps: &[Tap]) -> Option<String> {
    let count = taps.iter().filter(|tap| tap.shape != TapShape::Standing).count();
    let get = pluralize(count, "gets", "get");
    let their = pluralize(count, "its collector restarts", "their collectors restart");
    (count > 0).then(|| {
        format!(
            "{} {get} a temporary tap: {their} now and at the end, which closes the ports for about a second, and may \
             need half as much CPU time again meanwhile",
            agents(count),
        )
    })
}

async fn choose_signal(api: &Api, fleet: &Fleet, group: &Group, named: Option<Signal>) -> Result<Signal, Problem> {
    let taps = fleet.group_taps(&group.name).map_or(&[][..], |row| &row.taps);
    let mut known = std::collections::BTreeSet::new();
    if group.assigned.is_some() {
        let files = ReplayLayers::of((api, &BTreeMap::new()), fleet, (group, None), taps).await?.merge().await?;
        let reading = heavy(move || tapped_signals(&files));
        known = reading.await.map_err(|_| Problem::new(Code::Internal, "the files could not be read"))?;
    }
    // A part with a selector applies only to some agents, and may add a pipeline that `known` lacks.
    let has_selectors = group.specs().flat_map(|spec| spec.parts()).any(|part| part.selector.is_some());
    let chosen = if named.is_some() {
        named.filter(|signal| has_selectors || known.contains(signal))
    } else {
        known.last().copied()
    };
    chosen.ok_or_else(|| {
        let detail = match Vec::from_iter(known).as_slice() {
            [] => format!("the files of {} spell out no pipeline that Ampora could tap", group.name),
            signals => format!("{} has pipelines only for {}", group.name, enumerated(signals)),
        };
        Problem::new(Code::SampleUnavailable, detail)
    })
}

async fn choose_taps(
    api: &Api,
    fleet: &Fleet,
    group: &Group,
    signal: Signal,
    named: &[InstanceUid],
) -> Result<Vec<Tap>, Problem> {
    let stuck = Arc::clone(&api.backend.flow().statuses.stuck);
    let search = TapSearch { bodies: api, fleet, group, stuck: &stuck };
    let is_wanted = |uid| named.is_empty() || named.contains(&uid);
    let mut taps = search.standing(api.backend.now().fleet_time).await.taps;
    taps.retain(|tap| is_wanted(tap.agent) && fleet.agent(tap.agent).is_some_and(|agent| fleet.session_valid(agent)));
    let lacks_tap = |uid: &InstanceUid| taps.iter().all(|tap| tap.agent != *uid);
    let lacking =
        if taps.is_empty() && named.is_empty() { TAPS_MAX } else { named.iter().filter(|uid| lacks_tap(uid)).count() };
    let temporary = search.find(Some(signal), lacking, |uid| is_wanted(uid) && lacks_tap(&uid)).await;
    taps.extend(temporary);
    let needs = "is connected and healthy, runs its revision, and reports the components `batch` and `otlp_http`";
    match named.iter().find(|uid| taps.iter().all(|tap| tap.agent != **uid)) {
        Some(uid) => {
            Err(Problem::new(Code::SampleUnavailable, format!("{uid} is no member of {} that {needs}", group.name)))
        }
        None if taps.is_empty() => Err(Problem::new(
            Code::SampleUnavailable,
            format!("no member of {} {needs}; if they are restarting, try again", group.name),
        )),
        None => Ok(taps),
    }
}
