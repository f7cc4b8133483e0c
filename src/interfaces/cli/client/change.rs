//! The options shared by the commands that can change what agents run.

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::flow::Signal;
use clap::builder::NonEmptyStringValueParser;

/// The options that preview or limit the effect of a change, and those that concern its approval.
#[derive(Debug, clap::Args)]
pub(super) struct EffectArgs {
    /// Only show the effect, with the differences in the files; a viewer's token is enough
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Fail if more agents than this would get another configuration or become unmanaged
    #[arg(long, value_name = "N")]
    pub(super) max_affected: Option<usize>,
    /// Reason for the change, for approvers and the timeline
    #[arg(long, value_name = "TEXT")]
    pub(super) comment: Option<String>,
    /// As an administrator, make the change without approval; the reason is audited and notified
    #[arg(long, value_name = "REASON")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) skip_approval: Option<String>,
}

impl EffectArgs {
    pub(super) fn query(&self) -> ChangeQuery {
        ChangeQuery {
            dry_run: self.dry_run.then_some(true),
            max_affected: self.max_affected,
            comment: self.comment.clone(),
            skip_approval: self.skip_approval.clone(),
            ..ChangeQuery::default()
        }
    }
}

/// The option that declares the data which a change is meant to drop.
#[derive(Debug, clap::Args)]
pub(super) struct DropArgs {
    /// Data that this change filters, samples or removes on purpose, such as logs=90; the data gate allows for it
    #[arg(long, value_name = "SIGNAL=PERCENT", value_delimiter = ',', value_parser = parse_drop)]
    expect_drop: Vec<(Signal, u32)>,
}

impl DropArgs {
    /// Returns the drop that `--expect-drop` declares, if any. If a signal is given twice, its last percentage is used.
    pub(super) fn expected_drop(&self) -> Option<ExpectedDrop> {
        let percent_of =
            |wanted| self.expect_drop.iter().rfind(|(signal, _)| *signal == wanted).map(|(_, percent)| *percent);
        let drop = ExpectedDrop {
            traces: percent_of(Signal::Traces),
            metrics: percent_of(Signal::Metrics),
            logs: percent_of(Signal::Logs),
        };
        (!self.expect_drop.is_empty()).then_some(drop)
    }
}

fn parse_drop(text: &str) -> Result<(Signal, u32), &'static str> {
    let drop = text.split_once('=').and_then(|(signal, percent)| Some((Signal::named(signal)?, percent.parse().ok()?)));
    drop.filter(|(_, percent)| *percent <= 100)
        .ok_or("expected traces, metrics or logs with 0 to 100 percent, such as logs=90")
}

/// The options that set a plan aside, or a part of it.
#[derive(Debug, clap::Args)]
pub(super) struct OverrideArgs {
    /// Roll out by slow start instead of any plan; the reason is audited
    #[arg(long, value_name = "REASON", value_parser = NonEmptyStringValueParser::new())]
    pub(super) skip_plan: Option<String>,
    /// End this open rollout together with its plan
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    replaces: Vec<u64>,
    /// Never go back without an operator: the gates only pause, even if data is lost
    #[arg(long)]
    pub(super) one_way: bool,
}

impl OverrideArgs {
    /// Returns the ids of `--replaces` as the API expects them.
    pub(super) fn replaces(&self) -> Option<String> {
        self.replaces.iter().map(u64::to_string).reduce(|ids, id| format!("{ids},{id}"))
    }

    /// Returns whether `--replaces` names the rollout.
    pub(super) fn replaces_rollout(&self, rollout: &str) -> bool {
        rollout.parse().is_ok_and(|id| self.replaces.contains(&id))
    }

    /// Returns the query parameters for these options together with those of `effect`.
    pub(super) fn query(&self, effect: &EffectArgs) -> ChangeQuery {
        ChangeQuery { skip_plan: self.skip_plan.clone(), replaces: self.replaces(), ..effect.query() }
            .with_one_way(self.one_way)
    }
}
