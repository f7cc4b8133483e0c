//! Checks agents' tokens and enrolls new agents. Enrollment binds an instance UID to the first token used with it.
//!
//! If tokens are not required, every agent is admitted.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::access::secrets;
use ampora_base::telemetry::frames::{RejectReason, count_rejected};
use ampora_opamp::AuthFailure;
use ampora_proto::capabilities::server::ANNOUNCED;
use ampora_proto::frame;
use ampora_proto::wire;
use ampora_raft::fleet::{EnrollmentCheck, EnrollmentLimits};
use ampora_raft::ids::InstanceUid;
use ampora_raft::outcome::{EnrollmentRefusal, OpOutcome};
use ampora_raft::records::{ReleaseReason, Transport};
use ampora_time::DeadlineTime;
use bytes::Bytes;
use http::{HeaderMap, header};
use tokio_util::sync::CancellationToken;

use super::agent::POLLS;
use super::claims::CLAIM_WAIT;
use super::server::AgentServer;
use super::source::MessageSource;
use super::{capacity, outgoing, transitions};

/// `ServerToAgent.flags`: asks the agent to report its full state.
const REPORT_FULL_STATE: u64 = 0x1;

/// The number of attempts per enrollment. Another new agent may take the slot that an eviction has freed.
const ENROLL_ATTEMPTS: usize = 3;

/// The maximum length of a token. Generated tokens have 47 characters.
const TOKEN_BYTES_MAX: usize = 256;

/// The number of agents processed before yielding to other tasks.
const AGENTS_PER_YIELD: usize = 256;

/// The interval between two checks for connections whose token no longer exists.
const TOKEN_CHECK_PERIOD: Duration = Duration::from_secs(60);

/// A placeholder for checks whose result does not depend on the time. Reading the clock would take a lock per message.
const UNUSED_TIME: DeadlineTime = DeadlineTime::from_ms(0);

/// The reason why an agent is not enrolled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnrollError {
    /// The agent may not enroll.
    Refused(EnrollmentRefusal),
    /// The enrollment is not committed yet.
    Pending,
}

/// Authenticates a request from `client` and returns the ID of its token, or `None` if tokens are not required.
///
/// # Errors
/// Fails if a token is required and the request has no valid one. The failure is counted.
pub fn authenticate(
    server: &AgentServer,
    client: IpAddr,
    headers: &HeaderMap,
) -> Result<Option<Arc<str>>, AuthFailure> {
    if !server.settings.needs_token {
        return Ok(None);
    }
    if let Some(token) = token_id(server, headers) {
        return Ok(Some(token));
    }
    count_rejected(RejectReason::Auth);
    match server.attempts.record_failure(client, server.clock.boot_time()) {
        Ok(()) => Err(AuthFailure::Unknown),
        Err(too_many) => Err(AuthFailure::TooMany(too_many.retry_after_seconds)),
    }
}

/// Makes sure that the source's socket closes when the token is revoked.
pub fn close_on_revocation(server: &AgentServer, source: &MessageSource, token: &Arc<str>) {
    let Some(wake) = source.socket() else {
        return;
    };
    server.sockets.add(token, source.connection().0, wake.clone());
    // The token may have been revoked since the request was authenticated.
    if server.consensus.view().fleet.enrollment_token(token).is_none() {
        wake.revoke();
    }
}

/// Returns the ID of the enrollment token in the `Authorization` header, if it is known.
fn token_id(server: &AgentServer, headers: &HeaderMap) -> Option<Arc<str>> {
    let text = bearer_token(headers)?;
    let hash = secrets::hash(text);
    let view = server.consensus.view();
    let token = view.fleet.enrollment_token_by_hash(&hash)?;
    secrets::equal(&token.hash, &hash).then(|| token.id.clone())
}

pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= TOKEN_BYTES_MAX).then_some(token)
}

/// Whether the uid is bound to an enrollment token other than the one that the sender used.
pub fn is_bound_to_other_token(server: &AgentServer, source: &MessageSource, uid: InstanceUid) -> bool {
    let foreign = EnrollmentCheck::Refused(EnrollmentRefusal::Foreign);
    enrollment_status(server, source, uid, UNUSED_TIME) == Some(foreign)
}

