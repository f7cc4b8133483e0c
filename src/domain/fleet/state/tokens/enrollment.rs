//! Enrollment: decides whether an agent may use an enrollment token, and stores which agents use which token.
//!
//! An enrolled agent keeps its enrollment while the token exists, even if the token has expired or reached its limit.
//! An enrollment is *vacant* if its agent was removed, and an *orphan* if its token was revoked.

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_ids::quota::{QuotaKey, largest_holder};
use ampora_time::{DeadlineTime, WallTime};

use crate::effect::Effect;
use crate::outcome::EnrollmentRefusal;
use crate::records::{AgentRecord, Enrollment, EnrollmentToken, team_in};
use crate::state::agents::node_batch::enroll::replace_token_labels;
use crate::state::context::Context;
use crate::state::keys_in;
use crate::state::limits::{ENROLLMENTS_MAX, VACANT_ENROLLMENTS_MAX};
use crate::state::retention::never_configured;
use crate::state::{Fleet, first};

/// The limits configured on a node, in addition to those of the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnrollmentLimits {
    /// `agents.max`.
    pub agents: u32,
    /// `agents.max_per_token`.
    pub per_token: Option<u32>,
}

/// The result of checking an agent's enrollment token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnrollmentCheck {
    /// The agent is enrolled with this token, and the fleet has its record.
    Enrolled,
    /// The agent can enroll.
    Eligible,
    /// The agent is rejected.
    Refused(EnrollmentRefusal),
}

impl Fleet {
    /// Checks whether an agent without a credential can use the token with this id at the time `now`.
    pub(in crate::state) fn check_enrollment(
        &self,
        agent: InstanceUid,
        token: &str,
        now: DeadlineTime,
        limits: EnrollmentLimits,
    ) -> EnrollmentCheck {
        let refused = EnrollmentCheck::Refused;
        let Some(token) = self.enrollment_tokens.get(token) else {
            return refused(EnrollmentRefusal::Revoked);
        };
        if token.exchange_only {
            return refused(EnrollmentRefusal::ExchangeOnly);
        }
        let has_record = self.agent_record(agent).is_some();
        let existing = self.enrollments.get(&agent);
        let is_same_token = existing.is_some_and(|existing| existing.token.as_ref() == Some(&token.id));
        if is_same_token && has_record {
            return EnrollmentCheck::Enrolled;
        }
        if self.live_enrollment(agent).is_some() && !is_same_token || self.would_change_team(agent, token.team()) {
            return refused(EnrollmentRefusal::Foreign);
        }
        if self.would_need_approval(agent, &token.labels) {
            return refused(EnrollmentRefusal::NeedsApproval);
        }
        if !has_record && self.agent_records_len() >= limits.agents as usize {
            return refused(EnrollmentRefusal::AgentLimit);
        }
        let present_count = self.present_agent_count(&token.id);
        let is_full = limits.per_token.is_some_and(|max| present_count >= max);
        if is_same_token && is_full {
            return refused(EnrollmentRefusal::TokenLimit);
        }
        if is_same_token {
            return EnrollmentCheck::Eligible;
        }
        if let Err(refusal) = self.check_use(token, now) {
            return refused(refusal);
        }
        if is_full {
            return refused(EnrollmentRefusal::TokenLimit);
        }
        if existing.is_none() && self.enrollments.len() >= ENROLLMENTS_MAX {
            return refused(EnrollmentRefusal::AgentLimit);
        }
        EnrollmentCheck::Eligible
    }

    /// Checks that one more agent may use a token at the time `now`.
    ///
    /// # Errors
    /// Fails if the token has expired or has no uses left.
    pub fn check_use(&self, token: &EnrollmentToken, now: DeadlineTime) -> Result<(), EnrollmentRefusal> {
        if token.expires_at.is_some_and(|at| at <= now) {
            return Err(EnrollmentRefusal::Expired);
        }
        let is_spent = token.max_uses.is_some_and(|max_uses| self.used_count(token) >= max_uses);
        if is_spent { Err(EnrollmentRefusal::Spent) } else { Ok(()) }
    }

    /// How often agents have used a token, by enrolling with it or by exchanging it for a credential.
    pub fn used_count(&self, token: &EnrollmentToken) -> u32 {
        self.enrolled_agent_count(&token.id).saturating_add(token.exchanges)
    }

