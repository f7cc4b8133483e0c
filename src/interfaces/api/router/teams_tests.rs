//! Plants a mark in everything that does not belong to one team, and calls every route as that team.

mod fixture;
mod rules;

use std::task::Poll;

use axum::body::{Body, BodyDataStream};
use futures_util::StreamExt;
use http::{Method, Request};
use serde_json::{Value, json};
use tower::ServiceExt;

use self::fixture::{MARK, OURS, Objects, THEIRS, TwoTeams};
use super::routes;
use crate::http::auth::Access;
use crate::http::extract::ClientAddr;
use crate::http::route::Route;
use crate::testing::{TestApp, TestResponse};

/// Queries that make a route show more, or take another way to its data.
const QUERIES: [(&str, &str); 14] = [
    ("/agents", "fields=row&sort=name"),
    ("/agents", "selector=env%3Dprod"),
    ("/agents/counts", "by=group,name,site,configuration"),
    ("/agents/suggestions", "text=site%3D"),
    ("/agents/suggestions", "text=z"),
    ("/agents/{uid}/effective-config", "raw=true"),
    ("/configurations/{name}/diff", "from=1&to=2"),
    ("/flow", "since=24h"),
    ("/flow", "filter=group%3Dedge&since=24h"),
    ("/flow", "filter=group%3Dzq7&since=24h"),
    ("/incidents", "state=all"),
    ("/rollouts", "state=open"),
    ("/timeline", "agent=00000000-0000-0000-0000-000000000001"),
    ("/timeline", "kind=change,rollout,incident,agent,cluster,access"),
];

/// The routes that take a caller. Reads come first and deletions last, so that each call finds its object.
fn guarded_routes() -> Vec<Route> {
    let mut guarded: Vec<_> = routes().into_iter().filter(|route| route.access != Access::Open).collect();
    guarded.sort_by_key(|route| (route.endpoint.method != Method::GET, route.endpoint.method == Method::DELETE));
    guarded
}

/// Returns the paths by which a route is called for these objects.
fn targets(route: &Route, objects: &Objects) -> Vec<String> {
    let path = objects.fill(route.endpoint.path);
    let queries = QUERIES.iter().filter(|(end, _)| route.endpoint.path.strip_prefix("/api/v1") == Some(end));
    let queries = queries.filter(|_| route.endpoint.method == Method::GET);
    let plain = (!path.ends_with("/diff")).then(|| path.clone());
    plain.into_iter().chain(queries.map(|(_, query)| format!("{path}?{query}"))).collect()
}

/// Calls a route with the example of its body.
async fn call(app: &TestApp, token: &str, route: &Route, target: &str) -> TestResponse {
    let request = app.request(route.endpoint.method.clone(), target).role(token);
    match route.examples.get("application/json") {
        Some(example) => request.json(example).send().await,
        None => request.send().await,
    }
}

#[tokio::test]
async fn no_route_shows_or_changes_anything_outside_the_team() {
    let it = TwoTeams::new().await;
    it.app.record_incidents();
    let (before, mut marked_for_others) = (it.rows_of_others(), 0);
    for route in guarded_routes() {
        let method = &route.endpoint.method;
        for target in targets(&route, &it.ours) {
            let response = call(&it.app, OURS, &route, &target).await;
            let text = String::from_utf8_lossy(&response.body);
            assert!(!it.is_marked(&text), "{method} {target}: {text}");
            if !route.is_open_to_teams {
                response.problem(403, "forbidden");
            } else if method == Method::GET && route.endpoint.path.starts_with("/api/v1/samples/{id}/") {
                // This node has neither records nor a collector. `tests/system/interop/samples` reads them as another
                // team.
                assert!(["sample_lost", "replay_unavailable"].iter().any(|code| text.contains(code)), "{text}");
            } else if method == Method::GET {
                assert_eq!(response.status, 200, "{target}: {text}");
                let whole = call(&it.app, "admin", &route, &target).await;
                marked_for_others += usize::from(it.is_marked(&String::from_utf8_lossy(&whole.body)));
            }
        }
    }
    assert!(marked_for_others >= 20, "the mark reaches only {marked_for_others} answers to an administrator");
    assert_eq!(it.rows_of_others(), before);
}

