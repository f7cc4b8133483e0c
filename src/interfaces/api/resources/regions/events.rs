//! Merges the event streams of several clusters, and emits `region.changed` when another cluster (a *region*) becomes
//! reachable or unreachable.
//!
//! A merged stream always contains the stream of this cluster, because that stream checks the caller's credentials and
//! sends keep-alives. Each region's stream is read only as fast as the client reads. After an interruption, a region's
//! stream resumes from its own last event id.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::endpoint::Request;
use ampora_api_types::events::LiveKind;
use ampora_index::events::encode;
use ampora_regions::cursor::Cursor;
use ampora_regions::frames::{EventData, Frame, FrameParser, is_shared};
use ampora_regions::{CallError, RegionEvents};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use axum::body::Body;
use axum::response::Response;
use futures_util::future::{join_all, ready};
use futures_util::stream::{self, BoxStream, StreamExt};
use serde_json::json;
use serde_json::value::to_raw_value;
use tokio::time::{sleep, timeout};

use super::remote::{READ_TIMEOUT, Remote};
use super::target::{LocalCall, Scope};
use crate::Api;
use crate::http::problem::{Code, Problem};
use crate::http::request_layer::RequestPermit;

/// The idle time after which a region's stream is reopened. A region sends a keep-alive every 15 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);
/// The pause before the stream of a region is opened again.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);
/// The additional pause after a region has refused a stream.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// The reachability of each region, as last reported to the client of one event stream.
pub(crate) struct RegionWatch(BTreeMap<Arc<str>, bool>);

impl RegionWatch {
    /// Creates the watch for a new or resumed stream.
    ///
    /// A new stream begins with an event for each unreachable region. A resumed stream begins with an event for
    /// every region, because these events have no id and the client may have missed some.
    pub(crate) fn new(api: &Api, is_resumed: bool) -> Self {
        // Treat these regions as already reported, so that they cause no initial event.
        let reachable = api.remotes().into_iter().filter(|remote| !is_resumed && remote.is_reachable() == Some(true));
        Self(reachable.map(|remote| (Arc::clone(&remote.link.name), true)).collect())
    }

    /// Returns the events for the changes since the last call, if there are any.
    pub(crate) fn take_changes(&mut self, api: &Api, wall_time: WallTime) -> Option<String> {
        let mut previous = std::mem::take(&mut self.0);
        let mut objects = Vec::new();
        for remote in api.remotes() {
            let was_reachable = previous.remove(&remote.link.name);
            if let Some(is_reachable) = remote.is_reachable() {
                objects.extend((was_reachable != Some(is_reachable)).then(|| json!(remote.body())));
                self.0.insert(Arc::clone(&remote.link.name), is_reachable);
            }
        }
        objects.extend(previous.keys().map(|name| json!({"name": name, "removed": true})));
        let events = objects.iter().map(|object| format!("{}\n", encode(LiveKind::RegionChanged, wall_time, object)));
        (!objects.is_empty()).then(|| events.collect())
    }
}

/// Reads the event stream of one region, and reopens it after interruptions.
struct RegionEventReader {
    api: Api,
    remote: Arc<Remote>,
    target: Request,
    /// The last event id received from the region.
    last_id: Option<String>,
    /// Whether events may have been lost because there was no id to resume from.
    has_gap: bool,
    /// The stream and its parser, while the stream is open.
    connection: Option<(RegionEvents, FrameParser)>,
}

impl RegionEventReader {
    async fn connect(&mut self) -> Result<(), CallError> {
        self.remote.check_reachable()?;
        let request = self.remote.request(&self.target.with("after", self.last_id.as_deref()))?;
        let body = self.remote.link.open(request, READ_TIMEOUT).await?;
        self.connection = Some((body, FrameParser::default()));
        Ok(())
    }

    /// Returns the frames that the next chunk completes, or `None` if the stream is closed, idle or invalid.
    async fn read_frames(&mut self) -> Option<Vec<Frame>> {
        let (body, parser) = self.connection.as_mut()?;
        let chunk = timeout(IDLE_TIMEOUT, body.chunk()).await.ok()??;
        let parsed = parser.push(&chunk);
        if let Err(error) = &parsed {
            tracing::debug!(region = %self.remote.link.name, "an event stream was closed: {error}");
            // Resuming from the last id would return the same invalid event again.
            self.last_id = None;
        }
        parsed.ok()
    }

    /// Waits for the next frames, and keeps reconnecting for as long as the region is unreachable.
    async fn next(&mut self) -> Vec<Frame> {
        loop {
            let Some(mut frames) = self.read_frames().await else {
                self.connection = None;
                self.has_gap = self.last_id.is_none();
                sleep(REOPEN_PAUSE).await;
                // The client learns of an outage from `region.changed`, but not of a refusal. So tell it to reload its
                // data.
                if let Err(CallError::Refused { .. } | CallError::Busy) = self.connect().await {
                    sleep(REFUSED_PAUSE).await;
                    return vec![self.resync_frame()];
                }
                continue;
            };
            frames.retain_mut(|frame| {
                frame.data.take_if(|data| !is_shared(&data.kind));
                frame.data.is_some() || frame.id.is_some()
            });
            self.last_id = frames.iter().rev().find_map(|frame| frame.id.clone()).or(self.last_id.take());
            if std::mem::take(&mut self.has_gap) {
                frames.insert(0, self.resync_frame());
            }
            // Yield, so that a busy stream does not delay the agent connections on this runtime.
            tokio::task::yield_now().await;
            if !frames.is_empty() {
                return frames;
            }
        }
    }

