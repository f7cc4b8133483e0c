//! Tests that `apply` enforces approval, whatever the proposer has checked.

use ampora_ids::ChangeRequestId;

use super::invited::scheduled_by_us;
use super::*;
use crate::outcome::ApprovalRejection;
use crate::proposal::{Answer, DecideRequest, RequestChange};
use crate::records::{Approval, ChangeSummary, Ending, PersonName};
use crate::state::limits::{OPEN_REQUESTS_MAX, REQUEST_OPEN_MS};
use crate::state::tests::notifications::first_keyring;
use crate::state::tests::restore::restored;

impl Log {
    fn protecting(mut self, approval: Approval) -> Self {
        self.put(PutGroup { name: "g".into(), approval: Some(approval), ..PutGroup::default() }).unwrap();
        self
    }

    fn request(&mut self, change: impl Into<Change>) -> Result<ChangeRequestId, Rejection> {
        let change = change.into();
        let summary = ChangeSummary { fingerprint: change.fingerprint(None), ..ChangeSummary::default() };
        let request = RequestChange { change, summary, person: PersonName::parse("mara"), token: "mara".into() };
        self.outcome(Proposal::from(request).by_operator("".into())).into_result()
    }

    fn approve(&mut self, id: ChangeRequestId, person: &str) -> Result<Ending, Rejection> {
        let answer = Answer::Approve(PersonName::parse(person).unwrap());
        self.outcome(Proposal::from(DecideRequest { id, answer, comment: "".into() }).by_operator("".into()))
            .into_result()
    }

    fn ending(&self, id: ChangeRequestId) -> Option<Ending> {
        self.fleet.change_request(id)?.decision.as_ref().map(|decision| decision.ending)
    }
}

fn needed() -> Rejection {
    ApprovalRejection::Needed("g".into()).into()
}

#[test]
fn a_change_that_skips_its_request_is_rejected() {
    for approval in [Approval::Always, Approval::Destinations] {
        let mut log = Log::settled().protecting(approval);
        let puts = [put(2), start(2, None), create("thief", "env=prod", 2)].map(Edit::PutGroup);
        for edit in puts.into_iter().chain([delete_group("g"), roll_back(Some(2))]) {
            assert_eq!(log.change(edit), Err(needed()));
        }
        let vouched = Change { keeps_destinations: vec!["g".into()], ..Edit::PutGroup(put(2)).into() };
        assert_eq!(log.change(vouched).is_ok(), approval == Approval::Destinations);
    }
}

#[test]
fn a_request_takes_effect_once_and_not_by_its_author() {
    let mut log = Log::settled().protecting(Approval::Always);
    assert_eq!(log.request(Edit::PauseAll), Err(Rejection::ChangeOutdated), "it needs no approval");
    let id = log.request(Edit::PutGroup(put(2))).unwrap();
    assert_eq!(log.request(Edit::PutGroup(put(2))), Ok(id));
    assert_eq!(log.approve(id, "Mara"), Err(ApprovalRejection::OwnChange.into()));
    assert_eq!(log.desired(), [1; 4]);
    assert_eq!(log.approve(id, "jonas"), Ok(Ending::Applied));
    assert_eq!((log.desired(), &log.fleet.change_request(id).unwrap().change), ([2; 4], &None));
    assert_eq!(log.approve(id, "jonas"), Err(ApprovalRejection::Closed(id).into()));
}

#[test]
fn an_approval_is_announced_before_its_rollout() {
    let mut log = Log::settled().protecting(Approval::Always);
    let id = log.request(Edit::PutGroup(start(2, None))).unwrap();
    log.outcome(first_keyring()).check().unwrap();
    log.subscribe("chat", "change_request.applied,rollout.started", None);
    assert_eq!(log.approve(id, "jonas"), Ok(Ending::Applied));
    assert_eq!(log.backlog("chat"), ["change_request.applied", "rollout.started"]);
}

#[test]
fn another_cluster_can_neither_pass_nor_request_nor_skip_approval() {
    let mut log = scheduled_by_us().protecting(Approval::Always);
    let replaces = vec![log.newest().id];
    let change = Change { cluster: Some("us".into()), replaces, ..Edit::PutGroup(start(3, None)).into() };
    assert_eq!(log.change(change.clone()), Err(needed()));
    assert_eq!(log.request(change.clone()), Err(needed()));
    assert!(matches!(log.change(Change { skip_approval: Some("why".into()), ..change }), Err(Rejection::Region(_))));
}

#[test]
fn a_restore_ends_the_open_requests_and_keeps_the_protection() {
    let mut log = Log::settled().protecting(Approval::Always);
    let id = log.request(Edit::PutGroup(put(2))).unwrap();
    (log.fleet, log.index) = (restored(&log.fleet).0, 900);
    assert_eq!(log.ending(id), Some(Ending::Outdated));
    assert_eq!(log.change(Edit::PutGroup(start(1, None))), Err(needed()));
}

#[test]
fn open_requests_are_limited_and_end_in_steps() {
    let mut log = Log { is_checked: false, ..Log::settled().protecting(Approval::Always) };
    let mut request = |priority| log.request(Edit::PutGroup(PutGroup { priority: Some(priority), ..put(1) }));
    let ids: Vec<_> = (1..).take(OPEN_REQUESTS_MAX).map(|priority| request(priority).unwrap()).collect();
    assert!(matches!(request(-1), Err(Rejection::LimitReached { .. })));
    log.fleet_time += REQUEST_OPEN_MS;
    for more in [true, false] {
        let outcome = log.outcome(Retention::ChangeRequests.into());
        assert!(matches!(outcome, Outcome::Removed { more: left, .. } if left == more), "{outcome:?}");
    }
    assert!(ids.iter().all(|id| log.ending(*id) == Some(Ending::Expired)));
}
