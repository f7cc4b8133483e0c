//! `ampora admin`: the commands for access, policies, packages, sources and notifications.

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use super::{
    CommandContext, audit, authority, enrollment, notifications, packages, people, policies, role_bindings, sources,
    teams, tokens,
};
use crate::CliError;

/// The subcommands of `ampora admin`.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Share the fleet among teams that see only their own part
    #[command(subcommand)]
    Teams(teams::TeamsCommand),
    /// Warn about changes that break a rule, or refuse them
    #[command(subcommand)]
    Policies(policies::PoliciesCommand),
    /// Sign and upload the collectors that groups can install
    #[command(subcommand)]
    Packages(packages::PackagesCommand),
    /// List the directories that own objects, and release their objects
    #[command(subcommand)]
    Sources(sources::SourcesCommand),
    /// List the people who have signed in, and end their sessions
    #[command(subcommand)]
    People(people::PeopleCommand),
    /// Give roles to people who sign in at the identity provider, and to CI jobs
    #[command(subcommand)]
    RoleBindings(role_bindings::RoleBindingsCommand),
    /// Manage the access tokens of people and programs
    #[command(subcommand)]
    Tokens(tokens::TokensCommand),
    /// Manage the tokens and rules with which agents enroll
    #[command(subcommand)]
    Enrollment(enrollment::EnrollmentCommand),
    /// Show, rotate and import the authority that signs the certificates of agents
    #[command(subcommand)]
    Authority(authority::AuthorityCommand),
    /// Show who changed what, and verify the records
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Send messages about incidents, rollouts and change requests to chats and programs
    #[command(subcommand)]
    Notifications(notifications::NotificationsCommand),
}

pub(super) fn run(context: &CommandContext, command: AdminCommand) -> LocalBoxFuture<'_, Result<(), CliError>> {
    match command {
        AdminCommand::Teams(command) => Box::pin(teams::run(context, command)),
        AdminCommand::Policies(command) => Box::pin(policies::run(context, command)),
        AdminCommand::Packages(command) => Box::pin(packages::run(context, command)),
        AdminCommand::Sources(command) => Box::pin(sources::run(context, command)),
        AdminCommand::People(command) => Box::pin(people::run(context, command)),
        AdminCommand::RoleBindings(command) => Box::pin(role_bindings::run(context, command)),
        AdminCommand::Tokens(command) => Box::pin(tokens::run(context, command)),
        AdminCommand::Enrollment(command) => Box::pin(enrollment::run(context, command)),
        AdminCommand::Authority(command) => Box::pin(authority::run(context, command)),
        AdminCommand::Audit(command) => Box::pin(audit::run(context, command)),
        AdminCommand::Notifications(command) => Box::pin(notifications::run(context, command)),
    }
}
