//! The client subcommands and their shared arguments.

use ampora_api_types::groups::Assignment;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::{
    admin::AdminCommand, agents::AgentsCommand, cluster::ClusterCommand, configs::ConfigsCommand,
    dashboard::DashboardArgs, directory::apply::ApplyArgs, directory::export::ExportArgs, flow::FlowArgs,
    groups::GroupsCommand, rollouts::RolloutsCommand, samples::SamplesCommand, secrets::SecretsCommand,
    timeline::TimelineArgs, times::parse_time,
};
use crate::args::ConnectionArgs;

/// A command for a running node.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Show incidents and groups
    Status(StatusArgs),
    /// Open the dashboard
    #[command(after_help = "The login link works once, within a minute.")]
    Dashboard(DashboardArgs),
    /// List, inspect, add and restart agents
    Agents(ResourceArgs<AgentsCommand>),
    /// Show data's routes, volume and losses
    #[command(after_help = "\
Rates are spans, metric points or log records per second. Only groups with `--observe flow` report them.

Examples:
  ampora flow --watch
  ampora flow --by service
  ampora flow --filter group=edge --since 24h
  ampora flow --since 03:00 --until 03:30")]
    Flow(FlowArgs),
    /// Take real records, and replay changes
    // After `samples replay`, `--config` names the configuration to try.
    #[command(mut_arg("config", |arg| arg.global(false)))]
    Samples(ResourceArgs<SamplesCommand>),
    /// Show what happened when
    #[command(after_help = "\
Times are in UTC. Sign-ins and reads are listed only with --kind access.

Examples:
  ampora timeline --since 03:00 --until 03:30
  ampora timeline --group prod --kind change,incident
  ampora timeline --agent web-1 --since 24h
  ampora timeline --since 2026-12-01 --limit 10000 -o csv")]
    Timeline(TimelineArgs),
    /// Store, check and test configurations
    Configs(ResourceArgs<ConfigsCommand>),
    /// Choose agents and what they run
    // After `groups put`, `--config` names the configuration to assign.
    #[command(mut_arg("config", |arg| arg.global(false)))]
    Groups(ResourceArgs<GroupsCommand>),
    /// Store passwords and keys
    Secrets(ResourceArgs<SecretsCommand>),
    /// Follow, approve, pause and roll back
    Rollouts(ResourceArgs<RolloutsCommand>),
    /// Make the fleet match a directory
    #[command(after_help = "\
