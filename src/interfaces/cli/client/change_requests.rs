//! Reviews and decides the changes that wait for approval, for `ampora rollouts`. It also reports the request that
//! another command has opened.

use std::time::Duration;

use ampora_api_types::change_requests::{
    APPROVE_CHANGE_REQUEST, ChangeRequest, ChangeRequestList, ChangeRequestQuery, ChangeRequestState,
    LIST_CHANGE_REQUESTS, REJECT_CHANGE_REQUEST, Remark, RequestDecision, SHOW_CHANGE_REQUEST, WITHDRAW_CHANGE_REQUEST,
};
use ampora_api_types::client::Reply;
use ampora_api_types::endpoint::Call;
use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use clap::Subcommand;

use super::CommandContext;
use super::cells::{age, cell, joined, unless_empty};
use super::output::{Renderers, print_note};
use super::table::Table;
use super::text::{RenderOptions, card};
use super::{effect, teams};
use crate::{CliError, print};

/// The interval at which a waiting command asks for the state of its request.
const POLL_PERIOD: Duration = Duration::from_secs(1);

/// The subcommands of `ampora rollouts` that concern a change request.
#[derive(Debug, Subcommand)]
pub enum ChangeRequestsCommand {
    /// Show what a change request would do, with the differences in the files
    Review {
        /// Change request
        id: u64,
        /// Wait until the request is decided; fail unless the change is made
        #[arg(long)]
        watch: bool,
    },
    /// Make the change that another person has requested
    Approve(AnswerArgs),
    /// Refuse a change request; repeating it opens no new request
    #[command(mut_arg("comment", |arg| arg.required(true)))]
    Reject(AnswerArgs),
    /// Take your own change request back, even if it was rejected
    Withdraw(AnswerArgs),
}

/// Arguments of the commands that end a change request.
#[derive(Debug, clap::Args)]
pub struct AnswerArgs {
    /// Change request
    id: u64,
    /// Text for the requester and the audit
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

pub(super) const LIST: Renderers<ChangeRequestList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("REQUEST", |request| &request.id)
            .teams(|request| request.team.as_ref())
            .column("STATE", |request| &request.state)
            .column("REQUESTED", |request| age(&request.requested_at, options.now))
            .column("BY", |request| &request.requested_by)
            .column("CHANGE", |request| &request.title)
            .wide("COMMENT", |request| &request.comment)
            .render("there are no such change requests")
    },
    names: |list| list.items.iter().map(|request| cell(&request.id)).collect(),
};

const DETAILS: Renderers<ChangeRequest> = Renderers { text: details_text, names: |request| vec![cell(&request.id)] };

const BRIEF: Renderers<ChangeRequest> = Renderers { text: |request, _| brief_text(request), names: DETAILS.names };

const ENDED: Renderers<ChangeRequest> =
    Renderers { text: |request, _| ending_text(request) + "\n", names: DETAILS.names };

pub(super) async fn run(context: &CommandContext, command: ChangeRequestsCommand) -> Result<(), CliError> {
    let fetch = async |id: u64| context.client.call(SHOW_CHANGE_REQUEST.at([&id.to_string()])).await;
    let (endpoint, AnswerArgs { id, comment }) = match command {
        ChangeRequestsCommand::Review { id, watch: false } => return show(context, &fetch(id).await?, DETAILS),
        ChangeRequestsCommand::Review { id, watch: true } => return wait(context, fetch(id).await?).await,
        ChangeRequestsCommand::Approve(args) => (APPROVE_CHANGE_REQUEST, args),
        ChangeRequestsCommand::Reject(args) => (REJECT_CHANGE_REQUEST, args),
        ChangeRequestsCommand::Withdraw(args) => (WITHDRAW_CHANGE_REQUEST, args),
    };
    show(context, &context.client.call(endpoint.at([&id.to_string()]).body(&Remark { comment })).await?, ENDED)
}

