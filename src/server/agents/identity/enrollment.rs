//! Enrolls new agents, and checks that a connection may use a uid. Enrollment binds an instance UID to the first token
//! used with it, unless the agent has a credential of its own.
//!
//! If tokens are not required, every agent is admitted.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::refusals::NO_DETAIL;
use ampora_fleet::outcome::{EnrollmentRefusal, OpOutcome};
use ampora_fleet::records::Principal;
use ampora_fleet::state::{EnrollmentCheck, EnrollmentLimits};
use ampora_ids::InstanceUid;
use ampora_proto::capabilities::server::ANNOUNCED;
use ampora_proto::frame;
use ampora_proto::wire;
use ampora_time::DeadlineTime;
use bytes::Bytes;

use crate::node::LocalNode;
use crate::ownership::barred::{UNUSED_TIME, barred_in};
use crate::ownership::claims::CLAIM_WAIT;
use crate::ownership::{Owner, capacity};
use crate::sessions::source::MessageSource;

/// `ServerToAgent.flags`: asks the agent to report its full state.
const REPORT_FULL_STATE: u64 = 0x1;

/// The shortest retry delay for an agent that is refused because of a limit: the protocol's recommended minimum
/// (C-304 in `docs/internals/conformance.md`).
const RETRY_DELAY_MIN: Duration = Duration::from_secs(30);

/// The number of attempts per enrollment. Another new agent may take the slot that an eviction has freed.
const ENROLL_ATTEMPTS: usize = 3;

/// The reason why an agent is not enrolled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnrollError {
    /// The agent may not enroll.
    Refused(EnrollmentRefusal),
    /// The enrollment is not committed yet.
    Pending,
}

/// Returns the reason why the sender may never use the uid, if there is one. Its message must then not touch the agent.
pub fn barred(node: &LocalNode, source: &MessageSource, uid: InstanceUid) -> Option<EnrollmentRefusal> {
    barred_in(&node.consensus.view().fleet, source.principal.as_ref()?, uid)
}

/// Whether the agent is already enrolled or needs no token.
pub fn is_enrolled(node: &LocalNode, source: &MessageSource, uid: InstanceUid) -> bool {
    enrollment_status(node, source, uid, UNUSED_TIME).is_none_or(|status| status == EnrollmentCheck::Enrolled)
}

/// Checks the agent's enrollment against the fleet. Returns `None` if the sender used no token.
fn enrollment_status(
    node: &LocalNode,
    source: &MessageSource,
    uid: InstanceUid,
    now: DeadlineTime,
) -> Option<EnrollmentCheck> {
    let principal = source.principal.as_ref()?;
    let limits = EnrollmentLimits { agents: node.agents_max, per_token: node.settings.agents_per_token_max };
    Some(node.consensus.view().fleet.check_principal(uid, principal, now, limits))
}

