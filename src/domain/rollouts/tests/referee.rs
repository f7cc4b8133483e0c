//! Checks the promises of rollouts against what the fake agents have received and reported.
//!
//! The referee reads groups and the state of rollouts from the fleet. It never reads attempts, stages, counts or
//! blocked revisions, because those are the bookkeeping under test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::proposal::{Change, Edit, Step};
use ampora_fleet::records::{AgentRecord, ConfigStatus, Group, RevisionSpecRef, Rollout, RolloutPlan, RolloutState};
use ampora_fleet::state::{Fleet, Reason};
use ampora_ids::{InstanceUid, RolloutId};

use super::agent::{Agent, Files, Kind, Wellness};
use super::world::index_of;
use crate::impact::{AgentImpact, Impact};

pub(super) const ANNOUNCED: &str = "no agent is offered what the preview did not announce";
pub(super) const PLANNED: &str = "agents that an edit moves follow the plan of their new group";
pub(super) const PROVEN: &str = "no stage passes without a working agent";
pub(super) const BLOCKED: &str = "no blocked version is offered";
pub(super) const RESTORED: &str = "rolled_back is true of every connected agent";
pub(super) const COMPLETED: &str = "a good release completes";
pub(super) const STEADY: &str = "an agent's files come to rest";
pub(super) const EXPLAINED: &str = "the reason why an agent does not get its release is true";
pub(super) const SPARED: &str = "a rollout reverts an agent at most twice";
pub(super) const NEEDED: &str = "no agent is reverted from a harmless version while its backend works";

/// How often an agent's files may change without an edit, a step or a move: back to its rollback target, on to the
/// settled release, and back again if that fails.
const SWITCHES_MAX: u32 = 3;

/// The number of events that a failure shows.
const EVENTS_SHOWN: usize = 80;

#[derive(Clone, Debug, Default)]
pub(super) struct Referee {
    accounts: BTreeMap<InstanceUid, Account>,
    /// The agents that the current change has moved and must leave to a rollout, each with the files that its former
    /// group had settled.
    moved: BTreeMap<InstanceUid, Option<Files>>,
    /// The files that a gate has ever rolled back.
    stopped: BTreeSet<Files>,
    /// The versions on which no agent loses data, if the test knows them.
    pub(super) harmless_versions: BTreeSet<u8>,
    events: Vec<String>,
}

/// The referee's knowledge of one agent.
#[derive(Clone, Debug, Default)]
struct Account {
    /// The files that it may be offered. Each is removed when the agent moves on from it.
    announced: BTreeSet<Files>,
    /// Whether it may return to earlier files, because it had trouble or a gate has stopped its release.
    may_return: bool,
    /// The files with which it has failed or been unhealthy.
    troubled_by: BTreeSet<Files>,
    /// The rollout that has offered it new files, until it returns to earlier ones.
    offered_by: Option<RolloutId>,
    /// The groups in which it was offered each of its files.
    offered_in: BTreeSet<(Files, Arc<str>)>,
    /// The value of `offered_by` before the last offer, if that offer was a return to earlier files.
    returns_from: Option<RolloutId>,
    /// The blocked files, each with the groups in which `retry` frees it.
    barred: BTreeMap<Files, BTreeSet<Arc<str>>>,
    /// Blocked files that a restore has forgotten. They are barred until an operator acts.
    forgotten: BTreeSet<Files>,
    /// Whether a rollout has been stopped for its team.
    has_stopped_team: bool,
    /// Whether it has been away since a restore.
    is_unheard: bool,
    /// Whether the cluster can know that it has files. A restore forgets that of an agent which reports no status.
    has_files: bool,
    /// The group that it last entered by itself. It is no newcomer there, even after an edit has moved it out and back.
    home: Option<Arc<str>>,
    /// How often its files have changed since the last edit, step or move.
    switches: u32,
    /// The rollout of each time that it was reverted.
    reverted_by: Vec<RolloutId>,
}

fn files(release: &RevisionSpecRef) -> Files {
    Files::of(release.hash)
}

/// Returns the group of an agent by its present labels.
fn group_of<'a>(fleet: &'a Fleet, agent: &Agent) -> Option<&'a Arc<Group>> {
    let record = fleet.agent(agent.uid)?;
    fleet.group_of(&AgentRecord { description: Arc::clone(&agent.description), ..(**record).clone() })
}

fn releases_of(group: Option<&Arc<Group>>) -> impl Iterator<Item = Files> {
    group.into_iter().flat_map(|group| group.settled.iter().chain(&group.assigned)).map(files)
}