    /// Builds a `resync` event, which tells the client to reload its data because it may have missed events.
    fn resync_frame(&self) -> Frame {
        let data = EventData {
            at: rfc3339(self.api.backend.now().wall_time),
            kind: LiveKind::Resync.as_str().to_owned(),
            object: to_raw_value(&json!({"reason": "expired"})).unwrap_or_default(),
        };
        Frame { data: Some(data), id: None }
    }
}

/// A stream of frames from one cluster, tagged with its name. A `None` item ends the merged stream.
type ClusterFrames = BoxStream<'static, Option<(Arc<str>, Vec<Frame>)>>;

/// `GET /events` with `region`.
pub(super) async fn merged(api: &Api, scope: Scope, mut local: LocalCall) -> Result<Response, Problem> {
    let header = local.request.headers_mut().remove("last-event-id");
    let header = header.as_ref().map(|id| id.to_str().unwrap_or("?"));
    let after = header.into_iter().chain(scope.target.get("after")).find(|id| !id.is_empty());
    let mut cursor = after.and_then(Cursor::parse).unwrap_or_default();
    let permit = local.request.extensions().get::<RequestPermit>().cloned();
    let own_response = local.run(api, &own_target(&scope, after.map(|_| &cursor))).await?;
    permit.inspect(RequestPermit::release);
    let mut readers = Vec::new();
    for remote in &scope.remotes {
        let position = cursor.get(&remote.link.name).map(str::to_owned);
        readers.push(RegionEventReader {
            api: api.clone(),
            remote: Arc::clone(remote),
            target: scope.target.with("dispatch", None),
            has_gap: after.is_some() && position.is_none(),
            last_id: position,
            connection: None,
        });
    }
    // The client loads its lists once the response begins, so subscribe before responding, or it could miss changes.
    let opening: Vec<_> = readers.iter_mut().map(RegionEventReader::connect).collect();
    for (result, remote) in join_all(opening).await.into_iter().zip(&scope.remotes) {
        match result {
            Err(CallError::Busy) => {
                return Err(Problem::new(
                    Code::Overloaded,
                    format_args!("this node has too many event streams from {}", remote.link.name),
                ));
            }
            Err(error @ CallError::Refused { .. }) if !scope.is_all() => {
                return Err(remote.problem(api, &error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    let (head, body) = own_response.into_parts();
    let mut sources = vec![own_source(api.clone(), scope, body)];
    for reader in readers {
        let frames = stream::unfold(reader, |mut reader| async move {
            let frames = reader.next().await;
            Some((Some((Arc::clone(&reader.remote.link.name), frames)), reader))
        });
        sources.push(frames.boxed());
    }
    let chunks = stream::select_all(sources).scan((), move |(), next| {
        ready(next.map(|(region, frames)| {
            let mut text = String::new();
            for frame in frames {
                frame.write(&region, &mut cursor, &mut text);
            }
            Ok::<_, Infallible>(text)
        }))
    });
    Ok(Response::from_parts(head, Body::from_stream(chunks)))
}

/// Returns the request for this cluster's part of a merged stream, which always includes `region.changed`.
fn own_target(scope: &Scope, resume_cursor: Option<&Cursor>) -> Request {
    let changed = LiveKind::RegionChanged.as_str();
    let target = match (scope.named_region(), scope.target.get("kinds")) {
        (Some(_), _) => scope.target.with("kinds", Some(changed)).with("dispatch", None),
        (None, None | Some("")) => scope.target.clone(),
        (None, Some(kinds)) => scope.target.with("kinds", Some(&format!("{kinds},{changed}"))),
    };
    // If the cursor has no id for this cluster, the invalid id `unknown` makes the local stream send a resync.
    target.with("after", resume_cursor.map(|cursor| cursor.get(&scope.own_name).unwrap_or("unknown")))
}

/// Reads the stream of this cluster. The stream ends when the set of regions changes, so that the client reconnects.
fn own_source(api: Api, scope: Scope, body: Body) -> ClusterFrames {
    let mut parser = FrameParser::default();
    let frames = body.into_data_stream().flat_map(move |chunk| {
        let mut frames = chunk.ok().and_then(|chunk| parser.push(&chunk).ok());
        if scope.named_region().is_some() {
            // The client follows only another region, so a resync of this cluster does not concern it.
            for frame in frames.iter_mut().flatten() {
                frame.data.take_if(|data| data.kind == LiveKind::Resync.as_str());
            }
        }
        let is_outdated = scope.is_all() && api.remotes().len() != scope.remotes.len()
            || scope.remotes.iter().any(|remote| remote.ended.is_cancelled());
        let frames = frames.map(|frames| (Arc::clone(&scope.own_name), frames));
        stream::iter(std::iter::once(frames).chain(is_outdated.then_some(None)))
    });
    frames.chain(stream::iter([None])).boxed()
}
