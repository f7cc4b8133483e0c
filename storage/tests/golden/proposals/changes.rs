//! Sample proposals that concern agents, retention and rollouts.

use ampora_raft::ids::{DispatchId, Fence, RolloutId};
use ampora_raft::proposal::*;
use ampora_raft::records::{RolloutCounts, RolloutRules, Synopsis};

use super::super::rows::access::BROWSER_CHANGES;
use super::super::rows::rollouts::ROLLOUT_STATES;
use super::{hash, uid};

pub(super) fn agents_and_retention() -> Vec<Proposal> {
    let mut proposals = vec![Proposal::SetLabels(SetLabels {
        agent: uid(1),
        labels: vec![("team".into(), "core".into()), ("zone".into(), "".into())],
    })];
    proposals.extend([None, Some(Fence(300))].map(|fence| Proposal::ForgetAgent(ForgetAgent { agent: uid(1), fence })));
    let retention = [
        Retention::ForgetAgents { agents: vec![uid(1), uid(2)], after_ms: 604_800_000, bare_after_ms: 86_400_000 },
        Retention::TrimVersions { configuration: "conf".into() },
        Retention::RetireDispatches { dispatches: vec![DispatchId(3), DispatchId(u64::MAX)] },
        Retention::ExpireKeys,
        Retention::DropStaged { until_index: 70_000 },
    ];
    proposals.extend(retention.map(Proposal::Retention));
    proposals.push(Proposal::CreateVersion(CreateVersion {
        configuration: "conf".into(),
        hash: hash(1),
        files: Vec::new(),
        synopsis: Synopsis::default(),
        comment: "why".into(),
        after: Some(7),
    }));
    proposals
}

pub(super) fn rollouts() -> Vec<Proposal> {
    let batch = RolloutMove::Batch { threshold: u64::MAX - 1, size: 300 };
    let count = RolloutMove::Count { unhealthy: vec![uid(1), uid(2)], members: 300 };
    let first_batch = RolloutMove::FirstBatch(vec![uid(1), uid(2)]);
    let mut proposals: Vec<_> = [batch, RolloutMove::Settle, count, first_batch]
        .map(|to| Proposal::MoveRollout(MoveRollout { group: "edge".into(), seen: 300, to }))
        .into();
    proposals.extend([
        Proposal::ForgetFailures(ForgetFailures { hash: hash(1), agents: vec![uid(1), uid(2)] }),
        Proposal::LiftQuarantine(LiftQuarantine { name: "edge".into(), revision: Some(9) }),
        Proposal::RevertGroup(RevertGroup { name: "edge".into(), revision: None }),
        Proposal::PutRolloutRules(PutRolloutRules {
            rules: RolloutRules { quarantine_failures: 1_000, confirm_timeout_ms: u64::MAX },
        }),
    ]);
    proposals
}

/// Returns proposals that change rollout records, delete a configuration, or change browser sessions.
pub(super) fn record_changes() -> Vec<Proposal> {
    let rollout = RolloutId(300);
    let notes = ROLLOUT_STATES.map(|seen| RolloutNote {
        rollout,
        seen,
        counts: RolloutCounts { agents: 70_000, confirmed: 300, failed: 0, unhealthy: 0, silent: 4 },
        is_over: true,
        stages: vec![StageNote { counts: super::super::stages::COUNTS, disconnected: 6 }],
    });
    let commands = [RolloutCommand::Pause, RolloutCommand::Resume, RolloutCommand::RollBack];
    let mut proposals = vec![
        Proposal::NoteRollouts(NoteRollouts { notes: notes.into() }),
        Proposal::DeleteConfiguration(DeleteConfiguration { name: "conf".into() }),
    ];
    proposals.extend(commands.map(|to| Proposal::SteerRollout(SteerRollout { rollout, to })));
    proposals.extend(
        BROWSER_CHANGES
            .map(|change| Proposal::ChangeBrowserSessions(ChangeBrowserSessions { token: "id".into(), change })),
    );
    proposals
}
