//! `ampora groups put`: creates or changes a group.

use std::sync::Arc;

use ampora_api_types::change_requests::Approval;
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{Group, PUT_GROUP, PutGroup, SHOW_GROUP};
use ampora_api_types::packages::PackageVersion;
use ampora_api_types::rollout_plans::{GroupPlan, NewRollout, StagedPlan};
use ampora_packaging::PackageId;
use http::StatusCode;

use super::{CHANGED, CREATED, DRY_RUN, UNCHANGED, parts, variables};
use crate::CliError;
use crate::client::args::{VersionName, WatchArgs, described, parse_name, parse_version_name};
use crate::client::change::{DropArgs, EffectArgs, OverrideArgs};
use crate::client::directory::read_yaml;
use crate::client::error::ClientError;
use crate::client::plan::{Plan, PlanArgs};
use crate::client::teams::TeamArgs;
use crate::client::times::parse_seconds_or_zero;
use crate::client::{CommandContext, rollouts};

/// The ids of the options that change the group's settings, which `--once` does not do.
const SETTINGS: [&str; 13] = [
    "selector",
    "priority",
    "part",
    "seconds",
    "var",
    "collector",
    "observe",
    "unset",
    "approval",
    "silence_after",
    "addresses",
    "team",
    "admitted_teams",
];

/// The values of `--observe`.
const OBSERVED: [&str; 3] = ["flow", "volume", "samples"];

/// Arguments of `groups put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    name: String,
    /// Selector for the members, such as `env=prod`, or `*` for all agents; required for a new group
    #[arg(long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// If several groups match an agent, the highest priority wins [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Configuration to assign; its newest version unless one is given
    #[arg(long = "config", id = "assign", value_name = "NAME[@V]", value_parser = parse_version_name)]
    assign: Option<VersionName>,
    #[command(flatten)]
    parts: parts::PartArgs,
    #[command(flatten)]
    variables: variables::VariableArgs,
    /// Package from `ampora admin packages put` that members with ampora-supervisor install and run
    #[arg(long, value_name = "NAME@V")]
    collector: Option<PackageId>,
    /// Switch on flow, volume or samples. Flow, which the data gate and volume need, restarts the collectors and closes
    /// their port 8888. Samples need an administrator, and restart three collectors
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = OBSERVED, hide_possible_values = true)]
    observe: Vec<String>,
    /// Remove config, part.NAME, var.NAME, collector, observe.NAME, plan, address or admit; may be repeated
    #[arg(long, value_name = "WHAT", value_delimiter = ',', value_parser = parse_unset)]
    unset: Vec<Unset>,
    #[command(flatten)]
    plan: PlanArgs,
    /// Use --plan only for this rollout of --config, and keep the group's plan; a file may then set `start_at`
    #[arg(long, requires = "assign", conflicts_with_all = SETTINGS)]
    once: bool,
    /// Changes that need the approval of a second person: none, destinations or always [default: none]
    #[arg(long, value_name = "WHEN", hide_possible_values = true)]
    #[arg(value_parser = described(Approval::ALL.iter().map(|mode| (mode.as_str(), mode.description()))))]
    approval: Option<String>,
    /// How long a steady source may stop before that is an incident; 0 is never [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds_or_zero)]
    silence_after: Option<u64>,
    /// Host by which other collectors reach this group; may be repeated, and replaces the group's list
    #[arg(long = "address", value_name = "HOST[:PORT]", value_delimiter = ',')]
    addresses: Vec<Arc<str>>,
    #[command(flatten)]
    team: TeamArgs,
    /// For a group without a team: admit the agents of this team, or of all with '*'; replaces the group's list
    #[arg(long = "admit", value_name = "TEAM", value_delimiter = ',')]
    admitted_teams: Vec<Arc<str>>,
    /// Assign the version even if agents lack components that it uses
    #[arg(long)]
    allow_missing: bool,
    /// Follow the rollout to its end, and exit with 1 unless it has succeeded
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    #[command(flatten)]
    pub(super) effect: EffectArgs,
    #[command(flatten)]
    pub(super) overrides: OverrideArgs,
    #[command(flatten)]
    drop: DropArgs,
}

