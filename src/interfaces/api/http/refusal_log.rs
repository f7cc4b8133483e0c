//! Counts requests that the admin listener rejects, by reason, and logs them at a limited rate.

use ampora_base::observability::log_limiter::IN_A_FLOOD;
use ampora_base::observability::names;
use http::StatusCode;

use crate::http::extract::ClientAddr;

/// The `reason` label for each status.
const REASONS: [(StatusCode, &str); 5] = [
    (StatusCode::UNAUTHORIZED, "token"),
    (StatusCode::FORBIDDEN, "role"),
    (StatusCode::MISDIRECTED_REQUEST, "host"),
    (StatusCode::TOO_MANY_REQUESTS, "attempts"),
    (StatusCode::SERVICE_UNAVAILABLE, "overload"),
];

/// Registers the counters, so that they are exported as 0 before the first rejection.
pub(crate) fn register_counters() {
    for (_, reason) in REASONS {
        metrics::counter!(names::ADMIN_REFUSED, "reason" => reason).absolute(0);
    }
}

/// Counts and logs a response if it is a rejection. A 503 is never logged, and is counted only for paths under `/api/`.
pub(crate) fn record(status: StatusCode, path: &str, client: Option<ClientAddr>) {
    let is_api = path.starts_with("/api/");
    let is_overload = status == StatusCode::SERVICE_UNAVAILABLE;
    if is_overload && !is_api {
        return;
    }
    let Some((_, reason)) = REASONS.iter().find(|(known, _)| *known == status) else {
        return;
    };
    metrics::counter!(names::ADMIN_REFUSED, "reason" => *reason).increment(1);
    if is_overload {
        return;
    }
    tracing::warn!(
        reason,
        http.path = path,
        client.address = client.map(|client| client.0.to_string()),
        suppressed = IN_A_FLOOD,
        "a request at the admin listener was refused"
    );
}