DIR contains configurations/NAME.yaml or configurations/NAME/*, and groups/NAME.yaml.
An administrator can add policies/, teams/, role-bindings/, enrollment-rules/ and notifications/.

Examples:
  ampora apply -f fleet --dry-run
  ampora apply -f fleet --source fleet --prune --watch --commit $(git rev-parse HEAD)")]
    Apply(Box<ApplyArgs>),
    /// Write that directory
    #[command(
        after_help = "It writes the files that `ampora apply` reads. Only an administrator gets more than configurations and groups."
    )]
    Export(ExportArgs),
    /// Manage nodes, backups and regions
    Cluster(ResourceArgs<ClusterCommand>),
    /// Manage access, policies and notifications
    Admin(ResourceArgs<AdminCommand>),
}

impl ClientCommand {
    /// Returns `true` if the command takes `--region`.
    pub(super) fn accepts_region(&self) -> bool {
        matches!(self, Self::Status(_) | Self::Agents(_) | Self::Flow(_) | Self::Groups(_) | Self::Rollouts(_))
    }

    /// Takes the connection options out of the command.
    pub(super) fn take_connection(&mut self) -> ConnectionArgs {
        // Each subcommand of `groups` parses `--config` itself, because its meaning differs among them.
        if let Self::Groups(resource) = self {
            let file = &mut resource.connection.source.config;
            *file = resource.command.take_config_file().or(file.take());
        }
        std::mem::take(match self {
            Self::Status(args) => &mut args.connection,
            Self::Dashboard(args) => &mut args.connection,
            Self::Agents(resource) => &mut resource.connection,
            Self::Flow(args) => &mut args.connection,
            Self::Samples(resource) => &mut resource.connection,
            Self::Configs(resource) => &mut resource.connection,
            Self::Groups(resource) => &mut resource.connection,
            Self::Secrets(resource) => &mut resource.connection,
            Self::Apply(args) => &mut args.connection,
            Self::Export(args) => &mut args.connection,
            Self::Rollouts(resource) => &mut resource.connection,
            Self::Cluster(resource) => &mut resource.connection,
            Self::Admin(resource) => &mut resource.connection,
            Self::Timeline(args) => &mut args.connection,
        })
    }
}

/// A command with subcommands. Connection options may appear anywhere after it.
#[derive(Debug, Args)]
pub struct ResourceArgs<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Arguments of `status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub watch: WatchArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// The `--watch` option.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct WatchArgs {
    /// Update the output whenever it changes, until Ctrl-C
    #[arg(long)]
    pub watch: bool,
}

/// The `--limit` option.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct LimitArgs {
    /// Maximum number of items [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
}

/// The `--since` and `--until` options.
#[derive(Debug, Default, clap::Args)]
pub struct TimeRangeArgs {
    /// Only from this time on: an age (24h), a time (03:12) or date (2026-12-17) in UTC, or RFC 3339
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) since: Option<String>,
    /// Only before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) until: Option<String>,
}

/// Returns a parser that accepts the names of the variants in `all`.
pub(super) fn one_of<T: Copy + Send + Sync>(
    all: &'static [T],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let find = move |text: String| all.iter().copied().find(|variant| name(*variant) == text).ok_or("unknown name");
    PossibleValuesParser::new(all.iter().copied().map(name)).try_map(find)
}

/// Validates the name of a configuration or group before it becomes part of a URL.
pub(super) fn parse_name(text: &str) -> Result<String, String> {
    let is_lowercase_or_digit = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = text.as_bytes();
    let has_valid_start = bytes.first().is_some_and(|first| is_lowercase_or_digit(*first));
    let is_allowed = |byte: &u8| is_lowercase_or_digit(*byte) || b"._-".contains(byte);
    if has_valid_start && bytes.len() <= NAME_BYTES_MAX && bytes.iter().all(is_allowed) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a name has 1 to {NAME_BYTES_MAX} characters of a-z, 0-9, `.`, `_` and `-`, and begins with a letter or digit"
    ))
}

/// Maximum length of a name, as in the REST API.
const NAME_BYTES_MAX: usize = 63;

/// A reference to a configuration version, written as `NAME` or `NAME@V`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionName {
    pub name: String,
    /// The version number, or `None` for the newest version.
    pub version: Option<u32>,
}

impl From<VersionName> for Assignment {
    fn from(VersionName { name, version }: VersionName) -> Self {
        Self { name, version }
    }
}

/// Like [`one_of`], for names that each have a description in the help.
pub(super) fn described(names: impl Iterator<Item = (&'static str, &'static str)>) -> PossibleValuesParser {
    PossibleValuesParser::new(names.map(|(name, about)| PossibleValue::new(name).help(about.trim_end_matches('.'))))
}

/// Parses `NAME` or `NAME@V`.
pub(super) fn parse_version_name(text: &str) -> Result<VersionName, String> {
    let (configuration, version) = match text.split_once('@') {
        None => (text, None),
        Some((configuration, version)) => (configuration, Some(version)),
    };
    let version = match version {
        None => None,
        Some(digits) => Some(
            digits
                .parse::<u32>()
                .ok()
                .filter(|version| *version > 0)
                .ok_or_else(|| format!("`{digits}` is not a version number; versions start at 1"))?,
        ),
    };
    Ok(VersionName { name: parse_name(configuration)?, version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_rules_of_the_rest_api() {
        for valid in ["a", "0", "edge-1.2_x", &"a".repeat(63)] {
            assert_eq!(parse_name(valid).as_deref(), Ok(valid));
        }
        for invalid in ["", "-a", ".", "..", "A", "a/b", "a@1", "ä", &"a".repeat(64)] {
            let error = parse_name(invalid).expect_err(invalid);
            assert!(error.starts_with("a name has 1 to 63 characters"), "{error}");
        }
    }

    #[test]
    fn version_number_is_parsed_after_an_at_sign() {
        let versioned = |name: &str, version| VersionName { name: name.to_owned(), version };
        assert_eq!(parse_version_name("edge"), Ok(versioned("edge", None)));
        assert_eq!(parse_version_name("edge@3"), Ok(versioned("edge", Some(3))));
        for invalid in ["edge@", "edge@0", "edge@x", "edge@-1", "edge@1@2", "edge@4294967296"] {
            let error = parse_version_name(invalid).expect_err(invalid);
            assert!(error.contains("is not a version number"), "{error}");
        }
        assert!(parse_version_name("@1").unwrap_err().starts_with("a name has"));
    }
}
