//! Measures for how long an agent has been unhealthy since an offer, and records when it disconnects.
//!
//! Each condition has its own limit. Periods with reported errors may add up to 30 s. Each start may take as long as
//! the confirmation timeout. The update of an operator bridge may take twice that timeout, plus one more timeout for
//! each pod that is ready.

use std::sync::Arc;

use ampora_ids::ConfigHash;
use ampora_time::FleetTime;

use crate::records::{
    AgentRecord, AgentUpdate, Attempt, BadHealth, Condition, ErrorClass, ErrorFact, Failure, Gate, Health, NO_REASON,
    ReleaseReason, Transport,
};
use crate::state::Fleet;
use crate::state::limits::{DEPARTURES_MAX, EXITS_MAX};

/// The number of unhealthy periods at which an attempt fails, however short they are. The first two may be harmless:
/// the restart that applies the revision, and a reboot.
const EPISODES_MAX: u8 = 3;

/// The longest time that the update of a bridge may take, in confirmation timeouts, however many pods it reports.
const UPDATE_TIMEOUTS_MAX: u64 = 60;

/// The explanation of [`ErrorFact::KilledBySignal`].
pub const SIGNAL_TEXT: &str = "a signal killed the collector, as the kernel does when it exceeds its memory limit";

const KILLED_TEXT: &str =
    "the agent vanished without a goodbye and started again, as a container does when it exceeds its memory limit";

impl Fleet {
    /// Returns the condition that counts against an attempt; `None` if the agent has the same error as before the
    /// offer.
    pub fn counted_condition(&self, agent: &AgentRecord, bad_health: &BadHealth) -> Option<Condition> {
        let is_as_before = bad_health.error_before.is_some_and(|before| {
            agent
                .health
                .as_ref()
                .and_then(Health::error_fingerprint)
                .is_some_and(|fingerprint| before.includes(fingerprint))
        });
        match agent.condition() {
            _ if is_as_before => None,
            Condition::Updating if !agent.description.is_bridge() => Some(Condition::Failing),
            condition @ (Condition::Healthy | Condition::Starting | Condition::Updating | Condition::Failing) => {
                Some(condition)
            }
        }
    }

    /// Returns the fleet time at which an attempt fails if the agent stays as it is, and the gate that then counts it.
    pub fn fails_at(&self, agent: &AgentRecord, attempt: &Attempt) -> Option<(FleetTime, Gate)> {
        let rules = self.rollout_rules();
        let BadHealth { past_ms, since, episodes, .. } = attempt.bad_health;
        let failing_ms = rules.unhealthy_limit_ms();
        let start_ms = rules.confirm_timeout_ms;
        let left_ms = match self.counted_condition(agent, &attempt.bad_health) {
            _ if attempt.failure.is_some() => return None,
            None | Some(Condition::Healthy) => return None,
            Some(Condition::Starting) => {
                let gate = if attempt.timed_out_at.is_some() { Gate::Failed } else { Gate::Unhealthy };
                // A polling agent may have ended, which shows only when it has missed three polls.
                let is_polling = agent.session.is_some_and(|session| session.transport == Transport::Http);
                let limit_ms =
                    if is_polling && gate == Gate::Unhealthy { start_ms.saturating_mul(2) } else { start_ms };
                return since.map(|since| (since + limit_ms, gate));
            }
            Some(Condition::Updating) => {
                let ready = agent.health.as_ref().and_then(Health::ready_pods).unwrap_or(0);
                start_ms.saturating_mul(UPDATE_TIMEOUTS_MAX.min(2 + u64::from(ready))).saturating_sub(past_ms)
            }
            Some(Condition::Failing) if episodes >= EPISODES_MAX => 0,
            Some(Condition::Failing) => failing_ms.saturating_sub(past_ms),
        };
        let timeout = attempt.timed_out_at.map(|at| (at + failing_ms, Gate::Failed));
        timeout.or(since.map(|since| (since + left_ms, Gate::Unhealthy)))
    }

    /// Returns `true` if the agent has become unhealthy too often. Failing components are left to the planner, because
    /// agents on the previous revision may have the same failures.
    pub(super) fn has_too_many_episodes(attempt: &Attempt, agent: &AgentRecord) -> bool {
        let has_failing_components = agent.health.as_ref().is_some_and(|health| health.components.names_components());
        attempt.bad_health.episodes >= EPISODES_MAX && agent.is_unhealthy() && !has_failing_components
    }

