//! Reads the records of a sample, and exports them as a file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::samples::{MergedConfig, NewSampleExport, RecordList, RecordQuery, SampleExport};
use ampora_changes::replays::ReplayLayers;
use ampora_fleet::proposal::{NoteVersionRead, SampleUse, UseSample};
use ampora_fleet::records::{Role, Sample};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SAMPLE_RECORDS_MAX;
use ampora_flow::TapPoint;
use ampora_samples::{Batch, Disguise, Record, SampleOrigin};
use axum::Json;
use axum::extract::State;

use super::find;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};

const LIMIT_DEFAULT: usize = 200;

/// The most configurations in an export: the two sides of a replay.
const CONFIGS_MAX: usize = 2;

pub(super) async fn list(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<RecordQuery>,
    read: ReadRequest,
) -> Result<Json<RecordList>, Problem> {
    let RecordQuery { exporter, sensitive, after, limit } = query;
    let limit = limit.unwrap_or(LIMIT_DEFAULT);
    if !(1..=SAMPLE_RECORDS_MAX as usize).contains(&limit) {
        let detail = format!("limit must be from 1 to {SAMPLE_RECORDS_MAX}");
        return Err(Problem::at(Code::InvalidParameter, "/query/limit", detail));
    }
    let sample = find(&api, &id).await?;
    read.audit(&api, UseSample { id: Arc::clone(&sample.id), purpose: SampleUse::Read }).await?;
    let is_wanted = move |point: &TapPoint| match &exporter {
        None => !point.is_exit(),
        Some(exporter) => point.is_exit() && point.components.iter().any(|id| **id == *exporter),
    };
    let is_match = move |record: &Record| {
        record.number > after.unwrap_or(0) && (sensitive != Some(true) || !record.sensitive().is_empty())
    };
    let page = api.read_batches(&sample, is_wanted, move |batches| {
        let mut page = RecordList { total: 0, items: Vec::new() };
        let mut last_number = 0;
        for mut batch in batches {
            batch.number(&mut last_number);
            for record in batch.into_records().into_iter().filter(is_match) {
                page.total += 1;
                if page.items.len() < limit {
                    page.items.push(record.to_masked_api_record());
                }
            }
        }
        page
    });
    Ok(Json(page.await?))
}

pub(super) async fn export(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<SampleExport>, Problem> {
    let NewSampleExport { raw, configs: wanted } = write.json()?;
    if raw && write.caller.role < Role::Admin {
        return Err(Problem::at(Code::Forbidden, "/raw", "only an administrator can download records unmasked"));
    } else if wanted.len() > CONFIGS_MAX {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/configs",
            format!("name at most {CONFIGS_MAX} configurations"),
        ));
    }
    let sample = find(&api, &id).await?;
    let fleet = api.backend.view().fleet;
    let mut configs = Vec::new();
    let mut revealed = BTreeSet::new();
    for config in wanted {
        let running = (&**fleet.existing_group(&sample.group)?, None);
        let stack = ReplayLayers::of((&api, &BTreeMap::new()), &fleet, running, &sample.taps).await?;
        let stack = stack.changed(&api, &fleet, config).await?;
        revealed.extend(stack.stored_versions());
        let files = stack.merge().await?;
        let files = files.iter().map(|file| (file.name.clone(), String::from_utf8_lossy(&file.body).into_owned()));
        configs.push(MergedConfig { name: stack.name, files: files.collect() });
    }
    // The files are not redacted, so each is audited like any other unredacted read.
    for (configuration, version) in revealed {
        write.submit_audited_step(&api, NoteVersionRead { configuration, version, compared_with: None }.into()).await?;
    }
    let purpose = if raw { SampleUse::SaveRaw } else { SampleUse::Save };
    write.submit_audited_step(&api, UseSample { id: Arc::clone(&sample.id), purpose }.into()).await?;
    let origin = origin_of(&fleet, &sample);
    let mut disguise = Disguise::default();
    let to_line = move |mut batch: Batch| {
        if !raw {
            disguise.apply(&mut batch);
        }
        batch.to_line(&origin)
    };
    let lines: Result<String, _> =
        api.read_batches(&sample, |point| !point.is_exit(), |batches| batches.map(to_line).collect()).await?;
    let lines = lines.map_err(|_| Problem::new(Code::Internal, "the records could not be written as JSON"))?;
    Ok(Json(SampleExport { lines, configs }))
}

/// Returns the group of a sample, and the parts of the agent whose files a replay on the node would use.
fn origin_of(fleet: &Fleet, sample: &Sample) -> SampleOrigin {
    let agent = sample.taps.iter().find_map(|tap| fleet.agent(tap.agent));
    let spec = fleet.group(&sample.group).and_then(|group| group.settled.as_ref().or(group.assigned.as_ref()));
    let parts =
        spec.into_iter().flat_map(|spec| spec.parts()).filter(|part| agent.is_some_and(|agent| part.applies_to(agent)));
    SampleOrigin {
        group: Some(Arc::clone(&sample.group)),
        parts: parts.map(|part| Arc::clone(&part.configuration)).collect(),
    }
}
