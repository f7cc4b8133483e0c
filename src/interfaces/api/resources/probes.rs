//! `/health/*` and `/metrics`: monitoring endpoints, which by default require no token.

use ampora_api_types::probes::{
    HealthReport, HealthStatus, LIVE, Liveness, METRICS, READY, STARTUP, SubsystemReport, Subsystems,
};
use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};

use crate::Api;
use crate::http::auth::{self, Access};
use crate::http::backend::{NodeHealth, SubsystemHealth, SubsystemState};
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::Route;
use crate::resources::backup_age::BackupAge;

/// Prometheus' text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4";

pub(super) const RESOURCE: Resource = Resource {
    tag: "health",
    text: "Health probes and metrics.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIVE, Access::Open, live).returns(200, "The process is responsive"),
        Route::new(READY, Access::Open, ready)
            .description(
                "Returns 503 only during startup or if a subsystem has failed. Postgres failures \
             count as `degraded`. Reasons include the Postgres address only for authenticated \
             callers.",
            )
            .returns(200, "The node is ready")
            .returns(503, "The node is not ready"),
        Route::new(STARTUP, Access::Open, startup)
            .returns(200, "Startup is complete")
            .returns(503, "The node is starting"),
        Route::new(METRICS, Access::Open, metrics)
            .description("With `metrics.auth: token`, a token of any role and without a team is required.")
            .response_as::<String>(200, "text/plain", "Prometheus' text format 0.0.4")
            .errors(&[Code::Forbidden, Code::IssuerUnavailable, Code::TooManyAttempts, Code::Unauthenticated]),
    ]
}

/// Always succeeds.
async fn live() -> Json<Liveness> {
    Json(Liveness { status: "ok".to_owned() })
}

/// Returns 503 only during startup or if a subsystem has failed.
async fn ready(State(api): State<Api>, request: Request) -> Response {
    let health = health_for_caller(&api, &request);
    let is_ready = health.started && worst_state(&health) != SubsystemState::Failed;
    probe_response(&health, is_ready)
}

/// Returns 503 until startup is complete.
async fn startup(State(api): State<Api>, request: Request) -> Response {
    let health = health_for_caller(&api, &request);
    probe_response(&health, health.started)
}

/// Returns the node's health. For unauthenticated callers, the addresses of other servers are removed from it.
fn health_for_caller(api: &Api, request: &Request) -> NodeHealth {
    let mut health = api.backend.health();
    if health.storage.reason.is_empty() && BackupAge::of(api).and_then(BackupAge::overdue).is_some() {
        "the scheduled backup is overdue".clone_into(&mut health.storage.reason);
    }
    let is_authenticated =
        request.headers().contains_key(header::AUTHORIZATION) && auth::identify(api, request).is_ok();
    if !is_authenticated {
        for subsystem in [&mut health.raft, &mut health.storage, &mut health.history, &mut health.opamp] {
            subsystem.reason = anonymize(&subsystem.reason, health.postgres_address.as_deref());
        }
    }
    health
}

/// Removes the database address and quoted names, such as user names, from a reason.
fn anonymize(reason: &str, postgres_address: Option<&str>) -> String {
    let output = postgres_address.map_or_else(|| reason.to_owned(), |address| reason.replace(address, "…"));
    // Every second part was between quotes.
    let parts = output.split('"').enumerate();
    let parts = parts.map(|(at, part)| if at % 2 == 0 { part } else { "\"…\"" });
    parts.collect()
}

async fn metrics(State(api): State<Api>, mut request: Request) -> Result<Response, Problem> {
    if api.settings.metrics_need_token && auth::authenticate(&api, &mut request).await?.team.is_some() {
        return Err(Problem::new(Code::Forbidden, "the metrics concern the whole cluster, and the caller has a team"));
    }
    let response = ([(header::CONTENT_TYPE, METRICS_TYPE)], crate::resources::gauges::scrape(&api).await);
    Ok(response.into_response())
}

fn probe_response(health: &NodeHealth, is_passing: bool) -> Response {
    let status = if is_passing { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let status_name = match (health.started, worst_state(health)) {
        (false, _) => HealthStatus::Starting,
        (true, state) => state_name(state),
    };
    let body = HealthReport {
        subsystems: Subsystems {
            history: subsystem_report(&health.history),
            opamp: subsystem_report(&health.opamp),
            raft: subsystem_report(&health.raft),
            storage: subsystem_report(&health.storage),
        },
        status: status_name,
    };
    (status, Json(body)).into_response()
}

fn worst_state(health: &NodeHealth) -> SubsystemState {
    [&health.raft, &health.storage, &health.history, &health.opamp]
        .into_iter()
        .map(|subsystem| subsystem.state)
        .max()
        .unwrap_or(SubsystemState::Ok)
}

fn subsystem_report(subsystem: &SubsystemHealth) -> SubsystemReport {
    SubsystemReport { reason: subsystem.reason.clone(), status: state_name(subsystem.state) }
}

fn state_name(state: SubsystemState) -> HealthStatus {
    match state {
        SubsystemState::Ok => HealthStatus::Ok,
        SubsystemState::Degraded => HealthStatus::Degraded,
        SubsystemState::Failed => HealthStatus::Failed,
    }
}
