//! Decides whether a team may make a proposal. The API has checked the request already, but against an earlier state.
//!
//! The checks here concern existing objects. `Fleet::owner_of_new` keeps new ones inside the team.

use std::sync::Arc;

use ampora_ids::{DispatchId, InstanceUid, RolloutId};

use crate::outcome::{ApprovalRejection, Rejection};
use crate::proposal::{Change, Edit, Proposal};
use crate::records::Target;
use crate::state::Fleet;

/// Checks what one team may access. It holds the fleet without (`whole`) and with (`own`) the team's filter.
struct TeamAccess<'a> {
    whole: &'a Fleet,
    own: Fleet,
}

impl Fleet {
    /// Rejects a proposal of a team that concerns anything outside it. The objects of others appear not to exist.
    pub(in crate::state) fn check_team_access(&self, team: &Arc<str>, proposal: &Proposal) -> Result<(), Rejection> {
        require(self.team(team).is_some(), || Rejection::UnknownTeam(Arc::clone(team)))?;
        let proposal = if let Proposal::ByOperator(wrapper) = proposal { &wrapper.proposal } else { proposal };
        TeamAccess { whole: self, own: self.narrowed(team) }.proposal(proposal)
    }
}

impl TeamAccess<'_> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "teams cannot make a proposal until it is listed here")]
    fn proposal(&self, proposal: &Proposal) -> Result<(), Rejection> {
        let own = &self.own;
        let token = |is_own: bool, id: &Arc<str>| require(is_own, || Rejection::UnknownToken(Arc::clone(id)));
        match proposal {
            Proposal::StageBody(_)
            | Proposal::StageEdits(_)
            | Proposal::SignInPerson(_)
            | Proposal::DeleteSource(_)
            | Proposal::NoteSourceAttempt(_)
            | Proposal::SuspendSource(_)
            | Proposal::CreateToken(_)
            | Proposal::CreateEnrollmentToken(_) => Ok(()),
            Proposal::Change(change) => self.change(change),
            Proposal::RequestChange(request) => self.change(&request.change),
            Proposal::DecideRequest(decision) => require(own.change_request(decision.id).is_some(), || {
                ApprovalRejection::UnknownRequest(decision.id).into()
            }),
            Proposal::CreateVersion(create) => self.writable_configuration(&create.configuration),
            Proposal::DeleteConfiguration(delete) => {
                self.configuration(&delete.name).and_then(|()| self.writable_configuration(&delete.name))
            }
            Proposal::NoteVersionRead(note) => self.configuration(&note.configuration),
            Proposal::NoteRead(note) => self.agent(note.agent),
            Proposal::ForgetAgent(forget) => self.agent(forget.agent),
            Proposal::RevokeAgents(revoke) => revoke.agents.iter().try_for_each(|uid| self.agent_or_credential(*uid)),
            Proposal::ResetCredential(reset) => self.agent_or_credential(reset.agent),
            Proposal::StreamLogs(stream) => self.agent(stream.agent),
            Proposal::TakeSample(take) => self.group(&take.group),
            Proposal::UseSample(usage) => {
                require(own.sample(&usage.id).is_some(), || Rejection::UnknownSample(Arc::clone(&usage.id)))
            }
            Proposal::CreateDispatch(create) => match create.target {
                Target::Agent(uid) => self.agent(uid),
                Target::Selector(_) | Target::Bulk(_) => Ok(()),
            },
            Proposal::ExpandDispatch(expand) => self.dispatch(expand.dispatch),
            Proposal::MoveDispatch(advance) => self.dispatch(advance.dispatch),
            Proposal::CancelDispatch(cancel) => self.dispatch(cancel.dispatch),
            Proposal::DeleteToken(delete) => token(own.tokens.get(&delete.id).is_some(), &delete.id),
            Proposal::ChangeBrowserSessions(change) => {
                let binding = self.whole.person(&change.holder).and_then(|person| own.binding_of(person));
                token(own.tokens.get(&change.holder).is_some() || binding.is_some(), &change.holder)
            }
            Proposal::PutNotification(put) => {
                let is_usable = own.notification(&put.name).is_some() || self.whole.notification(&put.name).is_none();
                require(is_usable, || Rejection::NameTaken(Arc::clone(&put.name)))
            }
            Proposal::DeleteNotification(delete) => require(own.notification(&delete.name).is_some(), || {
                Rejection::UnknownNotification(Arc::clone(&delete.name))
            }),
            Proposal::PutPolicy(put) => self.writable_policy(&put.policy.name),
            Proposal::DeletePolicy(delete) => {
                require(own.policy(&delete.name).is_some(), || Rejection::UnknownPolicy(Arc::clone(&delete.name)))?;
                self.writable_policy(&delete.name)
            }
            Proposal::DeleteEnrollmentToken(delete) => token(own.enrollment_token(&delete.id).is_some(), &delete.id),
            // The first secret or notification of the cluster creates the key.
            Proposal::PutKeyring(_) if own.keyring().key.is_none() => Ok(()),
            _ => Err(Rejection::OutsideTeam),
        }
    }

    fn change(&self, change: &Change) -> Result<(), Rejection> {
        require(change.cluster.is_none(), || Rejection::OutsideTeam)?;
        self.whole.staged_edits_of(change)?.into_iter().chain(&change.edits).try_for_each(|edit| self.edit(edit))
    }

    fn edit(&self, edit: &Edit) -> Result<(), Rejection> {
        match edit {
            Edit::CreateVersion(create) => self.writable_configuration(&create.configuration),
            Edit::PutGroup(put) if put.start.is_some() => self.group(&put.name),
            Edit::PutGroup(put) => {
                let is_usable = self.own.group(&put.name).is_some() || self.whole.group(&put.name).is_none();
                require(is_usable, || Rejection::NameTaken(Arc::clone(&put.name)))
            }
            Edit::DeleteGroup { name, .. }
            | Edit::RollBackGroup { name, .. }
            | Edit::RetryGroup { name, .. }
            | Edit::RenewSecret { group: name, .. } => self.group(name),
            Edit::SetLabels(set_labels) => self.agent(set_labels.agent),
            Edit::Steer { rollout, .. } => self.rollout(*rollout),
            // These edits look only inside the proposer's team.
            Edit::PutSecret(_) | Edit::DeleteSecret { .. } | Edit::PauseAll | Edit::Arrive(_) => Ok(()),
            // These only add to other edits.
            Edit::Explain(_) | Edit::Declare(_) | Edit::NoteViolations(_) => Ok(()),
        }
    }

    fn agent(&self, uid: InstanceUid) -> Result<(), Rejection> {
        require(self.own.agent_record(uid).is_some(), || Rejection::UnknownAgent(uid))
    }

    /// Accepts an agent of the team, also one of which the fleet has only the credential.
    fn agent_or_credential(&self, uid: InstanceUid) -> Result<(), Rejection> {
        let has_only_own_credential =
            self.whole.agent_record(uid).is_none() && self.own.credentials.get(&uid).is_some();
        if has_only_own_credential { Ok(()) } else { self.agent(uid) }
    }

    fn group(&self, name: &Arc<str>) -> Result<(), Rejection> {
        require(self.own.group(name).is_some(), || Rejection::UnknownGroup(Arc::clone(name)))
    }

    fn rollout(&self, id: RolloutId) -> Result<(), Rejection> {
        require(self.own.rollout(id).is_some(), || Rejection::UnknownRollout(id))
    }

    fn dispatch(&self, id: DispatchId) -> Result<(), Rejection> {
        require(self.own.dispatch(id).is_some(), || Rejection::UnknownDispatch(id))
    }

    fn configuration(&self, name: &Arc<str>) -> Result<(), Rejection> {
        require(self.own.configuration(name).is_some(), || Rejection::UnknownConfiguration(Arc::clone(name)))
    }

    /// Accepts a policy of the team, and a free name.
    fn writable_policy(&self, name: &Arc<str>) -> Result<(), Rejection> {
        match self.own.policy(name) {
            Some(visible) => require(visible.team.is_some(), || Rejection::OutsideTeam),
            None => require(self.whole.policy(name).is_none(), || Rejection::NameTaken(Arc::clone(name))),
        }
    }

    /// Accepts a configuration of the team, and a free name.
    fn writable_configuration(&self, name: &Arc<str>) -> Result<(), Rejection> {
        match self.own.configuration(name) {
            Some(visible) => require(visible.team.is_some(), || Rejection::OutsideTeam),
            None => require(self.whole.configuration(name).is_none(), || Rejection::NameTaken(Arc::clone(name))),
        }
    }
}

fn require(holds: bool, rejection: impl FnOnce() -> Rejection) -> Result<(), Rejection> {
    if holds { Ok(()) } else { Err(rejection()) }
}
