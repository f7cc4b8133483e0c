//! The route table, with the role that each route requires, and the middleware stack.

use Access::{Needs, Open};
use ampora_raft::records::Role;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use http::Method;

use super::auth::{self, Access, Caller};
use super::extract::ClientAddr;
use super::problem::{Code, Problem};
use super::request_layer::RequestPermit;
use super::{
    Api, activity, agents, apply, audit, capacity, cluster, configurations, dispatches, enrollment_tokens, events,
    groups, onboarding, openapi, probes, regions, request_layer, rollouts, session, summary, tokens,
};

/// An HTTP method and path, with its handler and access rule.
pub(crate) struct Route {
    /// The method, which must match that of the handler.
    pub(crate) method: Method,
    /// The path with its parameters.
    pub(crate) path: &'static str,
    /// The required credentials.
    pub(crate) access: Access,
    handler: MethodRouter<Api>,
}

impl Route {
    pub(super) fn new(method: Method, path: &'static str, access: Access, handler: MethodRouter<Api>) -> Route {
        Route { method, path, access, handler }
    }
}

const VIEWER: Access = Needs(Role::Viewer);
const OPERATOR: Access = Needs(Role::Operator);
const ADMIN: Access = Needs(Role::Admin);

/// Returns all routes of the admin listener.
pub(crate) fn routes() -> Vec<Route> {
    let read = |path, handler| Route::new(Method::GET, path, VIEWER, handler);
    let mut routes = vec![
        read("/api/v1/activity", get(activity::list)),
        read("/api/v1/agents", get(agents::list)),
        read("/api/v1/agents/{uid}", get(agents::show)),
        read("/api/v1/agents/{uid}/components", get(agents::components)),
        read("/api/v1/agents/{uid}/effective-config", get(agents::effective_config)),
        read("/api/v1/agents/{uid}/health", get(agents::health)),
        read("/api/v1/cluster", get(cluster::show)),
        read("/api/v1/configurations", get(configurations::list)),
        read("/api/v1/configurations/{name}", get(configurations::show)),
        read("/api/v1/configurations/{name}/versions/{version}", get(configurations::version)),
        read("/api/v1/dispatches", get(dispatches::list)),
        read("/api/v1/dispatches/{id}", get(dispatches::show)),
        read("/api/v1/groups", get(groups::list)),
        read("/api/v1/groups/{name}", get(groups::show)),
    ];
    routes.extend(change_routes());
    let admin_route = |path, handler| Route::new(Method::GET, path, ADMIN, handler);
    routes.extend([
        admin_route("/api/v1/audit", get(audit::list)),
        admin_route("/api/v1/audit/verify", get(audit::verify)),
    ]);
    routes.extend(management_routes());
    routes.extend(rollout_routes());
    routes.extend(live_view_routes());
    routes.extend(snapshot_routes());
    routes.extend(cluster_routes());
    routes.extend(regions::routes());
    routes.push(read("/api/v1/groups/{name}/preview", get(groups::preview)));
    routes.extend(access_routes());
    routes.extend(session_routes());
    routes.extend(probe_routes());
    routes.extend(docs_routes());
    routes
}

/// Returns the routes that change configurations, dispatches and groups.
fn change_routes() -> Vec<Route> {
    let write = |method, path, handler| Route::new(method, path, OPERATOR, handler);
    vec![
        write(Method::PUT, "/api/v1/configurations/{name}", put(configurations::create)),
        write(Method::POST, "/api/v1/configurations/{name}/versions", post(configurations::create)),
        write(Method::POST, apply::PATH, post(apply::apply)),
        write(Method::POST, "/api/v1/dispatches", post(dispatches::create)),
        write(Method::DELETE, "/api/v1/dispatches/{id}", delete(dispatches::cancel)),
        write(Method::PUT, "/api/v1/groups/{name}", put(groups::put)),
        write(Method::DELETE, "/api/v1/groups/{name}", delete(groups::delete)),
        write(Method::POST, "/api/v1/groups/{name}/quarantine/lift", post(groups::lift)),
        write(Method::POST, "/api/v1/groups/{name}/revert", post(groups::revert)),
    ]
}

/// Returns the routes that manage agents, and delete or compare configurations.
fn management_routes() -> Vec<Route> {
    let read = |path, handler| Route::new(Method::GET, path, VIEWER, handler);
    let write = |method, path, handler| Route::new(method, path, OPERATOR, handler);
    vec![
        read("/api/v1/agents/{uid}/adoption", get(agents::adoption)),
        read("/api/v1/agents/{uid}/history", get(agents::history)),
        write(Method::DELETE, "/api/v1/agents/{uid}", delete(agents::forget)),
        write(Method::PUT, "/api/v1/agents/{uid}/labels", put(agents::put_labels)),
        write(Method::DELETE, "/api/v1/agents/{uid}/labels", delete(agents::delete_labels)),
        write(Method::DELETE, "/api/v1/configurations/{name}", delete(configurations::delete)),
        read("/api/v1/configurations/{name}/diff", get(configurations::diff)),
    ]
}

