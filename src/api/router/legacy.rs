//! The routes that are not yet declared beside their handlers.
#![allow(dead_code, unused_imports, unused_variables, unused_mut, clippy::all)]

use ampora_rest::endpoint::{Signature, describe_query, describe_type};
use axum::routing::{MethodRouter, delete, get, post, put};
use http::Method;
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::Api;
use crate::http::auth::Access::{self, Open};
use crate::http::route::{ADMIN, AcrossRegions, OPERATOR, Route, VIEWER};
use crate::resources::*;

pub(crate) type Operation = Route;

impl Route {
    pub(crate) fn old_new(method: Method, path: &'static str, name: &'static str, summary: &'static str) -> Route {
        let signature = Signature { name, summary, method, path, query: None, body: None, response: None };
        Route::with_handler(Box::leak(Box::new(signature)), ADMIN, MethodRouter::new())
    }

    pub(crate) fn get(path: &'static str, id: &'static str, summary: &'static str) -> Route {
        Route::old_new(Method::GET, path, id, summary)
    }

    pub(crate) fn old_write(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Route {
        Route::old_new(method, path, id, summary).with_idempotency()
    }

    pub(crate) fn query<T: IntoParams>(mut self) -> Route {
        let method = self.endpoint.method.clone();
        self.endpoint = Box::leak(Box::new(Signature { query: Some(describe_query::<T>), method, ..*self.endpoint }));
        self
    }

    pub(crate) fn json_body<T: ToSchema>(mut self, example: &Value) -> Route {
        let method = self.endpoint.method.clone();
        self.endpoint = Box::leak(Box::new(Signature { body: Some(describe_type::<T>), method, ..*self.endpoint }));
        self.example(example.clone())
    }

    pub(crate) fn empty_response(self, status: u16, text: &'static str) -> Route {
        self.add_response(status, text, None)
    }
}

type Entry = (Method, &'static str, Access, MethodRouter<Api>);

fn entry(method: Method, path: &'static str, access: Access, handler: MethodRouter<Api>) -> Entry {
    (method, path, access, handler)
}

/// Joins the operations that are left with the table. An entry without an operation is ignored.
pub(super) fn routes() -> Vec<Route> {
    let mut operations = operations();
    let joined = table().into_iter().filter_map(|(method, path, access, handler)| {
        let at = operations.iter().position(|route| route.endpoint.method == method && route.endpoint.path == path)?;
        let across_regions = AcrossRegions::of(&method, path);
        Some(Route { access, handler, across_regions, ..operations.swap_remove(at) })
    });
    joined.collect()
}

impl AcrossRegions {
    /// Returns the kind of a route, or `None` if the route is not available across regions.
    fn of(method: &Method, path: &str) -> Option<Self> {
        Some(match (method.as_str(), path.strip_prefix("/api/v1")?) {
            ("GET", "/agents" | "/groups" | "/rollouts") => Self::List,
            ("GET", "/agents/counts") => Self::Counts,
            ("GET", "/summary") => Self::Summary,
            ("GET", "/events") => Self::Events,
            ("GET", "/agents/{uid}") => Self::Agent,
            (
                "GET",
                "/agents/suggestions"
                | "/agents/{uid}/components"
                | "/agents/{uid}/effective-config"
                | "/agents/{uid}/health"
                | "/groups/{name}"
                | "/rollouts/{id}",
            ) => Self::Object,
            (
                "POST",
                "/rollouts/{id}/advance"
                | "/rollouts/{id}/cancel"
                | "/rollouts/{id}/pause"
                | "/rollouts/{id}/resume"
                | "/rollouts/{id}/rollback",
            ) => Self::RolloutCommand,
            _ => return None,
        })
    }
}

/// Collects the operation descriptions of all modules.
fn operations() -> Vec<Operation> {
    [configurations::operations(), vec![apply::operation()], groups::operations(), rollouts::operations()]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns all routes of the admin listener.
fn table() -> Vec<Entry> {
    let read = |path, handler| entry(Method::GET, path, VIEWER, handler);
    let mut routes = vec![
        read("/api/v1/configurations", get(configurations::list)),
        read("/api/v1/configurations/{name}", get(configurations::show)),
        read("/api/v1/configurations/{name}/versions/{version}", get(configurations::version)),
        read("/api/v1/groups", get(groups::list)),
        read("/api/v1/groups/{name}", get(groups::show)),
    ];
    routes.extend(change_routes());
    routes.extend(management_routes());
    routes.extend(rollout_routes());
    routes.push(read("/api/v1/groups/{name}/preview", get(groups::preview)));
    routes
}

/// Returns the routes that change configurations, dispatches and groups.
fn change_routes() -> Vec<Entry> {
    let write = |method, path, handler| entry(method, path, OPERATOR, handler);
    vec![
        write(Method::PUT, "/api/v1/configurations/{name}", put(configurations::create)),
        write(Method::POST, "/api/v1/configurations/{name}/versions", post(configurations::create)),
        write(Method::POST, apply::PATH, post(apply::apply)),
        write(Method::PUT, "/api/v1/groups/{name}", put(groups::put)),
        write(Method::DELETE, "/api/v1/groups/{name}", delete(groups::delete)),
        write(Method::POST, "/api/v1/groups/{name}/quarantine/lift", post(groups::lift)),
        write(Method::POST, "/api/v1/groups/{name}/revert", post(groups::revert)),
    ]
}

/// Returns the routes that manage agents, and delete or compare configurations.
fn management_routes() -> Vec<Entry> {
    let read = |path, handler| entry(Method::GET, path, VIEWER, handler);
    let write = |method, path, handler| entry(method, path, OPERATOR, handler);
    vec![
        write(Method::DELETE, "/api/v1/configurations/{name}", delete(configurations::delete)),
        read("/api/v1/configurations/{name}/diff", get(configurations::diff)),
    ]
}

/// Returns the routes for rollouts and configuration checks.
fn rollout_routes() -> Vec<Entry> {
    let read = |path, handler| entry(Method::GET, path, VIEWER, handler);
    let write = |path, handler| entry(Method::POST, path, OPERATOR, handler);
    vec![
        read("/api/v1/rollouts", get(rollouts::list)),
        read("/api/v1/rollouts/{id}", get(rollouts::show)),
        write("/api/v1/rollouts", post(rollouts::start)),
        write("/api/v1/rollouts/{id}/advance", post(rollouts::advance)),
        write("/api/v1/rollouts/{id}/cancel", post(rollouts::cancel)),
        write("/api/v1/rollouts/{id}/pause", post(rollouts::pause)),
        write("/api/v1/rollouts/{id}/resume", post(rollouts::resume)),
        write("/api/v1/rollouts/{id}/rollback", post(rollouts::rollback)),
        entry(Method::POST, "/api/v1/configurations/check", VIEWER, post(configurations::check_draft)),
    ]
}
