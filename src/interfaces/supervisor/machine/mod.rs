//! Decides which collector runs with which configuration. It has no clock and performs no I/O.
//!
//! An offered [`RemoteConfig`] is checked while the old collector runs, recorded as the *trial*, and only then started.
//! It becomes the working configuration once it has been healthy for the apply timeout. If it exits or does not become
//! healthy, the working configuration runs again. No input describes the connection to the server, so a trial depends
//! only on the collector. A record that cannot be saved holds nothing up, because the offer may be the very remedy for a
//! full disk.

mod content;
mod record;
#[cfg(test)]
mod tests;

use std::mem;

use ampora_packaging::{CollectorChoice, Fault};
use ampora_proto::wire::RemoteConfigStatus;
use ampora_proto::wire::RemoteConfigStatuses::{self, Applied, Applying, Failed};
use ampora_time::BootTime;

use self::content::has_same_content;
pub(crate) use self::record::{Record, RemoteConfig, choice_of, has_package};
use self::record::{only_package, without_package};

/// The pause before a collector that has failed is started again.
const RETRY_MS: u64 = 5_000;
/// The pause before a record that could not be saved is saved again.
const SAVE_RETRY_MS: u64 = 30_000;
/// How often a trial is resumed after the supervisor has ended during it. The limit exists because the trial itself may
/// be what crashes the host.
const INTERRUPTIONS_MAX: u32 = 3;

/// The settings that decisions depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// How long a collector must be healthy to pass its trial.
    pub(crate) apply_ms: u64,
    /// How long a collector may take to become healthy.
    pub(crate) health_timeout_ms: u64,
    pub(crate) takes_packages: bool,
}

/// The category of a failure, and a text that describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub(crate) Fault, pub(crate) String);

impl Failure {
    pub(crate) fn message(&self) -> String {
        self.0.message(&self.1)
    }
}

/// A configuration that has passed its check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedConfig {
    pub(crate) has_pipelines: bool,
}

/// An event that the state machine handles.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// Time has passed.
    Tick,
    Offer(RemoteConfig),
    /// The server asks for a restart, or has changed something that a collector reads only when it starts.
    Restart,
    /// The complete list of the packages that are now stored on the host.
    Stored(Vec<CollectorChoice>),
    /// The answer to [`Effect::Check`].
    Checked(Result<CheckedConfig, Failure>),
    /// An [`Effect::Save`] has failed.
    SaveFailed,
    /// The collector has reported its health. `failing` lists the types of the failing components, except exporters.
    Health {
        has_started: bool,
        failing: Vec<String>,
    },
    /// The collector has ended, for whatever reason.
    Exited(String),
}

/// How much an [`Effect::Check`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckDepth {
    /// Read the configuration's files, and verify its executable.
    Read,
    /// Also run the collector's `validate` command.
    Validate,
    /// Also require the minimum version of the host's own collector, which is to replace a package.
    ValidateWithMinVersion,
}

/// An action that the state machine asks for. Actions must be carried out in order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    Save(Box<Record>),
    Check {
        remote_config: RemoteConfig,
        depth: CheckDepth,
    },
    Stop,
    /// Start the configuration that was checked last.
    Start,
    Report(RemoteConfigStatus),
}

/// The effect whose result the machine is waiting for.
#[derive(Debug)]
enum Phase {
    Idle,
    CheckingOffer(RemoteConfig),
    CheckingCurrent(RemoteConfig),
    /// The program of `lost` is damaged or gone, and another collector is checked with the same files.
    CheckingStandIn {
        lost: RemoteConfig,
        stand_in: RemoteConfig,
        failure: Failure,
    },
    Stopping,
}

/// A collector that runs the current configuration.
#[derive(Debug)]
struct Run {
    has_started: bool,
    healthy_since: Option<BootTime>,
    /// The time by which the collector must be healthy; `None` once that deadline has been missed.
    due_at: Option<BootTime>,
}

