//! Runs session timers: deadlines of restarts and pushes, unanswered offers, and polling timeouts.

use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::records::{ReleaseReason, Transport};
use ampora_ids::InstanceUid;
use ampora_time::BootTime;
use tokio_util::sync::CancellationToken;

use super::{Owner, transitions};
use crate::offers::{Offers, connection_settings, delivery, own_telemetry, packages};
use crate::sessions::Sessions;
use crate::sessions::agent::{Agent, ConnectionState, POLLS};
use crate::sessions::registry::pause_after_scan;
use crate::sessions::undescribed::UndescribedTracker;

/// The timer resolution, fine enough for deadlines that are given in seconds.
const TICK: Duration = Duration::from_millis(250);

/// The maximum number of deferred full state requests processed per tick.
const REQUESTS_PER_TICK_MAX: usize = 4_096;

/// Ticks between two adjustments to the number of agents.
const TICKS_PER_ADJUSTMENT: u32 = 20;

/// The usual time between checks for silent polling agents and stranded deliveries. Both time out after tens of
/// seconds or more.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Ticks between checks for agents without a description, and for log streams that have run out.
const TICKS_PER_SECOND: u32 = 4;

/// How long to wait for an agent to reconnect before abandoning deliveries that are marked as sent but were never
/// written to a socket.
const DELIVERY_TTL_MS: u64 = 10 * 60 * 1000;

/// Runs the timers until `stop` is cancelled.
pub async fn drive(owner: Arc<Owner>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ticks = 0_u32;
    let mut until_sweep = SWEEP_INTERVAL;
    let mut undescribed = UndescribedTracker::default();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        fire_due_timers(&owner.offers);
        request_deferred_full_states(&owner.sessions);
        packages::begin_downloads(&owner.sessions);
        ticks = ticks.wrapping_add(1);
        until_sweep = until_sweep.saturating_sub(TICK);
        if until_sweep.is_zero() {
            sweep(&owner).await;
            owner.reports.batches.forget_quiet_agents(owner.node.clock.boot_time());
            until_sweep = pause_after_scan(SWEEP_INTERVAL, owner.sessions.registry.count());
        }
        if ticks.is_multiple_of(TICKS_PER_ADJUSTMENT) {
            connection_settings::adjust_heartbeats(&owner.offers);
            owner.reports.batches.set_agent_count(owner.sessions.registry.count());
        }
        if ticks.is_multiple_of(TICKS_PER_SECOND) {
            undescribed.check(&owner.sessions, owner.node.clock.boot_time());
            own_telemetry::end_log_streams(&owner.sessions);
        }
    }
}

fn fire_due_timers(offers: &Offers) {
    let now = offers.node.clock.boot_time();
    // The timers are taken first, because a session may set its next one in the past.
    let due = {
        let mut timers = offers.sessions.timers.lock();
        let later = timers.split_off(&(now + 1, InstanceUid::nil()));
        std::mem::replace(&mut *timers, later)
    };
    for (at, uid) in due {
        let Some(agent) = offers.sessions.registry.get(uid) else {
            continue;
        };
        agent.with(|state| {
            if state.timer_at == at {
                state.timer_at = BootTime::MAX;
            }
            let events = state.session.handle_timeout(now);
            delivery::finish(offers, uid, state, events);
            offers.sessions.schedule(uid, state);
        });
        agent.wake();
        transitions::drop_if_idle(&offers.sessions, uid);
    }
}

/// Sends the full state requests that the rate limiter deferred, as far as its budget allows.
///
/// This does not wait for an agent's next message. Heartbeats often arrive in bursts, so requests that were only sent
/// in replies would leave the budget unused in between.
fn request_deferred_full_states(sessions: &Sessions) {
    let now = sessions.node.clock.boot_time();
    if !sessions.node.liveness.may_act(now) {
        return;
    }
    for _ in 0..REQUESTS_PER_TICK_MAX {
        let Some(uid) = sessions.full_states.next_deferred(now) else {
            return;
        };
        let Some(agent) = sessions.registry.get(uid) else {
            continue;
        };
        let is_requested = agent.with(|state| {
            let mut reservation = None;
            let mut try_reserve = || {
                reservation = sessions.full_states.reserve(now);
                reservation.is_some()
            };
            state.session.queue_full_state_request(now, &mut try_reserve);
            if let Some(reservation) = reservation {
                state.full_state_reserved = reservation;
            }
            reservation.is_some()
        });
        if is_requested {
            agent.wake();
        }
    }
}

/// Releases polling agents that have been silent for two heartbeat windows, and ends stranded deliveries.
pub(crate) async fn sweep(owner: &Owner) {
    let now = owner.node.clock.boot_time();
    let window_ms = owner.node.settings.heartbeat_window_ms;
    let is_silent = |state: &mut ConnectionState| {
        state.transport == Transport::Http
            && state.ownership.is_connected()
            && now.ms_since(state.last_seen) > state.intervals.window_ms(window_ms).saturating_mul(2)
    };
    for agent in owner.sessions.registry.find(|state| is_silent(state) || has_stranded_deliveries(state)).await {
        // The agent may have polled since the registry was searched.
        if agent.with(is_silent) {
            transitions::leave(owner, &agent, POLLS, ReleaseReason::Lost);
        }
        abandon_stranded_deliveries(&owner.offers, &agent, now);
    }
}

fn has_stranded_deliveries(state: &ConnectionState) -> bool {
    state.ownership.is_absent() && !state.session.is_idle()
}

/// Ends the queued deliveries of an agent that has moved or stays disconnected.
///
/// The fleet already records these deliveries as `Sent`, so no other node would send or end them. The check is
/// periodic because this node is not notified when another node claims a session that it has released.
fn abandon_stranded_deliveries(offers: &Offers, agent: &Agent, now: BootTime) {
    let mut state = agent.lock();
    if !has_stranded_deliveries(&state) {
        return;
    }
    let moved = offers.node.owned_elsewhere(agent.uid).is_some();
    if moved || now.ms_since(state.last_seen) > DELIVERY_TTL_MS {
        let events = state.session.abandon_deliveries(moved);
        delivery::finish(offers, agent.uid, &state, events);
        drop(state);
        transitions::drop_if_idle(&offers.sessions, agent.uid);
    }
}
