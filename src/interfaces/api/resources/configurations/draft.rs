//! `POST /configurations/check`: checks configuration files without storing them. Also serves the table of settings
//! that this check uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::checks::{CheckScope, CheckedConfiguration};
use ampora_api_types::paging::NoQuery;
use ampora_api_types::settings::SettingsTable;
use ampora_changes::components::{ComponentSurvey, survey_group, survey_selected};
use ampora_changes::drafts::Draft;
use ampora_changes::files::run_collector_checks;
use ampora_changes::names::parse_selector;
use ampora_changes::policies::violations_of_draft;
use ampora_changes::settings::CollectorVersions;
use ampora_collector::check::{FINDINGS_MAX, Unchecked, undefined_secrets, undefined_variables};
use ampora_collector::files::{CheckedFiles, describe_finding, is_valid_after_merge, limit_findings};
use ampora_collector::settings::TABLE;
use ampora_fleet::records::Role;
use ampora_fleet::state::Fleet;
use ampora_proto::config::Files;
use axum::Json;
use axum::extract::State;

use super::upload::parse_draft;
use crate::Api;
use crate::http::extract::{QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;
use crate::resources::secret_guessing;

/// `POST /configurations/check`: checks a *draft*, a set of files that is not stored.
///
/// The request changes nothing. `write` only supplies its headers and body, and `reader` supplies the caller's role.
pub(super) async fn check_draft(
    State(api): State<Api>,
    QueryParams(query): QueryParams<CheckScope>,
    reader: ReadRequest,
    write: WriteRequest,
) -> Result<Json<CheckedConfiguration>, Problem> {
    let (files, scope) = parse_draft(&write, query)?;
    let view = api.backend.view();
    let CheckedFiles { mut report, required, mut unchecked } =
        check(&api, &view.fleet, &files, &scope, reader.caller.role).await?;
    // A draft without a group may be meant for any team that the caller can see.
    let team = scope.group.as_ref().and_then(|name| view.fleet.group(name)).map(|group| &group.team);
    let secrets = view.fleet.secrets(None).filter(|secret| team.is_none_or(|team| *team == secret.team));
    let secrets: BTreeSet<_> = secrets.map(|secret| &*secret.name).collect();
    let unknown = undefined_secrets(&files, |name| secrets.contains(name));
    let unknown = unknown.take(FINDINGS_MAX);
    report.findings.extend(unknown.map(|found| describe_finding(&files, found)));
    let group = scope.group.as_ref().and_then(|name| view.fleet.group(name)).map(Arc::as_ref);
    let configuration = scope.configuration.as_deref().unwrap_or_default();
    let draft = Draft { configuration, files: &files, hides_secrets: reader.caller.role == Role::Viewer };
    if view.fleet.policies(None).next().is_some()
        && report.findings.iter().all(|finding| finding.rule != "invalid_yaml")
    {
        let violations = violations_of_draft(&api, &view.fleet, group, draft).await?;
        report
            .findings
            .extend(violations.iter().map(|violation| ampora_policy::finding(violation, &files, group.is_some())));
        report.findings.sort_by_key(|finding| finding.severity.clone());
    }
    let mut versions = CollectorVersions::default();
    let survey = match (scope.group, scope.selector) {
        (None, None) => ComponentSurvey::default(),
        (Some(name), None) => {
            let group = Arc::clone(find_group(&view.fleet, &name)?);
            // The variables are only checked, not substituted. Otherwise, viewers could read their values in the
            // response.
            let undefined = undefined_variables(&files, &name, view.fleet.variables(&name));
            let undefined = undefined.take(FINDINGS_MAX);
            report.findings.extend(undefined.map(|found| describe_finding(&files, found)));
            versions = CollectorVersions::of_group(&view.fleet, &group).await;
            survey_group(&api, &view.fleet, &group, &required).await
        }
        (None, Some(text)) => {
            // Reject a selector with which a viewer could guess redacted values from the agents that it matches.
            secret_guessing::authorize(&view.fleet, Some(&text), reader.caller.role, "/selector").await?;
            let selector = parse_selector(&text, "/selector")?;
            versions = CollectorVersions::of_selected(&view.fleet, &selector).await;
            survey_selected(&api, &view.fleet, &selector, &required).await
        }
        (Some(_), Some(_)) => {
            let detail = "specify either a group or a selector";
            return Err(Problem::at(Code::ValidationFailed, "/selector", detail));
        }
    };
    versions.escalate(&mut report.findings);
    limit_findings(&mut report.findings);
    let has_compared_all = !survey.available.is_empty() && survey.unread_count == 0;
    if has_compared_all && unchecked.remove(&Unchecked::Components) {
        unchecked.insert(Unchecked::UnreportedComponents);
    }
    Ok(Json(CheckedConfiguration {
        available_components: survey.available,
        missing_components: survey.missing,
        not_checked: unchecked.iter().map(Unchecked::to_string).chain(versions.not_checked()).collect(),
        ..report
    }))
}

/// Checks the files. If `scope` names a group and the configuration that the files replace, they are first merged with
/// the group's other files.
async fn check(
    api: &Api,
    fleet: &Fleet,
    files: &Files,
    scope: &CheckScope,
    role: Role,
) -> Result<CheckedFiles, Problem> {
    if scope.configuration.is_some() && scope.group.is_none() {
        return Err(Problem::at(Code::ValidationFailed, "/configuration", "a configuration needs a group"));
    }
    let mut checked = run_collector_checks(files.clone()).await?;
    let group = scope.group.as_ref().and_then(|name| fleet.group(name));
    if let Some((group, configuration)) = group.zip(scope.configuration.as_ref()) {
        let draft = Draft { configuration, files, hides_secrets: role == Role::Viewer };
        if draft.judge_in(api, fleet, group, &mut checked).await? {
            return Ok(checked);
        }
    }
    if scope.part || group.and_then(|group| group.assigned.as_ref()).is_some_and(|spec| !spec.parts().is_empty()) {
        checked.report.findings.retain(is_valid_after_merge);
    }
    Ok(checked)
}

/// `GET /collector-settings`.
pub(super) async fn show_settings(QueryParams(NoQuery {}): QueryParams<NoQuery>) -> Json<&'static SettingsTable> {
    Json(&TABLE)
}
