//! Tests of requests that the middleware rejects, and of stalled requests, which must not block others.

use std::convert::Infallible;

use ampora_base::observability::log_limiter::LogLimiter;
use ampora_time::BootTime;
use bytes::Bytes;
use http::Method;

use crate::http::settings::{Limits, Settings};
use crate::testing::TestApp;

#[tokio::test]
async fn dns_rebinding_is_rejected() {
    let app = TestApp::new();
    for path in ["/api/v1/cluster", "/health/live", "/metrics", "/api/docs"] {
        let call_api = |host: &str| {
            let request = app.request(Method::GET, path).role("viewer");
            request.header("host", host).send()
        };
        call_api("evil.example:4321").await.problem(421, "host_not_allowed");
        assert_eq!(call_api("localhost:4321").await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn requiring_a_token_for_metrics_leaves_probes_public() {
    let app = TestApp::with(Settings { metrics_need_token: true, ..Settings::default() });
    let call_api = |path: &'static str| app.request(Method::GET, path);
    call_api("/metrics").send().await.problem(401, "unauthenticated");
    assert_eq!(call_api("/metrics").role("viewer").send().await.status, 200);
    assert_eq!(call_api("/health/live").send().await.status, 200);
}

#[tokio::test]
async fn stalled_bodies_do_not_block_other_requests() {
    let app =
        TestApp::with(Settings { limits: Limits { concurrent_calls: 1, ..Limits::default() }, ..Settings::default() });
    let endless_body = axum::body::Body::from_stream(futures_util::stream::pending::<Result<Bytes, Infallible>>());
    let stalled = app.write(Method::POST, "/configurations/edge/versions").raw("text/yaml", endless_body).send();
    let mut stalled = std::pin::pin!(stalled);
    assert!(futures_util::poll!(&mut stalled).is_pending());
    assert_eq!(app.get("/cluster").await.status, 200);
}

#[tokio::test]
async fn the_stalled_bodies_of_one_token_do_not_block_the_bodies_of_another() {
    let app = TestApp::new();
    let upload = |role| {
        let endless_body = axum::body::Body::from_stream(futures_util::stream::pending::<Result<Bytes, Infallible>>());
        let request = app.request(Method::POST, "/api/v1/configurations/edge/versions").role(role);
        Box::pin(request.raw("text/yaml", endless_body).send())
    };
    let mut stalled = Vec::from_iter((0..31).map(|_| upload("operator")).chain([upload("admin")]));
    for request in &mut stalled {
        assert!(futures_util::poll!(request).is_pending());
    }
    upload("operator").await.problem(503, "overloaded");
}

#[tokio::test]
async fn refusals_are_counted_by_reason_and_logged_at_a_limited_rate() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
    let subscriber = subscriber.map_event_format(|format| LogLimiter::new(format, || BootTime::ZERO)).finish();
    // With only one subscriber, `tracing` disables a call site that another test's thread reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _logging = tracing::subscriber::set_default(subscriber);
    let app = TestApp::new();
    let request = || app.request(Method::GET, "/api/v1/tokens");
    request().send().await;
    request().role("viewer").send().await;
    request().header("host", "evil.example").send().await;
    request().role("admin").send().await.ok(200);
    let metrics = recorder.handle().render();
    for reason in ["token", "role", "host"] {
        let line = format!("ampora_admin_refused_total{{reason=\"{reason}\"}} 1\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
    // Add 19 refusals to the three above, for a total of 22.
    for _ in 0..19 {
        request().role("viewer").send().await;
    }
    let text = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(text.matches("was refused").count(), 20, "20 of 22 refusals are logged: {text}");
}