/// Prints a change request. Unlike a dry run, it is no failure if a collector has refused its files: the command has
/// opened, shown or ended the request all the same.
fn show(
    context: &CommandContext,
    request: &Reply<ChangeRequest>,
    renderers: Renderers<ChangeRequest>,
) -> Result<(), CliError> {
    context.output.show(request, renderers, SystemClock.wall_time())
}

/// Builds the call that lists the open requests or `all`, and only those that concern `group` if there is one.
pub(super) fn list_call(all: bool, group: Option<String>) -> Call<ChangeRequestList, ChangeRequestQuery> {
    let state = (!all).then_some(ChangeRequestState::Open);
    LIST_CHANGE_REQUESTS.call().query(&ChangeRequestQuery { state, group, ..Default::default() })
}

/// Prints the change request that a command has opened because its change needs approval.
///
/// # Errors
/// Fails unless the request has been applied.
pub(super) fn report(context: &CommandContext, request: &Reply<ChangeRequest>) -> Result<(), CliError> {
    show(context, request, BRIEF)?;
    ensure_applied(context, &request.body)
}

/// Waits until a change request is no longer open. Transient errors, such as an unreachable node, are ignored.
///
/// # Errors
/// Fails unless the request has been applied.
pub(super) async fn wait(context: &CommandContext, mut request: Reply<ChangeRequest>) -> Result<(), CliError> {
    if context.output.is_human_readable() {
        print(&brief_text(&request.body))?;
    }
    if request.body.state == ChangeRequestState::Open {
        print_note(&format!("waiting for approval: {}", link(context, &request.body)));
    }
    while request.body.state == ChangeRequestState::Open {
        tokio::time::sleep(POLL_PERIOD).await;
        // Behind a load balancer, the call may reach a node that does not know the request yet.
        match context.client.call(SHOW_CHANGE_REQUEST.at([&request.body.id]).consistent()).await {
            Err(error) if error.is_transient() => {}
            result => request = result?,
        }
    }
    if request.body.state == ChangeRequestState::Applied || !context.output.is_human_readable() {
        show(context, &request, ENDED)?;
    }
    ensure_applied(context, &request.body)
}

/// Fails with a message for a request that has not been applied.
pub(super) fn ensure_applied(context: &CommandContext, request: &ChangeRequest) -> Result<(), CliError> {
    let id = cell(&request.id);
    let link = link(context, request);
    if request.state == ChangeRequestState::Applied {
        Ok(())
    } else if request.state == ChangeRequestState::Open {
        Err(CliError::AwaitsApproval(format!(
            "not applied yet: change request {id} waits for approval at {link}\n\
             hint: another person can run `ampora rollouts approve {id}`"
        )))
    } else {
        let hint = format!("\nhint: after `ampora rollouts withdraw {id}` the change can be requested again");
        let hint = if request.can_withdraw { hint.as_str() } else { "" };
        Err(CliError::Failed(format!("not applied: {}\nsee {link}{hint}", ending_text(request))))
    }
}

fn link(context: &CommandContext, request: &ChangeRequest) -> String {
    format!("{}/rollouts/requests/{}", context.client.base_url(), cell(&request.id))
}

/// Formats the title of a request and the reasons why it needs approval.
fn brief_text(request: &ChangeRequest) -> String {
    let replays = request.effect.replays.iter().map(|replay| format!("replay of {}\n", effect::replay_verdict(replay)));
    let reasons =
        replays.chain(request.effect.approval.iter().map(|reason| format!("needs approval: {}\n", cell(&reason.text))));
    format!("change request {}: {}\n{}", cell(&request.id), cell(&request.title), reasons.collect::<String>())
}

/// Says in one line how a request has ended.
fn ending_text(request: &ChangeRequest) -> String {
    let rollouts = unless_empty(&request.rollouts.join(", ")).map(|ids| format!("; rollouts started: {ids}"));
    format!("change request {} is {}{}", cell(&request.id), state_text(request), rollouts.unwrap_or_default())
}