#[derive(Debug)]
pub(crate) struct Machine {
    rules: Rules,
    record: Record,
    /// The record as of the last `Effect::Save`.
    saved: Record,
    /// The time at which a failed save is repeated.
    save_at: Option<BootTime>,
    /// The status in the last `Effect::Report`.
    reported: Option<RemoteConfigStatus>,
    /// The newest offer, while it waits for its package or for the phase to become `Idle`.
    offer: Option<RemoteConfig>,
    stored: Vec<CollectorChoice>,
    phase: Phase,
    /// Whether a collector process exists. It may still run a configuration that has been abandoned.
    is_alive: bool,
    run: Option<Run>,
    /// The failing components in the last health report.
    failing: Vec<String>,
    /// The time at which the current configuration is to be started.
    start_at: Option<BootTime>,
    effects: Vec<Effect>,
}

impl Machine {
    /// Continues from a record. The first input starts the collector.
    pub(crate) fn new(rules: Rules, record: Record) -> Self {
        let mut machine = Self {
            rules,
            saved: record.clone(),
            save_at: None,
            record,
            reported: None,
            offer: None,
            stored: Vec::new(),
            phase: Phase::Idle,
            is_alive: false,
            run: None,
            failing: Vec::new(),
            start_at: Some(BootTime::ZERO),
            effects: Vec::new(),
        };
        if machine.record.trial.as_ref().is_some_and(|trial| machine.record.can_roll_back_from(trial)) {
            machine.record.interruptions += 1;
            if machine.record.interruptions > INTERRUPTIONS_MAX {
                let detail = "the supervisor or its host exited unexpectedly in each trial of this collector";
                machine.fail(BootTime::ZERO, &Failure(Fault::Exited, detail.to_owned()));
            }
        }
        machine
    }

    pub(crate) fn handle(&mut self, now: BootTime, input: Input) -> Vec<Effect> {
        match input {
            Input::Tick => {}
            Input::Offer(remote_config) => self.offer = Some(remote_config),
            Input::Restart => self.start_at = Some(now),
            Input::Stored(stored) => self.stored = stored,
            Input::Checked(result) => self.on_checked(now, result),
            Input::SaveFailed => self.save_at = Some(now + SAVE_RETRY_MS),
            Input::Health { has_started, failing } => {
                if let Some(run) = &mut self.run {
                    run.has_started = has_started;
                    self.failing = failing;
                }
            }
            Input::Exited(detail) => self.on_exited(now, detail),
        }
        if matches!(self.phase, Phase::Idle) {
            self.take_offer();
        }
        self.evaluate_health(now);
        if matches!(self.phase, Phase::Idle) && self.start_at.is_some_and(|at| at <= now) {
            self.effects.push(Effect::Check { remote_config: self.record.current(), depth: CheckDepth::Read });
            self.phase = Phase::CheckingCurrent(self.record.current());
        }
        // Save the record before any other effect, including the report to the server.
        if self.saved != self.record || self.save_at.is_some_and(|at| at <= now) {
            self.save_at = None;
            self.saved = self.record.clone();
            self.effects.insert(0, Effect::Save(Box::new(self.record.clone())));
        }
        if self.reported != self.record.status {
            self.reported.clone_from(&self.record.status);
            self.effects.extend(self.reported.clone().map(Effect::Report));
        }
        mem::take(&mut self.effects)
    }

    /// Returns the time of the next [`Input::Tick`].
    pub(crate) fn deadline(&self) -> Option<BootTime> {
        let awaits_verdict = self.record.trial.is_some() || self.record.failure.is_some();
        let judged = if awaits_verdict { self.run.as_ref() } else { None };
        let verdict = judged.and_then(|run| run.healthy_since.map(|since| since + self.rules.apply_ms).or(run.due_at));
        let start_at = if matches!(self.phase, Phase::Idle) { self.start_at } else { None };
        verdict.into_iter().chain(start_at).chain(self.save_at).min()
    }

    /// Returns the packages that must not be deleted.
    pub(crate) fn needed(&self) -> Vec<CollectorChoice> {
        let checked = if let Phase::CheckingOffer(remote_config) = &self.phase { Some(remote_config) } else { None };
        let Record { working, previous, trial, .. } = &self.record;
        let remote_configs = [working, previous, trial].into_iter().flatten().chain(checked);
        remote_configs.filter_map(|remote_config| choice_of(remote_config).ok()?).collect()
    }

