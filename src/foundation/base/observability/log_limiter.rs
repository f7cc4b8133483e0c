//! Limits the rate of log lines, separately for each place in the source. Metrics still count every event.
//!
//! An event opts in with the field `suppressed` and one of the limits below, as in
//! `warn!(suppressed = FOR_AN_HOUR, "…")`. In a line that passes, the field holds the number of lines that were
//! suppressed since the last one.

use std::collections::HashMap;
use std::fmt::{self, Debug};

use ampora_time::BootTime;
use ampora_time::rate::TokenBucket;
use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::field::{Field, Value, Visit, display};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The limit for lines that a client can cause: 20 at once, and then 20 in ten seconds.
pub const IN_A_FLOOD: u128 = limit(20, 10_000);
/// The limit for a loop that waits for something: one line in ten seconds.
pub const FOR_TEN_SECONDS: u128 = limit(1, 10_000);
/// The limit for a lasting condition: one line in an hour.
pub const FOR_AN_HOUR: u128 = limit(1, 3_600_000);

const FIELD: &str = "suppressed";

/// Packs a limit into one number, because a field of `tracing` cannot hold a struct.
const fn limit(lines: u64, period_ms: u64) -> u128 {
    ((lines as u128) << 64) | period_ms as u128
}

fn bucket_of(limit: u128) -> TokenBucket {
    let low_half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    TokenBucket::new(low_half(limit >> 64), low_half(limit))
}

/// Wraps a format of log lines, and writes nothing for an event beyond its limit.
#[derive(Debug)]
pub struct LogLimiter<F> {
    format: F,
    now: fn() -> BootTime,
    /// The bucket of each call site, and its number of suppressed lines. The source code bounds the size.
    sites: Mutex<HashMap<Identifier, (TokenBucket, u64)>>,
}

impl<F> LogLimiter<F> {
    /// Limits the lines of `format` by the clock `now`.
    pub fn new(format: F, now: fn() -> BootTime) -> Self {
        Self { format, now, sites: Mutex::default() }
    }

    /// Returns the number of lines that were suppressed before this one, or `None` if this one is suppressed too.
    fn admit(&self, site: Identifier, limit: u128) -> Option<u64> {
        let mut sites = self.sites.lock();
        let (bucket, suppressed) = sites.entry(site).or_insert_with(|| (bucket_of(limit), 0));
        if bucket.take(1, (self.now)()) {
            return Some(std::mem::take(suppressed));
        }
        *suppressed += 1;
        None
    }
}

impl<S, N, F> FormatEvent<S, N> for LogLimiter<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let mut finder = LimitFinder(None);
        event.record(&mut finder);
        let Some((field, limit)) = finder.0 else {
            return self.format.format_event(context, writer, event);
        };
        let Some(suppressed) = self.admit(metadata.callsite(), limit) else {
            return Ok(());
        };
        // An event cannot be changed, so format a copy that has the count in place of the limit.
        let mut copy = FieldValues(metadata.fields().iter().map(|_| None).collect());
        event.record(&mut copy);
        copy.set(&field, suppressed);
        let values: Vec<_> = copy.0.iter().map(Option::as_deref).collect();
        self.format.format_event(context, writer, &Event::new(metadata, &metadata.fields().value_set_all(&values)))
    }
}

/// Finds the limit of an event without formatting any field.
struct LimitFinder(Option<(Field, u128)>);

impl Visit for LimitFinder {
    fn record_u128(&mut self, field: &Field, limit: u128) {
        if field.name() == FIELD {
            self.0 = Some((field.clone(), limit));
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}

/// The values of an event, in the order of its fields. They keep the types that JSON distinguishes.
struct FieldValues(Vec<Option<Box<dyn Value>>>);

impl FieldValues {
    fn set(&mut self, field: &Field, value: impl Value + 'static) {
        self.0[field.index()] = Some(Box::new(value));
    }
}

impl Visit for FieldValues {
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field, value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.set(field, display(format!("{value:?}")));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use serde_json::{Value, json};

    use super::*;

    static NOW_MS: AtomicU64 = AtomicU64::new(0);

    #[test]
    fn each_call_site_has_its_own_limit_and_count() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let builder = tracing_subscriber::fmt().json().without_time().with_writer(log.reopen().unwrap());
        let now = || BootTime::from_ms(NOW_MS.load(Ordering::Relaxed));
        let subscriber = builder.map_event_format(|format| LogLimiter::new(format, now)).finish();
        tracing::subscriber::with_default(subscriber, || {
            for (number, ms) in [0; 22].into_iter().chain([499, 500, 1_000]).enumerate() {
                NOW_MS.store(ms, Ordering::Relaxed);
                tracing::warn!(number, absent = None::<u64>, text = "a", suppressed = IN_A_FLOOD, "flood");
            }
            for _ in 0..2 {
                tracing::warn!(suppressed = FOR_AN_HOUR, "another cause");
            }
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["fields"].take());
        let flood = |(number, count)| json!({"message": "flood", "number": number, "text": "a", "suppressed": count});
        let expected = (0..20).map(|number| (number, 0)).chain([(23, 3), (24, 0)]).map(flood);
        let expected = expected.chain([json!({"message": "another cause", "suppressed": 0})]);
        assert_eq!(Vec::from_iter(lines), Vec::from_iter(expected));
    }
}
