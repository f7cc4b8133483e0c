//! Turns the successive responses of a watched rollout into one line for each step.
//!
//! Responses may repeat a state or skip one. So a step is recognized by a fact that lasts, such as the number of opened
//! stages or of reverts, and a change of the counts of agents is no step.

use std::collections::BTreeSet;

use ampora_api_types::client::Reply;
use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::rollout_steps::{RolloutReverts, RolloutWait, RolloutWatch, StageChoice, StageOpening, WaitKind};
use ampora_api_types::rollouts::{Rollout, RolloutPlan, RolloutState};
use ampora_base::clock::SystemClock;
use ampora_text::pluralize;
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;

use super::{hints, title};
use crate::client::cells::{cell, clock_time, spaced};
use crate::client::plan::stage_title;
use crate::client::text::agents_text;
use crate::client::times::duration_text;
use crate::client::watch::Printer;
use crate::{CliError, print};

/// Remembers which steps of a rollout have been printed.
#[derive(Default)]
pub(super) struct StepLog {
    opened_stages: usize,
    /// The state of the last response, unless the rollout was going on.
    halted_in: Option<RolloutState>,
    reverts: RolloutReverts,
    /// The steps of reverts that were printed in the current stage. Further agents that take them get no line.
    revert_steps: BTreeSet<RevertStep>,
    /// The waits that were printed since the current stage opened or the rollout was resumed.
    waits: BTreeSet<String>,
    /// The lines that are printed once in a rollout.
    notes: BTreeSet<String>,
}

impl Printer<Rollout> for StepLog {
    fn print_news(&mut self, response: &Reply<Rollout>, _follows_error: bool) -> Result<(), CliError> {
        let now = clock_time(&rfc3339(SystemClock.wall_time()));
        let revision = title(&response.body);
        for line in self.new_lines(&response.body) {
            print(&format!("{now}  {revision}: {line}\n"))?;
        }
        Ok(())
    }
}

impl StepLog {
    /// Returns a line for each step that the rollout has taken since the last response.
    pub(super) fn new_lines(&mut self, rollout: &Rollout) -> Vec<String> {
        let mut lines = Vec::new();
        let is_going_on = matches!(
            rollout.state,
            RolloutState::Scheduled | RolloutState::Running | RolloutState::Soaking | RolloutState::Waiting
        );
        if is_going_on && self.halted_in.take().is_some() {
            self.waits.clear();
            lines.push("resumed".to_owned());
        }
        if let Some(line) = self.passed_second_try(rollout)
            && self.notes.insert(line.clone())
        {
            lines.push(line);
        }
        for (index, opening) in rollout.opened_stages.iter().enumerate().skip(self.opened_stages) {
            self.opened_stages = index + 1;
            self.waits.clear();
            self.revert_steps.clear();
            lines.push(opening_text(rollout, index, opening));
        }
        for note in notes(rollout) {
            if self.notes.insert(note.clone()) {
                lines.push(note);
            }
        }
        if let Some(reverts) = &rollout.reverts {
            for step in RevertStep::ALL {
                if step.count(reverts) > step.count(&self.reverts) && self.revert_steps.insert(step) {
                    lines.push(step.text(reverts));
                }
            }
            self.reverts.clone_from(reverts);
        }
        if is_going_on {
            if let Some(wait) = rollout.waits_for.as_ref().map(|wait| wait_text(rollout, wait))
                && self.waits.insert(wait.clone())
            {
                lines.push(wait);
            }
        } else if self.halted_in.as_ref() != Some(&rollout.state) {
            lines.extend(self.halt_lines(rollout));
            self.halted_in = Some(rollout.state.clone());
        }
        lines
    }

    /// Returns the line for the second tries that have passed. A rollout moves on only once they are decided.
    fn passed_second_try(&self, rollout: &Rollout) -> Option<String> {
        let has_moved_on = rollout.opened_stages.len() > self.opened_stages
            || matches!(rollout.state, RolloutState::Succeeded | RolloutState::PartlyReverted)
                && self.halted_in.is_none();
        // An agent whose loss has persisted gets the revision again without a trial.
        let reverts = rollout.reverts.as_ref()?;
        let passed =
            self.reverts.offered_again.saturating_sub(reverts.first.persisted).saturating_sub(reverts.second.agents);
        (has_moved_on && passed > 0)
            .then(|| format!("the loss has not come back in the second try, for {}", agents(passed)))
    }

