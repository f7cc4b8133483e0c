//! Announces the changes of a rollout's state.

use std::sync::Arc;

use crate::records::{NoticeKind, Rollout, RolloutState, StageState, Subject};
use crate::state::Fleet;
use crate::state::context::Context;

impl Fleet {
    /// Announces how a rollout differs from its stored record, which it is about to replace.
    pub(in crate::state) fn announce_rollout(&mut self, cx: &mut Context<'_>, rollout: &Rollout) {
        let Some(kind) = notice_kind(self.rollout(rollout.id).map(|before| &**before), rollout) else {
            return;
        };
        let revision = self.revision_of(&rollout.group, rollout.to.id);
        // A rollout does not store this as its reason, because reverts can end after the success.
        let reverts = if kind == NoticeKind::RolloutSucceeded { rollout.progress.reverts.sentence() } else { None };
        let reason: Arc<str> = match reverts {
            Some(reverts) if rollout.reason.is_empty() => reverts.into(),
            Some(reverts) => format!("{reverts}; {}", rollout.reason).into(),
            None => Arc::clone(&rollout.reason),
        };
        let subject = Subject::Rollout {
            id: rollout.id,
            configuration: Arc::clone(&rollout.to.configuration),
            version: rollout.to.version,
            revision: revision.map(|revision| revision.name()),
            actor: Arc::clone(cx.actor),
            reason,
            confirmed_count: rollout.progress.counts.confirmed,
            stranded_count: rollout.progress.counts.stranded,
        };
        self.announce(cx, kind, rollout.to.team.clone(), Some(Arc::clone(&rollout.group)), subject);
    }
}

fn notice_kind(before: Option<&Rollout>, after: &Rollout) -> Option<NoticeKind> {
    let is_waiting = |rollout: &Rollout| rollout.stages.last().is_some_and(|stage| stage.state == StageState::Waiting);
    if let Some(before) = before.filter(|before| (before.state, before.gate) == (after.state, after.gate)) {
        return (is_waiting(after) && !is_waiting(before)).then_some(NoticeKind::RolloutWaiting);
    }
    Some(match after.state {
        RolloutState::Running if before.is_none() => NoticeKind::RolloutStarted,
        RolloutState::Running => NoticeKind::RolloutResumed,
        RolloutState::Paused => NoticeKind::RolloutPaused,
        RolloutState::RollingBack => NoticeKind::RolloutRollingBack,
        RolloutState::Succeeded => NoticeKind::RolloutSucceeded,
        RolloutState::RolledBack => NoticeKind::RolloutRolledBack,
        RolloutState::Cancelled => NoticeKind::RolloutCancelled,
        RolloutState::Replaced => NoticeKind::RolloutReplaced,
        RolloutState::Failed => NoticeKind::RolloutFailed,
    })
}
