//! One attempt to apply a directory, and the report of its result to the source.
//!
//! The directory is one change whenever that is possible. The folder of a team that is refused, or needs approval, is
//! *set aside*: it gets a request of its own, so that it holds up no other team.

use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::apply::ApplyResult;
use ampora_api_types::change_requests::ChangeRequest;
use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::problem::Code;
use ampora_api_types::sources::{NewSourceAttempt, REPORT_SOURCE_ATTEMPT};
use serde_json::Value;

use super::apply::{ApplyArgs, apply, dry_run};
use super::folders::Folders;
use super::reading::DirectoryContent;
use crate::CliError;
use crate::client::CommandContext;
use crate::client::error::ClientError;

/// The plans that `--every` has printed last, by team; `None` stands for the request with the top level.
pub(super) type PrintedPlans = BTreeMap<Option<String>, Option<Value>>;

/// The results, change requests and errors of one attempt.
#[derive(Default)]
pub(super) struct Outcome {
    /// The results of the requests that have succeeded.
    pub(super) results: Vec<ApplyResult>,
    /// The changes that need approval.
    pub(super) change_requests: Vec<Reply<ChangeRequest>>,
    pub(super) errors: Vec<CliError>,
}

impl Outcome {
    pub(super) fn failed(error: CliError) -> Self {
        Self { errors: vec![error], ..Self::default() }
    }

    /// Tells the source, if the command has one, how the attempt has ended.
    pub(super) async fn report(&mut self, context: &CommandContext, args: &ApplyArgs, commit: Option<String>) {
        let Some(source) = &args.source else { return };
        if args.effect.dry_run {
            return;
        }
        let (suspensions, errors): (Vec<_>, Vec<_>) = self.errors.iter().partition(
            |error| matches!(error, CliError::Client(error) if error.is_refused_with(Code::SourceSuspended)),
        );
        let mut withheld = self.skipped();
        for Reply { body: request, .. } in &self.change_requests {
            withheld.push(format!("change request {} is {}", request.id, request.state));
        }
        withheld.extend(suspensions.first().map(|_| "all changes, because the source was suspended".to_owned()));
        let body = NewSourceAttempt {
            commit,
            error: errors
                .into_iter()
                .map(|error| without_quoted_value(&lasting_text(error)))
                .reduce(|all, next| format!("{all}\n{next}")),
            withheld,
            interval_seconds: args.every.map(|seconds| seconds.try_into().unwrap_or(u32::MAX)),
        };
        let reported = context.client.call(REPORT_SOURCE_ATTEMPT.at([source]).body(&body)).await;
        // The error that has stopped the attempt usually stops its report too.
        if let Err(error) = reported
            && self.errors.is_empty()
        {
            self.errors.push(CliError::Failed(format!("the source has not recorded this attempt: {error}")));
        }
    }

    /// Returns one sentence for each object that was left out on purpose.
    pub(super) fn skipped(&self) -> Vec<String> {
        let groups = self.results.iter().flat_map(|result| &result.skipped);
        let groups = groups.map(|skipped| format!("group {} was skipped: {}", skipped.group, skipped.reason));
        groups.chain(self.results.iter().flat_map(|result| result.held.clone())).collect()
    }

    /// Takes all errors out, as one.
    pub(super) fn take_error(&mut self) -> Option<CliError> {
        self.errors.drain(..).reduce(|all, next| {
            let text = [&all, &next].map(lasting_text).join("\n");
            match (all, next) {
                (CliError::AwaitsApproval(_), CliError::AwaitsApproval(_)) => CliError::AwaitsApproval(text),
                (error @ CliError::Output(_), _) | (_, error @ CliError::Output(_)) => error,
                _ => CliError::Failed(text),
            }
        })
    }
}

/// Formats an error with its causes, but without a request id, which would differ in each attempt.
pub(super) fn lasting_text(error: &CliError) -> String {
    if let CliError::Client(ClientError::Refused(refusal)) = error {
        return refusal.text_without_request_id();
    }
    Vec::from_iter(anyhow::Chain::new(error).map(ToString::to_string)).join(": ")
}

/// Removes the text that the YAML parser quotes if a field has the wrong type. It may be a secret, and every viewer reads
/// the errors of a source.
fn without_quoted_value(error: &str) -> String {
    let Some((before, quoted)) = error.split_once(": string \"") else { return error.to_owned() };
    let after = quoted.rsplit_once('"').map_or("", |(_, after)| after);
    format!("{before}: string{after}")
}

/// Applies as much of a directory as can be applied.
pub(super) async fn run(
    context: &CommandContext,
    args: &ApplyArgs,
    folders: &Folders,
    printed: &mut PrintedPlans,
) -> Outcome {
    let errors = folders.errors.iter().cloned().map(CliError::Failed).collect();
    let mut attempt = Attempt { context, args, folders, printed, outcome: Outcome { errors, ..Outcome::default() } };
    if let Err(error) = attempt.apply_folders().await {
        attempt.outcome.errors.push(error);
    }
    attempt.outcome
}

struct Attempt<'a> {
    context: &'a CommandContext,
    args: &'a ApplyArgs,
    folders: &'a Folders,
    printed: &'a mut PrintedPlans,
    outcome: Outcome,
}

