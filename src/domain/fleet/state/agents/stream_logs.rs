//! `StreamLogs`: opens, extends or ends the stream of an agent's own log.
//!
//! A stream ends by the passing of fleet time, without an entry. Its row stays until the next request.

use ampora_ids::InstanceUid;
use ampora_ids::quota::Shares;
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, LogStream};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{LOG_STREAM_SECONDS_MAX, LOG_STREAMS_MAX};
use crate::state::{Fleet, limit_reached};

/// A team's share of [`LOG_STREAMS_MAX`].
const SHARE_PERCENT: usize = 90;

/// Asks an agent for its own log, for as long as it also sends its own metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamLogs {
    pub agent: InstanceUid,
    /// The stream ends after this time, at most [`LOG_STREAM_SECONDS_MAX`]. 0 ends it now.
    pub seconds: u32,
}

impl Command for StreamLogs {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { agent: uid, seconds } = *self;
        let now = cx.fleet_time;
        let agent = fleet.agent(uid).ok_or(Rejection::UnknownAgent(uid))?;
        let team = agent.team().cloned();
        let is_open = fleet.log_stream(uid, now).is_some();
        if seconds == 0 && !is_open {
            return Ok(());
        } else if seconds > LOG_STREAM_SECONDS_MAX {
            return Err(Rejection::TooLarge("duration of a log stream".into()));
        } else if seconds > 0 && !agent.reports_own_logs() {
            return Err(Rejection::LacksCapability);
        } else if !is_open && fleet.log_streams().filter(|stream| now < stream.until).count() >= LOG_STREAMS_MAX {
            return Err(limit_reached("log streams", LOG_STREAMS_MAX));
        } else if !is_open && team.is_some() {
            fleet.check_stream_share(uid, now)?;
        }
        let ended: Vec<_> =
            fleet.log_streams().filter(|stream| stream.until <= now).map(|stream| stream.agent).collect();
        for agent in ended {
            fleet.log_streams.remove(cx, &agent);
            cx.effect(Effect::AgentChanged { uid: agent, may_change_desired: true });
        }
        let duration_ms = u64::from(seconds) * 1000;
        let stream = LogStream { agent: uid, until: now + duration_ms, until_wall: cx.wall_time + duration_ms };
        fleet.log_streams.put(cx, uid, stream);
        cx.effect(Effect::AgentChanged { uid, may_change_desired: true });
        cx.audit_in(
            team.as_ref(),
            AuditAction::AgentStreamLogs,
            &uid,
            Json::Null,
            Json::object([("seconds", Json::from(seconds))]),
        );
        cx.audit_subject(fleet.agent_subject(uid));
        Ok(())
    }
}

impl Fleet {
    /// Rejects a stream of an agent whose team, or whose token or rule, has used up its share.
    fn check_stream_share(&self, agent: InstanceUid, now: FleetTime) -> Result<(), Rejection> {
        let mut shares = Shares::new(LOG_STREAMS_MAX, SHARE_PERCENT);
        let quota_key = self.quota_key(Some(agent), None, None);
        for stream in self.log_streams().filter(|stream| now < stream.until) {
            shares.force_take(&self.quota_key(Some(stream.agent), None, None), 1);
        }
        let refusal = || limit_reached("log streams of one team or token", shares.held_by(quota_key.team()));
        shares.has_room(&quota_key, 1).then_some(()).ok_or_else(refusal)
    }

    /// Returns the stream of an agent's own log, if it is open at the fleet time `now`.
    pub fn log_stream(&self, agent: InstanceUid, now: FleetTime) -> Option<LogStream> {
        self.log_streams.get(&agent).map(|stream| **stream).filter(|stream| now < stream.until)
    }

    /// Iterates over at most [`LOG_STREAMS_MAX`] streams, some of which may have ended.
    pub fn log_streams(&self) -> impl Iterator<Item = LogStream> {
        self.log_streams.values().map(|stream| **stream)
    }
}
