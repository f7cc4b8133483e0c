//! `GET /agents/{uid}/adoption`: drafts a configuration from an agent's effective configuration.

use ampora_api_types::agents::{AdoptedFile, Adoption, AgentState};
use ampora_base::tasks::heavy;
use ampora_collector::adopt::adopt;
use ampora_collector::check::SourceFile;
use ampora_fleet::records::{AgentRecord, ConfigStatus, Role};
use ampora_proto::capabilities::agent::REPORTS_EFFECTIVE_CONFIG;
use ampora_proto::config::{BODY_BYTES_MAX, FILES_MAX};
use ampora_redact::Certainty;
use axum::Json;
use axum::extract::State;

use super::response::AgentPresenter;
use super::{RawBody, body_ref, body_unavailable, find_agent, not_reported, raw_read_note};
use crate::Api;
use crate::http::backend::ReportedFile;
use crate::http::extract::{PathParams, ReadRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;

/// `GET /agents/{uid}/adoption`.
pub(super) async fn adoption(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    reader: ReadRequest,
) -> Result<Json<Adoption>, Problem> {
    let view = api.backend.view();
    let record = find_agent(&view, &uid)?;
    let staleness = staleness(&record, AgentPresenter::new(&api, &view).state(&record));
    let no_config_error = || not_reported("an effective configuration");
    let hash = record.effective.ok_or_else(no_config_error)?;
    let files = api.backend.reported_files(body_ref(&record, hash)).await;
    let files = files.map_err(|error| read_error(&error))?.ok_or_else(body_unavailable)?;
    let total_bytes: usize = files.iter().map(|file| file.name.len() + file.body.len()).sum();
    if total_bytes == 0 {
        return Err(no_config_error());
    }
    if total_bytes > BODY_BYTES_MAX || files.len() > FILES_MAX {
        let detail = format!("the effective configuration exceeds {BODY_BYTES_MAX} bytes or {FILES_MAX} files");
        return Err(Problem::new(Code::LimitReached, detail));
    }
    // An exact draft can show values that redaction hides, so the rules of a raw read apply to it.
    let threshold = if reader.caller.role >= Role::Admin { Certainty::Likely } else { Certainty::Possible };
    let note = raw_read_note(&record, RawBody::EffectiveConfig, Some(hash));
    let drafted = heavy(move || draft(&record, &files, threshold)).await;
    let Draft { mut adoption, shows_hidden_values } = drafted.map_err(|error| read_error(&error))?;
    if let Some(reason) = staleness {
        adoption.warnings.insert(0, format!("the agent's report may be out of date, because {reason}"));
    }
    if shows_hidden_values {
        reader.audit(&api, note).await?;
    }
    Ok(Json(adoption))
}

/// Returns the reason why the agent may run something other than the effective configuration that it reported last.
fn staleness(record: &AgentRecord, state: AgentState) -> Option<&'static str> {
    let config = &record.config;
    let is_offer_unanswered = config
        .sent_hash
        .is_some_and(|sent| config.reported_hash.as_deref() != Some(&sent.0) && config.failed_hash != Some(sent));
    [
        (state != AgentState::Connected, "the agent is disconnected or silent"),
        (record.capabilities & REPORTS_EFFECTIVE_CONFIG == 0, "the agent no longer reports its configuration"),
        (config.status == ConfigStatus::Failed, "the agent has failed to apply another configuration"),
        (config.status == ConfigStatus::Applying || is_offer_unanswered, "the agent has not confirmed its last offer"),
        (record.health.as_ref().is_some_and(|health| !health.healthy), "the agent is unhealthy or still starting"),
    ]
    .into_iter()
    .find_map(|(applies, reason)| applies.then_some(reason))
}

struct Draft {
    adoption: Adoption,
    /// Whether the draft may show values that redaction hides.
    shows_hidden_values: bool,
}

fn draft(record: &AgentRecord, reported: &[ReportedFile], threshold: Certainty) -> Draft {
    let labels = record.description.labels();
    let labels = labels.map(|label| (label.key.into(), ampora_redact::labelled(label.key, label.value).into()));
    let sources: Vec<_> = reported.iter().map(|file| SourceFile { name: &file.name, body: &file.body }).collect();
    let telemetry_url = record.rollout_history.telemetry.as_ref().map(|offer| &*offer.url);
    let adopted = adopt(&sources, &labels.collect(), telemetry_url, threshold);
    let files = adopted.files.into_iter().map(|(index, body)| {
        let file = &reported[index];
        let content_type = match &*file.content_type {
            "" => ampora_collector::content_type(&file.name, true).into(),
            _ => ampora_redact::arc_str(&file.content_type),
        };
        AdoptedFile { body, content_type, name: ampora_redact::arc_str(&file.name) }
    });
    let adoption =
        Adoption { files: files.collect(), gaps: adopted.gaps, secrets: adopted.secrets, warnings: adopted.warnings };
    Draft { adoption, shows_hidden_values: adopted.shows_hidden_values }
}