    /// Returns `true` if enrolling would move a known agent into or out of a team. A team could otherwise take any
    /// agent without a valid token, and read its reports, by claiming its uid.
    pub(in crate::state) fn would_change_team(&self, uid: InstanceUid, team: Option<&Arc<str>>) -> bool {
        let granted = team_in(self.granted_labels(uid));
        let changes_team = |own: Option<&Arc<str>>, granted| team.or(own.filter(|own| Some(*own) != granted)) != own;
        if let Some(agent) = self.agent(uid) {
            return changes_team(agent.team(), granted);
        }
        // The history of a forgotten agent remains.
        let has_credential = self.credentials.get(&uid).is_some_and(|credential| self.has_rule_and_team(credential));
        (has_credential || self.live_enrollment(uid).is_some()) && team != granted
            || self.forgotten_record(uid).is_some_and(|(agent, granted)| changes_team(agent.team(), team_in(granted)))
    }

    /// Returns `true` if an operator would need approval to give a known agent the labels that it gets by enrolling.
    pub(in crate::state) fn would_need_approval(&self, uid: InstanceUid, labels: &[(Arc<str>, Arc<str>)]) -> bool {
        let needs_approval = |agent: &AgentRecord, granted: &[_]| {
            // Return early if nothing changes, because this runs for every HTTP poll with a certificate from another
            // CA.
            if granted == labels && labels.iter().all(|label| agent.profile.server_labels.contains(label)) {
                return false;
            }
            let mut enrolled = agent.clone();
            replace_token_labels(&mut Arc::make_mut(&mut enrolled.profile).server_labels, granted, labels);
            !self.approval_reasons_for_labels(agent, &enrolled).is_empty()
        };
        self.agent(uid).is_some_and(|agent| needs_approval(agent, self.granted_labels(uid)))
            || self.forgotten_record(uid).is_some_and(|(agent, granted)| needs_approval(&agent, granted))
    }

    /// The number of agents that came with a token and were not removed. `agents.max_per_token` limits it.
    pub fn present_agent_count(&self, token: &str) -> u32 {
        let sharing = self.enrolled_agent_count(token).saturating_sub(self.vacant_count(token));
        sharing.saturating_add(self.credentialed_count(token))
    }

    /// Returns the enrollment token whose secret has this SHA-256.
    pub fn enrollment_token_by_hash(&self, hash: &[u8; 32]) -> Option<&Arc<EnrollmentToken>> {
        let lowest_id = Arc::<str>::default();
        let from = Included((*hash, lowest_id));
        let mut entries = keys_in(&self.derived.enrollment_hashes, (from, Unbounded));
        let (_, id) = entries.next().filter(|(found, _)| found == hash)?;
        self.enrollment_tokens.get(id)
    }

    /// Returns the enrollment token with this id.
    pub fn enrollment_token(&self, id: &str) -> Option<&Arc<EnrollmentToken>> {
        self.enrollment_tokens.get(id)
    }

