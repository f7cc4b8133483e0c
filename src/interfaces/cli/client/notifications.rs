//! `ampora admin notifications`: manages the receivers of messages about rollouts, lost data and lost nodes.

use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::notifications::{
    DELETE_NOTIFICATION, LIST_NOTIFICATIONS, Notification, NotificationList, NotificationTest, PUT_NOTIFICATION,
    PutNotification, SHOW_NOTIFICATION, TEST_NOTIFICATION,
};
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, parse_name};
use super::cells::{age, cell, joined};
use super::output::Renderers;
use super::secrets::read_value;
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::{RenderOptions, card};
use crate::CliError;

/// The subcommands of `ampora admin notifications`.
#[derive(Debug, Subcommand)]
pub enum NotificationsCommand {
    /// List notifications, and the messages that wait for them
    List(LimitArgs),
    /// Show a notification, without its URL
    Show {
        /// Notification
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Create or change a notification
    #[command(after_help = "\
The URL is a credential, so it is read from a file or from standard input.

Examples:
  printenv SLACK_URL | ampora admin notifications put chat --url-file - --format slack --kind 'rollout.*,data_loss'
  ampora admin notifications put pager --url-file url.txt --signing-secret-file secret.txt --group prod")]
    Put(PutArgs),
    /// Send a test message, and fail unless the receiver accepts it
    Test {
        /// Notification
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Delete a notification, and the messages that wait for it
    Delete {
        /// Notification
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// Arguments of `admin notifications put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the notification
    #[arg(value_parser = parse_name)]
    name: String,
    /// File with the URL; - is standard input [default: unchanged]
    #[arg(long, value_name = "FILE")]
    url_file: Option<PathBuf>,
    /// File with the secret that signs messages, such as from `openssl rand -base64 32` [default: unchanged, or a generated one]
    #[arg(long, value_name = "FILE")]
    signing_secret_file: Option<PathBuf>,
    /// Generate another signing secret, and show it once
    #[arg(long, conflicts_with = "signing_secret_file")]
    new_signing_secret: bool,
    /// Form of the messages [default: unchanged, or json]
    #[arg(long, value_parser = ["json", "slack"])]
    format: Option<String>,
    /// Wanted kinds, such as `rollout.*`, `data_loss` or `node.down` [default: unchanged, or all]
    #[arg(long = "kind", value_name = "KIND", value_delimiter = ',')]
    kinds: Vec<String>,
    /// Send only the messages about this group [default: unchanged]
    #[arg(long, value_parser = parse_name)]
    group: Option<String>,
    /// Send the messages about all groups and about nodes again
    #[arg(long, conflicts_with = "group")]
    any_group: bool,
    #[command(flatten)]
    team: TeamArgs,
}

const LIST: Renderers<NotificationList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |notification| &notification.name)
            .teams(|notification| notification.team.as_ref())
            .column("FORMAT", |notification| &notification.format)
            .column("KINDS", |notification| joined(&notification.kinds, ","))
            .column("GROUP", group_text)
            .column("WAITING", |notification| notification.waiting)
            .wide("DROPPED", |notification| notification.dropped)
            .column("STATE", |notification| state_text(notification, options))
            .render("there are no notifications: create one with `ampora admin notifications put NAME --url-file FILE`")
    },
    names: |list| list.items.iter().map(|notification| cell(&notification.name)).collect(),
};

const DETAILS: Renderers<Notification> =
    Renderers { text: notification_text, names: |notification| vec![cell(&notification.name)] };

const TESTED: Renderers<NotificationTest> =
    Renderers { text: |_, _| "the receiver accepted the test message\n".to_owned(), names: |_| Vec::new() };

