//! Checks the invariants of approval.

use super::*;
use crate::proposal::{Answer, DecideRequest};
use crate::records::{Approval, ChangeRequest, Ending};

pub(super) fn check(before: &Fleet, after: &Fleet, applied: &Applied, entry: &Entry) {
    let skips_approval = matches!(entry.proposal.inner(), Proposal::Change(change) if change.skip_approval.is_some());
    let is_approval = matches!(applied.outcome, Outcome::Decided(Ending::Applied));
    for old in before.groups(None).filter(|old| old.approval != Approval::None && !skips_approval && !is_approval) {
        let new = after.group(&old.name).unwrap();
        assert!(new.approval >= old.approval && new.selector == old.selector, "one person has changed {old:?}");
    }
    for request in after.change_requests(None) {
        assert_eq!(request.change.is_some(), request.decision.is_none(), "{request:?}");
        let (old, new) = (before.change_request(request.id).and_then(|old| ending(old)), ending(request));
        assert!(old.is_none() || old == new || (old, new) == (Some(Ending::Rejected), Some(Ending::Withdrawn)));
        if old.is_none() && new == Some(Ending::Applied) {
            let is_by_another = matches!(entry.proposal.inner(),
                Proposal::DecideRequest(DecideRequest { answer: Answer::Approve(person), .. })
                    if request.requester.person.as_ref() != Some(person));
            assert!(is_by_another, "{request:?}");
        }
    }
}

/// Returns `true` if some requests have changed, but only by expiring or becoming outdated. That is not audited.
pub(super) fn has_only_lapses(before: &Fleet, after: &Fleet) -> bool {
    let mut changed = after.change_requests(None).filter(|new| before.change_request(new.id) != Some(new)).peekable();
    changed.peek().is_some() && changed.all(|new| matches!(ending(new), Some(Ending::Expired | Ending::Outdated)))
}

fn ending(request: &ChangeRequest) -> Option<Ending> {
    request.decision.as_ref().map(|decision| decision.ending)
}
