//! Redacts the texts of a rollout's move before they enter the Raft log. The audit quotes them, and cannot be redacted
//! afterwards.
//!
//! They come from the own metrics of agents, which name components and destinations. The errors in `Progress::failures`,
//! which `Step::Stop` quotes, were redacted before they entered the records of their agents.

use std::sync::Arc;

use ampora_fleet::proposal::{RolloutMove, Step};
use ampora_fleet::records::StoppedTeam;
use ampora_flow::Loss;
use ampora_text::truncate_bytes;

/// Redacts the step, and the verdict of the data gate.
pub(super) fn redact(rollout_move: &mut RolloutMove) {
    if let Some(check) = &mut rollout_move.progress.data {
        let judgment = &mut Arc::make_mut(check).judgment;
        judgment.text = redacted_within_length(&judgment.text);
        judgment.loss.iter_mut().for_each(redact_loss);
    }
    match &mut rollout_move.step {
        Some(Step::Revert(agents)) => agents.iter_mut().for_each(|agent| redact_loss(&mut agent.loss.loss)),
        Some(Step::Halt { reason, .. } | Step::AskToRestart(reason) | Step::StopTeam(StoppedTeam { reason, .. })) => {
            *reason = ampora_redact::arc_str(reason);
        }
        _ => {}
    }
}

fn redact_loss(loss: &mut Loss) {
    for name in loss.component.iter_mut().chain(&mut loss.destination) {
        *name = ampora_redact::arc_str(name);
    }
}

/// Redacts a text without making it longer. The fleet rejects all moves of an entry if one has too large a progress.
fn redacted_within_length(text: &str) -> String {
    truncate_bytes(&ampora_redact::text(text), text.len()).to_owned()
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::LosingAgent;
    use ampora_fleet::records::{DataCheck, Gate, Progress};
    use ampora_flow::{Cause, Figures, Judgment, MeasuredLoss, Signal, Verdict};
    use ampora_ids::{InstanceUid, RevisionSpecId, RolloutId};
    use ampora_time::{FleetTime, WallTime};

    use super::*;

    #[test]
    fn no_text_of_a_move_keeps_the_password_of_a_destination() {
        let destination = Some("https://otel:hunter22@logs.example".into());
        let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component: Some("otlp".into()), destination };
        let text = format!("The new revision loses logs: {loss}. {}", loss.advice(0));
        let reason = Arc::<str>::from(text.as_str());
        let judgment = Judgment {
            verdict: Verdict::Losing,
            text,
            loss: Some(loss.clone()),
            new: Figures::default(),
            old: Figures::default(),
        };
        let at_fleet = FleetTime::ZERO;
        let check = DataCheck { judgment, examples: Vec::new(), at: WallTime::ZERO, at_fleet, doubted_since: None };
        let progress = Progress { data: Some(Arc::new(check)), ..Progress::default() };
        let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
        let stop = StoppedTeam {
            team: None,
            spec: RevisionSpecId([0; 16]),
            gate: Some(Gate::Data),
            reason: Arc::clone(&reason),
            is_returned: true,
            at: at_fleet,
            kept: None,
        };
        for step in [
            None,
            Some(Step::Revert(vec![LosingAgent {
                uid: InstanceUid::from_u128(1),
                offered_at: at_fleet,
                loss,
                is_guest: false,
            }])),
            Some(Step::Halt { gate: Gate::Data, agents: 1, reason: Arc::clone(&reason), may_roll_back: true }),
            Some(Step::AskToRestart(reason)),
            Some(Step::StopTeam(stop)),
        ] {
            let progress = progress.clone();
            let mut rollout_move =
                RolloutMove { rollout: RolloutId(1), resource_version: 1, failures_seen: 0, progress, step };
            redact(&mut rollout_move);
            let all = format!("{rollout_move:?}");
            assert!(all.contains("fails to send logs") && !all.contains("hunter22"), "{all}");
        }
    }
}