/// A value of `--unset`.
#[derive(Clone, Debug, PartialEq)]
enum Unset {
    Config,
    Collector,
    Plan,
    /// One of [`OBSERVED`], or all.
    Observe(Option<String>),
    Address,
    Admit,
    Part(String),
    Variable(String),
}

fn parse_unset(text: &str) -> Result<Unset, String> {
    Ok(match (text, text.split_once('.')) {
        ("config", _) => Unset::Config,
        ("collector", _) => Unset::Collector,
        ("plan", _) => Unset::Plan,
        ("observe", _) => Unset::Observe(None),
        (_, Some(("observe", name))) if OBSERVED.contains(&name) => Unset::Observe(Some(name.to_owned())),
        ("address", _) => Unset::Address,
        ("admit", _) => Unset::Admit,
        (_, Some(("part", name))) => Unset::Part(parse_name(name)?),
        (_, Some(("var", name))) if !name.is_empty() => Unset::Variable(name.to_owned()),
        _ => {
            return Err(
                "expected config, part.NAME, var.NAME, collector, observe.NAME, plan, address or admit".to_owned()
            );
        }
    })
}

/// Returns the new value of a setting: `value` if `--OPTION` was given, `empty` if `--unset OPTION` was, and `None` if
/// neither was. Fails if both were given.
fn setting<T>(option: &str, value: Option<T>, is_unset: bool, empty: T) -> Result<Option<T>, ClientError> {
    match value {
        Some(_) if is_unset => Err(ClientError::Usage(format!("--{option} cannot be used with --unset {option}"))),
        value => Ok(value.or(is_unset.then_some(empty))),
    }
}

impl PutArgs {
    fn unsets(&self, setting: &Unset) -> bool {
        self.unset.contains(setting)
    }

    fn collector(&self) -> Result<Option<Option<PackageVersion>>, ClientError> {
        let named = self.collector.as_ref().map(|package| Some(PackageVersion::from(package)));
        setting("collector", named, self.unsets(&Unset::Collector), None)
    }

    /// Returns the new state of one of [`OBSERVED`], if an option names it.
    fn observed(&self, name: &str) -> Result<Option<Switch>, ClientError> {
        let is_on = self.observe.iter().any(|observed| observed == name);
        let is_unset = self.unsets(&Unset::Observe(None)) || self.unsets(&Unset::Observe(Some(name.to_owned())));
        setting("observe", is_on.then_some(Switch::On), is_unset, Switch::Off)
    }