pub(super) async fn run(context: &CommandContext, command: NotificationsCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        NotificationsCommand::List(limit) => context.list(LIST_NOTIFICATIONS.call(), limit.limit, LIST).await,
        NotificationsCommand::Show { name } => {
            context.show(&client.call(SHOW_NOTIFICATION.at([&name])).await?, DETAILS)
        }
        NotificationsCommand::Put(args) => {
            context.show(&client.call(PUT_NOTIFICATION.at([&args.name]).body(&args.body()?)).await?, DETAILS)
        }
        NotificationsCommand::Test { name } => {
            let test = client.call(TEST_NOTIFICATION.at([&name])).await?;
            match &test.body.error {
                Some(error) => Err(CliError::Failed(cell(error))),
                None => context.show(&test, TESTED),
            }
        }
        NotificationsCommand::Delete { name } => context.delete(DELETE_NOTIFICATION.at([&name]).request, &name).await,
    }
}

impl PutArgs {
    fn body(&self) -> Result<PutNotification, CliError> {
        let signing_secret = self.signing_secret_file.as_deref().map(read_value).transpose()?;
        Ok(PutNotification {
            url: self.url_file.as_deref().map(read_value).transpose()?,
            signing_secret: (self.new_signing_secret || signing_secret.is_some()).then_some(signing_secret),
            format: self.format.as_deref().map(Into::into),
            kinds: (!self.kinds.is_empty()).then(|| self.kinds.iter().map(|kind| Arc::from(kind.as_str())).collect()),
            group: (self.any_group || self.group.is_some()).then(|| self.group.as_deref().map(Arc::from)),
            team: self.team.team.clone(),
        })
    }
}

fn notification_text(notification: &Notification, options: &RenderOptions) -> String {
    let mut lines = vec![("name", cell(&notification.name))];
    lines.extend(teams::line(notification.team.as_ref()));
    lines.extend([
        ("format", cell(&notification.format)),
        ("kinds", joined(&notification.kinds, ", ")),
        ("group", group_text(notification)),
        ("messages", format!("{} waiting, {} dropped", notification.waiting, notification.dropped)),
        ("state", state_text(notification, options)),
        ("changed", format!("{} by {}", age(&notification.updated_at, options.now), cell(&notification.updated_by))),
    ]);
    lines.extend(
        notification
            .signing_secret
            .as_ref()
            .map(|secret| ("signing secret", format!("{} (shown only once)", cell(secret)))),
    );
    card(&lines)
}

fn group_text(notification: &Notification) -> String {
    notification.group.as_ref().map_or_else(|| "any".to_owned(), cell)
}

fn state_text(notification: &Notification, options: &RenderOptions) -> String {
    match (&notification.failure, &notification.delivered_at) {
        _ if notification.lost => "lost with the secrets key: set the URL and the signing secret again".to_owned(),
        (Some(failure), _) => format!("first failed {}: {}", age(&failure.since, options.now), cell(&failure.error)),
        (None, Some(at)) => format!("delivered {}", age(at, options.now)),
        (None, None) => "nothing delivered yet".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ampora_api_types::notifications::{MessageFormat, NotificationFailure};
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn list_and_card() {
        let chat = Notification {
            name: "chat".into(),
            format: MessageFormat::Slack,
            kinds: vec!["rollout.*".into(), "data_loss".into()],
            group: Some("prod".into()),
            team: None,
            signing_secret: None,
            lost: false,
            waiting: 0,
            dropped: 0,
            delivered_at: Some(A_MINUTE_AGO.to_owned()),
            failure: None,
            updated_at: A_MINUTE_AGO.to_owned(),
            updated_by: "ann".into(),
        };
        let error = "the receiver answered 502 Bad Gateway".into();
        let failure = Some(NotificationFailure { since: A_MINUTE_AGO.to_owned(), error });
        let pager = Notification {
            name: "pager".into(),
            group: None,
            signing_secret: Some("whsec_AAAA".to_owned()),
            waiting: 3,
            failure,
            ..chat.clone()
        };
        assert_snapshot!("card", rendered(DETAILS, &pager));
        let list =
            NotificationList { applied_index: 7, r#continue: None, items: vec![chat, pager], known_kinds: Vec::new() };
        assert_snapshot!("list", rendered(LIST, &list));
    }
}
