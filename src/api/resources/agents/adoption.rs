//! `GET /agents/{uid}/adoption`: drafts a configuration from an agent's effective configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::adopt::adopt;
use ampora_collector::check::SourceFile;
use ampora_proto::config::{BODY_BYTES_MAX, FILES_MAX};
use ampora_raft::records::AgentRecord;
use ampora_view::redact;
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::{body_ref, body_unavailable, find_agent, not_reported};
use crate::Api;
use crate::http::backend::ReportedFile;
use crate::http::extract::PathParams;
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;
use crate::router::legacy::Operation;

/// A configuration made from the effective configuration of an agent.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Adoption {
    /// The files, in the form in which a version is created.
    files: Vec<AdoptedFile>,
    /// Settings that are missing from the agent's report. Until they are added, the files do not behave like the
    /// original.
    gaps: Vec<String>,
    /// The environment variables that collectors need, each mapped to the setting whose secret value was replaced by
    /// it.
    secrets: BTreeMap<String, String>,
    /// Parts that should be reviewed.
    warnings: Vec<String>,
}

/// A file of the draft, with its secrets replaced by environment variables.
#[derive(Debug, Serialize, ToSchema)]
struct AdoptedFile {
    body: String,
    content_type: Arc<str>,
    name: Arc<str>,
}

/// Returns the OpenAPI operation of this module.
pub(super) fn operation() -> Operation {
    Operation::get("/api/v1/agents/{uid}/adoption", "show_adoption", "Draft a configuration from what an agent runs")
        .description(
            "Stores nothing. Secrets become `${env:NAME}`. Known defaults of the collector, the \
             OpAMP extension and the identity of the agent are removed.",
        )
        .response::<Adoption>(200, "The draft")
        .errors(&[
            Code::AgentNotFound,
            Code::BodyUnavailable,
            Code::InvalidParameter,
            Code::LimitReached,
            Code::NotReported,
        ])
}

/// `GET /agents/{uid}/adoption`.
pub(crate) async fn adoption(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
) -> Result<Json<Adoption>, Problem> {
    let record = find_agent(&api.backend.view(), &uid)?;
    let no_config_error = || not_reported("an effective configuration");
    let hash = record.effective.ok_or_else(no_config_error)?;
    let files = api.backend.reported_files(body_ref(&record, hash)).await;
    let files = files.map_err(|error| read_error(&error))?.ok_or_else(|| body_unavailable(hash))?;
    let total_bytes: usize = files.iter().map(|file| file.name.len() + file.body.len()).sum();
    if total_bytes == 0 {
        return Err(no_config_error());
    }
    if total_bytes > BODY_BYTES_MAX || files.len() > FILES_MAX {
        let detail = format!("the effective configuration exceeds {BODY_BYTES_MAX} bytes or {FILES_MAX} files");
        return Err(Problem::new(Code::LimitReached, detail));
    }
    let adoption = heavy(move || Adoption::of(&record, &files)).await;
    adoption.map(Json).map_err(|error| read_error(&error))
}

impl Adoption {
    fn of(record: &AgentRecord, reported: &[ReportedFile]) -> Adoption {
        let labels = record.description.labels.iter();
        let labels = labels.map(|label| (Arc::clone(&label.key), redact::labelled(&label.key, &label.value)));
        let sources: Vec<_> = reported.iter().map(|file| SourceFile { name: &file.name, body: &file.body }).collect();
        let adopted = adopt(&sources, &labels.collect());
        let files = adopted.files.into_iter().map(|(index, body)| {
            let file = &reported[index];
            let content_type = match &*file.content_type {
                "" => ampora_collector::content_type(&file.name, true).into(),
                _ => redact::shared(&file.content_type),
            };
            AdoptedFile { body, content_type, name: redact::shared(&file.name) }
        });
        Adoption { files: files.collect(), gaps: adopted.gaps, secrets: adopted.secrets, warnings: adopted.warnings }
    }
}