    /// Builds the request body from the options that were given, apart from the variables and the parts, which depend
    /// on those that the group has.
    pub(super) fn request_body(&mut self) -> Result<PutGroup, ClientError> {
        for unset in &self.unset {
            if let Unset::Part(name) = unset {
                self.parts.unset.push(name.clone());
            } else if let Unset::Variable(name) = unset {
                self.variables.unset.push(name.clone());
            }
        }
        let plan = match self.plan.plan()? {
            Some(Plan::Preset(preset)) => Some(GroupPlan::Preset(preset)),
            Some(Plan::Stages(stages)) => Some(GroupPlan::Staged(StagedPlan { stages, ..StagedPlan::default() })),
            Some(Plan::File(path)) => Some(GroupPlan::Staged(read_yaml(&path, "a plan")?)),
            None => None,
        };
        let assignment = self.assign.clone().map(|version| Some(version.into()));
        let list = |items: &[Arc<str>]| (!items.is_empty()).then(|| items.to_vec());
        let body = PutGroup {
            selector: self.selector.clone(),
            priority: self.priority,
            configuration: setting("config", assignment, self.unsets(&Unset::Config), None)?,
            collector: self.collector()?,
            approval: self.approval.as_deref().map(Approval::from),
            plan: setting("plan", plan.map(Some), self.unsets(&Unset::Plan), None)?,
            flow: self.observed("flow")?,
            volume: self.observed("volume")?,
            samples: self.observed("samples")?,
            addresses: setting("address", list(&self.addresses), self.unsets(&Unset::Address), Vec::new())?,
            admitted_teams: setting("admit", list(&self.admitted_teams), self.unsets(&Unset::Admit), Vec::new())?,
            // The node rejects a time that is too long, and names the limit.
            silence_after_seconds: self.silence_after.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)),
            expected_drop: self.drop.expected_drop(),
            ..PutGroup::default()
        };
        // These options are a change by themselves, because they affect the group's open rollout.
        let changes_rollout =
            self.overrides.skip_plan.is_some() || self.overrides.replaces().is_some() || self.overrides.one_way;
        let has_setting = serde_json::json!(body) != serde_json::json!(PutGroup::default());
        if !has_setting && !changes_rollout && self.variables.is_empty() && self.parts.is_empty() {
            let text = "nothing to change: name an option such as --selector, --config, --part, --plan or --unset";
            return Err(ClientError::Usage(text.to_owned()));
        }
        Ok(PutGroup { team: self.team.team.clone(), allow_missing: self.allow_missing, ..body })
    }
}

pub(super) async fn run(context: &CommandContext, mut args: PutArgs) -> Result<(), CliError> {
    let watch = WatchArgs { watch: args.watch };
    if args.once
        && let Some(assign) = args.assign.take()
    {
        let request = NewRollout {
            replaces: args.overrides.replaces(),
            expected_drop: args.drop.expected_drop(),
            one_way: args.overrides.one_way,
            skip_plan: args.overrides.skip_plan,
            allow_missing: args.allow_missing,
            ..NewRollout::new(args.name, assign.into())
        };
        return rollouts::start::run(context, request, args.plan.plan()?, &args.effect, watch).await;
    }
    let mut body = args.request_body()?;
    // Ignore errors: this request fails if the group does not exist yet.
    let before = context.client.call(SHOW_GROUP.at([&args.name])).await.ok().map(|reply| reply.body);
    let precondition = args.variables.merge_into(&mut body, before.as_ref());
    let precondition = args.parts.merge_into(&mut body, before.as_ref())?.or(precondition);
    let query = args.overrides.query(&args.effect);
    let reply = context
        .client
        .call(PUT_GROUP.at([&args.name]).query(&query).at_resource_version(precondition).body(&body))
        .await?;
    let renderers = match reply.status {
        _ if args.effect.dry_run => DRY_RUN,
        StatusCode::CREATED => CREATED,
        _ if before.is_some_and(|before| is_unchanged(&before, &reply.body)) => UNCHANGED,
        _ => CHANGED,
    };
    let watched = if args.watch { reply.body.rollout.as_ref() } else { None };
    let Some(id) = watched else {
        return context.show(&reply, renderers);
    };
    if context.output.is_human_readable() {
        context.show(&reply, renderers)?;
    }
    rollouts::show(context, id, watch).await
}

/// Returns whether the group has the same settings, and no rollout has started or ended.
pub(super) fn is_unchanged(before: &Group, after: &Group) -> bool {
    after.effect.as_ref().is_none_or(|effect| effect.starts.is_empty() && effect.ends.is_empty())
        && before.selector == after.selector
        && before.priority == after.priority
        && before.configuration == after.configuration
        && before.parts == after.parts
        && before.collector == after.collector
        && before.plan == after.plan
        && before.approval == after.approval
        && (before.flow, before.volume, before.samples) == (after.flow, after.volume, after.samples)
        && before.silence_after_seconds == after.silence_after_seconds
        && before.addresses == after.addresses
        && before.admitted_teams == after.admitted_teams
        && before.variables == after.variables
}