/// Returns the routes for counts and events of the whole fleet.
fn live_view_routes() -> Vec<Route> {
    let read = |path, handler| Route::new(Method::GET, path, VIEWER, handler);
    vec![
        read("/api/v1/agents/counts", get(agents::counts::counts)),
        read("/api/v1/agents/suggestions", get(agents::counts::suggestions)),
        read("/api/v1/events", get(events::subscribe)),
        read("/api/v1/summary", get(summary::show)),
    ]
}

/// Returns the routes for rollouts and configuration checks.
fn rollout_routes() -> Vec<Route> {
    let read = |path, handler| Route::new(Method::GET, path, VIEWER, handler);
    let write = |path, handler| Route::new(Method::POST, path, OPERATOR, handler);
    vec![
        read("/api/v1/rollouts", get(rollouts::list)),
        read("/api/v1/rollouts/{id}", get(rollouts::show)),
        write("/api/v1/rollouts", post(rollouts::start)),
        write("/api/v1/rollouts/{id}/advance", post(rollouts::advance)),
        write("/api/v1/rollouts/{id}/cancel", post(rollouts::cancel)),
        write("/api/v1/rollouts/{id}/pause", post(rollouts::pause)),
        write("/api/v1/rollouts/{id}/resume", post(rollouts::resume)),
        write("/api/v1/rollouts/{id}/rollback", post(rollouts::rollback)),
        Route::new(Method::POST, "/api/v1/configurations/check", VIEWER, post(configurations::check_draft)),
    ]
}

/// Returns the routes for backups.
fn snapshot_routes() -> Vec<Route> {
    let admin_route = |method, path, handler| Route::new(method, path, ADMIN, handler);
    vec![
        admin_route(Method::POST, "/api/v1/cluster/snapshots", post(cluster::snapshots::take)),
        admin_route(Method::GET, "/api/v1/cluster/snapshots/{id}", get(cluster::snapshots::read)),
    ]
}

/// Returns the routes for membership, leadership, leases and sessions.
fn cluster_routes() -> Vec<Route> {
    let read = |path, handler| Route::new(Method::GET, path, VIEWER, handler);
    let admin_route = |method, path, handler| Route::new(method, path, ADMIN, handler);
    vec![
        read("/api/v1/capacity", get(capacity::show)),
        read("/api/v1/cluster/leases", get(cluster::leases::list)),
        read("/api/v1/cluster/sessions", get(cluster::sessions::list)),
        admin_route(Method::POST, "/api/v1/cluster/join-tokens", post(cluster::join::create_token)),
        admin_route(Method::GET, "/api/v1/cluster/join-tokens", get(cluster::join_tokens::list)),
        admin_route(Method::DELETE, "/api/v1/cluster/join-tokens/{id}", delete(cluster::join_tokens::delete)),
        admin_route(Method::POST, "/api/v1/cluster/join", post(cluster::join::join)),
        admin_route(Method::POST, "/api/v1/cluster/members", post(cluster::members::set_role)),
        admin_route(Method::DELETE, "/api/v1/cluster/members/{id}", delete(cluster::members::remove)),
        admin_route(Method::POST, "/api/v1/cluster/leader", post(cluster::leader::transfer)),
        admin_route(Method::POST, "/api/v1/cluster/feature-level", post(cluster::leader::finalize)),
    ]
}

/// Returns the routes for browser sessions.
fn session_routes() -> Vec<Route> {
    let (path, links) = ("/api/v1/session", "/api/v1/session/links");
    vec![
        Route::new(Method::POST, path, Open, post(session::sign_in)),
        Route::new(Method::GET, path, VIEWER, get(session::show)),
        Route::new(Method::DELETE, path, VIEWER, delete(session::sign_out)),
        Route::new(Method::POST, links, VIEWER, post(session::create_link)),
    ]
}

/// Returns the routes for API tokens, enrollment tokens and onboarding.
fn access_routes() -> Vec<Route> {
    let admin_route = |method, path, handler| Route::new(method, path, ADMIN, handler);
    vec![
        admin_route(Method::GET, "/api/v1/tokens", get(tokens::list)),
        admin_route(Method::POST, "/api/v1/tokens", post(tokens::create)),
        admin_route(Method::DELETE, "/api/v1/tokens/{id}", delete(tokens::delete)),
        admin_route(Method::GET, "/api/v1/enrollment-tokens", get(enrollment_tokens::list)),
        Route::new(Method::GET, "/api/v1/onboarding/{kind}", VIEWER, get(onboarding::show)),
        Route::new(Method::POST, "/api/v1/enrollment-tokens", OPERATOR, post(enrollment_tokens::create)),
        admin_route(Method::DELETE, "/api/v1/enrollment-tokens/{id}", delete(enrollment_tokens::delete)),
    ]
}

