//! `GET /events`: streams the changes of the whole cluster as server-sent events. See `docs/reference/events.md`.

mod batch;
mod publish;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::time::Duration;

use ampora_api_types::events::{EventsQuery, LiveKind, STREAM_EVENTS};
use ampora_base::net::limits::SharePermit;
use ampora_fleet::records::Role;
use ampora_ids::DispatchId;
use ampora_index::events::{EventId, EventSelection, Subscription};
use ampora_regions::frames::is_shared;
use ampora_time::BootTime;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};

use self::publish::EventBus;
use crate::Api;
use crate::http::auth;
use crate::http::extract::{QueryParams, ReadRequest, invalid_parameter};
use crate::http::problem::{Code, Problem};
use crate::http::route::{AcrossRegions, Route, VIEWER};
use crate::resources::agents::filter::{parse_uids, query_filter, split_list};
use crate::resources::regions::RegionWatch;

/// The media type of the stream.
pub(crate) const MEDIA_TYPE: &str = "text/event-stream";

/// The idle time after which a keep-alive is sent. Proxies usually close a connection after 30 to 60 s.
const KEEP_ALIVE_MS: u64 = 15_000;
/// How often an idle stream authenticates its client again. The client is also authenticated before every chunk.
const AUTH_CHECK_PERIOD_MS: u64 = 1_000;
/// How long a resuming stream waits for this node to catch up with an event ID that another node issued.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The polling interval while a stream waits for this node to catch up.
const CATCH_UP_PERIOD: Duration = Duration::from_millis(20);
/// The maximum number of items in `kinds`.
const KINDS_MAX: usize = 32;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(STREAM_EVENTS, VIEWER, subscribe)
            .across_regions(AcrossRegions::Events)
            .description(
                "Server-sent events whose `data` is `{\"at\", \"kind\", \"object\"}`. Changes are merged per object, \
                 and the last event of a batch has an `id`. After `resync` the client has to read its lists again. \
                 The stream ends when the caller loses access or the node stops. A node serves 1000 streams, \
                 at most 900 of them for one token.",
            )
            .response_as::<String>(200, MEDIA_TYPE, "An endless stream")
            .errors(&[Code::Forbidden, Code::InvalidSelector, Code::Overloaded]),
    ]
}

/// Converts the query into the description of the events that the client receives.
fn selection(query: &EventsQuery, role: Role) -> Result<EventSelection, Problem> {
    let patterns = split_list(query.kinds.as_deref(), "kinds", KINDS_MAX)?;
    let matches_kind = |pattern: &str, kind: &LiveKind| match pattern.strip_suffix('*') {
        Some(prefix) => kind.as_str().starts_with(prefix),
        None => kind.as_str() == pattern,
    };
    let mut kinds = LiveKind::ALL.to_vec();
    if !patterns.iter().all(|pattern| kinds.iter().any(|kind| matches_kind(pattern, kind))) {
        let valid_kinds: Vec<_> = kinds.iter().map(|kind| kind.as_str()).collect();
        return Err(invalid_parameter(
            "kinds",
            &format!("lists prefixes such as agent.*, or {}", valid_kinds.join(", ")),
        ));
    }
    kinds.retain(|kind| {
        patterns.is_empty()
            || *kind == LiveKind::DeliveryChanged
            || patterns.iter().any(|pattern| matches_kind(pattern, kind))
    });
    Ok(EventSelection {
        role,
        kinds,
        filter: query_filter(query.filter.as_deref(), role)?,
        uids: query.uids.as_deref().map(parse_uids).transpose()?,
        dispatch: query.dispatch.map(DispatchId),
    })
}

