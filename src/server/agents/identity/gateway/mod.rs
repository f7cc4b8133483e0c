//! Authenticates the agents behind a gateway that forwards their credentials, as Bindplane's OpAMP gateway does.
//!
//! The gateway asks the server before it lets an agent connect. Messages on its socket are then authenticated with the
//! forwarded tokens of the agents, and no longer with the gateway's own token. See
//! `docs/adr/2026-12-26-gateway-tokens.md`.

mod admissions;
mod protocol;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::refusals::log_refusal_with;
use ampora_fleet::records::Principal;
use ampora_ids::InstanceUid;
use ampora_proto::frame::Incoming;
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use tokio::time::{Interval, MissedTickBehavior};

use self::admissions::{Admissions, Decision, ForwardedMessage};
pub(crate) use self::protocol::ConnectRequest;
use super::{Identities, authentication, revocation};
use crate::node::LocalNode;
use crate::sessions::source::MessageSource;

/// The time between two ticks of [`Admissions`].
const TICK: Duration = Duration::from_secs(1);

/// The retry delay for an agent that did not get its turn.
const RETRY_AFTER_SECONDS: u64 = 5;

/// The number of agents with a secret of their own that a socket admits in its lifetime: four times as many as it can
/// carry. The socket is then closed to free their entries, because a gateway does not say which agents have left.
const IDENTITIES_MAX: usize = 16_384;

/// The state of a socket on which a gateway has asked whether an agent may connect.
#[derive(Debug)]
pub(crate) struct Gateway {
    /// The gateway's own address. Failures count against it, because the addresses that it states could be invented.
    address: IpAddr,
    admissions: Admissions,
    /// The valid tokens that the gateway has forwarded.
    tokens: BTreeSet<Arc<str>>,
    /// The agents whose own secret the gateway has forwarded. A secret names its agent, so they need no turns.
    identities: BTreeMap<InstanceUid, Principal>,
    /// The principal of the last message.
    pub(crate) last_principal: Option<Principal>,
    ticks: Interval,
}

impl Gateway {
    pub(crate) fn new(address: IpAddr) -> Box<Self> {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Box::new(Self {
            address,
            admissions: Admissions::new(),
            tokens: BTreeSet::new(),
            identities: BTreeMap::new(),
            last_principal: None,
            ticks,
        })
    }

    /// Authenticates a forwarded request like a direct connection. Returns the answer, or `None` if the request has to
    /// wait; [`Self::take_answer`] then returns the answer later.
    ///
    /// A gateway cannot be told to drop one agent, so the socket closes when any token or secret on it becomes invalid.
    pub(crate) fn answer(
        &mut self,
        identities: &Identities,
        socket: &MessageSource,
        request: &ConnectRequest,
    ) -> Option<Bytes> {
        let id = &request.request_uid;
        let headers = request.headers();
        let refuse = |reason, status, response_headers| {
            log_refusal_with(self.address, reason, &format!("forwarded for {:?}", request.remote_address));
            Some(protocol::encode_result(id, status, &response_headers))
        };
        if ampora_opamp::is_from_browser(&headers) {
            count_rejected(RejectReason::Auth);
            return refuse("it comes from a web page", StatusCode::FORBIDDEN, HeaderMap::new());
        }
        let decision = match authentication::authenticate(identities, self.address, &headers, None) {
            Ok(None) => Decision::Admit,
            Ok(Some(Principal::Agent(identity))) => {
                let agent = identity.agent;
                let principal = Principal::Agent(identity);
                if self.identities.insert(agent, principal.clone()).is_none_or(|known| known != principal) {
                    revocation::watch_socket(identities, socket, &principal);
                }
                if self.identities.len() >= IDENTITIES_MAX
                    && let Some(wake) = socket.socket()
                {
                    wake.revoke();
                }
                Decision::Admit
            }
            Ok(Some(Principal::Token(token))) => {
                if self.tokens.insert(token.clone()) {
                    revocation::watch_socket(identities, socket, &Principal::Token(token.clone()));
                }
                self.admissions.request(id, token)?
            }
            Err(failure) => {
                return refuse(failure.log_text(&headers), failure.status(), HeaderMap::from_iter([failure.header()]));
            }
        };
        Some(encode_decision(id, decision))
    }

    /// Returns the principal as which an agent's message is served, or `None` if the gateway has not forwarded it.
    pub(crate) fn principal_for(
        &mut self,
        node: &LocalNode,
        incoming: &Incoming,
        attached_agents: usize,
    ) -> Option<Principal> {
        if let Some(principal) = self.identities.get(&incoming.uid) {
            return Some(principal.clone());
        }
        let view = node.consensus.view();
        let message = ForwardedMessage {
            uid: incoming.uid,
            sequence: incoming.message.sequence_num,
            has_description: incoming.message.agent_description.is_some(),
            bound_token: view.fleet.live_enrollment(incoming.uid).and_then(|enrollment| enrollment.token.clone()),
        };
        self.admissions.token_for(message, attached_agents).map(Principal::Token)
    }

    /// Records the uid under which the latest message was served.
    pub(crate) fn served_as(&mut self, uid: InstanceUid) {
        self.admissions.served_as(uid);
    }

    /// Whether [`Self::take_answer`] has an answer to return.
    pub(crate) fn has_answer(&self) -> bool {
        self.admissions.has_decided()
    }

    /// Polls until there is an answer to a request that has waited.
    ///
    /// The transport polls only when it has read all messages, so a turn cannot expire while its messages are queued.
    pub(crate) fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.admissions.has_waiting() && self.ticks.poll_tick(cx).is_ready() {
            self.admissions.tick();
        }
        if self.has_answer() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Takes the answer to a request that has waited.
    pub(crate) fn take_answer(&mut self) -> Option<Bytes> {
        self.admissions.take_decided().map(|(id, decision)| encode_decision(&id, decision))
    }
}

fn encode_decision(request_uid: &str, decision: Decision) -> Bytes {
    match decision {
        Decision::Admit => protocol::encode_result(request_uid, StatusCode::OK, &HeaderMap::new()),
        Decision::RetryLater => {
            count_rejected(RejectReason::Overload);
            let headers = HeaderMap::from_iter([(RETRY_AFTER, RETRY_AFTER_SECONDS.into())]);
            protocol::encode_result(request_uid, StatusCode::SERVICE_UNAVAILABLE, &headers)
        }
    }
}
