//! Tells whether the return to the old revision has ended an agent's loss.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Canary, Change, Difference,
    control::Control,
    evidence::{Evidence, MIN_ITEMS},
    finding::Finding,
    observation::Expectations,
};
use crate::{export::Kind, loss::Loss, process::INTERVALS};

/// An agent does worse than before if the share of its items that it delivers is lower by this much.
const WORSE_SHARE: f64 = 0.1;

/// A loss on one agent, with the agent's rates of that signal at the time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredLoss {
    pub loss: Loss,
    /// The items per minute that its receivers accepted or refused.
    pub received_per_minute: u64,
    /// The items per minute that its exporters sent.
    pub sent_per_minute: u64,
}

/// The state of an agent on the old revision, after it has lost data on the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterRevert {
    /// More exports are needed.
    Waiting,
    /// More exports are needed, and the first ones show no traffic.
    Idle,
    /// The loss is gone.
    Recovered,
    /// The old revision loses the signal too.
    Persists,
    /// The old revision loses even more of the signal.
    Worse,
}

impl MeasuredLoss {
    pub(super) fn of(evidence: &Evidence, loss: &Loss) -> Self {
        let counts = evidence.per_minute(loss.signal);
        Self { loss: loss.clone(), received_per_minute: counts.offered(), sent_per_minute: counts.sent }
    }

    fn sent_share(&self) -> f64 {
        self.sent_per_minute as f64 / self.received_per_minute.max(1) as f64
    }

    /// Judges a reverted agent by the same rules that have found the loss. `evidence` must be taken with the instant
    /// of the revert.
    pub fn after_revert(&self, evidence: &Evidence, control: &[Evidence], change: &Change) -> AfterRevert {
        if !evidence.restarted || !evidence.is_fresh() {
            return AfterRevert::Waiting;
        }
        let signal = self.loss.signal;
        // A dry source is looked for only if that was the loss, because it takes minutes to rule out.
        let mut difference =
            if self.loss.cause.source().is_some() { change.difference.clone() } else { Difference::default() };
        difference.old = change.difference.old.clone();
        difference.new = change.difference.old.clone();
        // The exporter of the loss may have another ID on the old revision.
        if self.loss.cause.source().is_none() {
            difference
                .changed_exporters
                .extend(evidence.process.of(Kind::Exporter, signal).map(|exporter| Arc::clone(&exporter.id)));
        }
        let change_back = Change { difference, ..Change::default() };
        let agent = Canary::new(evidence.clone(), Some(0));
        let now = Self::of(evidence, &self.loss);
        let is_worse = now.sent_share() + WORSE_SHARE < self.sent_share();
        let is_idle = agent.intervals() == INTERVALS && now.received_per_minute < MIN_ITEMS;
        match Expectations::new(&change_back, Control::new(control), evidence.lacks_past()).finding(&agent, signal) {
            Finding::Loses(_) if is_worse => AfterRevert::Worse,
            Finding::Loses(_) => AfterRevert::Persists,
            Finding::Delivers | Finding::Unjudged(_) => AfterRevert::Recovered,
            Finding::Quiet if agent.minutes() == INTERVALS => AfterRevert::Recovered,
            Finding::Quiet | Finding::Waiting if is_idle => AfterRevert::Idle,
            Finding::Quiet | Finding::Waiting | Finding::Suspect(_) => AfterRevert::Waiting,
        }
    }

    /// Returns `true` if a reverted agent gets at least half of the items that it got when it lost them. Otherwise its
    /// recovery says nothing about the other agents. A total loss does not depend on the load.
    pub fn is_load_comparable(&self, evidence: &Evidence) -> bool {
        self.sent_per_minute == 0 || evidence.per_minute(self.loss.signal).offered() * 2 >= self.received_per_minute
    }
}