    /// Returns the lines for a rollout that has just been paused or withdrawn, or has ended.
    fn halt_lines(&self, rollout: &Rollout) -> Vec<String> {
        let state = &rollout.state;
        let reason = rollout.reason.as_ref().map(|reason| format!(": {}", cell(reason))).unwrap_or_default();
        let mut lines = Vec::new();
        if matches!(state, RolloutState::RollingBack | RolloutState::RolledBack | RolloutState::Failed) {
            if self.halted_in != Some(RolloutState::RollingBack) {
                let verb = if rollout.gate.is_some() { "blocked" } else { "withdrawn" };
                lines.push(format!("{verb}, so its agents go back{reason}"));
            }
            match super::stranded_text(&rollout.counts) {
                _ if *state == RolloutState::RollingBack => return lines,
                Some(stranded) => lines.push(format!("{}: {stranded}", spaced(state))),
                None => lines.push(spaced(state)),
            }
        } else if matches!(state, RolloutState::Succeeded | RolloutState::PartlyReverted) {
            let counts = &rollout.counts;
            let watch = rollout.watch.as_ref().map_or_else(
                || "no agent goes back by itself from now on".to_owned(),
                |watch| format!("watched {}", watch_text(rollout, watch)),
            );
            let agents = agents(counts.agents);
            lines.push(format!("{} with {} of {agents} up to date{reason}; {watch}", spaced(state), counts.up_to_date));
        } else {
            lines.push(format!("{}{reason}", spaced(state)));
        }
        lines.extend(hints(rollout).into_iter().map(|hint| format!("hint: {hint}")));
        lines
    }
}

fn agents(count: u32) -> String {
    agents_text(count as usize)
}

/// Says until when a rollout is watched, and for what.
pub(super) fn watch_text(rollout: &Rollout, watch: &RolloutWatch) -> String {
    let lacks_metrics = rollout.data.as_ref().is_some_and(|data| data.verdict == DataVerdict::NotReporting);
    if watch.covers_data && lacks_metrics {
        return format!(
            "until {} UTC: an agent whose collector keeps exiting goes back by itself. Lost data goes unnoticed while the \
             collectors send no metrics; `ampora flow` says why they do not",
            clock_time(&watch.until)
        );
    }
    let subject = if watch.covers_data { "loses data or keeps exiting" } else { "keeps exiting" };
    format!("until {} UTC: an agent whose collector {subject} goes back by itself", clock_time(&watch.until))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "a newer node may know other ways to choose agents")]
fn opening_text(rollout: &Rollout, index: usize, opening: &StageOpening) -> String {
    let planned = rollout.stages.get(index);
    let choice = match (planned.and_then(|stage| stage.selector.as_ref()), planned.and_then(|stage| stage.percent)) {
        (Some(selector), _) => format!("those that match {}", cell(selector)),
        (None, Some(percent)) => format!("enough to reach {percent}% of the group"),
        (None, None) => match &opening.choice {
            StageChoice::Kinds => "one of each kind, as far as the stage has room".to_owned(),
            StageChoice::Sample => "the kinds that are left, and others by chance".to_owned(),
            StageChoice::Rest => "all that remain".to_owned(),
            other => spaced(other),
        },
    };
    let stage = stage_title(index + 1, planned.and_then(|stage| stage.name.as_deref()));
    format!("stage {} opens for {}: {choice}", cell(stage), agents(opening.agents))
}