#[tokio::test]
async fn a_dry_run_that_selects_all_agents_shows_nothing_outside_the_team() {
    let teams = TwoTeams::new().await;
    let body = json!({"selector": "*", "priority": 100});
    let dry_run = teams.app.dry_run_of_group(OURS, OURS, &body).await.ok(200).to_string();
    assert!(!teams.is_marked(&dry_run), "{dry_run}");
}

#[tokio::test]
async fn the_objects_of_another_team_answer_like_missing_ones() {
    let it = TwoTeams::new().await;
    let (before, missing) = (it.rows_of_others(), Objects::missing());
    let has_object = |route: &Route| route.endpoint.path.contains('{') && !route.endpoint.path.contains("{kind}");
    for route in guarded_routes().into_iter().filter(has_object) {
        let method = &route.endpoint.method;
        for (foreign, absent) in targets(&route, &it.theirs).into_iter().zip(targets(&route, &missing)) {
            let response = call(&it.app, OURS, &route, &foreign).await;
            // Groups, configurations and notifications share their names with all teams.
            if response.status == 409 && response.json()["code"] == "name_taken" {
                let creates = method == Method::PUT || foreign.ends_with("/versions");
                assert!(creates, "{method} {foreign}");
                continue;
            }
            let expected = call(&it.app, OURS, &route, &absent).await;
            let code = |response: &TestResponse| {
                serde_json::from_slice(&response.body).map(|it: Value| it["code"].clone()).ok()
            };
            assert_eq!((response.status, code(&response)), (expected.status, code(&expected)), "{method} {foreign}");
        }
    }
    assert_eq!(it.rows_of_others(), before);
}

#[tokio::test]
async fn no_route_takes_a_team_to_another_region() {
    let it = TwoTeams::new().await;
    for route in guarded_routes() {
        let target = format!("{}?region=*", it.ours.fill(route.endpoint.path));
        call(&it.app, OURS, &route, &target).await.problem(403, "forbidden");
    }
}

async fn open_stream(app: &TestApp, token: &str, query: &str) -> BodyDataStream {
    let request = Request::get(format!("/api/v1/events?{query}")).extension(ClientAddr::LOCAL);
    let request = request.header("authorization", format!("Bearer amp_{token}")).body(Body::empty()).unwrap();
    app.router.clone().oneshot(request).await.unwrap().into_body().into_data_stream()
}

/// Returns the text that a stream has ready. Polls repeatedly, because the stream yields between chunks.
async fn drain(stream: &mut BodyDataStream) -> String {
    let mut text = String::new();
    for _ in 0..200 {
        if let Poll::Ready(Some(chunk)) = std::future::poll_fn(|cx| Poll::Ready(stream.poll_next_unpin(cx))).await {
            text.push_str(str::from_utf8(&chunk.unwrap()).unwrap());
        }
        tokio::task::yield_now().await;
    }
    text
}

#[tokio::test]
async fn a_stream_has_only_the_events_of_its_team() {
    let app = TwoTeams::without_objects().await;
    // The first dispatch is that of the other team.
    let (mut ours, mut all) =
        (open_stream(&app, OURS, "dispatch=1").await, open_stream(&app, "admin", "dispatch=1").await);
    let it = TwoTeams::with_objects(app).await;
    it.app.api.publish().await.unwrap();
    let (text, whole) = (drain(&mut ours).await, drain(&mut all).await);
    assert!(!it.is_marked(&text), "{text}");
    assert!(whole.contains(MARK) && whole.contains("delivery.changed"), "{whole}");
    for kind in ["agent.", "configuration.", "group.", "rollout.", "change_request.", "dispatch.", "summary."] {
        assert!(text.contains(&format!("event: {kind}")), "{kind} is missing: {text}");
    }
    let path = format!("/api/v1/agents/{}/labels", it.ours.uid);
    it.app.request(Method::PUT, &path).role("admin").json(&json!({"ampora.team": THEIRS})).send().await.ok(200);
    it.app.api.publish().await.unwrap();
    let text = drain(&mut ours).await;
    assert!(text.contains("event: agent.forgotten") && !it.is_marked(&text), "{text}");
}