    /// Returns the bad health with which an attempt begins.
    pub(super) fn health_at_offer(now: FleetTime, agent: &AgentRecord) -> BadHealth {
        let initial = BadHealth { precedes_offer: agent.is_unhealthy(), ..BadHealth::default() };
        let error_before = agent.health.as_ref().and_then(Health::error_fingerprint);
        let is_timed = error_before.is_none() && (agent.is_unhealthy() || agent.description.is_bridge());
        BadHealth { error_before, since: is_timed.then_some(now), ..initial }
    }

    /// Updates the bad health of an attempt with a report.
    pub(super) fn follow_health(
        &self,
        bad_health: &mut BadHealth,
        now: FleetTime,
        update: &AgentUpdate,
        before: &AgentRecord,
        agent: &AgentRecord,
        is_confirmed: bool,
    ) {
        let previous = self.counted_condition(before, bad_health);
        let current = self.counted_condition(agent, bad_health);
        // A description in the first report after a lost session shows that the process has restarted.
        let is_first_health = update.health.is_some() && std::mem::take(&mut bad_health.was_lost);
        let was_killed = is_first_health && update.description.is_some() && current == Some(Condition::Starting);
        let begins_episode = match (previous, current) {
            _ if previous == current || bad_health.expects_restart => false,
            (_, Some(Condition::Starting)) => bad_health.episodes == 0 && !bad_health.has_worked,
            (Some(Condition::Starting), Some(Condition::Failing)) => bad_health.has_worked,
            (_, current) => current == Some(Condition::Failing),
        };
        bad_health.episodes = bad_health.episodes.saturating_add((begins_episode || was_killed).into());
        let is_bridge = agent.description.is_bridge();
        if previous != current {
            self.stop_clock(bad_health, now, previous);
            bad_health.since = current.filter(|current| *current != Condition::Healthy || is_bridge).map(|_| now);
        }
        if current == HEALTHY {
            bad_health.expects_restart &= previous == HEALTHY;
            bad_health.past_ms = if bad_health.has_worked || is_bridge { bad_health.past_ms } else { 0 };
            bad_health.error_before.take_if(|fingerprint| !fingerprint.names_components());
            bad_health.precedes_offer = false;
            bad_health.has_worked |= is_confirmed;
        }
    }

    /// Accounts for the time that the agent has spent in a condition.
    fn stop_clock(&self, bad_health: &mut BadHealth, now: FleetTime, condition: Option<Condition>) {
        let passed_ms = bad_health.since.take().map_or(0, |since| now.ms_since(since));
        match condition {
            Some(Condition::Failing | Condition::Updating) if !bad_health.expects_restart => {
                bad_health.past_ms = bad_health.past_ms.saturating_add(passed_ms);
            }
            // The bridge has finished its update, so the next update gets the full time again.
            Some(Condition::Healthy) if passed_ms >= self.rollout_rules().ready_ms() => bad_health.past_ms = 0,
            Some(_) | None => {}
        }
    }

    /// Starts or stops the clock of an agent's bad health, because its session begins or ends. Time without a session
    /// does not count, and neither does a session that ended with its node at an unknown time.
    pub(in crate::state) fn update_health_clock(&self, now: FleetTime, agent: &mut AgentRecord, is_connecting: bool) {
        let Some(stored) =
            agent.attempt().filter(|attempt| attempt.failure.is_none()).map(|attempt| attempt.bad_health)
        else {
            return;
        };
        let condition = self.counted_condition(agent, &stored);
        let mut timed = stored;
        if timed.since.is_some() && !self.session_valid(agent) {
            timed.since = None;
        }
        self.stop_clock(&mut timed, now, condition);
        if is_connecting && self.watching_rollout(agent).is_some() {
            let is_bridge = agent.description.is_bridge();
            timed.since = condition.filter(|condition| *condition != Condition::Healthy || is_bridge).map(|_| now);
            // A new connection can also replace a session whose end the node has not noticed.
            timed.was_lost =
                agent.released().map_or(self.session_valid(agent), |released| released.reason == ReleaseReason::Lost);
        }
        if timed != stored
            && let Some(attempt) = &mut Arc::make_mut(&mut agent.rollout_history).attempt
        {
            attempt.bad_health = timed;
        }
    }

