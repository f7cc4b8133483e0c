//! Receives *exports* by OTLP/HTTP: the own metrics and logs of collectors, the counts of their records, and sampled
//! records from *taps* (exporters that Ampora adds to a pipeline).
//!
//! A collector sends a last export while it shuts down, after it has closed its receivers. It repeats the export after
//! 429 or 503 and waits for a slow answer, until its supervisor declares the next configuration failed. This module
//! therefore never sends those statuses and never waits for room: under overload it drops the export, and answers 200
//! after a short pause.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::entropy;
use ampora_base::net::limits::{ActiveTeams, QuotaKey, SharePermit, SharedLimit};
use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_fleet::records::Principal;
use ampora_flow::{TAPS_PATH, VOLUME_PATH};
use bytes::{Bytes, BytesMut};
use http::header::CONNECTION;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};

use super::coding::{self, Coding, GunzipError};
use super::exchange::{AgentHandler, BadExport, ExportKind, ExportOrigin, ExportSender};
use super::listener::{HttpConnection, OpampListener};
use super::{reply, route};

/// The maximum size of an export, before and after decompression. Own metrics take less than 20 kB.
const EXPORT_BYTES_MAX: usize = 1024 * 1024;

/// The maximum size of a tap's batch, and of an export of counts, in which each count repeats its resource.
const TAP_BYTES_MAX: usize = 12 * 1024 * 1024;

/// Exports up to this size are decoded on the thread that has read them.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// The memory for all exports in progress.
const BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// The part of [`BUDGET_BYTES`] that each team may use, no matter how many other teams are active.
const TEAM_BYTES_MIN: usize = 8 * 1024 * 1024;

/// A quota key's share of [`BUDGET_BYTES`], and of `opamp.max_telemetry_connections`.
const SHARE_PERCENT: usize = 90;

/// One agent's share of [`BUDGET_BYTES`].
const AGENT_BUDGET_PERCENT: usize = 5;

/// One agent's share of the separate, equally large budget for taps and counts. The largest batch must fit twice.
const AGENT_TAPS_PERCENT: usize = 40;

/// One agent's share of `opamp.max_telemetry_connections`.
const AGENT_CONNECTIONS_PERCENT: usize = 1;

/// The memory that an export is charged before its body arrives.
const REQUEST_BYTES: usize = 8 * 1024;

/// The time within which the body has to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// The shortest pause before a dropped export is answered; the longest is twice that. The pause is too short to affect
/// a collector, but it throttles senders that retry at once, and spreads their retries.
const DROP_PAUSE: Duration = Duration::from_millis(400);

/// A limit of exports, which is divided between quota keys, and also between agents.
#[derive(Debug)]
pub(super) struct ExportLimit {
    by_quota_key: SharedLimit,
    by_agent: SharedLimit,
}

impl ExportLimit {
    /// Creates the limit of the memory that exports in progress use. Agents' messages have a budget of their own.
    pub(super) fn of_memory(teams: &ActiveTeams) -> Self {
        let limit = Self::new(BUDGET_BYTES, AGENT_BUDGET_PERCENT);
        limit.by_quota_key.divide_among(teams, TEAM_BYTES_MIN);
        limit
    }

    /// Creates the limit of the memory for taps and counts, so that they cannot crowd out the metrics that gates need.
    pub(super) fn of_taps() -> Self {
        Self::new(BUDGET_BYTES, AGENT_TAPS_PERCENT)
    }

    /// Creates the limit of the connections that stay open for exports.
    pub(super) fn of_connections(max: usize) -> Self {
        Self::new(max, AGENT_CONNECTIONS_PERCENT)
    }

    fn new(capacity: usize, agent_percent: usize) -> Self {
        Self {
            by_quota_key: SharedLimit::new(capacity, SHARE_PERCENT),
            by_agent: SharedLimit::new(capacity, agent_percent),
        }
    }

    /// Takes `units`, if they fit into both the share of the sender's quota key and that of its agent.
    pub(super) fn take(&self, sender: &ExportSender, units: usize) -> Option<ExportPermit> {
        let of_quota_key = self.by_quota_key.take_many(sender.quota_key.clone(), units)?;
        let agent = match &sender.origin {
            ExportOrigin::OfferedCredential(uid) => uid.to_string(),
            // The agent is not known until the body is decoded. Add the account, because teams may share an address.
            ExportOrigin::OpampCredential { principal, client } => {
                let account = principal.as_ref().and_then(Principal::quota_account).cloned().unwrap_or_default();
                format!("{client} {account}")
            }
        };
        Some(ExportPermit([of_quota_key, self.by_agent.take_many(QuotaKey::account(agent), units)?]))
    }
}

