//! Logging to standard error: text on a terminal, JSON otherwise.
//!
//! Lines pass through a bounded queue, so that a blocked standard error never stalls the node. When
//! the queue is full, lines are dropped and counted.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    time::Duration,
};

use ampora_time::Clock;
use parking_lot::{Condvar, Mutex};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::{
    EnvFilter, Layer, Registry, fmt::MakeWriter, layer::SubscriberExt, reload, util::SubscriberInitExt,
};

use super::log_limiter::LogLimiter;
use crate::clock::SystemClock;
use crate::config::{LogFormat, LogSection};

/// The queue capacity: enough for two seconds when 2 000 new connections are logged per second.
const LINES_QUEUED_MAX: usize = 4096;

/// Longer lines are truncated, which limits the queue to 32 MiB.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// The properties of standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StderrInfo {
    /// Standard error is a terminal.
    pub is_terminal: bool,
    /// Colours may be used on a terminal (`NO_COLOR` is unset).
    pub allows_color: bool,
}

/// An error in starting or reconfiguring logging.
#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// The directives do not parse.
    #[error("`{directives}` is not a valid log level")]
    Level {
        /// The invalid directives.
        directives: String,
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    /// Logging was started before.
    #[error("logging is already initialized")]
    AlreadyInitialized(#[from] tracing_subscriber::util::TryInitError),
    /// The writer thread could not be started.
    #[error("cannot start the log writer")]
    Thread(#[from] io::Error),
    /// The level could not be changed, because the `tracing` subscriber is gone.
    #[error("cannot change the log level")]
    Reload(#[from] reload::Error),
}

/// A handle to change the log level and flush the log.
#[derive(Debug, Clone)]
pub struct Logs {
    filter: reload::Handle<EnvFilter, Registry>,
    queue: LogQueue,
}

impl Logs {
    /// Starts logging to standard error for the whole process.
    ///
    /// # Errors
    /// Fails if the level is invalid, logging has already started, or the writer thread cannot be spawned.
    pub fn start(log: &LogSection, stderr: StderrInfo) -> Result<Self, LogsError> {
        let (subscriber, logs) = build(log, stderr, io::stderr())?;
        subscriber.try_init()?;
        Ok(logs)
    }

    /// Changes the log level.
    ///
    /// # Errors
    /// Fails without any change if the directives do not parse.
    pub fn set_level(&self, directives: &str) -> Result<(), LogsError> {
        self.filter.reload(parse_filter(directives)?)?;
        Ok(())
    }

    /// Returns the number of lines dropped since startup because standard error was blocked.
    pub fn lines_lost(&self) -> u64 {
        self.queue.counts.lost.load(Ordering::Acquire)
    }

    /// Waits up to `wait_max` for all queued lines to be written. Returns whether they were.
    pub fn flush(&self, wait_max: Duration) -> bool {
        let queued = self.queue.counts.queued.load(Ordering::Acquire);
        let mut written = self.queue.counts.written.lock();
        let is_behind = |written: &mut u64| *written < queued;
        !self.queue.counts.progress.wait_while_for(&mut written, is_behind, wait_max).timed_out()
    }
}

/// The default directives, which quiet some libraries.
///
/// These libraries log every step at `info`. openraft also logs every lost heartbeat at `warn`, although Ampora already
/// logs each outage once.
const DEFAULT_DIRECTIVES: &str = "info,openraft=error,sled=warn,hyper=warn,h2=warn,refinery_core=warn";

/// Restricts a bare `debug` or `trace` to Ampora's crates, because libraries log payloads at those
/// levels, including secrets. A directive that names a library still applies.
fn restrict_to_ampora(directive: &str) -> String {
    match directive.trim().parse::<LevelFilter>() {
        Ok(level) if level > LevelFilter::INFO => format!("info,ampora={level}"),
        Ok(_) | Err(_) => directive.to_owned(),
    }
}

/// Names that an operator can write after `ampora::`, each with a `tracing` target that cannot be derived from it.
const TARGET_ALIASES: &[(&str, &str)] = &[
    ("agents", "ampora_duties"),
    ("agents::duties", "ampora_duties"),
    ("live", "ampora_index"),
    ("raft::consensus", "ampora_raft"),
    ("storage::history", "ampora_storage_history"),
    ("storage::postgres", "ampora_storage_history::postgres"),
    ("telemetry", "ampora_agents::flow"),
    ("telemetry", "ampora_base::observability"),
];

/// Lets `ampora::api` select the crate `ampora_api`, and `ampora::net` the module `ampora_base::net`, so that an
/// operator need not know in which crate a part of the node lives.
fn with_crate_names(directive: String) -> String {
    let Some(rest) = directive.trim().strip_prefix("ampora::").filter(|rest| !rest.contains('[')) else {
        return directive;
    };
    let others =
        TARGET_ALIASES.iter().filter_map(|(part, target)| Some(format!(",{target}{}", rest.strip_prefix(part)?)));
    format!("{directive},ampora_{rest},ampora_base::{rest},ampora_agents::{rest}{}", String::from_iter(others))
}

fn parse_filter(directives: &str) -> Result<EnvFilter, LogsError> {
    let restricted: Vec<String> = directives.split(',').map(restrict_to_ampora).map(with_crate_names).collect();
    EnvFilter::builder()
        .parse(format!("{DEFAULT_DIRECTIVES},{}", restricted.join(",")))
        .map_err(|source| LogsError::Level { directives: directives.to_owned(), source })
}

fn build(
    log: &LogSection,
    stderr: StderrInfo,
    out: impl Write + Send + 'static,
) -> Result<(impl SubscriberInitExt + tracing::Subscriber + Send + Sync, Logs), LogsError> {
    let (filter, handle) = reload::Layer::new(parse_filter(&log.level)?);
    let format = log.format.unwrap_or(if stderr.is_terminal { LogFormat::Text } else { LogFormat::Json });
    let queue = LogQueue::start(out, format)?;
    let layer = tracing_subscriber::fmt::layer().with_writer(queue.clone());
    let now = || SystemClock.boot_time();
    let layer = match format {
        LogFormat::Text => {
            let text = layer.with_ansi(stderr.is_terminal && stderr.allows_color);
            text.map_event_format(|format| LogLimiter::new(format, now)).boxed()
        }
        LogFormat::Json => {
            let json = layer.json().flatten_event(true).with_span_list(false);
            json.map_event_format(|format| LogLimiter::new(format, now)).boxed()
        }
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(layer);
    Ok((subscriber, Logs { filter: handle, queue }))
}

/// The counters of the log queue.
#[derive(Debug, Default)]
struct LogCounters {
    /// Lines queued.
    queued: AtomicU64,
    /// Lines dropped because the queue was full.
    lost: AtomicU64,
    /// Lines that were handed to standard error.
    written: Mutex<u64>,
    /// Signalled when `written` grows.
    progress: Condvar,
}

/// The queue to the writer thread.
#[derive(Debug, Clone)]
struct LogQueue {
    lines: SyncSender<Vec<u8>>,
    counts: Arc<LogCounters>,
}

impl LogQueue {
    /// Starts the writer on a dedicated thread, because a write to standard error may block
    /// indefinitely. The thread ends when the last sender is dropped.
    fn start(out: impl Write + Send + 'static, format: LogFormat) -> Result<Self, io::Error> {
        let (lines, receiver) = sync_channel(LINES_QUEUED_MAX);
        let counts = Arc::new(LogCounters::default());
        let queue = Self { lines, counts: Arc::clone(&counts) };
        let run_writer = move || write_lines(out, &receiver, &counts, format);
        std::thread::Builder::new().name("logs".to_owned()).spawn(run_writer)?;
        Ok(queue)
    }

    fn push(&self, line: Vec<u8>) {
        let counter = match self.lines.try_send(line) {
            Ok(()) => &self.counts.queued,
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => &self.counts.lost,
        };
        counter.fetch_add(1, Ordering::Release);
    }
}

/// Writes queued lines and reports dropped ones. Write errors are ignored, since they cannot be
/// logged.
fn write_lines(mut out: impl Write, receiver: &Receiver<Vec<u8>>, counts: &LogCounters, format: LogFormat) {
    let mut lost_reported = 0;
    while let Ok(line) = receiver.recv() {
        let _ = out.write_all(&line);
        let lost = counts.lost.load(Ordering::Acquire);
        if lost > lost_reported {
            let _ = out.write_all(format_loss_notice(lost - lost_reported, format).as_bytes());
            lost_reported = lost;
        }
        *counts.written.lock() += 1;
        counts.progress.notify_all();
    }
}

fn format_loss_notice(lines: u64, format: LogFormat) -> String {
    let message = "log lines were lost because standard error was stuck";
    match format {
        LogFormat::Text => format!("WARN {lines} {message}\n"),
        LogFormat::Json => {
            format!("{{\"level\":\"WARN\",\"message\":\"{message}\",\"log.lines_lost\":{lines}}}\n")
        }
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { queue: self, bytes: Vec::new() }
    }
}

/// A writer that collects one log line and queues it on drop.
#[derive(Debug)]
struct LineWriter<'a> {
    queue: &'a LogQueue,
    bytes: Vec<u8>,
}

impl Write for LineWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let remaining = LINE_BYTES_MAX.saturating_sub(self.bytes.len());
        self.bytes.extend_from_slice(&bytes[..bytes.len().min(remaining)]);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LineWriter<'_> {
    fn drop(&mut self) {
        let mut line = std::mem::take(&mut self.bytes);
        if line.is_empty() {
            return;
        }
        if line.last() != Some(&b'\n') {
            line.push(b'\n');
        }
        self.queue.push(line);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::SyncSender;

    use super::*;
    use crate::observability::log_limiter::FOR_AN_HOUR;

    const TIMEOUT: Duration = Duration::from_secs(20);

    /// A writer that blocks until it receives a message on `open`.
    struct GatedWriter {
        open: Receiver<()>,
        is_open: bool,
        output: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for GatedWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if !self.is_open {
                self.is_open = self.open.recv().is_ok();
            }
            self.output.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn capture_logs(format: LogFormat, scenario: impl FnOnce(&Logs, &SyncSender<()>)) -> String {
        let (unblock, open) = sync_channel(1);
        let written = Arc::new(Mutex::new(Vec::new()));
        let out = GatedWriter { open, is_open: false, output: Arc::clone(&written) };
        let log = LogSection { format: Some(format), level: "info".to_owned() };
        let stderr = StderrInfo { is_terminal: false, allows_color: false };
        let (subscriber, logs) = build(&log, stderr, out).unwrap();
        tracing::subscriber::with_default(subscriber, || scenario(&logs, &unblock));
        assert!(logs.flush(TIMEOUT));
        String::from_utf8(written.lock().clone()).unwrap()
    }

    #[test]
    fn blocked_standard_error_does_not_stall_and_losses_are_reported() {
        let text = capture_logs(LogFormat::Json, |logs, unblock| {
            for _ in 0..LINES_QUEUED_MAX + 100 {
                tracing::info!("line");
            }
            assert!(!logs.flush(Duration::ZERO));
            let lost = logs.lines_lost();
            // The blocked writer thread may already have taken one line from the queue.
            assert!((99..=100).contains(&lost), "{lost}");
            unblock.send(()).unwrap();
        });
        let notices = text.lines().filter(|line| line.contains("log.lines_lost")).count();
        assert_eq!(notices, 1, "{notices}");
        assert!(text.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()));
    }

    #[test]
    fn the_level_can_be_changed_at_runtime_and_an_invalid_level_is_rejected() {
        let text = capture_logs(LogFormat::Text, |logs, unblock| {
            unblock.send(()).unwrap();
            tracing::debug!("before the change");
            logs.set_level("debug").unwrap();
            tracing::debug!("after the change");
            assert!(matches!(logs.set_level("info,=,"), Err(LogsError::Level { .. })));
            tracing::debug!("after the error");
        });
        assert!(!text.contains("before the change"), "{text}");
        assert!(text.contains("after the change") && text.contains("after the error"), "{text}");
    }

    #[test]
    fn a_directive_for_one_module_leaves_the_others_at_info() {
        let text = capture_logs(LogFormat::Text, |logs, unblock| {
            unblock.send(()).unwrap();
            logs.set_level("hyper=debug").unwrap();
            tracing::info!("still here");
            tracing::warn!(target: "openraft::core", "a heartbeat was lost");
            logs.set_level("error").unwrap();
            tracing::info!("gone");
            logs.set_level("openraft=warn").unwrap();
            tracing::warn!(target: "openraft::core", "requested");
        });
        assert!(text.contains("still here") && text.contains("requested"), "{text}");
        assert!(!text.contains("gone") && !text.contains("lost"), "{text}");
    }

    #[test]
    fn a_directive_selects_a_part_of_the_node_in_any_crate() {
        let text = capture_logs(LogFormat::Text, |logs, unblock| {
            unblock.send(()).unwrap();
            logs.set_level("ampora::api=debug,ampora::net=debug,ampora::live=debug").unwrap();
            tracing::debug!(target: "ampora_api::router", "a crate");
            tracing::debug!(target: "ampora_base::net::serve", "a module");
            tracing::debug!(target: "ampora_index::events", "a former name");
            tracing::debug!(target: "ampora_agents::connections", "another part");
        });
        assert!(
            ["a crate", "a module", "a former name"].iter().all(|line| text.contains(line))
                && !text.contains("another part"),
            "{text}"
        );
    }

    #[test]
    fn libraries_log_nothing_below_info_unless_they_are_named() {
        let text = capture_logs(LogFormat::Text, |logs, unblock| {
            unblock.send(()).unwrap();
            for level in ["trace", "DEBUG", "5", "warn,trace"] {
                logs.set_level(level).unwrap();
                tracing::debug!(target: "tokio_postgres", "a secret");
                tracing::trace!(target: "tungstenite::protocol", "a secret");
                tracing::debug!(target: "ampora_storage::log", "own line");
            }
            logs.set_level("trace,tokio_postgres=debug").unwrap();
            tracing::debug!(target: "tokio_postgres", "requested");
        });
        assert!(!text.contains("a secret"), "{text}");
        assert_eq!(text.matches("own line").count(), 4, "{text}");
        assert!(text.contains("requested"), "{text}");
    }

    #[test]
    fn json_fields_are_flattened() {
        let text = capture_logs(LogFormat::Json, |_, unblock| {
            unblock.send(()).unwrap();
            tracing::info!(agent.id = "a", "agent connected");
        });
        let line: serde_json::Value = serde_json::from_str(text.trim()).unwrap();
        assert_eq!(line["message"], "agent connected");
        assert_eq!(line["agent.id"], "a");
        assert_eq!(line["level"], "INFO");
    }

    #[test]
    fn both_formats_limit_the_events_that_ask_for_it() {
        for (format, count) in [(LogFormat::Text, "suppressed=0"), (LogFormat::Json, "\"suppressed\":0")] {
            let text = capture_logs(format, |_, unblock| {
                unblock.send(()).unwrap();
                (0..2).for_each(|_| tracing::warn!(suppressed = FOR_AN_HOUR, "nearly full"));
            });
            assert!(text.lines().count() == 1 && text.contains(count), "{text}");
        }
    }

    #[test]
    fn a_long_line_is_truncated_and_terminated() {
        let text = capture_logs(LogFormat::Text, |_, unblock| {
            unblock.send(()).unwrap();
            tracing::info!("{}", "x".repeat(10 * LINE_BYTES_MAX));
            tracing::info!("after");
        });
        let first = text.lines().next().map(str::len);
        assert_eq!(first, Some(LINE_BYTES_MAX));
        assert!(text.lines().nth(1).unwrap().ends_with("after"), "{text}");
    }
}
