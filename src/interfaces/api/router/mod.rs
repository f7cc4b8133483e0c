//! The top layer of the API: the router with its middleware, the listeners, and the OpenAPI document.

pub(crate) mod openapi;
#[cfg(test)]
mod paging_tests;
mod region_server;
#[cfg(test)]
mod secrets_tests;
pub(crate) mod serve;
#[cfg(test)]
mod teams_tests;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use ampora_base::tasks::Requester;
use ampora_fleet::records::Role;
use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodFilter, MethodRouter, get, on};
use http::{Method, Uri};

use crate::Api;
use crate::http::auth::{self, Access, Caller};
use crate::http::extract::NoBody;
use crate::http::freshness::CONSISTENT;
use crate::http::problem::{Code, Problem};
use crate::http::request_layer::{self, RequestPermit};
use crate::http::request_span;
use crate::http::resource::Resource;
use crate::http::route::{AcrossRegions, Route, VIEWER};
use crate::resources::{self, regions};

/// Returns all resources of the admin listener.
fn all_resources() -> impl Iterator<Item = &'static Resource> {
    resources::ALL.iter().chain([&openapi::RESOURCE])
}

/// Returns the routes of all resources.
fn routes() -> Vec<Route> {
    all_resources().flat_map(Resource::all_routes).collect()
}

/// Returns the routes for probes and metrics, which can also be served on the separate address `metrics.listen`.
fn probe_routes() -> Vec<Route> {
    routes().into_iter().filter(|route| !route.endpoint.path.starts_with("/api/")).collect()
}

/// Builds the router of the admin listener.
pub fn admin(api: Api) -> Router {
    assemble(api, routes())
}

/// The routers of the admin listener and of `metrics.listen`.
pub struct OperatorRouters {
    pub admin: Router,
    pub metrics: Router,
}

/// Builds the routers of the admin listener and of `metrics.listen`. The latter takes over the probes and metrics.
pub fn admin_and_metrics(api: Api) -> OperatorRouters {
    let not_served_here = async || Problem::new(Code::NotFound, "this path is served at `metrics.listen`");
    let probes = probe_routes();
    let mut routes = routes();
    for route in &mut routes {
        if route.endpoint.path == "/health/ready" {
            // Keep this probe for authenticated callers: the dashboard and `ampora status` know only this listener.
            route.access = VIEWER;
        } else if probes.iter().any(|probe| probe.endpoint.path == route.endpoint.path) {
            route.handler = get(not_served_here);
        }
    }
    let common_layer = middleware::from_fn_with_state(api.clone(), request_layer::handle);
    let metrics = guarded_router(&api, probes).layer(common_layer).with_state(api.clone());
    OperatorRouters { admin: assemble(api, routes), metrics }
}

/// Returns a router in which each route authenticates and authorizes its caller.
fn guarded_router(api: &Api, routes: Vec<Route>) -> Router<Api> {
    let mut router = Router::new();
    for route in routes {
        let takes_body = route.takes_body();
        let Route { endpoint, access, has_open_dry_run, is_open_to_teams, across_regions, handler, .. } = route;
        let takes_query = endpoint.query.is_some();
        let rules = AccessRules { access, has_open_dry_run, is_open_to_teams, across_regions, takes_query, takes_body };
        let guard = middleware::from_fn_with_state((api.clone(), rules), guard);
        router = router.route(endpoint.path, with_team_filter(&endpoint.method, handler).route_layer(guard));
    }
    router
}

/// Wraps a handler so that its `Api` state is filtered by the caller's team. Handlers reach the node only through that
/// state, so they cannot see other teams' data.
fn with_team_filter(method: &Method, handler: MethodRouter<Api>) -> MethodRouter<Api> {
    let method = MethodFilter::try_from(method.clone()).expect("endpoints have standard methods");
    on(method, move |State(api): State<Api>, request: Request| {
        let team = request.extensions().get::<Caller>().and_then(|caller| caller.team.as_ref());
        let narrowed = team.map(|team| api.narrowed(team));
        Handler::call(handler, request, narrowed.unwrap_or(api))
    })
}

/// The parts of a [`Route`] that decide whether a request reaches its handler.
#[derive(Clone, Copy)]
struct AccessRules {
    access: Access,
    has_open_dry_run: bool,
    is_open_to_teams: bool,
    across_regions: Option<AcrossRegions>,
    takes_query: bool,
    takes_body: bool,
}