/// `GET /events`.
async fn subscribe(
    State(api): State<Api>,
    QueryParams(query): QueryParams<EventsQuery>,
    reader: ReadRequest,
    request: Request,
) -> Result<Response, Problem> {
    let mut request = request.map(drop);
    // Release the permit for concurrent requests, because streams have their own limit.
    request.extensions_mut().remove::<crate::http::request_layer::RequestPermit>();
    let role = reader.caller.role;
    let mut selection = selection(&query, role)?;
    if reader.caller.credential == auth::Credential::Region {
        selection.kinds.retain(|kind| is_shared(kind.as_str()));
    }
    if api.team().is_some() {
        selection.kinds.retain(|kind| *kind != LiveKind::RegionChanged);
    }
    let bus = api.state::<EventBus>();
    // A team's events are published only while its ring has a receiver.
    let receiver = bus.ring.subscribe();
    let stream_permit = api.caller_limits.streams.take(reader.caller.quota_key()).ok_or_else(|| {
        Problem::new(Code::Overloaded, "this node's limit of event streams, or this token's share of it, is reached")
    })?;
    // Event IDs contain the lineage, which identifies the cluster's Raft log. A new node publishes its first state
    // before it knows the lineage, so publish again if the latest ID has a different one.
    let lineage = api.backend.view().fleet.meta().lineage;
    if bus.head().is_none_or(|head| head.lineage != lineage) {
        api.publish().await?;
    }
    let header = request.headers().get("last-event-id");
    let header = header.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let after = header.into_iter().chain(query.after).find(|id| !id.is_empty());
    // The first chunk makes proxies flush the headers. Its ID lets a client resume even if it got no event.
    let first_chunk = match bus.head() {
        Some(id) if after.is_none() => format!(": open\nid: {id}\n\n"),
        _ => ": open\n\n".to_owned(),
    };
    let region_watch =
        selection.kinds.contains(&LiveKind::RegionChanged).then(|| RegionWatch::new(&api, after.is_some()));
    let subscription = Subscription::new(receiver, selection);
    let last_write_at = api.backend.now().boot_time;
    let state =
        OpenStream { api, request, role, subscription, region_watch, after, last_write_at, _permit: stream_permit };
    let chunks = stream::unfold(state, |mut state| async move { Some((state.next().await?, state)) });
    let chunks = stream::iter([first_chunk]).chain(chunks);
    let headers = [("content-type", MEDIA_TYPE), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(chunks.map(Ok::<_, Infallible>))).into_response())
}

/// The body of a stream. It produces a chunk only when the connection can take one.
struct OpenStream {
    api: Api,
    /// The request without its body, kept to authenticate the caller again.
    request: http::Request<()>,
    role: Role,
    subscription: Subscription,
    /// The source of `region.changed` events, if the client has selected them.
    region_watch: Option<RegionWatch>,
    /// The event id after which the stream resumes. It is `None` once the stream has resumed.
    after: Option<String>,
    /// The time at which the last chunk was sent.
    last_write_at: BootTime,
    /// Counts this stream toward the limit of open streams until it is dropped.
    _permit: SharePermit,
}

impl OpenStream {
    /// Returns the next chunk, or `None` if the caller has lost access or the node stops.
    async fn next(&mut self) -> Option<String> {
        if let Some(after) = self.after.take() {
            self.resume(EventId::parse(&after)).await;
        }
        loop {
            let closed = self.api.streams_closed.clone();
            let caller = auth::identify(&self.api, &self.request).ok()?;
            if caller.role != self.role || caller.team.as_ref() != self.api.team() || closed.is_cancelled() {
                return None;
            }
            let now = self.api.backend.now();
            // The time until the next keep-alive is due.
            let wait_ms = (self.last_write_at + KEEP_ALIVE_MS).ms_since(now.boot_time);
            let region_events =
                self.region_watch.as_mut().and_then(|watch| watch.take_changes(&self.api, now.wall_time));
            let chunk = match region_events.or_else(|| self.subscription.read(now.wall_time)) {
                Some(chunk) if !chunk.is_empty() => chunk,
                _ if wait_ms == 0 => ": keep-alive\n\n".to_owned(),
                Some(_) => {
                    tokio::task::yield_now().await;
                    continue;
                }
                None => {
                    tokio::select! {
                        () = self.subscription.changed() => {}
                        () = closed.cancelled() => {}
                        () = tokio::time::sleep(Duration::from_millis(wait_ms.min(AUTH_CHECK_PERIOD_MS))) => {}
                    }
                    continue;
                }
            };
            self.last_write_at = now.boot_time;
            // Yield, so that a busy stream cannot starve the agent connections on this runtime.
            tokio::task::yield_now().await;
            return Some(chunk);
        }
    }

    /// Resumes the stream after the event `id`. If the node that issued `id` is ahead, first waits briefly for this
    /// node to catch up.
    async fn resume(&mut self, id: Option<EventId>) {
        let bus = self.api.state::<EventBus>();
        let is_behind = |(head, id): (EventId, EventId)| head.lineage == id.lineage && head.index < id.index;
        let catch_up = async {
            while bus.head().zip(id).is_some_and(is_behind) && !self.api.streams_closed.is_cancelled() {
                tokio::time::sleep(CATCH_UP_PERIOD).await;
            }
        };
        // If this node has not caught up in time, the ID is unknown here, and the client receives a `resync` event.
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT + self.api.settings.event_batch_interval, catch_up).await;
        self.subscription.resume(id);
    }
}
