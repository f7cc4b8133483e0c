//! Reloads the TLS certificates of a listener when their files change.
//!
//! A valid change applies to new connections. An invalid one is logged, and the previous
//! certificates stay in use.

use std::sync::Arc;
use std::time::Duration;

use ampora_time::timestamp::rfc3339;
use ampora_time::{Clock, WallTime};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::signal::unix::{SignalKind, signal};

use super::pem::{TlsError, TlsFiles};
use super::validity::{DateProblem, Validity};
use crate::clock::SystemClock;
use crate::config::TlsSection;
use crate::observability::names;
use crate::tasks::{TaskName, Tasks};

/// The interval between checks of the files. Each check reads them completely, because Kubernetes
/// swaps a symlink, which need not change their modification time or size.
const RELOAD_PERIOD: Duration = Duration::from_secs(2);

/// The interval at which a warning about certificate validity is repeated: one day.
const WARNING_INTERVAL_MS: u64 = 86_400_000;

/// The TLS certificates of a listener.
#[derive(Debug)]
pub struct Certificates {
    listener: &'static str,
    files: TlsFiles,
    current: ArcSwap<ServerConfig>,
    reload_state: Mutex<ReloadState>,
    /// Has its own lock, so that health checks never wait for a disk: `reload_state` is locked while files are read.
    validity_state: Mutex<ValidityState>,
}

/// The results of previous checks of the files.
#[derive(Debug)]
struct ReloadState {
    /// The fingerprint of the contents in use.
    active_fingerprint: [u8; 32],
    /// The fingerprint at the last check. New contents are loaded only when two consecutive checks agree,
    /// because the certificate and the key may not be replaced at the same moment.
    last_fingerprint: [u8; 32],
    /// The fingerprint of invalid contents, so that the error is logged once.
    refused_fingerprint: Option<[u8; 32]>,
    /// The number of consecutive checks that could not read the files.
    failed_reads: u32,
}

/// The validity period of the certificates in use.
#[derive(Debug)]
struct ValidityState {
    validity: Validity,
    /// The last validity warning and its wall time.
    last_warning: Option<(DateProblem, WallTime)>,
}

/// The result of checking the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReloadResult {
    /// The files have not changed.
    Unchanged,
    /// The files may still be changing.
    Unstable,
    /// The new contents are in use.
    Loaded,
    /// The new contents cannot be used.
    Refused,
}

impl Certificates {
    /// Reads the certificates of a listener, or returns `None` if it has no TLS. Blocks.
    ///
    /// With `asks_for_certificate`, clients may present a certificate although `client_ca_file` is not set.
    ///
    /// # Errors
    /// Fails if the files cannot be read or are invalid.
    pub fn load(
        listener: &'static str,
        tls: &TlsSection,
        asks_for_certificate: bool,
    ) -> Result<Option<Arc<Self>>, TlsError> {
        let Some(mut files) = TlsFiles::of(listener, tls) else {
            return Ok(None);
        };
        files.asks_for_certificate = asks_for_certificate;
        let contents = files.read()?;
        let (server_config, validity) = files.server_config(&contents)?;
        let active_fingerprint = contents.fingerprint();
        let this = Self {
            listener,
            files,
            current: ArcSwap::from_pointee(server_config),
            reload_state: Mutex::new(ReloadState {
                active_fingerprint,
                last_fingerprint: active_fingerprint,
                refused_fingerprint: None,
                failed_reads: 0,
            }),
            validity_state: Mutex::new(ValidityState { validity, last_warning: None }),
        };
        this.log_date_problem(SystemClock.wall_time());
        Ok(Some(Arc::new(this)))
    }

    /// Returns the TLS configuration for a new connection.
    pub(super) fn current(&self) -> Arc<ServerConfig> {
        self.current.load_full()
    }

    /// Checks the files periodically and on SIGHUP, until `tasks` is stopped.
    pub fn watch(self: &Arc<Self>, tasks: &Tasks) {
        let validity = self.validity_state.lock().validity;
        self.record_expiry(validity);
        for outcome in ["reloaded", "refused"] {
            metrics::counter!(names::TLS_RELOADS, "listener" => self.listener, "outcome" => outcome).absolute(0);
        }
        let this = self.clone();
        let spawner = tasks.clone();
        tasks.spawn_restarting(TaskName::CertificateReload, move |_stop| this.clone().keep_current(spawner.clone()));
    }