    fn take_offer(&mut self) {
        let is_missing = |choice| self.rules.takes_packages && !self.stored.contains(&choice);
        let Some(remote_config) =
            self.offer.take_if(|remote_config| !choice_of(remote_config).ok().flatten().is_some_and(is_missing))
        else {
            return;
        };
        let is_answered = self.status_of(&remote_config).is_some_and(|status| status != Failed);
        if !has_same_content(&remote_config, &self.record.current()) {
            // The hash does not cover what the server fills in for each agent, such as the reader of own metrics.
            if !is_answered || remote_config.config_hash == self.record.current().config_hash {
                // Validating protects a working configuration. Without one, the new configuration is tried until it
                // works.
                let depth = match &self.record.working {
                    None => CheckDepth::Read,
                    Some(working) if has_package(working) && !has_package(&remote_config) => {
                        CheckDepth::ValidateWithMinVersion
                    }
                    Some(_) => CheckDepth::Validate,
                };
                self.effects.push(Effect::Check { remote_config: remote_config.clone(), depth });
                self.phase = Phase::CheckingOffer(remote_config);
            }
        } else if !is_answered || self.record.current() != remote_config {
            // The running collector already has this content, so its trial needs no restart.
            self.begin_trial(remote_config);
        }
    }

    fn begin_trial(&mut self, remote_config: RemoteConfig) {
        if self.record.trial.is_none() {
            self.record.failing_before.clone_from(&self.failing);
        }
        if let Some(run) = &mut self.run {
            run.due_at = run.due_at.or(Some(BootTime::ZERO));
        }
        self.set_status(&remote_config, Applying, String::new());
        self.record.trial = Some(remote_config);
        self.record.interruptions = 0;
    }

    fn on_checked(&mut self, now: BootTime, result: Result<CheckedConfig, Failure>) {
        match (mem::replace(&mut self.phase, Phase::Idle), result) {
            (Phase::CheckingOffer(_), _) if self.offer.is_some() => {}
            (Phase::CheckingOffer(remote_config), Ok(_)) => {
                self.begin_trial(remote_config);
                self.replace_collector(now);
            }
            (Phase::CheckingOffer(remote_config), Err(failure)) => {
                self.set_status(&remote_config, Failed, failure.message());
            }
            (Phase::CheckingCurrent(remote_config), _) if remote_config != self.record.current() => {}
            (Phase::CheckingCurrent(remote_config), Ok(CheckedConfig { has_pipelines })) => {
                if has_pipelines && remote_config == RemoteConfig::default() {
                    self.record.working = Some(remote_config);
                }
                self.replace_collector(now);
            }
            (Phase::CheckingCurrent(remote_config), Err(failure)) => {
                self.start_at = Some(now + RETRY_MS);
                self.fail(now, &failure);
                if failure.0 == Fault::Checksum && remote_config == self.record.current() {
                    self.check_stand_in(without_package(&remote_config), failure);
                }
            }
            (Phase::CheckingStandIn { lost, .. }, _) if lost != self.record.current() => {}
            (Phase::CheckingStandIn { stand_in, failure, .. }, Ok(_)) => self.fall_back(now, stand_in, &failure),
            (Phase::CheckingStandIn { stand_in, failure, .. }, Err(_)) => {
                if !has_package(&stand_in)
                    && let Some(next) = self.record.with_previous_package()
                {
                    self.check_stand_in(next, failure);
                }
            }
            (phase @ (Phase::Idle | Phase::Stopping), _) => self.phase = phase,
        }
    }

    /// Checks whether another collector accepts the current files. Earlier files never stand in, because the host cannot
    /// know whether they were rolled back.
    fn check_stand_in(&mut self, stand_in: RemoteConfig, failure: Failure) {
        let depth = if has_package(&stand_in) { CheckDepth::Validate } else { CheckDepth::ValidateWithMinVersion };
        self.effects.push(Effect::Check { remote_config: stand_in.clone(), depth });
        self.phase = Phase::CheckingStandIn { lost: self.record.current(), stand_in, failure };
    }

    /// Runs `stand_in` until the package of the current configuration is back.
    fn fall_back(&mut self, now: BootTime, stand_in: RemoteConfig, failure: &Failure) {
        let lost = self.record.current();
        // The server may still wait for the failure of a later offer.
        if self.record.status.as_ref().is_none_or(|status| status.status() != Failed) {
            self.set_status(&lost, Failed, failure.message());
        }
        self.offer.get_or_insert(lost);
        self.record.working = Some(stand_in);
        self.record.trial = None;
        self.run = None;
        self.start_at = Some(now);
    }

