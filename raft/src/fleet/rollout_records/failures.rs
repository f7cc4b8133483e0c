//! Groups the error messages of failed agents. Messages that differ only in numbers, addresses and identifiers count
//! as one.

use std::sync::Arc;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::{FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX, FAILURES_MAX};
use crate::ids::{ConfigHash, InstanceUid};
use crate::records::{Gate, RolloutFailure, RolloutRecord};

/// A counted failure of a version.
pub(in super::super) struct CountedFailure<'a> {
    /// The version.
    pub(in super::super) hash: ConfigHash,
    /// The agent.
    pub(in super::super) agent: InstanceUid,
    /// Its error text.
    pub(in super::super) text: &'a Arc<str>,
    /// The agent did not report a failure, but stayed unhealthy.
    pub(in super::super) is_unhealthy: bool,
}

impl Fleet {
    /// Adds a failure to the open rollout of a group, if it rolls out this version.
    pub(in super::super) fn note_failure(
        &mut self,
        cx: &mut Context<'_>,
        group: &str,
        failure: &CountedFailure<'_>,
    ) {
        let Some(open) = self.open_rollout_to(group, failure.hash) else {
            return;
        };
        let mut record = (**open).clone();
        let gate = if failure.is_unhealthy {
            Gate::Unhealthy
        } else {
            Gate::Failed
        };
        let stage = self
            .agents
            .get(&failure.agent)
            .and_then(|agent| record.stage_of(agent));
        record.count(failure.agent, stage, gate);
        count_message(&mut record.failures, failure.agent, failure.text);
        self.put_rollout_record(cx, record);
    }
}

impl RolloutRecord {
    /// Counts an agent toward a gate. An agent outside all stages counts in the current one.
    fn count(&mut self, uid: InstanceUid, stage: Option<usize>, gate: Gate) {
        let index = stage.unwrap_or(self.stages.len().saturating_sub(1));
        self.adjust_failures(Some(index), gate, 1);
        if let Some(stage) = self.stages.get_mut(index)
            && stage.counted_agents.len() < FAILURES_MAX
        {
            stage.counted_agents.push((uid, gate));
        }
    }

    /// Lowers the counters that an agent raised, even if it has since moved to another stage.
    pub(in super::super) fn uncount(&mut self, uid: InstanceUid) {
        let found = self
            .stages
            .iter_mut()
            .enumerate()
            .find_map(|(index, stage)| {
                let agents = &mut stage.counted_agents;
                let position = agents.iter().position(|(counted, _)| *counted == uid)?;
                Some((index, agents.remove(position).1))
            });
        let (stage, gate) = found.unzip();
        self.adjust_failures(stage, gate.unwrap_or(Gate::Failed), -1);
    }

    /// Changes the failure counters of the rollout and of a stage.
    fn adjust_failures(&mut self, stage: Option<usize>, gate: Gate, delta: i32) {
        let adjust = |failed: &mut u32, unhealthy: &mut u32| {
            let count = if gate == Gate::Unhealthy {
                unhealthy
            } else {
                failed
            };
            *count = count.saturating_add_signed(delta);
        };
        adjust(&mut self.counts.failed, &mut self.counts.unhealthy);
        if let Some(stage) = stage.and_then(|index| self.stages.get_mut(index)) {
            adjust(&mut stage.counts.failed, &mut stage.counts.unhealthy);
            adjust(&mut stage.counted.failed, &mut stage.counted.unhealthy);
        }
    }
}

/// Counts a message. The last item counts all messages that do not fit; its text is empty.
fn count_message(failures: &mut Vec<RolloutFailure>, agent: InstanceUid, text: &Arc<str>) {
    let matching = failures
        .iter()
        .position(|failure| words(&failure.message).eq(words(text)));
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

/// The words of a text. All words with digits are considered equal.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_word_char = |c: char| c.is_alphanumeric() || matches!(c, '.' | ':' | '-' | '_');
    let words = text.split(move |c| !is_word_char(c));
    words.filter(|word| !word.is_empty()).map(|word| {
        if word.bytes().any(|byte| byte.is_ascii_digit()) {
            "0"
        } else {
            word
        }
    })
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
        failures
            .map(|failure| {
                (
                    failure.message.to_string(),
                    failure.agents,
                    failure.examples.len(),
                )
            })
            .collect()
    }

    #[test]
    fn texts_that_differ_in_numbers_and_addresses_are_one_message() {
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
        let others = 26 - (u32::try_from(FAILURE_MESSAGES_MAX).expect("a small limit") - 1);
        assert_eq!(found.last(), Some(&(String::new(), others, 3)));
    }
}
