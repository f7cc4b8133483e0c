//! `GET /agents/{uid}/desired-config`: the files that an agent is offered, with the origin of each line.

use std::sync::Arc;

use ampora_api_types::agents::{DesiredConfig, DesiredFile, LineOrigin, SHOW_DESIRED_CONFIG};
use ampora_base::tasks::heavy;
use ampora_changes::versions::read_files;
use ampora_collector::composition::{Composition, Layer};
use ampora_collector::template::{Place, ValueKind};
use ampora_collector::variables;
use ampora_fleet::records::{AgentRecord, RevisionSpec};
use ampora_proto::config::{File, Files};
use axum::Json;
use axum::extract::State;

use super::{failure, find_agent};
use crate::Api;
use crate::http::extract::PathParams;
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;
use crate::http::route::{AcrossRegions, Route, VIEWER};
use crate::resources::configurations::secret_variables;

pub(super) fn route() -> Route {
    Route::new(SHOW_DESIRED_CONFIG, VIEWER, show)
        .across_regions(AcrossRegions::Object)
        .description("Merges the parts that apply to the agent, and fills in its values. Secrets are always redacted.")
        .returns(200, "The files")
        .errors(&[Code::AgentNotFound, Code::InvalidParameter])
}

async fn show(State(api): State<Api>, PathParams(uid): PathParams<String>) -> Result<Json<DesiredConfig>, Problem> {
    let view = api.backend.view();
    let record = find_agent(&view, &uid)?;
    let desired = view.fleet.desired(&record);
    let error = failure::render_error(&record, &desired).map(|error| error.message);
    let mut body = DesiredConfig { error, ..DesiredConfig::default() };
    let Some((stored, reference)) =
        desired.version.and_then(|version| Some((view.fleet.revision_spec(version.id)?, version)))
    else {
        return Ok(Json(body));
    };
    body.hash = Some(record.hash_of(&reference).to_string());
    let mut layers = Vec::new();
    for layer in Layer::of_agent(&RevisionSpec { reference, ..RevisionSpec::clone(stored) }, &record) {
        let files = read_files(&api, layer.source.template).await?;
        body.sources.push(layer.name.clone());
        layers.push((layer, files));
    }
    match heavy(move || redacted_files(layers, &record)).await.map_err(|error| read_error(&error))? {
        Ok(files) => body.files = files,
        Err(error) => body.error = body.error.or_else(|| Some(ampora_redact::text(&error).into_owned())),
    }
    Ok(Json(body))
}

/// Renders the files of an agent for display, or returns the reason why there are none.
///
/// Each layer is redacted before the merge, which could otherwise copy a secret by an alias to a harmless key.
fn redacted_files(layers: Vec<(Layer, Files)>, record: &AgentRecord) -> Result<Vec<DesiredFile>, String> {
    Composition::new(&layers).map_err(|error| error.to_string())?;
    let mut redacted = Vec::new();
    for (mut layer, files) in layers {
        secret_variables::mask(&files, &mut layer.variables);
        let filled = variables::render(&files, &layer.variables, layer.source.rules);
        let filled = filled.map_err(|error| error.to_string())?;
        let files = filled.iter().map(|file| File { body: ampora_redact::body(&file.body).into(), ..file.clone() });
        redacted.push((layer, Files::new(files.collect()).map_err(|error| error.to_string())?));
    }
    let composition = Composition::lenient(&redacted).map_err(|error| error.to_string())?;
    let files = composition.fill(|kind, name| match kind {
        ValueKind::Label => record.label(name).flatten().map(|value| ampora_redact::labelled(name, value).into()),
        ValueKind::Secret | ValueKind::Variable => Some(Arc::from(ampora_redact::REPLACEMENT)),
    });
    let describe = |file: &File| {
        let body = String::from_utf8_lossy(&file.body).into_owned();
        let origins = (1..=body.lines().count()).map(|line| {
            let origin = composition.origin(&Place { file: file.name.clone(), line });
            LineOrigin { file: origin.file, line: origin.line, source: origin.source }
        });
        DesiredFile {
            origins: origins.collect(),
            body,
            content_type: file.content_type.clone(),
            name: file.name.clone(),
        }
    };
    Ok(files.map_err(|error| error.to_string())?.iter().map(describe).collect())
}