/// Returns what holds for a rollout apart from its stages, its reverts and its state.
fn notes(rollout: &Rollout) -> Vec<String> {
    let mut notes = Vec::new();
    if rollout.plan == RolloutPlan::AllAtOnce {
        notes.push("all agents get it at once".to_owned());
    }
    if let Some(data) = &rollout.data
        && matches!(
            data.verdict,
            DataVerdict::TooLittleTraffic | DataVerdict::NotReporting | DataVerdict::CannotBeJudged
        )
    {
        notes.push(format!("the data gate has no evidence: {}", spaced(&data.verdict)));
    }
    for stop in &rollout.stopped_teams {
        let team = stop
            .team
            .as_ref()
            .map_or_else(|| "the agents without a team".to_owned(), |team| format!("team {}", cell(team)));
        notes.push(format!("stopped for {team}: {}", cell(&stop.reason)));
    }
    notes
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the reason of the rollout names any other wait")]
fn wait_text(rollout: &Rollout, wait: &RolloutWait) -> String {
    let subject = match &wait.kind {
        WaitKind::Schedule => {
            let until = rollout.until.as_ref().map(|until| format!(" until {} UTC", clock_time(until)));
            return format!("waits for its start or its change window{}", until.unwrap_or_default());
        }
        WaitKind::Promotion => return "waits for an operator to promote the stage".to_owned(),
        WaitKind::Confirmations => "its agents to confirm",
        WaitKind::Soak => "the soak time",
        WaitKind::Data => "the data of its agents",
        WaitKind::ClearVerdict => "a clear verdict, because data may be lost",
        WaitKind::OutageEnd => "the end of what looks like an outage",
        WaitKind::Reverts => "the outcome of each revert and second try",
        WaitKind::LateFailures => "late failures",
        other => {
            let reason = rollout.reason.as_ref().map_or_else(|| spaced(other), cell);
            return format!("waits: {reason}");
        }
    };
    let limits = [
        wait.min_seconds.map(|seconds| format!("at least {}", duration_text(seconds))),
        wait.stragglers_seconds.map(|seconds| format!("{} for stragglers", duration_text(seconds))),
        wait.max_seconds.map(|seconds| format!("at most {}", duration_text(seconds))),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    let limits = if limits.is_empty() { "without a limit".to_owned() } else { limits.join(", ") };
    format!("waits for {subject}: {limits}")
}

/// Something that happens to an agent that goes back by itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RevertStep {
    Reverted,
    Recovered,
    Persisted,
    Unknown,
    OfferedAgain,
    RevertedAgain,
    RecoveredAgain,
    Inconclusive,
    Exited,
}

impl RevertStep {
    /// In the order in which they happen to one agent.
    const ALL: [Self; 9] = [
        Self::Reverted,
        Self::Recovered,
        Self::Persisted,
        Self::Unknown,
        Self::OfferedAgain,
        Self::RevertedAgain,
        Self::RecoveredAgain,
        Self::Inconclusive,
        Self::Exited,
    ];

    /// Returns the number of agents that have taken this step.
    fn count(self, reverts: &RolloutReverts) -> u32 {
        match self {
            Self::Reverted => reverts.first.agents,
            Self::Recovered => reverts.first.recovered,
            Self::Persisted => reverts.first.persisted,
            Self::Unknown => reverts.first.unknown,
            Self::OfferedAgain => reverts.offered_again,
            Self::RevertedAgain => reverts.second.agents,
            Self::RecoveredAgain => reverts.second.recovered,
            Self::Inconclusive => reverts.second.persisted.saturating_add(reverts.second.unknown),
            Self::Exited => reverts.exited,
        }
    }

    fn text(self, reverts: &RolloutReverts) -> String {
        let count = self.count(reverts);
        let agents = agents(count);
        let was = pluralize(count, "was", "were");
        let place = reverts.example_name.as_ref().map(|name| format!("on {}, ", cell(name))).unwrap_or_default();
        let cause = reverts.loss.as_ref().map(|loss| format!(": {place}{}", cell(loss))).unwrap_or_default();
        match self {
            Self::Reverted => format!("{agents} lost data and {was} reverted{cause}"),
            Self::Recovered => format!("the loss has ended on the old revision, for {agents}"),
            Self::Persisted => format!("the loss goes on with the old revision, so it has another cause, for {agents}"),
            Self::Unknown => format!("the old revision has not shown in time whether the loss has ended, for {agents}"),
            Self::OfferedAgain => {
                format!("second try: {agents} {} the revision again", pluralize(count, "gets", "get"))
            }
            Self::RevertedAgain => format!("{agents} lost data again and {was} reverted for good{cause}"),
            Self::RecoveredAgain => format!("the loss has ended again on the old revision, for {agents}"),
            Self::Inconclusive => {
                format!("the second revert has not shown that the revision is the cause, for {agents}")
            }
            Self::Exited => format!("{agents} went back because the collector kept exiting"),
        }
    }
}