    async fn keep_current(self: Arc<Self>, tasks: Tasks) {
        let stopping = tasks.stopping();
        let mut hangups = signal(SignalKind::hangup()).ok();
        loop {
            let hangup = async {
                match &mut hangups {
                    Some(hangups) => hangups.recv().await,
                    None => std::future::pending().await,
                }
            };
            let force = tokio::select! {
                () = tokio::time::sleep(RELOAD_PERIOD) => false,
                _ = hangup => true,
                () = stopping.cancelled() => return,
            };
            let this = self.clone();
            let reload = tasks.spawn_blocking(move || {
                this.reload(force);
                this.log_date_problem(SystemClock.wall_time());
            });
            // A panic has been logged already, and the next check may succeed.
            drop(reload.await);
        }
    }

    /// Reloads the files if they have changed. Unless `force` is set, new contents must be
    /// the same in two consecutive checks.
    fn reload(&self, force: bool) -> ReloadResult {
        let mut state = self.reload_state.lock();
        let contents = match self.files.read() {
            Ok(contents) => contents,
            Err(error) => {
                // A file may be missing briefly while it is replaced.
                // The error is logged once, at the second consecutive failure. A forced reload logs it immediately.
                let failures = if force { 2 } else { state.failed_reads.saturating_add(1) };
                state.failed_reads = failures;
                return match failures {
                    1 => ReloadResult::Unstable,
                    2 => self.report_refusal(&error),
                    _ => ReloadResult::Unchanged,
                };
            }
        };
        state.failed_reads = 0;
        let fingerprint = contents.fingerprint();
        let is_stable = fingerprint == std::mem::replace(&mut state.last_fingerprint, fingerprint);
        if fingerprint == state.active_fingerprint {
            state.refused_fingerprint = None;
            return ReloadResult::Unchanged;
        }
        if !is_stable && !force {
            return ReloadResult::Unstable;
        }
        if state.refused_fingerprint == Some(fingerprint) && !force {
            return ReloadResult::Unchanged;
        }
        match self.files.server_config(&contents) {
            Ok((server_config, validity)) => {
                self.current.store(Arc::new(server_config));
                state.active_fingerprint = fingerprint;
                state.refused_fingerprint = None;
                *self.validity_state.lock() = ValidityState { validity, last_warning: None };
                self.count_reload("reloaded");
                tracing::info!(listener = self.listener, "new certificates are in use");
                self.record_expiry(validity);
                ReloadResult::Loaded
            }
            Err(error) => {
                state.refused_fingerprint = Some(fingerprint);
                self.report_refusal(&error)
            }
        }
    }

    fn report_refusal(&self, error: &TlsError) -> ReloadResult {
        self.count_reload("refused");
        let mut reason = error.to_string();
        let mut cause = std::error::Error::source(error);
        while let Some(error) = cause {
            reason.push_str(&format!(": {error}"));
            cause = error.source();
        }
        tracing::error!(listener = self.listener, "new certificates are refused, the old ones stay in use: {reason}");
        ReloadResult::Refused
    }

    fn count_reload(&self, outcome: &'static str) {
        metrics::counter!(names::TLS_RELOADS, "listener" => self.listener, "outcome" => outcome).increment(1);
    }

    fn record_expiry(&self, validity: Validity) {
        #[expect(clippy::cast_precision_loss, reason = "a gauge holds seconds since 1970 exactly")]
        let until_s = validity.until_s as f64;
        metrics::gauge!(names::TLS_EXPIRATION, "listener" => self.listener).set(until_s);
    }

    /// Returns the certificates' validity problem at `wall_time`, if any, with a description.
    pub fn date_problem(&self, wall_time: WallTime) -> Option<(DateProblem, String)> {
        let validity = self.validity_state.lock().validity;
        let problem = validity.problem(i64::try_from(wall_time.as_ms() / 1000).unwrap_or(i64::MAX))?;
        let (wording, date_s) = match problem {
            DateProblem::ExpiresSoon => ("expires soon: clients will refuse it after", validity.until_s),
            DateProblem::Expired => ("has expired: it was valid until", validity.until_s),
            DateProblem::NotValidYet => ("is not valid yet: clients refuse it until", validity.from_s),
        };
        let date = rfc3339(WallTime::from_ms(u64::try_from(date_s).unwrap_or(0).saturating_mul(1000)));
        Some((problem, format!("the certificate in {}.tls.cert_file {wording} {date}", self.listener)))
    }

    /// Logs a validity problem when it begins, and then daily. Returns the problem if it was logged.
    fn log_date_problem(&self, wall_time: WallTime) -> Option<DateProblem> {
        let (problem, text) = self.date_problem(wall_time)?;
        let last_warning = &mut self.validity_state.lock().last_warning;
        if last_warning.is_some_and(|(before, at)| before == problem && wall_time.abs_diff(at) < WARNING_INTERVAL_MS) {
            return None;
        }
        *last_warning = Some((problem, wall_time));
        tracing::warn!("{text}");
        Some(problem)
    }
}

#[cfg(test)]
mod tests;
