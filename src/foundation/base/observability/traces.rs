//! The spans that a node exports.
//!
//! Spans have a `tracing` subscriber of their own, so the log level does not affect them, and no log line or span of a
//! library is exported. A span is never entered: it lasts until it is dropped, and its parent is an argument.

use std::sync::OnceLock;

use ampora_ids::TraceContext;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, Tracer};
use tracing::{Dispatch, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::SubscriberExt;

/// The subscriber for spans. It is empty while traces are off.
static SUBSCRIBER: OnceLock<Dispatch> = OnceLock::new();

/// Sends all later spans of this process to `tracer`. Only the first call has an effect.
pub fn switch_on(tracer: impl Tracer<Span: Send + Sync> + Send + Sync + 'static) {
    SUBSCRIBER.get_or_init(|| {
        // Without this filter, every log statement that is switched off would ask the subscribers each time.
        let spans = filter_fn(|metadata| metadata.is_span() && metadata.target().starts_with("ampora"))
            .with_max_level_hint(LevelFilter::INFO);
        let layer = tracing_opentelemetry::layer()
            .with_tracer(tracer)
            .with_location(false)
            .with_target(false)
            .with_threads(false)
            .with_tracked_inactivity(false);
        Dispatch::new(tracing_subscriber::registry().with(spans).with(layer))
    });
}

/// Returns `true` if this process exports spans.
pub fn is_on() -> bool {
    SUBSCRIBER.get().is_some()
}

/// Starts the span of a request, in the trace that a valid `traceparent` header names, or else in a new trace.
///
/// `create` calls `info_span!`, and runs only if traces are on.
pub fn request_span(traceparent: Option<&str>, create: impl FnOnce() -> Span) -> Span {
    start(|| traceparent.and_then(parse_traceparent), create)
}

/// Starts a child of `parent`. `create` calls `info_span!`, and runs only if traces are on and there is a parent.
pub fn child_span(parent: Option<TraceContext>, create: impl FnOnce() -> Span) -> Span {
    let Some(TraceContext { trace_id, span_id }) = parent else {
        return Span::none();
    };
    start(|| Some(remote(TraceId::from_bytes(trace_id), SpanId::from_bytes(span_id), true)), create)
}

/// Returns the context for children of a span; `None` if the span is not exported.
pub fn context_of(span: &Span) -> Option<TraceContext> {
    if span.is_none() {
        return None;
    }
    let context = span.context();
    let ids = context.span().span_context().clone();
    ids.is_sampled().then(|| TraceContext { trace_id: ids.trace_id().to_bytes(), span_id: ids.span_id().to_bytes() })
}

/// Gives a span the status *error*. The status has no text, because an error message may quote a request.
pub fn mark_failed(span: &Span) {
    span.set_status(opentelemetry::trace::Status::error(""));
}

fn start(parent: impl FnOnce() -> Option<SpanContext>, create: impl FnOnce() -> Span) -> Span {
    let Some(subscriber) = SUBSCRIBER.get() else {
        return Span::none();
    };
    let span = tracing::dispatcher::with_default(subscriber, create);
    match parent().map(|parent| span.set_parent(Context::new().with_remote_span_context(parent))) {
        None | Some(Ok(())) => span,
        Some(Err(_)) => Span::none(),
    }
}

fn remote(trace_id: TraceId, span_id: SpanId, is_sampled: bool) -> SpanContext {
    SpanContext::new(trace_id, span_id, TraceFlags::default().with_sampled(is_sampled), true, TraceState::NONE)
}

/// Parses the `traceparent` header of W3C Trace Context. Versions after `00` may have further fields.
fn parse_traceparent(header: &str) -> Option<SpanContext> {
    let is_hex = |field: &str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let mut fields = header.split('-');
    let mut next = |digits: usize| fields.next().filter(|field| field.len() == digits && is_hex(field));
    let version = next(2)?;
    let trace_id = next(32)?;
    let span_id = next(16)?;
    let flags = next(2)?;
    if version == "ff" || version == "00" && fields.next().is_some() {
        return None;
    }
    let is_sampled = TraceFlags::new(u8::from_str_radix(flags, 16).ok()?).is_sampled();
    Some(remote(TraceId::from_hex(trace_id).ok()?, SpanId::from_hex(span_id).ok()?, is_sampled))
        .filter(SpanContext::is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
    const SPAN: &str = "a1a2a3a4a5a6a7a8";

    #[test]
    fn traceparent_names_the_parent_and_whether_it_is_sampled() {
        for (header, is_sampled) in [
            (format!("00-{TRACE}-{SPAN}-01"), true),
            (format!("00-{TRACE}-{SPAN}-02"), false),
            (format!("01-{TRACE}-{SPAN}-03-later"), true),
        ] {
            let parent = parse_traceparent(&header).unwrap();
            assert_eq!([parent.trace_id().to_string(), parent.span_id().to_string()], [TRACE, SPAN]);
            assert_eq!(parent.is_sampled(), is_sampled, "{header}");
        }
    }

    #[test]
    fn a_malformed_traceparent_is_ignored() {
        for header in [
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-01-later"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{SPAN}-{SPAN}-01"),
            format!("00-{TRACE}-{SPAN}-+1"),
            format!("00-{TRACE}-0000000000000000-01"),
        ] {
            assert_eq!(parse_traceparent(&header), None, "{header}");
        }
    }

    #[test]
    fn no_span_is_created_while_traces_are_off() {
        let parent = TraceContext { trace_id: [1; 16], span_id: [2; 8] };
        assert_eq!(context_of(&child_span(Some(parent), || panic!("created"))), None);
        assert_eq!(context_of(&request_span(None, || panic!("created"))), None);
    }
}