/// Whether the agent is already enrolled or needs no token.
pub fn is_enrolled(server: &AgentServer, source: &MessageSource, uid: InstanceUid) -> bool {
    enrollment_status(server, source, uid, UNUSED_TIME).is_none_or(|status| status == EnrollmentCheck::Enrolled)
}

/// Checks the agent's enrollment against the fleet. Returns `None` if the sender used no token.
fn enrollment_status(
    server: &AgentServer,
    source: &MessageSource,
    uid: InstanceUid,
    now: DeadlineTime,
) -> Option<EnrollmentCheck> {
    let token = source.token.as_ref()?;
    let limits =
        EnrollmentLimits { agents: server.proposer.agents_max, per_token: server.settings.agents_per_token_max };
    Some(server.consensus.view().fleet.check_enrollment(uid, token, now, limits))
}

/// Returns the current *deadline time*, the replicated time against which token expiry is checked.
pub(crate) fn deadline_time(server: &AgentServer) -> DeadlineTime {
    let fleet_time = server.consensus.fleet_time();
    server.consensus.view().fleet.deadline_time(fleet_time)
}

/// Enrolls the agent if necessary, waiting briefly for the commit.
///
/// # Errors
/// Fails if the enrollment is refused or still pending.
pub async fn enroll(server: &AgentServer, source: &MessageSource, uid: InstanceUid) -> Result<(), EnrollError> {
    let Some(token) = &source.token else {
        return Ok(());
    };
    let enrollment = Box::pin(async {
        let mut refusal = match enrollment_status(server, source, uid, deadline_time(server)) {
            None | Some(EnrollmentCheck::Enrolled) => return Ok(()),
            Some(EnrollmentCheck::Refused(why)) => Some(why),
            Some(EnrollmentCheck::Eligible) => None,
        };
        for _ in 0..ENROLL_ATTEMPTS {
            if let Some(why) = refusal {
                make_room(server, uid, token, why).await?;
            }
            let per_token_max = server.settings.agents_per_token_max;
            let outcome = server.batches.enroll(uid, token.clone(), per_token_max).await;
            if matches!(outcome, Ok(OpOutcome::Done)) {
                tracing::debug!(agent.id = %uid, token.id = %token, "an agent enrolled");
                return Ok(());
            }
            let Ok(OpOutcome::NotEnrolled(why)) = outcome else {
                break;
            };
            refusal = Some(why);
        }
        Err(EnrollError::Pending)
    });
    tokio::time::timeout(CLAIM_WAIT, enrollment).await.unwrap_or(Err(EnrollError::Pending))
}

/// Removes a disconnected agent if the only obstacle to an enrollment is `agents.max` or `agents.max_per_token`.
async fn make_room(
    server: &AgentServer,
    uid: InstanceUid,
    token: &Arc<str>,
    why: EnrollmentRefusal,
) -> Result<(), EnrollError> {
    let view = server.consensus.view();
    // Checks the enrollment as if `agents.max` were unlimited.
    let check_with_token_limit = |per_token| {
        let limits = EnrollmentLimits { agents: u32::MAX, per_token };
        view.fleet.check_enrollment(uid, token, deadline_time(server), limits)
    };
    let is_refused_by_limit = matches!(why, EnrollmentRefusal::AgentLimit | EnrollmentRefusal::TokenLimit);
    // A token at its own limit, and the token of a team, may only evict its own agents.
    let has_team = view.fleet.enrollment_token(token).is_some_and(|token| token.team().is_some());
    let is_token_full = why == EnrollmentRefusal::TokenLimit
        || check_with_token_limit(server.settings.agents_per_token_max) != EnrollmentCheck::Eligible;
    let has_room = is_refused_by_limit
        && check_with_token_limit(None) == EnrollmentCheck::Eligible
        && capacity::evict_one(server, (is_token_full || has_team).then_some(token)).await;
    has_room.then_some(()).ok_or(EnrollError::Refused(why))
}