fn state_text(request: &ChangeRequest) -> String {
    let Some(RequestDecision { by, comment, .. }) = &request.decision else {
        return cell(&request.state);
    };
    let state = if request.state == ChangeRequestState::Applied { "approved".to_owned() } else { cell(&request.state) };
    let by = by.as_ref().map(|by| format!(" by {}", cell(by))).unwrap_or_default();
    let comment = unless_empty(comment).map(|comment| format!(": {comment}")).unwrap_or_default();
    format!("{state}{by}{comment}")
}

fn details_text(request: &ChangeRequest, options: &RenderOptions) -> String {
    let join_lines = |lines: Vec<String>| (!lines.is_empty()).then(|| lines.join("\n"));
    let consequences = request
        .consequences
        .iter()
        .map(|consequence| cell(format!("{} {}", consequence.text, consequence.detail).trim_end()));
    let edits = request.edits.iter().flat_map(|edit| {
        let details = edit.details.iter().map(|detail| format!("  {}", cell(detail)));
        [cell(format!("{} {} {}", edit.action, edit.kind, edit.name))].into_iter().chain(details)
    });
    let is_open = request.state == ChangeRequestState::Open;
    let lines = [
        Some(("change request", format!("{}: {}", cell(&request.id), cell(&request.title)))),
        Some(("state", state_text(request))),
        Some(("requested", format!("{} by {}", age(&request.requested_at, options.now), cell(&request.requested_by)))),
        teams::line(request.team.as_ref()),
        unless_empty(&request.comment).map(|text| ("reason", text)),
        join_lines(request.effect.approval.iter().map(|reason| cell(&reason.text)).collect())
            .map(|text| ("needs approval", text)),
        join_lines(consequences.collect()).map(|text| ("consequences", text)),
        join_lines(edits.collect()).map(|text| ("edits", text)),
        join_lines(request.effect.policies.iter().map(effect::violation_line).collect()).map(|text| ("policies", text)),
        join_lines(request.effect.validations.iter().map(|validation| cell(&validation.text)).collect())
            .map(|text| ("validation", text)),
        join_lines(request.effect.replays.iter().map(effect::replay_verdict).collect()).map(|text| ("replay", text)),
        join_lines(request.effect.notes.iter().map(cell).collect()).map(|text| ("notes", text)),
        (!request.rollouts.is_empty()).then(|| ("rollouts", joined(&request.rollouts, ", "))),
        is_open.then(|| ("expires", cell(&request.expires_at))),
        if is_open { request.cannot_approve.as_ref().map(|reason| ("hint", cell(reason))) } else { None },
    ];
    let card = card(&lines.into_iter().flatten().collect::<Vec<_>>());
    let diffs = effect::diffs_text(&request.effect);
    if diffs.is_empty() { card } else { format!("{card}\n{}\n", diffs.trim_end()) }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use serde_json::json;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    fn request() -> ChangeRequest {
        let mut effect = json!(ampora_api_types::changes::Effect::default());
        effect["diffs"] = json!([{"group": "prod", "text": "--- edge@1\n+++ edge@2\n+endpoint: logs.example.net\n"}]);
        effect["approval"] = json!([{"group": "prod", "cause": "edit", "text": "every change of prod needs approval"}]);
        serde_json::from_value(json!({
            "id": "214", "state": "open", "title": "2 200 agents will send logs to a new host: logs.example.net:443",
            "comment": "SEC-1182", "requested_by": "mara", "requested_at": A_MINUTE_AGO,
            "expires_at": "2027-01-11T10:30:00.000Z", "effect": effect, "groups": [], "rollouts": [],
            "consequences": [{"kind": "restart", "text": "2 200 agents of prod will restart.", "detail": ""}],
            "edits": [{"kind": "group", "name": "prod", "action": "update", "details": ["priority: 0 -> 1"]}],
            "can_withdraw": false,
        }))
        .unwrap()
    }

    #[test]
    fn list() {
        assert_snapshot!(rendered(
            LIST,
            &ChangeRequestList { applied_index: 7, r#continue: None, items: vec![request()] }
        ));
    }

    #[test]
    fn details() {
        assert_snapshot!(rendered(DETAILS, &request()));
    }
}