    /// Iterates over the enrollment tokens after `after`, sorted by id.
    pub fn enrollment_tokens(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<EnrollmentToken>> {
        self.enrollment_tokens.after(after.map(Arc::from))
    }

    /// Returns the token and labels of an enrolled agent.
    pub fn enrollment(&self, agent: InstanceUid) -> Option<&Arc<Enrollment>> {
        self.enrollments.get(&agent)
    }

    /// Returns the enrollment of an agent, unless its token was revoked.
    pub fn live_enrollment(&self, agent: InstanceUid) -> Option<&Arc<Enrollment>> {
        self.enrollments.get(&agent).filter(|enrollment| self.token_of_enrollment(enrollment).is_some())
    }

    /// Returns the token of an enrollment, unless it was revoked.
    pub(in crate::state) fn token_of_enrollment(&self, enrollment: &Enrollment) -> Option<&Arc<EnrollmentToken>> {
        self.enrollment_tokens.get(enrollment.token.as_ref()?)
    }

    /// Returns the labels that an agent has from its credential or its enrollment token. Operators cannot change them
    /// while that exists.
    pub fn token_labels(&self, agent: InstanceUid) -> &[(Arc<str>, Arc<str>)] {
        match self.credential(agent) {
            Some(credential) if self.has_rule_and_team(credential) => &credential.labels,
            Some(_) => &[],
            None => self.live_enrollment(agent).map_or(&[][..], |enrollment| &enrollment.labels),
        }
    }

    /// Like [`Self::token_labels`], but also for a token or credential that has ended.
    pub(in crate::state) fn granted_labels(&self, agent: InstanceUid) -> &[(Arc<str>, Arc<str>)] {
        let of_credential = self.credentials.get(&agent).map(|credential| &credential.labels);
        of_credential.or_else(|| Some(&self.enrollments.get(&agent)?.labels)).map_or(&[], Vec::as_slice)
    }

    /// Stores a placeholder enrollment, which records the labels that came from a token or credential that has ended.
    pub(in crate::state) fn remember_labels(
        &mut self,
        cx: &mut Context<'_>,
        agent: InstanceUid,
        labels: &[(Arc<str>, Arc<str>)],
        enrolled_at: WallTime,
    ) {
        if self.agent_record(agent).is_some() && !labels.is_empty() {
            self.put_enrollment(cx, Enrollment { agent, token: None, labels: labels.to_vec(), enrolled_at });
        }
    }

    /// The number of enrollments of a token. Includes agents that were removed.
    pub fn enrolled_agent_count(&self, token: &str) -> u32 {
        self.derived.enrolled_agent_count.get(token).map_or(0, |len| *len)
    }

    /// The number of enrollments of a token whose agents were removed.
    fn vacant_count(&self, token: &str) -> u32 {
        self.derived.vacant_count.get(token).map_or(0, |len| *len)
    }

    /// Returns `true` if there are enrollments of revoked tokens, which a sweep must remove.
    pub fn has_orphans(&self) -> bool {
        first(&self.derived.orphans).is_some()
    }

    pub(in crate::state) fn put_enrollment_token(&mut self, cx: &mut Context<'_>, token: EnrollmentToken) {
        cx.effect(Effect::TokensChanged);
        self.derived.enrollment_hashes.insert_cow((token.hash, Arc::clone(&token.id)));
        self.enrollment_tokens.put(cx, Arc::clone(&token.id), token);
    }

    /// Revokes a token. Its enrollments become void immediately. This entry removes as many of them as its row limit
    /// allows.
    pub(in crate::state) fn remove_enrollment_token(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(token) = self.enrollment_tokens.remove(cx, id) else {
            return;
        };
        cx.effect(Effect::TokensChanged);
        self.derived.enrollment_hashes.remove_cow(&(token.hash, Arc::clone(id)));
        if self.enrolled_agent_count(id) > 0 {
            self.derived.orphans.insert_cow(Arc::clone(id));
        }
        self.sweep_orphans(cx, usize::MAX);
    }

    /// Removes up to `limit` enrollments of revoked tokens.
    ///
    /// Agents that never had a configuration or a label from an operator are removed too. The others keep the labels
    /// of the revoked token until they enroll with another token. If the labels were kept beyond that, an agent with
    /// any other token could obtain them by using the same uid.
    pub(in crate::state) fn sweep_orphans(&mut self, cx: &mut Context<'_>, limit: usize) {
        for _ in 0..limit {
            let Some(token) = first(&self.derived.orphans) else {
                return;
            };
            let Some(agent) = self.enrolled_with(&token).next() else {
                return;
            };
            if cx.rows_left() == 0 || self.is_unmanaged(agent) && !self.evict_agent(cx, agent) {
                return;
            }
            if let Some(enrollment) = self.take_enrollment(cx, agent) {
                self.remember_labels(cx, agent, &enrollment.labels, enrollment.enrolled_at);
            }
        }
    }

    /// Returns `true` if the agent never had a configuration, and all its server labels come from its enrollment token.
    fn is_unmanaged(&self, agent: InstanceUid) -> bool {
        let Some(record) = self.agent_record(agent) else { return false };
        let Some(enrollment) = self.enrollments.get(&agent) else { return false };
        let mut labels = record.profile.server_labels.iter();
        labels.all(|label| enrollment.labels.contains(label)) && never_configured(record)
    }

    /// Removes an agent, whether it is connected or not. Returns `false` if that would exceed the entry's row limit.
    fn evict_agent(&mut self, cx: &mut Context<'_>, uid: InstanceUid) -> bool {
        let session = self.agent_record(uid).and_then(|agent| self.valid_session(agent));
        let is_removed = self.forget(cx, uid);
        if is_removed && let Some(session) = session {
            cx.effect(Effect::SessionMoved { uid, from: session.node, fence: session.fence });
        }
        is_removed
    }

    /// Iterates over the agents enrolled with a token, sorted by uid.
    pub fn enrolled_with(&self, token: &Arc<str>) -> impl Iterator<Item = InstanceUid> {
        let range = (Arc::clone(token), InstanceUid::nil())..=(Arc::clone(token), InstanceUid::max());
        keys_in(&self.derived.enrolled, range).map(|(_, agent)| *agent)
    }

    pub(in crate::state) fn put_enrollment(&mut self, cx: &mut Context<'_>, enrollment: Enrollment) {
        self.take_enrollment(cx, enrollment.agent);
        self.index_enrollment(&enrollment);
        self.enrollments.put(cx, enrollment.agent, enrollment);
    }

    pub(in crate::state) fn take_enrollment(
        &mut self,
        cx: &mut Context<'_>,
        agent: InstanceUid,
    ) -> Option<Arc<Enrollment>> {
        self.mark_occupied(agent);
        let enrollment = self.enrollments.remove(cx, &agent)?;
        let Some(token) = &enrollment.token else { return Some(enrollment) };
        self.derived.enrolled.remove_cow(&(Arc::clone(token), agent));
        let remaining = self.enrolled_agent_count(token).saturating_sub(1);
        if remaining == 0 {
            self.derived.enrolled_agent_count.remove_cow(token);
            self.derived.orphans.remove_cow(token);
        } else {
            self.derived.enrolled_agent_count.insert_cow(Arc::clone(token), remaining);
        }
        Some(enrollment)
    }

    /// Marks the enrollment of a removed agent as vacant.
    ///
    /// It is kept, so that no agent with another token can take the uid. If there are too many vacant enrollments,
    /// one whose token has no use limit is removed.
    pub(in crate::state) fn vacate_enrollment(&mut self, cx: &mut Context<'_>, agent: InstanceUid) {
        let Some(enrollment) = self.enrollments.get(&agent).cloned() else {
            return;
        };
        if self.token_of_enrollment(&enrollment).is_none() {
            self.take_enrollment(cx, agent);
            return;
        }
        self.mark_vacant(&enrollment);
        if self.derived.vacant.len() > VACANT_ENROLLMENTS_MAX
            && let Some(evicted) = self.evictable_enrollment()
        {
            self.take_enrollment(cx, evicted);
        }
    }

    /// Finds a vacant enrollment whose token has no limit of uses, in the team and token that have the most.
    pub(in crate::state) fn evictable_enrollment(&self) -> Option<InstanceUid> {
        let has_unlimited_uses = |token: &Arc<str>| {
            let token = self.enrollment_tokens.get(token);
            token.is_none_or(|token| token.max_uses.is_none())
        };
        let tokens = self.derived.vacant_count.into_iter().filter(|(token, _)| has_unlimited_uses(token));
        let tokens = tokens.map(|(token, count)| {
            let team = self.enrollment_tokens.get(token).and_then(|token| token.team().cloned());
            (QuotaKey::account(Arc::clone(token)).in_team(team), *count, token)
        });
        let token = largest_holder(tokens)?;
        let from = Included((Arc::clone(token), InstanceUid::nil()));
        let mut vacant_keys = keys_in(&self.derived.vacant, (from, Unbounded));
        vacant_keys.next().map(|(_, agent)| *agent)
    }

    fn mark_vacant(&mut self, enrollment: &Enrollment) {
        let Some(token) = &enrollment.token else { return };
        self.derived.vacant.insert_cow((Arc::clone(token), enrollment.agent));
        let len = self.vacant_count(token).saturating_add(1);
        self.derived.vacant_count.insert_cow(Arc::clone(token), len);
    }

    /// Marks an enrollment as no longer vacant, because the agent returned or the enrollment is removed.
    pub(in crate::state) fn mark_occupied(&mut self, agent: InstanceUid) {
        let Some(token) = self.enrollments.get(&agent).and_then(|enrollment| enrollment.token.clone()) else {
            return;
        };
        let key = (token, agent);
        if !self.derived.vacant.remove_cow(&key) {
            return;
        }
        let token = key.0;
        match self.vacant_count(&token).saturating_sub(1) {
            0 => drop(self.derived.vacant_count.remove_cow(&token)),
            remaining => drop(self.derived.vacant_count.insert_cow(token, remaining)),
        }
    }

    /// Builds the indices of enrollments and their tokens after the rows were loaded.
    pub(in crate::state) fn index_enrollments(&mut self) {
        for token in self.enrollment_tokens.values() {
            self.derived.enrollment_hashes.insert_cow((token.hash, Arc::clone(&token.id)));
        }
        for enrollment in self.enrollments.clone().values() {
            self.index_enrollment(enrollment);
            if self.agents.get(&enrollment.agent).is_none() {
                self.mark_vacant(enrollment);
            }
            if let Some(token) = &enrollment.token
                && self.enrollment_tokens.get(token).is_none()
            {
                self.derived.orphans.insert_cow(Arc::clone(token));
            }
        }
    }

    fn index_enrollment(&mut self, enrollment: &Enrollment) {
        let Some(token) = &enrollment.token else { return };
        let len = self.enrolled_agent_count(token).saturating_add(1);
        self.derived.enrolled_agent_count.insert_cow(Arc::clone(token), len);
        self.derived.enrolled.insert_cow((Arc::clone(token), enrollment.agent));
    }
}