fn name(uid: InstanceUid) -> String {
    format!("agent {}", index_of(uid))
}

impl Referee {
    #[track_caller]
    pub(super) fn fail(&self, rule: &str, detail: &str) -> ! {
        let events = &self.events[self.events.len().saturating_sub(EVENTS_SHOWN)..];
        panic!("broken: {rule}: {detail}\n{}", events.join("\n"));
    }

    pub(super) fn note(&mut self, now: u64, event: impl std::fmt::Display) {
        self.events.push(format!("{now:>5} s  {event}"));
    }

    /// Notes a new agent, or one whose own labels have changed. No preview speaks of it.
    pub(super) fn moved_by_itself(&mut self, fleet: &Fleet, agent: &Agent) {
        let account = self.accounts.entry(agent.uid).or_default();
        account.announced.extend(releases_of(group_of(fleet, agent)));
        account.home = group_of(fleet, agent).map(|group| Arc::clone(&group.name)).or(account.home.take());
        let paused = group_of(fleet, agent).and_then(|it| fleet.open_rollout(&it.name)).filter(|it| it.gate.is_some());
        account.announced.extend(paused.and_then(|it| it.from.as_ref()).map(files));
        let doubted = group_of(fleet, agent).and_then(|group| self.rollout_with_reverts(fleet, group));
        let account = self.accounts.entry(agent.uid).or_default();
        account.announced.extend(doubted.and_then(|rollout| rollout.from.as_ref()).map(files));
        let (group, record) = (group_of(fleet, agent), fleet.agent(agent.uid));
        if let Some((group, record)) = group.zip(record)
            && let Some(stop) = fleet.teams_left_out(group).find(|stop| stop.team.as_ref() == record.team())
        {
            account.has_stopped_team = true;
            account.announced.extend(group.previous.iter().chain(fleet.spec_kept_by(stop)).map(files));
        }
        account.barred.retain(|_, groups| group_of(fleet, agent).is_some_and(|it| groups.first() == Some(&it.name)));
        account.forgotten.clear();
        account.switches = 0;
    }

    pub(super) fn reported(&mut self, agent: &Agent) {
        if let Some(account) = self.accounts.get_mut(&agent.uid) {
            account.is_unheard &= agent.session.is_none();
            account.has_files |= agent.kind != Kind::WithoutStatus && agent.known.files.is_some();
        }
        let is_unhealthy = match agent.known.health {
            Wellness::Healthy | Wellness::ShutDown => false,
            Wellness::Starting => agent.known.status != ConfigStatus::Applying,
            Wellness::Down | Wellness::Ill(_) | Wellness::Pods(_) => true,
        };
        if is_unhealthy || agent.known.status == ConfigStatus::Failed {
            self.troubled(agent);
        }
    }

    /// Notes a new connection. An agent that is starting then looks like a container that was killed.
    pub(super) fn connected(&mut self, agent: &Agent) {
        if agent.known.health == Wellness::Starting && agent.known.files.is_some() {
            self.troubled(agent);
        }
    }

    fn troubled(&mut self, agent: &Agent) {
        let account = self.accounts.entry(agent.uid).or_default();
        account.may_return = true;
        account.troubled_by.extend(agent.known.files);
    }

    pub(super) fn changed(&mut self, now: u64, before: &Fleet, after: &Fleet, change: &Change, impact: &Impact) {
        self.note(now, format_args!("a change affects {} agents", impact.affected()));
        let retried =
            change.edits.iter().filter_map(|it| if let Edit::RetryGroup { name, .. } = it { Some(name) } else { None });
        let retried: Vec<_> = retried.collect();
        for record in after.agents(None) {
            let account = self.accounts.entry(record.uid).or_default();
            let AgentImpact { at_once, later, .. } = AgentImpact::of(before, after, record);
            if impact.agents.contains(&record.uid) || !after.session_valid(record) {
                account.announced.extend(at_once.iter().chain(&later).map(files));
            }
            let (left, entered) = (before.group_of(record), after.group_of(record));
            account.forgotten.clear();
            account.switches = 0;
            account.barred.retain(|_, groups| {
                groups.extend(entered.map(|group| Arc::clone(&group.name)));
                // Outside all groups, an agent carries only the blocked revisions of a group that has given it files.
                let is_carried = entered.is_some() || account.offered_in.iter().any(|(_, name)| groups.contains(name));
                is_carried && !retried.iter().any(|name| groups.contains(*name))
            });
            if let Some(entered) = entered.filter(|entered| left.is_none_or(|left| left.name != entered.name))
                && after.open_rollout(&entered.name).is_none_or(|open| open.plan != RolloutPlan::AllAtOnce)
            {
                self.moved.insert(record.uid, left.and_then(|left| left.settled.as_ref()).map(files));
            }
        }
    }

