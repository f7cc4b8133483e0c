//! `NoteSourceAttempt` and `SuspendSource`: whether a source is being applied, and with which result.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Fleet;
use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{DETAIL_BYTES_MAX, KEY_BYTES_MAX, WITHHELD_MAX};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{ApplySource, AttemptReport, AuditAction, SourceAttempt, Suspension};

/// Records the result of a run of `ampora apply` for a source of the proposer's team. It creates the source if
/// necessary, so that a directory which has never been valid shows its error too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSourceAttempt {
    pub name: Arc<str>,
    pub report: AttemptReport,
}

impl Command for NoteSourceAttempt {
    const PROPOSER: ProposerKind = ProposerKind::Preparation;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let report = &self.report;
        check_length(report.commit.as_deref().unwrap_or_default(), KEY_BYTES_MAX, "commit")?;
        let mut texts = report.error.iter().chain(&report.withheld);
        if report.withheld.len() > WITHHELD_MAX || texts.any(|text| text.len() > DETAIL_BYTES_MAX) {
            return Err(Rejection::TooLarge("result of an attempt".into()));
        }
        let mut source = fleet.stored_or_new_source(cx, &self.name)?;
        let same_outcome = source.last_attempt.filter(|last| last.report.error.is_some() == report.error.is_some());
        source.last_attempt = Some(SourceAttempt {
            report: report.clone(),
            at: cx.wall_time,
            awaited_since: cx.fleet_time,
            outcome_since: same_outcome.map_or(cx.fleet_time, |last| last.outcome_since),
        });
        fleet.sources.put(cx, ApplySource::key(source.team.as_ref(), &self.name), source);
        Ok(())
    }
}

/// Suspends or resumes a source. While it is suspended, `apply` changes nothing, so that edits by hand stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspendSource {
    pub name: Arc<str>,
    /// The team; `None` for that of the proposer.
    pub team: Option<Arc<str>>,
    pub is_suspended: bool,
}

impl Command for SuspendSource {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.name, KEY_BYTES_MAX, "name of a source")?;
        let team = fleet.owner_of_new(cx, self.team.as_ref())?;
        let stored = fleet.source(team.as_ref(), &self.name);
        let stored = stored.ok_or_else(|| Rejection::UnknownSource(Arc::clone(&self.name)))?;
        if stored.suspension.is_some() == self.is_suspended {
            return Ok(());
        }
        let mut source = ApplySource::clone(stored);
        source.suspension = self.is_suspended.then(|| Suspension { by: Arc::clone(cx.actor), since: cx.wall_time });
        // The time of the suspension does not count toward an incident.
        if let Some(attempt) = &mut source.last_attempt {
            attempt.awaited_since = cx.fleet_time;
            attempt.outcome_since = cx.fleet_time;
        }
        let action = if self.is_suspended { AuditAction::SourceSuspend } else { AuditAction::SourceResume };
        let [before, after] =
            [!self.is_suspended, self.is_suspended].map(|state| Json::object([("suspended", Json::Bool(state))]));
        cx.audit_in(team.as_ref(), action, &self.name, before, after);
        fleet.sources.put(cx, ApplySource::key(team.as_ref(), &self.name), source);
        Ok(())
    }
}
