//! Shows and cancels dispatches, for `ampora timeline ID` and `ampora agents cancel`.
//!
//! A dispatch is a restart, a push or a custom message for a set of agents. It has one delivery for each agent.

use ampora_api_types::dispatches::{
    CANCEL_DISPATCH, Delivery, DeliveryCounts, DeliveryState, Dispatch, DispatchAction, DispatchStopReason,
    DispatchSummary, DispatchTarget, SHOW_DISPATCH, SkipReason, SkippedAgents,
};
use ampora_text::counted;

use super::CommandContext;
use super::args::WatchArgs;
use super::cells::{age, cell, joined, name_or_uid, optional};
use super::output::Renderers;
use super::table::Table;
use super::text::{RenderOptions, card};
use super::watch;
use crate::CliError;

/// The renderers for a single dispatch.
pub(super) const DETAILS: Renderers<Dispatch> =
    Renderers { text: details_text, names: |dispatch| vec![cell(&dispatch.summary.id)] };

/// Shows a dispatch with up to `limit` of its deliveries.
pub(super) async fn show(
    context: &CommandContext,
    id: u64,
    limit: Option<u32>,
    watch: WatchArgs,
) -> Result<(), CliError> {
    let id = id.to_string();
    let fetch = async || context.client.pages(SHOW_DISPATCH.at([&id]), "deliveries", limit).await;
    watch::show(context, watch, DETAILS, fetch).await
}

/// Cancels the queued deliveries of a dispatch.
pub(super) async fn cancel(context: &CommandContext, id: u64) -> Result<(), CliError> {
    context.show(&context.client.call(CANCEL_DISPATCH.at([&id.to_string()])).await?, DETAILS)
}

fn details_text(Dispatch { summary, page }: &Dispatch, options: &RenderOptions) -> String {
    let age = |at: &str| age(at, options.now);
    let mut lines = vec![
        ("id", cell(&summary.id)),
        ("action", cell(action_text(&summary.action))),
        ("target", target_text(&summary.target)),
        ("state", cell(&summary.state)),
        ("agents", deliveries_text(summary)),
        ("created", format!("{} by {}", age(&summary.created_at), cell(&summary.created_by))),
    ];
    lines.extend(summary.skipped.as_deref().and_then(skipped_text).map(|text| ("skipped", text)));
    lines.extend(summary.progress.as_ref().and_then(|progress| progress.batch).map(|batch| ("stage", cell(batch))));
    lines.extend(stop_reason(summary, &page.deliveries).map(|text| ("stopped", text)));
    lines.push(match &summary.ended_at {
        Some(at) => ("finished", age(at)),
        None => ("expires", cell(&summary.expires_at)),
    });
    if page.deliveries.is_empty() {
        return card(&lines);
    }
    let table = Table::new(&page.deliveries, options)
        .column("AGENT", |delivery| name_or_uid(delivery.agent_name.as_deref(), delivery.agent))
        .wide("UID", |delivery| delivery.agent)
        .column("STATE", |delivery| &delivery.state)
        .column("NODE", |delivery| optional(delivery.owner_node))
        .column("QUEUED", |delivery| age(&delivery.queued_at))
        .column("SENT", |delivery| optional(delivery.sent_at.as_deref().map(age)))
        .column("FINISHED", |delivery| optional(delivery.ended_at.as_deref().map(age)))
        .column("ERROR", |delivery| optional(delivery.error.as_ref()));
    format!("{}\n{}", card(&lines), table.render(""))
}

/// Names a dispatch in a sentence, such as `restart 7`.
pub(super) fn title(dispatch: &DispatchSummary) -> String {
    format!("{} {}", action_text(&dispatch.action), cell(&dispatch.id))
}

/// Returns the name of an action, or an empty text if this version does not know it.
fn action_text(action: &DispatchAction) -> &'static str {
    match action {
        DispatchAction { restart: Some(_), .. } => "restart",
        DispatchAction { push_config: Some(_), .. } => "push",
        DispatchAction { custom_message: Some(_), .. } => "message",
        DispatchAction { .. } => "",
    }
}

/// Describes the agents that a dispatch is addressed to.
fn target_text(target: &DispatchTarget) -> String {
    let condition = target.selector.as_ref().or(target.filter.as_ref());
    let agents_text = |count: u32| counted(count, "agent", "agents");
    let agent = target.agent.map(|uid| name_or_uid(target.agent_name.as_deref(), uid));
    match (agent.or(condition.map(cell)), target.excepted.unwrap_or_default()) {
        (None, _) => agents_text(target.listed.unwrap_or_default()),
        (Some(text), 0) => text,
        (Some(text), excepted) => format!("{text} except {}", agents_text(excepted)),
    }
}