    /// Notes that the offers which follow a change at once have been made.
    pub(super) fn change_took_effect(&mut self) {
        self.moved.clear();
    }

    /// Notes that a change is about to overtake the offers that have not reached the log. It may take them back, and its
    /// preview cannot know that the agent has left the files that the log shows.
    pub(super) fn overtake(&mut self, agents: &[Agent]) {
        for agent in agents.iter().filter(|agent| agent.known.files != agent.files()) {
            let account = self.accounts.entry(agent.uid).or_default();
            account.may_return = true;
            account.announced.extend(agent.known.files);
        }
    }

    /// Notes that a node dies. No rollout answers for the offers that it has not logged.
    pub(super) fn node_dies(&mut self, agents: &[Agent]) {
        for agent in agents.iter().filter(|agent| agent.files().is_some_and(|it| agent.has_unlogged_offer(it))) {
            self.accounts.entry(agent.uid).or_default().offered_by = None;
        }
    }

    pub(super) fn restored(&mut self, now: u64, backup: &Self) {
        self.note(now, "a backup is restored");
        for (uid, account) in &mut self.accounts {
            let earlier = backup.accounts.get(uid).cloned().unwrap_or_default();
            account.forgotten.extend(std::mem::replace(&mut account.barred, earlier.barred).into_keys());
            account.announced.extend(earlier.announced);
            account.may_return |= earlier.may_return;
            account.has_files = earlier.has_files;
            // No rollout answers for an offer that the backup does not know.
            account.offered_by.take_if(|id| Some(*id) != earlier.offered_by);
            (account.returns_from, account.is_unheard, account.switches) = (None, true, 0);
        }
    }

    pub(super) fn offered(&mut self, now: u64, fleet: &Fleet, agent: &Agent, offer: Files) {
        let (who, group) = (name(agent.uid), group_of(fleet, agent));
        self.note(now, format_args!("{who} in {:?} is offered {offer:?}", group.map(|group| &group.name)));
        let (account, current) = (&self.accounts[&agent.uid], agent.files());
        let has_had_it = agent.has_had(offer);
        let is_settled = group.and_then(|group| group.settled.as_ref()).is_some_and(|it| files(it) == offer);
        // As far as the log knows, an agent whose last offer is still on its way has the files before that.
        let is_no_change = current == Some(offer) || agent.known.files == Some(offer);
        if !(account.announced.contains(&offer) || is_no_change || account.may_return && (has_had_it || is_settled)) {
            self.fail(ANNOUNCED, &who);
        }
        let has_given_files = |it: &Rollout| {
            let given = (files(&it.to), Arc::clone(&it.group));
            account.offered_by == Some(it.id) || current == Some(given.0) && account.offered_in.contains(&given)
        };
        let withdrawn = fleet.rollouts(None).filter(|it| it.is_withdrawn() && has_given_files(it));
        let mut homes = account.home.iter().chain(withdrawn.map(|it| &it.group));
        let is_at_home = is_settled && homes.any(|home| group.is_some_and(|group| group.name == *home));
        let is_newcomer = self.moved.get(&agent.uid).is_some_and(|settled| *settled != Some(offer)) && !is_at_home;
        if is_newcomer && account.has_files && !has_had_it {
            self.fail(PLANNED, &who);
        }
        // An agent without working files has nothing to lose by earlier files, or by those of its new group.
        let works = account.has_files && current.is_some_and(|it| !account.troubled_by.contains(&it));
        let is_barred = account.barred.contains_key(&offer) || account.forgotten.contains(&offer);
        let is_last_resort = !works && current != Some(offer) && (is_settled || has_had_it);
        if is_barred && !is_last_resort {
            self.fail(BLOCKED, &who);
        }
        if account.switches >= SWITCHES_MAX && current != Some(offer) {
            self.fail(STEADY, &who);
        }
        let account = self.accounts.entry(agent.uid).or_default();
        if let Some(current) = current.filter(|current| *current != offer) {
            if !releases_of(group).any(|it| it == current) {
                account.announced.remove(&current);
            }
            account.may_return = false;
            account.switches += 1;
        }
        account.has_files = true;
        account.offered_in.extend(group.map(|group| (offer, Arc::clone(&group.name))));
        account.returns_from = account.offered_by.filter(|_| has_had_it);
        let latest = group.and_then(|group| fleet.rollout(group.rollout?)).filter(|_| !has_had_it);
        account.offered_by =
            latest.filter(|it| files(&it.to) == offer || account.offered_by == Some(it.id)).map(|it| it.id);
    }