/// The part of an [`ExportLimit`] that one export or connection holds until it is dropped.
#[derive(Debug)]
pub(super) struct ExportPermit([SharePermit; 2]);

impl ExportPermit {
    fn add(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.0.iter_mut().all(|permit| permit.grow(bytes)).then_some(()).ok_or(Refusal::Overloaded)
    }
}

/// The reason why an export did not reach the handler, or was refused by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    Unauthorized,
    OtherAgent,
    WrongMethod,
    WrongType,
    TooLarge,
    TooSlow,
    Malformed,
    /// The body does not fit into the memory, and may not have been read.
    Overloaded,
    /// The body was read, but the sender's team has no CPU time left.
    Dropped,
}

impl Refusal {
    /// Counts the refusal and builds its response, which closes the connection unless it `may_stay_open` and the export
    /// was only dropped.
    fn into_response(self, may_stay_open: bool) -> Response<Full<Bytes>> {
        let (outcome, status, text) = match self {
            Self::Overloaded | Self::Dropped => {
                count_exports(ExportOutcome::Overload, 1);
                return success(may_stay_open && self == Self::Dropped);
            }
            Self::Unauthorized => (
                ExportOutcome::Auth,
                StatusCode::UNAUTHORIZED,
                "telemetry needs the credential from the offer, or else the one with which the agent connects",
            ),
            Self::OtherAgent => (
                ExportOutcome::Auth,
                StatusCode::UNAUTHORIZED,
                "service.instance.id must be that of an agent without a supervisor that connects with this credential",
            ),
            Self::WrongMethod => (ExportOutcome::Malformed, StatusCode::METHOD_NOT_ALLOWED, "use POST"),
            Self::WrongType => (
                ExportOutcome::Malformed,
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "the body has to be application/x-protobuf, uncompressed or with gzip",
            ),
            Self::TooLarge => (
                ExportOutcome::Oversize,
                StatusCode::PAYLOAD_TOO_LARGE,
                "the export exceeds 1 MiB, or 12 for taps and counts",
            ),
            Self::TooSlow => (ExportOutcome::Malformed, StatusCode::REQUEST_TIMEOUT, "the body took too long"),
            Self::Malformed => (ExportOutcome::Malformed, StatusCode::BAD_REQUEST, "the body is not a valid export"),
        };
        count_exports(outcome, 1);
        reply::text_and_close(status, text)
    }
}

/// Returns the kind of the exports that are sent to a path.
pub(super) fn kind_at(path: &str) -> Option<ExportKind> {
    match path {
        "/v1/metrics" => Some(ExportKind::Metrics),
        "/v1/logs" => Some(ExportKind::Logs),
        TAPS_PATH => Some(ExportKind::Tap),
        VOLUME_PATH => Some(ExportKind::Volume),
        _ => None,
    }
}

/// Answers one export.
pub(super) async fn respond<A: AgentHandler>(
    connection: &HttpConnection<A>,
    client: IpAddr,
    kind: ExportKind,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    connection.refund();
    let Some(sender) = connection.shared.handler.authenticate_export(client, request.headers()) else {
        return Refusal::Unauthorized.into_response(false);
    };
    if !connection.shared.handler.wants(&sender, kind) {
        // A client that has announced its body with `Expect` would still send it on a connection that stays open.
        return success(false);
    }
    let may_stay_open = connection.admit_exports(&sender);
    let budget = if kind.is_about_records() { &connection.shared.tap_budget } else { &connection.shared.export_budget };
    let received = match budget.take(&sender, REQUEST_BYTES) {
        Some(permit) => receive(&connection.shared, sender.clone(), kind, permit, request).await,
        None => Err(Refusal::Overloaded),
    };
    let Err(refusal) = received else { return success(may_stay_open) };
    connection.shared.handler.export_dropped(&sender, kind);
    let response = refusal.into_response(may_stay_open);
    if matches!(refusal, Refusal::Overloaded | Refusal::Dropped) {
        tokio::time::sleep(DROP_PAUSE.mul_f64(1.0 + f64::from(entropy::bytes::<1>()[0]) / 255.0)).await;
    }
    response
}

