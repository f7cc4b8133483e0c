//! `POST /configurations/check`: checks configuration files without storing them.

use std::collections::{BTreeMap, BTreeSet};

use ampora_collector::check::{CheckReport, FINDINGS_MAX, Pipeline, undefined_variables};
use ampora_proto::config::Files;
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::check;
use super::missing::{self, ComponentSurvey, MissingComponent};
use super::upload::{CheckScope, Draft};
use crate::Api;
use crate::http::extract::{QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::resources::agents::parse_selector;
use crate::resources::findings::Finding;
use crate::resources::secret_guessing;

/// The structure of a configuration and the issues found in it.
#[derive(Debug, Serialize, ToSchema)]
pub struct CheckedConfiguration {
    /// The component types that at least one selected agent has, by section, such as `receivers`.
    #[schema(value_type = BTreeMap<String, Vec<String>>)]
    available_components: BTreeMap<&'static str, BTreeSet<String>>,
    /// The connectors that are defined.
    connectors: Vec<String>,
    /// The extensions that the configuration enables.
    extensions: Vec<String>,
    /// Up to 100 findings, errors first.
    findings: Vec<Finding>,
    /// The component types that the selected agents lack.
    missing_components: Vec<MissingComponent>,
    pipelines: Vec<PipelineBody>,
}

/// A pipeline of a collector.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Pipeline)]
struct PipelineBody {
    exporters: Vec<String>,
    #[schema(example = "traces/2")]
    name: String,
    /// The processors, in execution order.
    processors: Vec<String>,
    receivers: Vec<String>,
    /// `traces`, `metrics`, `logs` or `profiles`.
    signal: String,
}

impl CheckedConfiguration {
    fn of(report: CheckReport, findings: Vec<Finding>) -> CheckedConfiguration {
        CheckedConfiguration {
            available_components: BTreeMap::new(),
            connectors: report.connectors,
            extensions: report.extensions,
            findings,
            missing_components: Vec::new(),
            pipelines: report.pipelines.into_iter().map(PipelineBody::of).collect(),
        }
    }
}

impl PipelineBody {
    fn of(pipeline: Pipeline) -> PipelineBody {
        PipelineBody {
            signal: pipeline.signal().to_owned(),
            exporters: pipeline.exporters,
            name: pipeline.name,
            processors: pipeline.processors,
            receivers: pipeline.receivers,
        }
    }
}

/// `POST /configurations/check`: checks a *draft*, a set of files that is not stored.
///
/// The request changes nothing. `write` only supplies its headers and body, and `reader` supplies the caller's role.
pub(crate) async fn check_draft(
    State(api): State<Api>,
    QueryParams(query): QueryParams<CheckScope>,
    reader: ReadRequest,
    write: WriteRequest,
) -> Result<Json<CheckedConfiguration>, Problem> {
    let Draft { files, scope } = Draft::parse(&write, query)?;
    let (report, mut findings) = check::run_collector_checks(files.clone()).await?;
    let view = api.backend.view();
    let survey = match (scope.group, scope.selector) {
        (None, None) => ComponentSurvey::default(),
        (Some(name), None) => {
            let group = view.fleet.group(&name).cloned().ok_or_else(|| {
                let detail = format!("there is no group {name:?}");
                Problem::new(Code::GroupNotFound, detail)
            })?;
            // The variables are only checked, not substituted. Otherwise, viewers could read their values in the
            // response.
            let undefined = undefined_variables(&files, &name, view.fleet.variables(&name));
            let undefined = undefined.take(FINDINGS_MAX.saturating_sub(findings.len()));
            findings.extend(undefined.map(|found| Finding::of(&files, found)));
            missing::survey_group(&api, &view.fleet, &group, &report.required_components).await
        }
        (None, Some(text)) => {
            // Reject a selector with which a viewer could guess redacted values from the agents that it matches.
            secret_guessing::authorize(&view.fleet, Some(&text), reader.caller.role, "/selector").await?;
            let selector = parse_selector(&text, "/selector")?;
            missing::survey_selected(&api, &view.fleet, &selector, &report.required_components).await
        }
        (Some(_), Some(_)) => {
            let detail = "specify either a group or a selector";
            return Err(Problem::at(Code::ValidationFailed, "/selector", detail));
        }
    };
    Ok(Json(CheckedConfiguration {
        available_components: survey.available,
        missing_components: survey.missing,
        ..CheckedConfiguration::of(report, findings)
    }))
}

/// Checks files without a running server, and therefore without looking for components that agents lack.
pub fn check_files(files: &Files) -> CheckedConfiguration {
    let (report, findings) = check::check_merged(files);
    CheckedConfiguration::of(report, findings)
}