/// The content for one request, and the result of its dry run.
pub(super) struct Plan {
    pub(super) content: DirectoryContent,
    pub(super) dry_run: Result<Reply<ApplyResult>, ClientError>,
}

impl Plan {
    /// Returns the number of reasons why the change needs approval; `None` if it is refused.
    fn approvals(&self) -> Option<usize> {
        let result = &self.dry_run.as_ref().ok()?.body;
        Some(result.secrets_effect.iter().chain([&result.effect]).map(|effect| effect.approval.len()).sum())
    }

    fn moved_teams(&self) -> BTreeSet<String> {
        self.dry_run.iter().flat_map(|reply| &reply.body.moved_teams).map(ToString::to_string).collect()
    }
}

impl Attempt<'_> {
    async fn apply_folders(&mut self) -> Result<(), CliError> {
        let folders = self.folders;
        let mut main = self.plan(folders.top_level_with(|_| true)).await?;
        let mut apart = BTreeSet::new();
        let needs_split = main.approvals().is_none_or(|count| count > 0 && self.waits_for_approval());
        if needs_split && !folders.teams.is_empty() {
            apart = self.teams_to_set_aside().await?;
            main = self.plan(folders.top_level_with(|team| !apart.contains(team))).await?;
        }
        if main.dry_run.is_err() {
            // The top level has the policies, so no team may pass it.
            return self.apply(None, main).await;
        }

        // If the top level moves the agents of a team, the two are one change, even if that team is held up.
        let moved = main.moved_teams();
        if !moved.is_disjoint(&apart) || !moved.is_disjoint(&folders.unreadable) {
            apart = folders.teams.keys().filter(|team| !moved.contains(*team)).cloned().collect();
            main = self.plan(folders.top_level_with(|team| moved.contains(team))).await?;
        }
        let applied = match moved.intersection(&folders.unreadable).next() {
            Some(team) => Err(CliError::Failed(format!("the top level waits for team {team}, whose agents it moves"))),
            None => self.apply(None, main).await,
        };
        self.outcome.errors.extend(applied.err());
        let is_top_level_applied = !self.outcome.results.is_empty();

        for (team, folder) in folders.teams.iter().filter(|(team, _)| apart.contains(*team)) {
            // A dry run has not stored the top level, with the team and the policies.
            let content = if self.args.effect.dry_run {
                folders.top_level_with(|other| other == team || !apart.contains(other) && is_top_level_applied)
            } else {
                folders.team_alone(team, folder)
            };
            let plan = self.plan(content).await?;
            let applied = if is_top_level_applied || plan.moved_teams().is_empty() {
                self.apply(Some(team), plan).await
            } else {
                Err(CliError::Failed("its change moves agents, so it waits for that of the top level".to_owned()))
            };
            match applied {
                Err(CliError::Client(error)) if error.is_refused_with(Code::SourceSuspended) => {
                    return Err(error.into());
                }
                Err(error) => {
                    self.outcome.errors.push(CliError::Failed(format!("team {team}: {}", lasting_text(&error))))
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Returns `true` if a change that needs approval would hold up the rest of its request.
    fn waits_for_approval(&self) -> bool {
        !self.args.effect.dry_run && self.args.effect.skip_approval.is_none()
    }

    /// Returns the teams whose folders are refused, need an approval that the top level does not need, or use the name of
    /// an object in another folder.
    async fn teams_to_set_aside(&self) -> Result<BTreeSet<String>, CliError> {
        let folders = self.folders;
        let of_top_level = self.plan(folders.top_level_with(|_| false)).await?.approvals().unwrap_or(0);
        let mut accepted = folders.top_level.layout.clone();
        let mut apart = BTreeSet::new();
        for (team, folder) in &folders.teams {
            let approvals = self.plan(folders.top_level_with(|other| other == team)).await?.approvals();
            let is_held_up = approvals.is_none_or(|count| count > of_top_level && self.waits_for_approval());
            if is_held_up || accepted.add(&folder.layout).is_err() {
                apart.insert(team.clone());
            }
        }
        Ok(apart)
    }

    /// Makes the dry run for some folders. Fails only if the error says nothing about their content.
    async fn plan(&self, content: Result<DirectoryContent, ClientError>) -> Result<Plan, CliError> {
        let content = match content {
            Ok(content) => content,
            Err(error) => return Ok(Plan { content: self.folders.top_level.clone(), dry_run: Err(error) }),
        };
        match dry_run(self.context, self.args, &content).await {
            Err(error) if error.is_transient() || error.is_refused_with(Code::Unauthenticated) => Err(error.into()),
            dry_run => Ok(Plan { content, dry_run }),
        }
    }

    async fn apply(&mut self, team: Option<&String>, plan: Plan) -> Result<(), CliError> {
        let affected = self.outcome.results.iter().map(|result| result.effect.changed + result.effect.unmanaged).sum();
        let max_affected = self.args.effect.max_affected.map(|max| max.saturating_sub(affected));
        match apply(self.context, self.args, plan, max_affected, self.printed.entry(team.cloned()).or_default()).await {
            Err(CliError::Client(ClientError::Call(CallError::NeedsApproval(request)))) => {
                self.outcome.change_requests.push(*request);
            }
            result => self.outcome.results.push(result?),
        }
        Ok(())
    }
}
