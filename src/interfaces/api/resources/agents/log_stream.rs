//! `POST /agents/{uid}/logs`: opens, extends or ends the stream of a collector's own log.

use ampora_api_types::flow::{LogStream, LogStreamQuery, NewLogStream, STREAM_AGENT_LOGS};
use ampora_fleet::proposal::StreamLogs;
use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::limits::LOG_STREAM_SECONDS_MAX;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;

use super::find_agent;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{OPERATOR, Route};

pub(super) fn route() -> Route {
    Route::write(STREAM_AGENT_LOGS, OPERATOR, stream)
        .description("The start and the end of a stream each restart the collector. Flow must be on for the agent.")
        .returns(200, "The stream")
        .errors(&[Code::AgentNotFound, Code::InvalidParameter, Code::LacksCapability])
}

async fn stream(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<LogStreamQuery>,
    write: WriteRequest,
) -> Result<Json<LogStream>, Problem> {
    let NewLogStream { seconds } = write.json()?;
    if seconds > LOG_STREAM_SECONDS_MAX {
        let detail = format!("a stream lasts at most {LOG_STREAM_SECONDS_MAX} seconds");
        return Err(Problem::at(Code::ValidationFailed, "/seconds", detail));
    }
    let view = api.backend.view();
    let now = api.backend.now();
    let record = find_agent(&view, &uid)?;
    let opens = seconds > 0;
    let dry_run = query.dry_run.unwrap_or(false);
    if opens && let Some(obstacle) = obstacle(&record) {
        return Err(Problem::new(Code::LacksCapability, obstacle));
    }
    let restarts = view.fleet.log_stream(record.uid, now.fleet_time).is_some() != opens;
    let mut until = now.wall_time + u64::from(seconds) * 1000;
    if !dry_run {
        write.propose(&api, StreamLogs { agent: record.uid, seconds }).await?;
        until =
            api.backend.view().fleet.log_stream(record.uid, now.fleet_time).map_or(until, |stream| stream.until_wall);
    }
    Ok(Json(LogStream { until: opens.then(|| rfc3339(until)), restarts, dry_run }))
}

/// Returns the reason why an agent would not send its log.
fn obstacle(record: &AgentRecord) -> Option<&'static str> {
    if !record.reports_own_logs() {
        Some("the agent cannot send its log: set `capabilities.reports_own_logs: true` in its supervisor's file")
    } else if !record.sent_telemetry() {
        Some("flow is off for this agent: switch it on with `ampora groups put GROUP --observe flow`")
    } else {
        None
    }
}
