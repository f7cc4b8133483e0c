//! The span of an authenticated request. It names the route, but no path, query, header or body.

use ampora_base::observability::traces;
use axum::extract::Request;
use http::StatusCode;
use tracing::{Span, field, info_span};

use crate::http::extract::RequestId;
use crate::http::request_layer::matched_path;

/// Starts the span of a call of the REST API, and adds its context to the request. Probes and metrics get no span.
pub(crate) fn start(request: &mut Request) -> Span {
    let Some(route) = matched_path(request).filter(|route| traces::is_on() && route.starts_with("/api/")) else {
        return Span::none();
    };
    let method = request.method().as_str();
    let traceparent = request.headers().get("traceparent").and_then(|value| value.to_str().ok());
    let span = traces::request_span(traceparent, || {
        info_span!(
            "request",
            otel.name = format!("{method} {route}"),
            otel.kind = "server",
            http.request.method = method,
            http.route = route,
            http.response.status_code = field::Empty,
            request.id = request.extensions().get::<RequestId>().map(|id| &*id.0),
        )
    });
    if let Some(context) = traces::context_of(&span) {
        request.extensions_mut().insert(context);
    }
    span
}

/// Records the status of the response.
pub(crate) fn record_status(span: &Span, status: StatusCode) {
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        traces::mark_failed(span);
    }
}
