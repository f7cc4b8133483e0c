//! A change as an operator requests it: its edits before they are rendered, and the checks that it asks for or waives.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::data_gate;
use ampora_fleet::proposal::{Change, Edit};
use ampora_fleet::records::{ExpectedDrop, Explanation};
use ampora_fleet::state::limits::{DETAIL_BYTES_MAX, GROUPS_MAX, KEY_BYTES_MAX};
use ampora_ids::{ConfigHash, RolloutId};
use ampora_proto::config::Files;

use crate::ChangeError;
use crate::approval::parse_comment;
use crate::parts::DeclaredParts;

/// A requested change.
#[derive(Clone, Debug, Default)]
pub struct RequestedChange {
    /// The change, without what planning adds: rendered revisions, the moves of agents between groups, and `basis`.
    pub change: Change,
    /// The files of the versions that it creates, unless they are stored already.
    pub new_files: BTreeMap<ConfigHash, Files>,
    /// The parts of the groups that the change creates or updates. Any other group keeps its parts.
    pub parts: BTreeMap<Arc<str>, DeclaredParts>,
    /// Whether it is refused if the check finds errors in merged files. Otherwise the effect has a note.
    pub refuses_errors: bool,
    /// The requester's reason and commit.
    pub explanation: Explanation,
    /// The checks of the whole change.
    pub safeguards: Safeguards,
    /// The checks of single groups. Their `on_missing` overrides that of the whole change.
    pub group_safeguards: BTreeMap<Arc<str>, Safeguards>,
}

/// The checks that a request asks for or waives.
#[derive(Clone, Copy, Debug, Default)]
pub struct Safeguards {
    /// The number of connected agents that may be affected. Agents that connect after the check are not counted.
    pub max_affected: Option<usize>,
    /// The consequence if connected agents lack components of the revision that they get.
    pub on_missing: OnMissing,
}

/// The consequence of missing components.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnMissing {
    /// The change is refused.
    Refuse,
    /// The effect has a note. This is for requests that have no way to waive the check.
    #[default]
    Note,
    /// Components are not checked.
    Ignore,
}

impl OnMissing {
    /// Converts the field `allow_missing` of a request.
    pub fn of(allow_missing: bool) -> Self {
        if allow_missing { Self::Ignore } else { Self::Refuse }
    }
}

impl RequestedChange {
    /// Creates a request for some edits, with the options of `query`.
    ///
    /// # Errors
    /// Fails if `skip_plan`, `replaces`, `skip_approval`, `comment` or `commit` is not valid.
    pub fn new(edits: Vec<Edit>, query: &ChangeQuery) -> Result<Self, ChangeError> {
        let skip_plan = reason(query.skip_plan.as_deref(), "/skip_plan")?;
        let skip_approval = reason(query.skip_approval.as_deref(), "/skip_approval")?;
        let ids = query.replaces.iter().flat_map(|ids| ids.split(','));
        let replaces: Vec<_> = ids
            .map(|id| id.trim().parse().map(RolloutId))
            .collect::<Result<_, _>>()
            .map_err(|_| ChangeError::invalid("/replaces", "the rollout ID must be a number"))?;
        if replaces.len() > GROUPS_MAX {
            return Err(ChangeError::invalid("/replaces", format!("at most {GROUPS_MAX} rollouts can be replaced")));
        }
        let commit = query.commit.as_deref().map(str::trim).filter(|commit| !commit.is_empty()).map(Arc::<str>::from);
        if commit.as_ref().is_some_and(|commit| commit.len() > KEY_BYTES_MAX) {
            return Err(ChangeError::invalid("/commit", format!("a commit can have {KEY_BYTES_MAX} bytes")));
        }
        Ok(Self {
            change: Change {
                edits,
                skip_plan,
                replaces,
                skip_approval,
                is_one_way: query.is_one_way(),
                ..Change::default()
            },
            explanation: Explanation { comment: parse_comment(query.comment.as_deref())?, commit },
            safeguards: Safeguards { max_affected: query.max_affected, ..Safeguards::default() },
            ..Self::default()
        })
    }

    /// Declares the data that the change is meant to drop.
    ///
    /// # Errors
    /// Fails if a percentage is above 100.
    pub fn expecting(mut self, drop: Option<data_gate::ExpectedDrop>) -> Result<Self, ChangeError> {
        self.change.expected_drop = drop.map(to_expected_drop).transpose()?;
        Ok(self)
    }

    /// Returns `true` if planning reads groups that another change could alter, so that the change needs a `basis`: the
    /// Raft log index of the state that it was planned on.
    pub fn needs_basis(&self) -> bool {
        let is_independent = |edit: &Edit| {
            matches!(
                edit,
                Edit::SetLabels(_) | Edit::Steer { .. } | Edit::PauseAll | Edit::RollBackGroup { to: None, .. }
            )
        };
        !self.change.edits.iter().all(is_independent)
    }
}

impl From<Edit> for RequestedChange {
    fn from(edit: Edit) -> Self {
        Self { change: edit.into(), ..Self::default() }
    }
}

/// Checks the field `expected_drop` of a request.
pub(crate) fn to_expected_drop(drop: data_gate::ExpectedDrop) -> Result<ExpectedDrop, ChangeError> {
    let percent = |signal: &str, value: Option<u32>| {
        let valid = u8::try_from(value.unwrap_or(0)).ok().filter(|percent| *percent <= 100);
        valid.ok_or_else(|| ChangeError::invalid(format!("/expected_drop/{signal}"), "a percentage is at most 100"))
    };
    Ok(ExpectedDrop {
        traces: percent("traces", drop.traces)?,
        metrics: percent("metrics", drop.metrics)?,
        logs: percent("logs", drop.logs)?,
    })
}

/// Checks the reason for skipping a plan or an approval.
fn reason(text: Option<&str>, pointer: &str) -> Result<Option<Arc<str>>, ChangeError> {
    let text = text.map(str::trim);
    if text.is_some_and(|text| !(1..=DETAIL_BYTES_MAX).contains(&text.len())) {
        let detail = format!("skipping needs a reason of at most {DETAIL_BYTES_MAX} bytes");
        return Err(ChangeError::invalid(pointer, detail));
    }
    Ok(text.map(Arc::from))
}
