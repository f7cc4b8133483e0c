//! Reads the records of a sample, and exports them as a file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::samples::{MergedConfig, NewSampleExport, RecordList, RecordQuery, SampleExport};
use ampora_changes::replays::ReplayLayers;
use ampora_fleet::proposal::{NoteVersionRead, SampleUse, UseSample};
use ampora_fleet::records::Role;
use ampora_fleet::state::limits::SAMPLE_RECORDS_MAX;
use ampora_flow::TapPoint;
use ampora_samples::{Input, Record, SampleFile, sensitive};
use axum::Json;
use axum::extract::State;

use super::find;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::replay::run_heavy;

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
    let batches = api.batches(&sample, is_wanted).await?;
    let page = run_heavy(move || {
        let input = Input::new(batches);
        let later = input.records().filter(|record| record.number > after.unwrap_or(0));
        let matching: Vec<_> =
            later.filter(|record| sensitive != Some(true) || !record.sensitive().is_empty()).collect();
        RecordList {
            total: matching.len(),
            items: matching.into_iter().take(limit).map(Record::to_masked_api_record).collect(),
        }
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
    let batches = api.batches(&sample, |point| !point.is_exit()).await?;
    let mut file = SampleFile { group: Some(Arc::clone(&sample.group)), batches };
    let lines = run_heavy(move || {
        if !raw {
            file.batches.iter_mut().for_each(sensitive::disguise);
        }
        file.to_lines()
    });
    Ok(Json(SampleExport { lines: lines.await?, configs }))
}