    /// Checks a step of the planner. `rollout` is the record after the step.
    pub(super) fn stepped(&mut self, now: u64, fleet: &Fleet, agents: &[Agent], rollout: &Rollout, step: &Step) {
        let (group, release) = (&rollout.group, files(&rollout.to));
        self.note(now, format_args!("rollout {} of {release:?} in {group}: {step:?}, {:?}", rollout.id, rollout.state));
        self.accounts.values_mut().for_each(|account| account.switches = 0);
        let is_member = |agent: &&Agent| group_of(fleet, agent).is_some_and(|it| it.name == *group);
        if let Step::Revert(losing) = step {
            losing.iter().for_each(|agent| self.reverted(rollout, agent.uid));
        } else if *step == Step::Pass || *step == Step::End && rollout.state == RolloutState::Succeeded {
            let are_jobs = agents.iter().all(|agent| agent.kind == Kind::Job);
            if !are_jobs && !agents.iter().any(|agent| agent.works_with(release) && is_member(&agent)) {
                self.fail(PROVEN, group);
            }
        } else if matches!(step, Step::Stop { .. } | Step::Halt { .. }) && rollout.state == RolloutState::RollingBack {
            self.stopped.insert(release);
            for agent in agents {
                let account = self.accounts.entry(agent.uid).or_default();
                account.may_return |= agent.files() == Some(release);
                if is_member(&agent) {
                    account.announced.extend(rollout.from.iter().map(files));
                    // The members that ran the release before the rollout keep it, and so do those that have no other.
                    let has_no_other = rollout.from.is_none() && agent.offers.iter().all(|(_, it)| *it == release);
                    let keeps_it =
                        agent.files() == Some(release) && (account.offered_by != Some(rollout.id) || has_no_other);
                    // It may still be the rollback target of a member that has had it in another group.
                    let has_brought_it = account.offered_in.iter().any(|(it, name)| *it == release && name != group);
                    if !keeps_it && !has_brought_it && rollout.from.as_ref().map(files) != Some(release) {
                        account.barred.insert(release, [Arc::clone(group)].into());
                    }
                }
            }
        } else if let Step::StopTeam(stop) = step {
            for record in fleet.agents(None).filter(|record| record.team() == stop.team.as_ref()) {
                let account = self.accounts.entry(record.uid).or_default();
                account.has_stopped_team = true;
                account.may_return |= stop.is_returned;
            }
        } else if rollout.state == RolloutState::RolledBack {
            // A rollback waits only a second for offers to reach the log. It cannot know of one that takes longer.
            for agent in agents.iter().filter(|agent| agent.is_present() && !agent.has_unlogged_offer(release)) {
                self.check_restored(fleet, agent, rollout);
                let is_returning = self.accounts[&agent.uid].returns_from == Some(rollout.id) && is_member(&agent);
                // A supervisor calls the files that it runs failed while a component is ill.
                let runs =
                    agent.known.status == ConfigStatus::Applied || matches!(agent.known.health, Wellness::Ill(_));
                if is_returning && !runs && agent.known.files != Some(release) {
                    self.fail(RESTORED, &name(agent.uid));
                }
            }
        }
    }