    /// Forgets how often an agent that shuts down without an error has been unhealthy. The duration still counts.
    pub(in crate::state) fn reset_episodes_after_clean_stop(agent: &mut AgentRecord) {
        let is_clean = agent.health.as_ref().is_none_or(|health| health.last_error.is_empty())
            || agent.condition() == Condition::Starting;
        if is_clean
            && agent.attempt().is_some_and(|attempt| attempt.failure.is_none() && attempt.bad_health.episodes > 0)
            && let Some(attempt) = &mut Arc::make_mut(&mut agent.rollout_history).attempt
        {
            attempt.bad_health.episodes = 0;
        }
    }

    /// Returns the fleet time at which an agent without a session left, if that counts as a departure at `now`: it said
    /// goodbye, or has stayed away for some time.
    pub fn departed_at(&self, agent: &AgentRecord, now: FleetTime) -> Option<FleetTime> {
        let released = agent.released()?;
        let has_stayed_away = now >= released.at + self.rollout_rules().unhealthy_limit_ms();
        let is_lost = released.reason == ReleaseReason::Lost && has_stayed_away;
        (is_lost || released.reason == ReleaseReason::Goodbye).then_some(released.at)
    }

    /// Records when an agent last left, just before it gets a new session. The next pod of a DaemonSet is such a case.
    pub(in crate::state) fn note_return(&self, now: FleetTime, agent: &mut AgentRecord) {
        if let Some(at) = self.departed_at(agent, now)
            && agent.rollout_history.spec.is_some()
        {
            let departures = &mut Arc::make_mut(&mut agent.rollout_history).departures;
            *departures = [at].into_iter().chain(departures.iter().copied()).take(DEPARTURES_MAX).collect();
        }
    }

    /// Records an exit of a collector that had confirmed its revision. Unlike bad health, exits are recorded whether or not
    /// a rollout watches the agent.
    pub(super) fn note_exit(&self, now: FleetTime, before: &AgentRecord, agent: &mut AgentRecord) {
        if !reports_exit(agent) || reports_exit(before) {
            return;
        }
        let spec = before.rollout_history.spec.and_then(|id| self.revision_spec(id));
        if spec.is_some_and(|spec| before.runs(&spec.reference)) {
            let exits = &mut Arc::make_mut(&mut agent.rollout_history).exits;
            exits.insert(0, now);
            exits.truncate(EXITS_MAX);
        }
    }

    /// Records a failure with the most specific reason that is known, unless the attempt has one already.
    pub(super) fn fail(attempt: &mut Attempt, agent: &AgentRecord, hash: ConfigHash, gate: Gate, now: FleetTime) {
        let unclassified = |message: Arc<str>| (message, ErrorClass::default());
        let config = &agent.config;
        let reported = if gate == Gate::Failed { Some((&config.error, config.error_class)) } else { None };
        let health_texts = agent.health.iter().filter(|health| !health.healthy).flat_map(|health| {
            [(&health.last_error, health.error_class().unwrap_or_default()), (&health.status, ErrorClass::default())]
        });
        let agent_text = reported.into_iter().chain(health_texts).find(|(text, _)| !text.is_empty());
        let bad_health = if gate == Gate::Unhealthy { agent.health.as_ref() } else { None };
        let explanation = bad_health.and_then(|health| explain_bad_health(health, attempt.bad_health));
        let (message, error_class) = explanation
            .map(unclassified)
            .or_else(|| agent_text.map(|(text, class)| (Arc::clone(text), class)))
            .unwrap_or_else(|| unclassified(NO_REASON.into()));
        attempt.failure.get_or_insert_with(|| Box::new(Failure { gate, hash, at: now, message, error_class }));
    }
}

const HEALTHY: Option<Condition> = Some(Condition::Healthy);

fn reports_exit(agent: &AgentRecord) -> bool {
    let class = agent.health.as_ref().and_then(Health::error_class);
    agent.is_unhealthy() && class.is_some_and(|class| class.has(ErrorFact::Exited))
}

/// Returns a better explanation of the bad health if the agent's own error text would mislead.
fn explain_bad_health(health: &Health, bad_health: BadHealth) -> Option<Arc<str>> {
    let is_killed = health.error_class().is_some_and(|class| class.has(ErrorFact::KilledBySignal));
    match health.condition() {
        Condition::Starting if bad_health.episodes >= EPISODES_MAX => Some(KILLED_TEXT.into()),
        Condition::Starting => Some("the agent did not finish starting in time".into()),
        Condition::Updating => Some(format!("only {} pods of the bridge's collectors are ready", health.status).into()),
        Condition::Failing if is_killed => Some(SIGNAL_TEXT.into()),
        Condition::Failing | Condition::Healthy => None,
    }
}