/// Describes the agents that a dispatch or its dry run skips; `None` if there are none.
pub(super) fn skipped_text(skipped: &[SkippedAgents]) -> Option<String> {
    let parts = skipped.iter().map(|SkippedAgents { count, reason }| match reason {
        SkipReason::Offline => format!("{count} not connected"),
        SkipReason::LacksCapability => format!("{count} without the capability"),
        SkipReason::Other(other) => format!("{count} {other}"),
    });
    (!skipped.is_empty()).then(|| joined(parts, ", "))
}

/// Describes why a bulk dispatch was stopped; `None` if it was not.
pub(super) fn stop_reason(dispatch: &DispatchSummary, deliveries: &[Delivery]) -> Option<String> {
    let progress = dispatch.progress.as_ref()?;
    Some(match progress.stopped.as_ref()? {
        DispatchStopReason::Unhealthy => {
            let agents = counted(progress.unhealthy.len(), "agent was", "agents were");
            let examples = progress.unhealthy.iter().take(3).map(|uid| {
                let delivery = deliveries.iter().find(|delivery| delivery.agent == *uid);
                name_or_uid(delivery.and_then(|delivery| delivery.agent_name.as_deref()), *uid)
            });
            format!("{agents} not healthy after the restart, such as {}", joined(examples, ", "))
        }
        DispatchStopReason::Incomplete => "the request was interrupted, and nothing was sent".to_owned(),
        reason @ (DispatchStopReason::Cancelled | DispatchStopReason::Other(_)) => cell(reason),
    })
}

/// Summarizes the deliveries. While the node is still creating them, only their number so far is shown.
fn deliveries_text(dispatch: &DispatchSummary) -> String {
    match dispatch.counts.total() {
        total if dispatch.expanding => format!("{total} so far"),
        0 if dispatch.skipped.as_ref().is_some_and(|skipped| !skipped.is_empty()) => "none".to_owned(),
        0 => "no agent matched".to_owned(),
        _ => {
            let DeliveryCounts { queued, sent, succeeded, failed, expired, cancelled } = dispatch.counts;
            let counts = [
                (queued, DeliveryState::Queued),
                (sent, DeliveryState::Sent),
                (succeeded, DeliveryState::Succeeded),
                (failed, DeliveryState::Failed),
                (expired, DeliveryState::Expired),
                (cancelled, DeliveryState::Cancelled),
            ];
            joined(counts.iter().filter(|(count, _)| *count > 0).map(|(count, state)| format!("{count} {state}")), ", ")
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use ampora_api_types::dispatches::{DeliveryPage, DispatchState, Empty};
    use insta::assert_snapshot;
    use uuid::Uuid;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    /// Returns a finished restart with these numbers of deliveries.
    pub(in crate::client) fn restart(succeeded: u32, failed: u32) -> DispatchSummary {
        DispatchSummary {
            action: DispatchAction { restart: Some(Empty {}), ..DispatchAction::default() },
            counts: DeliveryCounts { succeeded, failed, ..DeliveryCounts::default() },
            created_at: A_MINUTE_AGO.to_owned(),
            created_by: "admin".into(),
            expanding: false,
            expires_at: "1970-01-01T01:00:00.000Z".to_owned(),
            ended_at: Some("1970-01-01T00:00:30.000Z".to_owned()),
            id: "7".to_owned(),
            state: DispatchState::Done,
            target: DispatchTarget { selector: Some("env=prod".into()), ..DispatchTarget::default() },
            progress: None,
            eligible: None,
            skipped: None,
        }
    }

    #[test]
    fn details_precede_the_deliveries() {
        let succeeded = Delivery {
            agent: Uuid::from_u128(1),
            agent_name: Some("web-1".into()),
            error: None,
            ended_at: Some("1970-01-01T00:00:20.000Z".to_owned()),
            owner_node: Some(1),
            queued_at: A_MINUTE_AGO.to_owned(),
            sent_at: Some("1970-01-01T00:00:10.000Z".to_owned()),
            state: DeliveryState::Succeeded.into(),
        };
        let failed = Delivery {
            agent: Uuid::from_u128(2),
            agent_name: None,
            error: Some("lacks_capability".to_owned()),
            owner_node: None,
            sent_at: None,
            state: DeliveryState::Failed.into(),
            ..succeeded.clone()
        };
        let page = DeliveryPage { applied_index: 9, r#continue: None, deliveries: vec![succeeded, failed] };
        assert_snapshot!(rendered(DETAILS, &Dispatch { summary: restart(1, 1), page }));
    }

    #[test]
    fn action_target_and_counts_are_named() {
        let expanding = DispatchSummary {
            expanding: true,
            action: DispatchAction { push_config: Some(Empty {}), ..DispatchAction::default() },
            target: DispatchTarget { agent: Some(Uuid::from_u128(1)), ..DispatchTarget::default() },
            ..restart(1, 1)
        };
        assert_eq!(title(&expanding), "push 7");
        assert_eq!(target_text(&expanding.target), Uuid::from_u128(1).to_string());
        assert_eq!(deliveries_text(&expanding), "2 so far");
        assert_eq!(deliveries_text(&restart(0, 0)), "no agent matched");
    }
}