    fn replace_collector(&mut self, now: BootTime) {
        if self.is_alive {
            self.phase = Phase::Stopping;
            self.run = None;
            self.effects.push(Effect::Stop);
        } else {
            self.phase = Phase::Idle;
            self.is_alive = true;
            self.start_at = None;
            self.run =
                Some(Run { has_started: false, healthy_since: None, due_at: Some(now + self.rules.health_timeout_ms) });
            self.effects.push(Effect::Start);
        }
    }

    fn on_exited(&mut self, now: BootTime, detail: String) {
        self.is_alive = false;
        if matches!(self.phase, Phase::Stopping) {
            self.replace_collector(now);
        } else if self.run.take().is_some() {
            self.start_at = Some(now + RETRY_MS);
            self.fail(now, &Failure(Fault::Exited, detail));
        }
    }

    fn evaluate_health(&mut self, now: BootTime) {
        let Some(run) = &mut self.run else { return };
        let is_trial = self.record.trial.is_some();
        let newly_failing = self.failing.iter().find(|name| is_trial && !self.record.failing_before.contains(name));
        run.healthy_since = (run.has_started && newly_failing.is_none()).then(|| run.healthy_since.unwrap_or(now));
        match run.healthy_since {
            Some(since) if is_trial && since + self.rules.apply_ms <= now => self.pass_trial(),
            Some(_) => {
                if let Some(message) = self.record.failure.take() {
                    self.mark_failed(message);
                }
            }
            None if run.due_at.take_if(|at| *at <= now).is_some() => {
                let detail = match newly_failing {
                    Some(name) if run.has_started => format!("the collector's {name} has stayed unhealthy"),
                    _ => format!("the collector has not started within {} s", self.rules.health_timeout_ms / 1000),
                };
                self.fail(now, &Failure(Fault::Exited, detail));
            }
            None => {}
        }
    }

    fn pass_trial(&mut self) {
        let Some(remote_config) = self.record.trial.take() else { return };
        if self.status_of(&remote_config).is_some() {
            self.set_status(&remote_config, Applied, String::new());
        }
        let last_without_package = self
            .record
            .working
            .clone()
            .filter(|working| !has_package(working))
            .or(self.record.last_without_package.take());
        self.record.last_without_package = if has_package(&remote_config) { last_without_package } else { None };
        if let Some(working) = &self.record.working
            && has_package(working)
            && choice_of(working) != choice_of(&remote_config)
        {
            self.record.previous = Some(only_package(working));
        }
        self.record.working = Some(remote_config);
    }

    /// Acts on a failure of the current configuration.
    fn fail(&mut self, now: BootTime, failure: &Failure) {
        let remote_config = self.record.current();
        let is_awaited = self.status_of(&remote_config) == Some(Applying);
        if self.record.trial.is_some() && self.record.can_roll_back_from(&remote_config) {
            // The status is reported only once it is known whether the rollback works.
            self.record.failure = is_awaited.then(|| failure.message());
            self.record.trial = None;
            self.run = None;
            self.start_at = Some(now);
        } else if is_awaited {
            let fault = if self.record.working.is_some() { Fault::RollbackFailed } else { failure.0 };
            self.mark_failed(fault.message(&failure.1));
        } else if let Some(first) = &self.record.failure
            && self.record.status.as_ref().is_some_and(|status| status.status() == Applying)
        {
            self.mark_failed(Fault::RollbackFailed.message(format!("{}\nThe trial before it: {first}", failure.1)));
        }
    }

    fn status_of(&self, remote_config: &RemoteConfig) -> Option<RemoteConfigStatuses> {
        let status =
            self.record.status.as_ref().filter(|status| status.last_remote_config_hash == remote_config.config_hash);
        status.map(RemoteConfigStatus::status)
    }

    fn set_status(&mut self, remote_config: &RemoteConfig, status: RemoteConfigStatuses, error_message: String) {
        let last_remote_config_hash = remote_config.config_hash.clone();
        self.record.status = Some(RemoteConfigStatus { last_remote_config_hash, status: status.into(), error_message });
        self.record.failure = None;
    }

    /// Changes the status of the last offer to `Failed`.
    fn mark_failed(&mut self, message: String) {
        if let Some(status) = &mut self.record.status {
            status.status = Failed.into();
            status.error_message = message;
        }
    }
}
