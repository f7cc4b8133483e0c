//! The records of a small shop, as requests of OTLP JSON.

use serde_json::{Value, json};

pub(super) const CARD: &str = "4111 1111 1111 1111";

/// Every record has this time, so that no collector fills one in.
const TIME: &str = "1790000000000000000";

fn attributes(pairs: &[(&str, &str)]) -> Value {
    pairs.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect()
}

fn resource(service: &str) -> Value {
    json!({"attributes": attributes(&[("service.name", service)])})
}

fn route(number: u32) -> &'static str {
    ["/pay", "/cart", "/search", "/healthz"][number as usize % 4]
}

fn trace_id(number: u32) -> String {
    format!("{:032x}", u128::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

/// Returns 100 log records: 40 of `search`, of which 30 are large debug records, and 60 of `checkout`, which have trace
/// IDs. Every tenth is an error, and six have a card number.
pub(super) fn logs(first: u32) -> Value {
    let record = |service: &str, number: u32| {
        let (level, body) = match (service, number % 10) {
            (_, 0) => (17, "upstream timed out".to_owned()),
            ("search", _) if number % 20 != 1 && number % 20 != 2 && number % 20 != 3 => {
                (5, format!("cache lookup finished: {number} {}", "step ".repeat(60)))
            }
            ("checkout", 1) => (9, json!({"card": CARD}).to_string()),
            _ => (9, json!({"order": number}).to_string()),
        };
        json!({
            "timeUnixNano": TIME, "severityNumber": level, "body": {"stringValue": body},
            "traceId": if service == "checkout" { trace_id(number) } else { String::new() },
            "attributes": attributes(&[("http.route", route(number)), ("user.id", &number.to_string())]),
        })
    };
    let of = |(service, count): (&str, u32)| {
        let records: Vec<_> = (first..first + count).map(|number| record(service, number)).collect();
        json!({"resource": resource(service), "scopeLogs": [{"logRecords": records}]})
    };
    json!({"resourceLogs": ([("search", 40), ("checkout", 60)].map(of))})
}

/// Returns 20 spans, of which every tenth has failed.
pub(super) fn spans(first: u32) -> Value {
    let span = |number: u32| {
        json!({
            "traceId": trace_id(number), "spanId": format!("{:016x}", number + 1), "name": format!("GET {}", route(number)),
            "startTimeUnixNano": TIME, "endTimeUnixNano": TIME, "status": {"code": if number.is_multiple_of(10) { 2 } else { 0 }},
            "attributes": attributes(&[("http.route", route(number)), ("user.id", &number.to_string())]),
        })
    };
    let spans: Vec<_> = (first..first + 20).map(span).collect();
    json!({"resourceSpans": [{"resource": resource("checkout"), "scopeSpans": [{"spans": spans}]}]})
}

/// Returns 8 points of a sum and 8 of a gauge.
pub(super) fn metrics(first: u32) -> Value {
    let point = |number: u32| {
        let attributes = attributes(&[("http.route", route(number)), ("user.id", &number.to_string())]);
        json!({"timeUnixNano": TIME, "asDouble": f64::from(number) + 0.5, "attributes": attributes})
    };
    let points: Vec<_> = (first..first + 8).map(point).collect();
    let metrics = json!([
        {"name": "requests", "sum": {"aggregationTemporality": 1, "isMonotonic": true, "dataPoints": points}},
        {"name": "queue.length", "gauge": {"dataPoints": points}},
    ]);
    json!({"resourceMetrics": [{"resource": resource("checkout"), "scopeMetrics": [{"metrics": metrics}]}]})
}