    /// Returns the latest rollout of a group, if it has reverted an agent.
    fn rollout_with_reverts<'a>(&self, fleet: &'a Fleet, group: &Group) -> Option<&'a Rollout> {
        let id = group.rollout.filter(|id| self.accounts.values().any(|account| account.reverted_by.contains(id)))?;
        fleet.rollout(id).map(Arc::as_ref)
    }

    fn reverted(&mut self, rollout: &Rollout, uid: InstanceUid) {
        if self.harmless_versions.contains(&files(&rollout.to).version) {
            self.fail(NEEDED, &name(uid));
        }
        let account = self.accounts.entry(uid).or_default();
        account.may_return = true;
        account.troubled_by.insert(files(&rollout.to));
        account.announced.extend(rollout.from.iter().map(files));
        account.reverted_by.push(rollout.id);
        if account.reverted_by.iter().filter(|id| **id == rollout.id).count() > 2 {
            self.fail(SPARED, &name(uid));
        }
    }

    /// Checks the reason that the fleet gives for each agent.
    pub(super) fn check_reasons(&self, fleet: &Fleet, agents: &[Agent]) {
        for (agent, record) in agents.iter().filter_map(|agent| Some((agent, fleet.agent(agent.uid)?))) {
            let (account, group) = (&self.accounts[&agent.uid], fleet.group_of(record));
            let assigned = group.and_then(|group| group.assigned.as_ref()).map(files);
            let open = group.and_then(|group| fleet.open_rollout(&group.name));
            let under_way = open.filter(|it| it.is_under_way() || it.is_active() && it.gate.is_some());
            let under_way = under_way.filter(|it| Some(files(&it.to)) == assigned);
            let is_troubled = releases_of(group).any(|it| account.troubled_by.contains(&it));
            let is_stopped = assigned.is_some_and(|it| self.stopped.contains(&it));
            let is_barred = assigned.is_some_and(|it| account.barred.contains_key(&it));
            let is_up_to_date = agent.is_up_to_date();
            let is_reached = |it: &Rollout| account.offered_by == Some(it.id) && agent.known.files == assigned;
            let reason = fleet.desired(record).reason;
            let is_true = match reason {
                None => assigned.is_some() && (!is_up_to_date || agent.known.files == assigned || is_troubled),
                Some(Reason::Unverified) => account.is_unheard,
                Some(Reason::Unassigned) => assigned.is_none(),
                Some(Reason::Failed) => is_troubled,
                Some(Reason::RevisionBlocked) => is_stopped && under_way.is_none() || account.has_stopped_team,
                Some(Reason::Waiting) => {
                    let doubted = || group.and_then(|group| self.rollout_with_reverts(fleet, group));
                    under_way.map(Arc::as_ref).or_else(doubted).is_some_and(|it| !is_up_to_date || !is_reached(it))
                }
                Some(Reason::Held) => {
                    assigned.is_some() && !is_barred && under_way.is_none_or(|it| it.state == RolloutState::Paused)
                }
                // All fake agents can run all releases.
                Some(Reason::WrongKind | Reason::CannotRender | Reason::Forbidden) => false,
            };
            if !is_true {
                self.fail(EXPLAINED, &format!("{} has {reason:?}", name(agent.uid)));
            }
        }
    }

    fn check_restored(&self, fleet: &Fleet, agent: &Agent, rollout: &Rollout) {
        let release = files(&rollout.to);
        if agent.known.files == Some(release) && self.accounts[&agent.uid].offered_by == Some(rollout.id) {
            let is_retried = fleet.open_rollout(&rollout.group).is_some_and(|open| open.is_active());
            let given = releases_of(group_of(fleet, agent).filter(|it| it.name != rollout.group || is_retried));
            let settled = fleet.group(&rollout.group).and_then(|group| group.settled.as_ref());
            if !given.chain(rollout.from.iter().chain(settled).map(files)).any(|it| it == release) {
                self.fail(RESTORED, &name(agent.uid));
            }
        }
    }

    /// Checks that the results of ended rollouts hold for the agents that were away at the time, too.
    pub(super) fn check_results(&self, fleet: &Fleet, agents: &[Agent]) {
        for agent in agents.iter().filter(|agent| agent.is_present()) {
            let account = &self.accounts[&agent.uid];
            let giver = account.offered_by.and_then(|id| fleet.rollout(id));
            // An agent that left cleanly and has no rollback target does not count as stranded.
            let has_run = |from| agent.offers.windows(2).any(|it| it[0].1 == files(from) && it[0].0 < it[1].0);
            let giver = giver.filter(|giver| giver.from.as_ref().is_some_and(has_run));
            // An operator may have deleted that target while the agent was away.
            let giver = giver.filter(|giver| giver.from.iter().all(|from| fleet.revision_spec(from.id).is_some()));
            if let Some(giver) = giver.filter(|giver| giver.state == RolloutState::RolledBack) {
                self.check_restored(fleet, agent, giver);
            }
            let group = group_of(fleet, agent).filter(|group| group.settled.is_some());
            let latest = group.and_then(|group| fleet.rollout(group.rollout?));
            // A blocked revision follows its agents into their next group, and then holds for all of its members.
            if let Some(release) = latest.filter(|it| it.state == RolloutState::Succeeded).map(|it| files(&it.to))
                && agent.files() != Some(release)
                && !account.troubled_by.contains(&release)
                && !self.stopped.contains(&release)
            {
                self.fail(COMPLETED, &name(agent.uid));
            }
        }
    }
}