/// Builds OTLP's response for an export that was fully accepted, which is an empty message.
fn success(may_stay_open: bool) -> Response<Full<Bytes>> {
    let mut response = reply::protobuf(Bytes::new(), false);
    if !may_stay_open {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn receive<A: AgentHandler>(
    shared: &Arc<OpampListener<A>>,
    sender: ExportSender,
    kind: ExportKind,
    mut permit: ExportPermit,
    request: Request<Incoming>,
) -> Result<(), Refusal> {
    if request.method() != Method::POST {
        return Err(Refusal::WrongMethod);
    }
    let headers = request.headers();
    if !route::is_protobuf(headers) {
        return Err(Refusal::WrongType);
    }
    let coding = coding::of_request(headers).ok_or(Refusal::WrongType)?;
    let bytes_max = if kind.is_about_records() { TAP_BYTES_MAX } else { EXPORT_BYTES_MAX };
    let reading = tokio::time::timeout(BODY_TIMEOUT, read_body(request.into_body(), bytes_max, &mut permit));
    let body = reading.await.map_err(|_| Refusal::TooSlow)??;
    let listener = Arc::clone(shared);
    let decode = move |limit: usize| {
        let body = match coding {
            _ if body.len() > limit => return Err(Refusal::TooLarge),
            Coding::Identity => body.clone(),
            Coding::Gzip => coding::gunzip(&body, limit).map_err(|error| match error {
                GunzipError::Broken => Refusal::Malformed,
                GunzipError::TooLarge => Refusal::TooLarge,
            })?,
        };
        listener.handler.export(&sender, kind, body).map_err(|error| match error {
            BadExport::Malformed => Refusal::Malformed,
            BadExport::OtherAgent => Refusal::OtherAgent,
            BadExport::Overload => Refusal::Dropped,
        })
    };
    match decode(INLINE_BYTES_MAX) {
        Err(Refusal::TooLarge) => permit.add(EXPORT_BYTES_MAX)?,
        small => return small,
    }
    // The job owns the permit, because it runs to its end even if the client disconnects.
    let decoding = shared.tasks.spawn_blocking(move || match decode(EXPORT_BYTES_MAX) {
        Err(Refusal::TooLarge) if bytes_max > EXPORT_BYTES_MAX => {
            permit.add(bytes_max).and_then(|()| decode(bytes_max))
        }
        decoded => decoded,
    });
    decoding.await.unwrap_or(Err(Refusal::Overloaded))
}

async fn read_body(mut body: Incoming, bytes_max: usize, permit: &mut ExportPermit) -> Result<Bytes, Refusal> {
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(Refusal::TooLarge);
    }
    let mut joined = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(|_| Refusal::Malformed)?.into_data() else { continue };
        if joined.len() + data.len() > bytes_max {
            return Err(Refusal::TooLarge);
        }
        permit.add(data.len())?;
        if joined.is_empty() && body.is_end_stream() {
            return Ok(data);
        }
        joined.extend_from_slice(&data);
    }
    Ok(joined.freeze())
}

#[cfg(test)]
mod tests {
    use ampora_ids::InstanceUid;

    use super::*;

    fn sender(team: &str, token: u128, agent: u128) -> ExportSender {
        let quota_key = QuotaKey::account(token.to_string()).in_team(Some(team.into()).filter(|_| !team.is_empty()));
        ExportSender {
            origin: ExportOrigin::OfferedCredential(InstanceUid::from_u128(agent)),
            quota_key,
            tap_points: None,
        }
    }

    #[test]
    fn an_agent_that_fills_its_share_gets_200_and_leaves_room_for_others() {
        let budget = ExportLimit::of_memory(&ActiveTeams::default());
        let mut greedy = budget.take(&sender("", 1, 1), 0).unwrap();
        let refusal = std::iter::repeat_with(|| greedy.add(EXPORT_BYTES_MAX)).find_map(Result::err).unwrap();
        assert_eq!(refusal.into_response(true).status(), StatusCode::OK);
        assert!(budget.take(&sender("", 1, 2), 2 * EXPORT_BYTES_MAX + REQUEST_BYTES).is_some());
        drop(greedy);
        assert!(budget.take(&sender("", 1, 1), EXPORT_BYTES_MAX).is_some());
    }

    #[test]
    fn neither_many_agents_nor_many_tokens_take_the_room_of_another_team() {
        let limits =
            [(ExportLimit::of_memory(&ActiveTeams::default()), REQUEST_BYTES), (ExportLimit::of_connections(500), 1)];
        for (limit, units) in limits {
            for (team, tokens) in [("", 1), ("hostile", 100)] {
                let flood = (1..10_000).filter_map(|agent| limit.take(&sender(team, agent % tokens, agent), units));
                let _held = Vec::from_iter(flood);
                assert!(limit.take(&sender("quiet", 0, 0), units).is_some(), "{team}");
            }
        }
    }
}