/// Enrolls the agent if necessary, waiting briefly for the commit.
///
/// # Errors
/// Fails if the enrollment is refused or still pending.
pub async fn enroll(owner: &Owner, source: &MessageSource, uid: InstanceUid) -> Result<(), EnrollError> {
    let Some(principal) = &source.principal else {
        return Ok(());
    };
    let enrollment = Box::pin(async {
        let mut refusal = match enrollment_status(&owner.node, source, uid, owner.node.consensus.deadline_time()) {
            None | Some(EnrollmentCheck::Enrolled) => return Ok(()),
            Some(EnrollmentCheck::Refused(why)) => Some(why),
            Some(EnrollmentCheck::Eligible) => {
                exceeds_share(&owner.node, principal, uid).then_some(EnrollmentRefusal::AgentLimit)
            }
        };
        for _ in 0..ENROLL_ATTEMPTS {
            if let Some(why) = refusal {
                make_room(owner, uid, principal, why).await?;
            }
            let per_token_max = owner.node.settings.agents_per_token_max;
            let quota_key = source.quota_key(&owner.node, None);
            let outcome = owner.reports.batches.enroll(uid, quota_key, principal.clone(), per_token_max).await;
            if matches!(outcome, Ok(OpOutcome::Done)) {
                let account = principal.quota_account().map(|account| &**account);
                tracing::debug!(agent.id = %uid, token.id = account, "an agent enrolled");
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

/// Whether the agent is new, and its team has used up its share of `agents.max`.
fn exceeds_share(node: &LocalNode, principal: &Principal, uid: InstanceUid) -> bool {
    let fleet = &node.consensus.view().fleet;
    fleet.agent_record(uid).is_none()
        && fleet.team_of(principal).is_some_and(|team| !fleet.has_room_in(team, node.agents_max))
}

/// Removes a disconnected agent if the only obstacle to an enrollment is `agents.max` or `agents.max_per_token`.
async fn make_room(
    owner: &Owner,
    uid: InstanceUid,
    principal: &Principal,
    why: EnrollmentRefusal,
) -> Result<(), EnrollError> {
    let view = owner.node.consensus.view();
    // Checks the enrollment as if `agents.max` were unlimited.
    let check_with_token_limit = |per_token| {
        let limits = EnrollmentLimits { agents: u32::MAX, per_token };
        view.fleet.check_principal(uid, principal, owner.node.consensus.deadline_time(), limits)
    };
    let is_refused_by_limit = matches!(why, EnrollmentRefusal::AgentLimit | EnrollmentRefusal::TokenLimit);
    let is_token_full = why == EnrollmentRefusal::TokenLimit
        || check_with_token_limit(owner.node.settings.agents_per_token_max) != EnrollmentCheck::Eligible;
    let scope = match (principal.token(), view.fleet.team_of(principal)) {
        (Some(token), _) if is_token_full => capacity::Scope::Token(Arc::clone(token)),
        (_, Some(team)) => capacity::Scope::Team(Arc::clone(team)),
        (_, None) => capacity::Scope::Fleet,
    };
    let has_room = is_refused_by_limit
        && check_with_token_limit(None) == EnrollmentCheck::Eligible
        && capacity::evict_one(owner, &scope).await;
    has_room.then_some(()).ok_or(EnrollError::Refused(why))
}

/// Builds the reply to an agent that is not enrolled. The agent's socket stays open.
pub fn error_reply(
    node: &LocalNode,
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
    // An operator who revokes an agent wants it to be refused.
    if why != EnrollmentRefusal::AgentRevoked {
        note_refusal(node, source, uid, why.text());
    }
    if matches!(why, EnrollmentRefusal::AgentLimit | EnrollmentRefusal::TokenLimit) {
        return overload_reply(node, source, uid, why.text());
    }
    denial_reply(source, uid, why.text())
}

/// Remembers a refusal for the sender's team, so that a lasting one becomes an incident.
pub(crate) fn note_refusal(node: &LocalNode, source: &MessageSource, uid: InstanceUid, reason: &'static str) {
    let team = source.quota_key(node, None).team().cloned();
    node.refusals.note((team, reason), Some(uid), node.clock.wall_time());
}

/// Counts and logs a message that its token or credential does not permit, and builds the reply.
pub fn denial_reply(source: &MessageSource, uid: InstanceUid, text: &'static str) -> wire::ServerToAgent {
    count_rejected(RejectReason::Auth);
    source.log_refusal(text, NO_DETAIL);
    frame::refusal(
        Bytes::copy_from_slice(uid.as_bytes()),
        wire::ServerErrorResponseType::BadRequest,
        text.to_owned(),
        None,
    )
}

/// Counts and logs a message that is refused because of a limit, and builds the reply.
pub(crate) fn overload_reply(
    node: &LocalNode,
    source: &MessageSource,
    uid: InstanceUid,
    text: &'static str,
) -> wire::ServerToAgent {
    source.log_refusal(text, NO_DETAIL);
    count_rejected(RejectReason::Overload);
    unavailable_reply(node, uid, text)
}

/// Builds the reply to an agent that is refused because a limit is reached. The delay has jitter, so that refused
/// agents do not all retry at once.
pub(super) fn unavailable_reply(node: &LocalNode, uid: InstanceUid, text: &str) -> wire::ServerToAgent {
    let jitter_delay = Duration::from_millis(node.entropy.number() % 30_000);
    let retry_after_ns = u64::try_from((RETRY_DELAY_MIN + jitter_delay).as_nanos()).unwrap_or(u64::MAX);
    frame::refusal(
        Bytes::copy_from_slice(uid.as_bytes()),
        wire::ServerErrorResponseType::Unavailable,
        text.to_owned(),
        Some(retry_after_ns),
    )
}