/// Returns the routes for probes and metrics, which can also be served on the separate address `metrics.listen`.
fn probe_routes() -> Vec<Route> {
    let open = |path, handler| Route::new(Method::GET, path, Open, handler);
    vec![
        open("/health/live", get(probes::live)),
        open("/health/ready", get(probes::ready)),
        open("/health/startup", get(probes::startup)),
        open("/metrics", get(probes::metrics)),
    ]
}

/// Returns the routes for the API documentation.
fn docs_routes() -> Vec<Route> {
    let open = |path, handler| Route::new(Method::GET, path, Open, handler);
    vec![open("/api/v1/openapi.json", get(openapi::json)), open("/api/docs", get(openapi::page))]
}

/// Builds the router of the admin listener.
pub fn admin(api: Api) -> Router {
    assemble(api, routes())
}

/// Builds the routers of the admin listener and of `metrics.listen`. The latter takes over the probes and metrics.
pub fn admin_and_metrics(api: Api) -> (Router, Router) {
    let not_served_here = async || Problem::new(Code::NotFound, "this path is served at `metrics.listen`");
    let probes = probe_routes();
    let mut routes = routes();
    for route in &mut routes {
        if route.path == "/health/ready" {
            // Keep this probe for authenticated callers: the dashboard and `ampora status` know only this listener.
            route.access = VIEWER;
        } else if probes.iter().any(|probe| probe.path == route.path) {
            route.handler = get(not_served_here);
        }
    }
    let common_layer = middleware::from_fn_with_state(api.clone(), request_layer::handle);
    let metrics = guarded_router(&api, probes).layer(common_layer).with_state(api.clone());
    (assemble(api, routes), metrics)
}

/// Returns a router in which each route authenticates and authorizes its caller.
pub(super) fn guarded_router(api: &Api, routes: Vec<Route>) -> Router<Api> {
    let mut router = Router::new();
    for route in routes {
        let guard = middleware::from_fn_with_state((api.clone(), route.access), guard);
        router = router.route(route.path, route.handler.route_layer(guard));
    }
    router
}

fn assemble(api: Api, routes: Vec<Route>) -> Router {
    guarded_router(&api, routes)
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(middleware::from_fn_with_state(api.clone(), request_layer::handle))
        .with_state(api)
}

/// Authenticates and authorizes a request before passing it to its handler.
async fn guard(State((api, access)): State<(Api, Access)>, mut request: Request, next: Next) -> Response {
    let Needs(role) = access else {
        return next.run(request).await;
    };
    let client = request.extensions().get::<ClientAddr>().copied();
    if let Some((ticket, client)) = session::Ticket::from_cookie(&api, request.headers()).zip(client) {
        ticket.catch_up(&api, client).await;
    }
    let caller = match auth::identify(&api, &request) {
        Ok(caller) => caller,
        Err(problem) => return problem.into_response(),
    };
    let permit = auth::authorize(&caller, role).and_then(|()| RequestPermit::try_new(&api));
    let mut response = match permit {
        Ok(permit) => {
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(permit.clone());
            let response = regions::route_by_region(&api, request, next).await.into_response();
            drop(permit);
            response
        }
        Err(problem) => problem.into_response(),
    };
    response.extensions_mut().insert::<Caller>(caller);
    response
}

/// Paths that users are likely to try in a browser. They redirect to the API documentation.
const DOCS_REDIRECTS: [&str; 4] = ["/api", "/api/", "/api/v1", "/api/v1/"];

/// Handles paths without a route, including the files of the dashboard. Only authenticated callers learn that a path
/// does not exist.
async fn not_found(State(api): State<Api>, request: Request) -> Response {
    let path = request.uri().path();
    if request.method() == Method::GET && DOCS_REDIRECTS.contains(&path) {
        return Redirect::temporary("/api/docs").into_response();
    }
    if matches!(*request.method(), Method::GET | Method::HEAD)
        && let Some(file) = api.settings.dashboard.get(path, request.headers())
    {
        return file;
    }
    match auth::identify(&api, &request) {
        Err(problem) => problem,
        Ok(_) => Problem::new(Code::NotFound, format_args!("the path {path} does not exist")),
    }
    .into_response()
}

/// Handles unsupported methods. Except on the paths of probes and documentation, the caller is authenticated first.
async fn method_not_allowed(State(api): State<Api>, request: Request) -> Problem {
    let path = request_layer::matched_path(&request).unwrap_or_else(|| request.uri().path());
    let mut open_routes = probe_routes().into_iter().chain(docs_routes());
    if open_routes.any(|route| route.path == path) {
        return wrong_method_problem(&request);
    }
    match auth::identify(&api, &request) {
        Err(problem) => problem,
        Ok(_) => wrong_method_problem(&request),
    }
}

fn wrong_method_problem(request: &Request) -> Problem {
    Problem::new(
        Code::MethodNotAllowed,
        format_args!("{} is not allowed at {}", request.method(), request.uri().path()),
    )
}

#[cfg(test)]
mod tests;
