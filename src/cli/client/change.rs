//! The options shared by the commands that can change what agents run.

use ampora_rest::changes::ChangeQuery;
use clap::builder::NonEmptyStringValueParser;

/// The options that preview or limit the effect of a change.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct EffectArgs {
    /// Only show the effect, with the differences in the files; a viewer's token is enough
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Fail if more agents than this would get another configuration or become unmanaged
    #[arg(long, value_name = "N")]
    pub(super) max_affected: Option<usize>,
}

impl EffectArgs {
    pub(super) fn query(self) -> ChangeQuery {
        ChangeQuery { dry_run: self.dry_run.then_some(true), max_affected: self.max_affected, ..ChangeQuery::default() }
    }
}

/// The options that set a plan aside.
#[derive(Debug, clap::Args)]
pub(super) struct OverrideArgs {
    /// In an emergency, roll out by slow start instead of any plan; the reason is audited
    #[arg(long, value_name = "REASON", value_parser = NonEmptyStringValueParser::new())]
    pub(super) now: Option<String>,
    /// End this open rollout together with its plan
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    replaces: Vec<u64>,
}

impl OverrideArgs {
    /// Returns the ids of `--replaces` as the API expects them.
    pub(super) fn replaces(&self) -> Option<String> {
        self.replaces.iter().map(u64::to_string).reduce(|ids, id| format!("{ids},{id}"))
    }

    /// Returns whether `--replaces` names the rollout.
    pub(super) fn names(&self, rollout: &str) -> bool {
        rollout.parse().is_ok_and(|id| self.replaces.contains(&id))
    }

    /// Returns the query of a change that has no body.
    pub(super) fn query(&self, effect: EffectArgs) -> ChangeQuery {
        ChangeQuery { now: self.now.clone(), replaces: self.replaces(), ..effect.query() }
    }
}