/// Builds the reply to an agent that is not enrolled. The agent's socket stays open.
pub fn error_reply(
    server: &AgentServer,
    source: &MessageSource,
    uid: InstanceUid,
    error: EnrollError,
) -> wire::ServerToAgent {
    let why = match error {
        EnrollError::Refused(why) => why,
        // The agent resends its state, which gives the enrollment time to commit.
        EnrollError::Pending => {
            return wire::ServerToAgent {
                instance_uid: Bytes::copy_from_slice(uid.as_bytes()),
                capabilities: ANNOUNCED,
                flags: REPORT_FULL_STATE,
                ..wire::ServerToAgent::default()
            };
        }
    };
    let text = match why {
        EnrollmentRefusal::AgentLimit => {
            return overload_reply(server, source, uid, outgoing::AGENT_LIMIT_ERROR);
        }
        EnrollmentRefusal::TokenLimit => {
            return overload_reply(
                server,
                source,
                uid,
                "the enrollment token has reached its agent limit (agents.max_per_token)",
            );
        }
        EnrollmentRefusal::Revoked => "the enrollment token was revoked",
        EnrollmentRefusal::Foreign => "this instance uid belongs to another enrollment token",
        EnrollmentRefusal::Expired => "the enrollment token has expired: it takes no new agents",
        EnrollmentRefusal::Spent => "the enrollment token is spent: it takes no new agents",
        EnrollmentRefusal::NeedsApproval => "the enrollment token would change labels of this agent that need approval",
    };
    denial_reply(source, uid, text)
}

/// Counts and logs a message that its token does not permit, and builds the reply.
pub fn denial_reply(source: &MessageSource, uid: InstanceUid, text: &'static str) -> wire::ServerToAgent {
    count_rejected(RejectReason::Auth);
    source.log_refusal(text, "");
    frame::refusal(
        Bytes::copy_from_slice(uid.as_bytes()),
        wire::ServerErrorResponseType::BadRequest,
        text.to_owned(),
        None,
    )
}

fn overload_reply(
    server: &AgentServer,
    source: &MessageSource,
    uid: InstanceUid,
    text: &'static str,
) -> wire::ServerToAgent {
    source.log_refusal(text, "");
    count_rejected(RejectReason::Overload);
    outgoing::unavailable_reply(server, uid, text)
}

/// Disconnects agents whose token was revoked, until `stop` is cancelled.
pub async fn drive(server: Arc<AgentServer>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(TOKEN_CHECK_PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = server.changes.next_tokens() => {}
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        disconnect_revoked(&server).await;
    }
}

/// Closes the sockets and releases the polling sessions of agents whose token was revoked.
async fn disconnect_revoked(server: &AgentServer) {
    if !server.settings.needs_token {
        return;
    }
    let fleet = server.consensus.view().fleet.clone();
    server.sockets.close_revoked(&fleet);
    for chunk in server.registry.uids().chunks(AGENTS_PER_YIELD) {
        for agent in chunk.iter().filter_map(|uid| server.registry.get(*uid)) {
            let is_revoked_poller = agent.with(|state| {
                let is_revoked = |token: &Arc<str>| fleet.enrollment_token(token).is_none();
                state.transport == Transport::Http && state.token.as_ref().is_some_and(is_revoked)
            });
            if is_revoked_poller {
                transitions::leave(server, &agent, POLLS, ReleaseReason::Lost);
            }
        }
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn token_requires_exactly_one_case_insensitive_bearer_header() {
        let parse = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                let value = HeaderValue::from_str(value).unwrap();
                headers.append("Authorization", value);
            }
            bearer_token(&headers).map(str::to_owned)
        };
        assert_eq!(parse(&["Bearer amp_a"]).as_deref(), Some("amp_a"));
        assert_eq!(parse(&["bEARER  amp_a "]).as_deref(), Some("amp_a"));
        let long = format!("Bearer {}", "x".repeat(TOKEN_BYTES_MAX + 1));
        for bad in [&[][..], &["Basic amp_a"], &["amp_a"], &["Bearer a", "Bearer b"], &[&long]] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }
}