impl AccessRules {
    /// Refuses a caller with a team if the route concerns the whole cluster, or if the request names another region.
    fn check_team(self, caller: &Caller, uri: &Uri) -> Result<(), Problem> {
        let mut query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        if caller.team.is_none() {
            Ok(())
        } else if !self.is_open_to_teams {
            Err(Problem::new(Code::Forbidden, "this call concerns the whole cluster, and the caller has a team"))
        } else if query.any(|(name, _)| name == "region") {
            Err(Problem::at(Code::Forbidden, "/query/region", "a caller with a team cannot use other regions"))
        } else {
            Ok(())
        }
    }

    /// Refuses query parameters if the route has none of its own. Its handler would ignore them, even `dry_run`.
    fn check_query(self, method: &Method, uri: &Uri) -> Result<(), Problem> {
        if self.takes_query {
            return Ok(());
        }
        // The middleware handles these two.
        let is_common = |name: &str| name == "region" || name == CONSISTENT && *method == Method::GET;
        let mut query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        match query.find(|(name, _)| !is_common(name)) {
            Some((name, _)) => {
                let detail = format!("`{name}` is not a parameter of this call");
                Err(Problem::at(Code::InvalidParameter, "/query", detail))
            }
            None => Ok(()),
        }
    }
}

fn assemble(api: Api, routes: Vec<Route>) -> Router {
    guarded_router(&api, routes)
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(middleware::from_fn_with_state(api.clone(), request_layer::handle))
        .with_state(api)
}

/// Authenticates and authorizes a request before passing it to its handler.
async fn guard(State((api, rules)): State<(Api, AccessRules)>, mut request: Request, next: Next) -> Response {
    let Access::Needs(role) = rules.access else {
        return next.run(request).await;
    };
    let role = if rules.has_open_dry_run && is_dry_run(request.uri()) { Role::Viewer } else { role };
    let caller = match auth::authenticate(&api, &mut request).await {
        Ok(caller) => caller,
        Err(problem) => return problem.into_response(),
    };
    let span = request_span::start(&mut request);
    let allowed = auth::authorize(&caller, role).and_then(|()| rules.check_team(&caller, request.uri()));
    let allowed = allowed.and_then(|()| rules.check_query(request.method(), request.uri()));
    let permit = allowed.and_then(|()| RequestPermit::try_new(&api, &caller));
    let mut response = match permit {
        Ok(permit) => {
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(permit.clone());
            if !rules.takes_body {
                request.extensions_mut().insert(NoBody);
            }
            let requester =
                caller.team.clone().map_or_else(|| Requester::Token(caller.token_id.clone()), Requester::Team);
            let handler = regions::route_by_region(&api, rules.across_regions, request, next);
            let response = requester.scope(handler).await.into_response();
            drop(permit);
            response
        }
        Err(problem) => problem.into_response(),
    };
    request_span::record_status(&span, response.status());
    response.extensions_mut().insert::<Caller>(caller);
    response
}

/// Returns `true` if the query has the parameter `dry_run` exactly once, with the value `true`.
fn is_dry_run(uri: &Uri) -> bool {
    let pairs = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    pairs.filter(|(name, _)| name == "dry_run").map(|(_, value)| value).eq(["true"])
}

/// Paths that users are likely to try in a browser. They redirect to the API documentation.
const DOCS_REDIRECTS: [&str; 4] = ["/api", "/api/", "/api/v1", "/api/v1/"];

/// Handles paths without a route, including the files of the dashboard. Only authenticated callers learn that a path
/// does not exist.
async fn not_found(State(api): State<Api>, mut request: Request) -> Response {
    let path = request.uri().path();
    if request.method() == Method::GET && DOCS_REDIRECTS.contains(&path) {
        return Redirect::temporary("/api/docs").into_response();
    }
    if matches!(*request.method(), Method::GET | Method::HEAD)
        && let Some(file) = api.settings.dashboard.get(path, request.headers())
    {
        return file;
    }
    match auth::authenticate(&api, &mut request).await {
        Err(problem) => problem,
        Ok(_) => Problem::new(Code::NotFound, format_args!("the path {} does not exist", request.uri().path())),
    }
    .into_response()
}

/// The paths on which no method needs credentials.
static OPEN_PATHS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    let (open, guarded): (Vec<_>, Vec<_>) = routes().into_iter().partition(|route| route.access == Access::Open);
    let paths = |routes: Vec<Route>| routes.iter().map(|route| route.endpoint.path).collect::<BTreeSet<_>>();
    &paths(open) - &paths(guarded)
});

/// Handles unsupported methods. Except on the paths of probes and documentation, the caller is authenticated first.
async fn method_not_allowed(State(api): State<Api>, mut request: Request) -> Problem {
    let path = request_layer::matched_path(&request).unwrap_or_else(|| request.uri().path());
    if OPEN_PATHS.contains(path) {
        return wrong_method_problem(&request);
    }
    match auth::authenticate(&api, &mut request).await {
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
