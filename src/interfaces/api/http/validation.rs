//! Asks this node's collectors whether they accept the new files of a dry run or a change request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::changes::{CollectorValidation, ValidationOutcome};
use ampora_api_types::sentences::enumerated;
use ampora_changes::Planned;
use ampora_collector::composition::Layer;
use ampora_collector::settings;
use ampora_collector::validation::Verdict;
use ampora_fleet::records::{Group, Role};
use ampora_fleet::state::Fleet;

use super::extract::WriteRequest;
use super::replay::replay_change;
use crate::Api;

/// The time for all groups of one change.
const TIMEOUT: Duration = Duration::from_secs(6);

/// The most groups that one sentence names.
const NAMED_MAX: usize = 5;

/// A verdict, with the version of the collector that it is about.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Answer {
    verdict: Verdict,
    version: Option<String>,
}

impl Answer {
    fn not_checked(reason: &str) -> Self {
        Self { verdict: Verdict::NotChecked(reason.to_owned()), version: None }
    }
}

/// Adds the validations and the replays to the effect of a dry run.
pub(crate) async fn try_in_collectors(api: &Api, write: &WriteRequest, before: &Fleet, planned: &mut Planned) {
    let hides_secrets = write.caller.role < Role::Operator || write.calling_cluster.is_some();
    add_results(api, write, before, planned, hides_secrets).await;
}

/// Adds the validations and the replays to the effect of a change request, which every viewer reads.
pub(super) async fn try_for_approver(api: &Api, write: &WriteRequest, before: &Fleet, planned: &mut Planned) {
    let hides_secrets = true;
    add_results(api, write, before, planned, hides_secrets).await;
}

async fn add_results(api: &Api, write: &WriteRequest, before: &Fleet, planned: &mut Planned, hides_secrets: bool) {
    let validating = Box::pin(validate_change(api, before, planned, hides_secrets));
    let (validations, replays) = tokio::join!(validating, replay_change(api, write, before, planned));
    planned.effect.validations = validations;
    planned.effect.replays = replays;
}

/// Returns the answers for all groups that get new files, the worst first. With `hides_secrets`, files with variables
/// are not checked, because an error could quote their values.
async fn validate_change(
    api: &Api,
    before: &Fleet,
    planned: &Planned,
    hides_secrets: bool,
) -> Vec<CollectorValidation> {
    let mut waiting = planned.groups_with_new_files(before);
    let mut answers = BTreeMap::<Answer, Vec<Arc<str>>>::new();
    let validating = async {
        while let Some(group) = waiting.last() {
            for answer in validate_group(api, planned, group, hides_secrets).await {
                answers.entry(answer).or_default().push(Arc::clone(&group.name));
            }
            waiting.pop();
        }
    };
    if tokio::time::timeout(TIMEOUT, validating).await.is_err() {
        answers.insert(
            Answer::not_checked("that took too long"),
            waiting.iter().map(|group| Arc::clone(&group.name)).collect(),
        );
    }
    answers.into_iter().rev().map(|(answer, groups)| describe(answer, groups)).collect()
}

async fn validate_group(api: &Api, planned: &Planned, group: &Group, hides_secrets: bool) -> Vec<Answer> {
    let files = planned.files_of(group).await;
    if files.versions.is_empty() || files.combinations.is_empty() {
        return vec![Answer::not_checked("no connected member that can get them reports its version")];
    } else if hides_secrets && files.combinations.iter().flatten().any(|layer| !layer.variables.is_empty()) {
        return vec![Answer::not_checked("an error could show their variables to a viewer")];
    }
    let mut answers = Vec::new();
    for version in files.versions {
        answers.push(Answer {
            verdict: validate_in(api, planned, &version, &files.combinations, hides_secrets).await,
            version: Some(version),
        });
    }
    answers
}

/// Returns the worst verdict of one version of the collector on some combinations.
async fn validate_in(
    api: &Api,
    planned: &Planned,
    version: &str,
    combinations: &[Vec<Layer>],
    hides_secrets: bool,
) -> Verdict {
    let collectors = &api.settings.collectors;
    let collector = match collectors.choose(Some(version)).await {
        Ok(collector) if collector.version() == version => collector,
        Err(error) if !collectors.is_empty() => return Verdict::NotChecked(error.to_string()),
        Ok(_) | Err(_) => {
            let caution = settings::is_newer(version)
                .then(|| format!(", and Ampora's own check knows the settings of {}", settings::TABLE.release));
            return Verdict::NotChecked(format!("this node does not have that version{}", caution.unwrap_or_default()));
        }
    };
    let _turn = match api.collector_turn().await {
        Ok(turn) => turn,
        Err(problem) => return Verdict::NotChecked(problem.detail().to_owned()),
    };
    let mut worst = Verdict::Accepted;
    for layers in combinations {
        worst = worst.max(match planned.compose(api, layers).await {
            Ok(files) => collector.validate(files, !hides_secrets).await,
            Err(error) => Verdict::NotChecked(error.to_string()),
        });
        if let Verdict::Refused(_) = worst {
            break;
        }
    }
    worst
}

fn describe(Answer { verdict, version }: Answer, mut groups: Vec<Arc<str>>) -> CollectorValidation {
    groups.sort();
    let names = if groups.len() > NAMED_MAX { format!("{} groups", groups.len()) } else { enumerated(&groups) };
    let collector = version
        .map_or_else(|| "a collector".to_owned(), |version| format!("collector {}", ampora_redact::text(&version)));
    let (outcome, text) = match verdict {
        Verdict::Accepted => (ValidationOutcome::Accepted, format!("{collector} accepts the settings of {names}")),
        Verdict::NotChecked(reason) => (
            ValidationOutcome::NotChecked,
            format!("the files of {names} were not checked by {collector}, because {reason}"),
        ),
        Verdict::Refused(error) => {
            (ValidationOutcome::Refused, format!("{collector} refuses the files of {names}: {error}"))
        }
    };
    CollectorValidation { groups, outcome, text }
}
