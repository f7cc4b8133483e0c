//! Counts the failures of a rollout and groups their error messages. Messages that differ only in words with digits,
//! such as addresses and identifiers, are treated as the same message.

use std::sync::Arc;

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::fleet::limits::{FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX, FAILURES_MAX};
use crate::ids::{ConfigHash, InstanceUid};
use crate::records::{Gate, RolloutFailure, RolloutRecord};

/// The failure of a version on one agent, to be added to the rollout's counters.
pub(in crate::fleet) struct CountedFailure<'a> {
    /// The hash of the version that failed.
    pub(in crate::fleet) hash: ConfigHash,
    /// The agent on which the version failed.
    pub(in crate::fleet) agent: InstanceUid,
    /// The agent's error message.
    pub(in crate::fleet) text: &'a Arc<str>,
    /// `true` if the agent stayed unhealthy, `false` if it reported a failure.
    pub(in crate::fleet) is_unhealthy: bool,
}

impl Fleet {
    /// Adds a failure to the open rollout of a group, if that rollout is for the version that failed.
    pub(in crate::fleet) fn add_failure(&mut self, cx: &mut Context<'_>, group: &str, failure: &CountedFailure<'_>) {
        let Some(open) = self.open_rollout_to(group, failure.hash) else {
            return;
        };
        let mut record = (**open).clone();
        let gate = if failure.is_unhealthy { Gate::Unhealthy } else { Gate::Failed };
        let stage = self.agents.get(&failure.agent).and_then(|agent| record.stage_of(agent));
        record.count(failure.agent, stage, gate);
        count_message(&mut record.failures, failure.agent, failure.text);
        self.put_rollout_record(cx, record);
    }
}

impl RolloutRecord {
    /// Counts an agent toward one of the rollout's failure limits (a gate). An agent that belongs to no stage is
    /// counted in the current stage.
    fn count(&mut self, uid: InstanceUid, stage: Option<usize>, gate: Gate) {
        let index = stage.unwrap_or(self.stages.len().saturating_sub(1));
        self.adjust_failures(Some(index), gate, 1);
        if let Some(stage) = self.stages.get_mut(index)
            && stage.counted_agents.len() < FAILURES_MAX
        {
            stage.counted_agents.push((uid, gate));
        }
    }

    /// Decrements the counters that the agent's failure incremented, even if the agent has since moved to another
    /// stage.
    pub(in crate::fleet) fn uncount(&mut self, uid: InstanceUid) {
        let found = self.stages.iter_mut().enumerate().find_map(|(index, stage)| {
            let agents = &mut stage.counted_agents;
            let position = agents.iter().position(|(counted, _)| *counted == uid)?;
            Some((index, agents.remove(position).1))
        });
        let (stage, gate) = found.unzip();
        self.adjust_failures(stage, gate.unwrap_or(Gate::Failed), -1);
    }

    /// Changes the failure counters of the rollout and of a stage by `delta`.
    fn adjust_failures(&mut self, stage: Option<usize>, gate: Gate, delta: i32) {
        let adjust = |failed: &mut u32, unhealthy: &mut u32| {
            let count = if gate == Gate::Unhealthy { unhealthy } else { failed };
            *count = count.saturating_add_signed(delta);
        };
        adjust(&mut self.counts.failed, &mut self.counts.unhealthy);
        // `counts` shows the progress of a stage. `counted` is compared with the gates, and is reset on resuming.
        if let Some(stage) = stage.and_then(|index| self.stages.get_mut(index)) {
            adjust(&mut stage.counts.failed, &mut stage.counts.unhealthy);
            adjust(&mut stage.counted.failed, &mut stage.counted.unhealthy);
        }
    }
}

/// Counts an error message. The last slot of the list is an overflow bucket with an empty message, which counts all
/// messages that have no slot of their own.
fn count_message(failures: &mut Vec<RolloutFailure>, agent: InstanceUid, text: &Arc<str>) {
    let matching = failures.iter().position(|failure| normalized_words(&failure.message).eq(normalized_words(text)));
    let position = match matching {
        Some(position) => position,
        None if failures.len() < FAILURE_MESSAGES_MAX => {
            let is_last = failures.len() + 1 == FAILURE_MESSAGES_MAX;
            failures.push(RolloutFailure {
                message: if is_last { "".into() } else { Arc::clone(text) },
                agents: 0,
                examples: Vec::new(),
            });
            failures.len() - 1
        }
        None => failures.len() - 1,
    };
    if let Some(failure) = failures.get_mut(position) {
        failure.agents = failure.agents.saturating_add(1);
        if failure.examples.len() < FAILURE_EXAMPLES_MAX {
            failure.examples.push(agent);
        }
    }
}

/// Splits a text into words, and replaces every word that contains a digit with `0`.
fn normalized_words(text: &str) -> impl Iterator<Item = &str> {
    let is_word_char = |c: char| c.is_alphanumeric() || matches!(c, '.' | ':' | '-' | '_');
    let words = text.split(move |c| !is_word_char(c));
    words.filter(|word| !word.is_empty()).map(
        |word| {
            if word.bytes().any(|byte| byte.is_ascii_digit()) { "0" } else { word }
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize(texts: &[&str]) -> Vec<(String, u32, usize)> {
        let mut failures = Vec::new();
        for (n, text) in texts.iter().enumerate() {
            let agent = InstanceUid::from_u128(n as u128 + 1);
            count_message(&mut failures, agent, &Arc::from(*text));
        }
        let failures = failures.into_iter();
        failures.map(|failure| (failure.message.to_string(), failure.agents, failure.examples.len())).collect()
    }

    #[test]
    fn messages_that_differ_only_in_numbers_are_grouped() {
        let refused = "dial tcp 10.0.0.1:4317: connection refused";
        let found = summarize(&[
            refused,
            "dial tcp 10.0.0.27:4317: connection refused",
            "dial tcp [fe80::1]:4317: connection reset",
            "dial tcp 10.0.0.3:4317: connection refused",
            "dial tcp 10.0.0.4:4317: connection refused",
        ]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert_eq!(found[0], (refused.to_owned(), 4, FAILURE_EXAMPLES_MAX));
    }

    #[test]
    fn messages_beyond_the_limit_are_counted_together() {
        let texts: Vec<String> = ('a'..='z').map(|c| c.to_string()).collect();
        let texts: Vec<&str> = texts.iter().map(|text| &**text).collect();
        let found = summarize(&texts);
        assert_eq!(found.len(), FAILURE_MESSAGES_MAX);
        let others = 26 - (u32::try_from(FAILURE_MESSAGES_MAX).unwrap() - 1);
        assert_eq!(found.last(), Some(&(String::new(), others, 3)));
    }
}
