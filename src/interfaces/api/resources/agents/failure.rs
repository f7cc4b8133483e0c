//! Troubleshooting hints for agent failures: which program failed, and where to find the cause.

use std::borrow::Cow;

use ampora_api_types::agents::{ConfigCondition, ConfigErrorCode};
use ampora_fleet::records::{AgentRecord, ErrorClass, ErrorFact, Gate, Health, UnrenderableCause};
use ampora_fleet::state::{Desired, Reason, SIGNAL_TEXT};
use ampora_ids::InstanceUid;
use ampora_index::collector::remedy;
use ampora_index::state::{config_error, revert_of_attempt, runs_expired_part, withheld};
use ampora_packaging::Fault;

/// The hint for errors that do not include the collector's log.
const COLLECTOR_LOG_HINT: &str = "the reason is in the collector's log on the agent's host: `agent.log` in the supervisor's \
    storage directory (`storage.directory`, on Linux /var/lib/otelcol/supervisor); a supervisor with \
    `agent.collector_crash_log_snippet_kib: 4` sends it along";

/// Returns a hint for an agent's last health error, or an empty string if none is needed.
pub(super) fn health_hint(uid: InstanceUid, health: &Health) -> String {
    let class = health.error_class().unwrap_or_default();
    if class.has(ErrorFact::KilledBySignal) {
        SIGNAL_TEXT.to_owned()
    } else if class.has(ErrorFact::Shortened) {
        format!("`ampora agents show {uid} --health` shows all of this error")
    } else if class.has(ErrorFact::Exited) && !class.has(ErrorFact::IncludesLog) {
        format!("the collector has exited; {COLLECTOR_LOG_HINT}")
    } else {
        String::new()
    }
}

/// Returns a hint for a configuration that failed on an agent: the cause, the agent's rollback target, and the remedy.
fn failure_hint(record: &AgentRecord, desired: &Desired, error: &str) -> String {
    let uid = record.uid;
    let attempt = if desired.has_failed() { record.attempt() } else { None };
    let class = config_error_class(record, desired);
    let is_unexplained = record.config.error.is_empty() && !needs_collector_log(class);
    let revert = if desired.has_failed() { revert_of_attempt(record) } else { None };
    let cause = match attempt.and_then(|attempt| attempt.failure.as_ref()) {
        Some(_) if let Some(revert) = revert => {
            format!("reverted because it lost data: {}", ampora_redact::text(&revert.loss.loss.to_string()))
        }
        Some(failure) if failure.gate == Gate::Unhealthy => {
            "the agent was unhealthy for too long or too often with this configuration".to_owned()
        }
        Some(failure) if record.config.failed_hash == Some(failure.hash) && is_unexplained => {
            config_hint(uid, &record.config.error, class)
        }
        Some(_) | None => config_hint(uid, error, class),
    };
    let rollback_target = match attempt.zip(desired.version.as_ref()) {
        Some((attempt, spec)) if spec.id == attempt.spec => "; the agent cannot go back".to_owned(),
        Some((_, spec)) => {
            let progress = if record.runs(spec) { "has returned to" } else { "is sent back to" };
            format!("; the agent {progress} {}@{}", spec.configuration, spec.version)
        }
        None => String::new(),
    };
    let may_get_second_try = revert.is_some_and(|revert| revert.first_outcome.is_none());
    let second_try = if may_get_second_try { "the rollout may try once more by itself; otherwise " } else { "" };
    format!(
        "{cause}{rollback_target} ({second_try}assign a corrected version, or try again with `ampora agents push {uid}`)"
    )
}

fn config_error_class(record: &AgentRecord, desired: &Desired) -> ErrorClass {
    config_error(record, desired.version.as_ref(), desired.has_failed()).class
}

/// Explains the error of an agent that reported a configuration as failed.
fn config_hint(uid: InstanceUid, error: &str, class: ErrorClass) -> String {
    if error.is_empty() {
        "the agent reports that this configuration failed, without a reason: read its log".to_owned()
    } else if class.has(ErrorFact::Shortened) {
        format!("this configuration failed; `ampora timeline --agent {uid}` shows more of the error")
    } else if class.has(ErrorFact::IncludesLog) {
        "the collector exited when it started with this configuration; the end of its log is in the error".to_owned()
    } else if class.has(ErrorFact::Exited) {
        format!("the collector exited when it started with this configuration; {COLLECTOR_LOG_HINT}")
    } else if class.has(ErrorFact::TimedOut) {
        format!(
            "the collector was not healthy within `agent.config_apply_timeout` of its supervisor; {COLLECTOR_LOG_HINT}"
        )
    } else {
        format!("the agent refused this configuration: {error}")
    }
}

/// Returns `true` if a supervisor's error says that its collector did not work, but not why.
fn needs_collector_log(class: ErrorClass) -> bool {
    let has_log = class.has(ErrorFact::Shortened) || class.has(ErrorFact::IncludesLog);
    !has_log && (class.has(ErrorFact::Exited) || class.has(ErrorFact::TimedOut))
}

/// Returns the code for the error of a configuration that failed on an agent.
pub(super) fn failure_code(record: &AgentRecord, desired: &Desired) -> Option<ConfigErrorCode> {
    if desired.has_failed() && revert_of_attempt(record).is_some() {
        return Some(ConfigErrorCode::Reverted);
    }
    let failure = record.attempt().and_then(|attempt| attempt.failure.as_ref());
    let was_unhealthy = desired.has_failed() && failure.is_some_and(|failure| failure.gate == Gate::Unhealthy);
    (!was_unhealthy && needs_collector_log(config_error_class(record, desired)))
        .then_some(ConfigErrorCode::SeeCollectorLog)
}

/// The reason why the revision of an agent's group cannot be rendered for the agent.
pub(super) struct RenderError {
    pub(super) code: ConfigErrorCode,
    /// The reason in words, redacted.
    pub(super) message: String,
}

pub(super) fn render_error(record: &AgentRecord, desired: &Desired) -> Option<RenderError> {
    let assigned = desired.assigned()?;
    let (code, message) = if let Some(key) = record.missing_label(assigned) {
        (ConfigErrorCode::MissingLabel, format!("the agent lacks the label {key}"))
    } else if record.lacks_file_in(assigned) {
        (ConfigErrorCode::NoFile, Fault::NoFile.message("the collector has no file for the platform of the agent"))
    } else {
        let offer = record.render_error(assigned)?;
        let code = match offer.cause {
            UnrenderableCause::InvalidFiles => ConfigErrorCode::InvalidFiles,
            UnrenderableCause::MissingComponent => ConfigErrorCode::MissingComponent,
        };
        (code, offer.reason.to_string())
    };
    Some(RenderError { code, message: ampora_redact::text(&message).into_owned() })
}

/// Returns a suggested action, given the agent's redacted error.
pub(super) fn hint(
    condition: ConfigCondition,
    record: &AgentRecord,
    desired: &Desired,
    error: &str,
    code: Option<&ConfigErrorCode>,
) -> Cow<'static, str> {
    let hint = condition_hint(condition, record, desired, error, code);
    if !runs_expired_part(record, desired) {
        return hint;
    }
    let separator = if hint.is_empty() { "" } else { "; " };
    format!("a temporary part has ended, but stays until the agent can be offered a configuration{separator}{hint}")
        .into()
}

/// The hint for an agent whose files need a secret that this node cannot read.
pub(super) const KEY_MISSING: &str = "the files need a secret, and a node without the secrets key offers nothing: write the \
     exported key to this node's key file";

fn condition_hint(
    condition: ConfigCondition,
    record: &AgentRecord,
    desired: &Desired,
    error: &str,
    code: Option<&ConfigErrorCode>,
) -> Cow<'static, str> {
    let group = desired.group.as_ref().map_or("", |group| &*group.name);
    let fault = config_error_class(record, desired).fault();
    let text = match condition {
        ConfigCondition::Failed
            if let Some(fault) = fault.filter(|fault| !matches!(fault, Fault::Refused | Fault::Exited)) =>
        {
            remedy(fault)
        }
        ConfigCondition::CannotRender if code == Some(&ConfigErrorCode::NoFile) => remedy(Fault::NoFile),
        ConfigCondition::CannotRender if code == Some(&ConfigErrorCode::MissingComponent) => {
            "upgrade the host's collector and restart its supervisor, or give the agent a group of its own"
        }
        ConfigCondition::Downloading => "the agent keeps what it runs until it has stored the new collector",
        ConfigCondition::Current | ConfigCondition::Unmanaged => "",
        ConfigCondition::Offline | ConfigCondition::Applying if desired.reason == Some(Reason::Unverified) => {
            "the agent has not said what it runs since the restore, and is offered nothing until it does"
        }
        ConfigCondition::RemoteConfigUnsupported => {
            "the agent does not announce AcceptsRemoteConfig: put `capabilities: accepts_remote_config: true` \
             into its supervisor's file and restart the supervisor, or take the agent out of the group"
        }
        ConfigCondition::WrongKind => {
            "the configuration of the group is made for another kind of agent, so this agent keeps what it has: give it \
             a group of its own"
        }
        ConfigCondition::CannotRender => {
            "the files of the group cannot be made for this agent, so it keeps what it runs: change its labels with \
             `ampora agents label`, or change the parts or defaults of the group"
        }
        ConfigCondition::Diverged => {
            "the agent confirmed the configuration, but reports that it runs without some of its pipelines or \
             exporters: look for local files that override it, then restart the agent"
        }
        ConfigCondition::Unknown => {
            "the agent was sent the configuration, but does not announce ReportsRemoteConfig, so it cannot confirm it"
        }
        ConfigCondition::Offline => "the agent is not connected: it gets the configuration when it returns",
        ConfigCondition::Applying => {
            "the agent was offered the configuration and has not confirmed it yet: wait, or read its log"
        }
        ConfigCondition::Waiting => {
            return Cow::Owned(format!(
                "the rollout has not reached this agent yet: `ampora rollouts list --group {group}` shows its progress"
            ));
        }
        ConfigCondition::Held if desired.reason == Some(Reason::Forbidden) => {
            "the files need a secret whose value was revoked or lost: give it a new value with `ampora secrets put`"
        }
        ConfigCondition::Held => {
            let version = desired
                .assigned()
                .map(|assigned| format!("{}@{}", assigned.configuration, assigned.version))
                .unwrap_or_default();
            return Cow::Owned(format!(
                "the agent keeps what it runs, because it was moved into the group, cannot go back, or runs something \
                 that a restored backup does not know: resume the group's rollout if one is paused, or run \
                 `ampora groups put {group} --config {version} --once`"
            ));
        }
        ConfigCondition::Failed => return Cow::Owned(failure_hint(record, desired, error)),
        ConfigCondition::RevisionBlocked if withheld(record, desired).is_none() => {
            return Cow::Owned(format!(
                "the agent keeps the blocked revision of {group}, because it has no earlier one: assign a working version"
            ));
        }
        ConfigCondition::RevisionBlocked => {
            return Cow::Owned(format!(
                "a gate has blocked the revision of {group}, for all agents or for this agent's team: assign a \
                 corrected version, or run `ampora rollouts rollback {group}` or `ampora rollouts retry {group}`"
            ));
        }
    };
    Cow::Borrowed(text)
}

#[cfg(test)]
mod tests {
    use ampora_text::CUT;

    use super::*;
    use crate::http::backend::Backend;

    const UID: InstanceUid = InstanceUid::from_u128(7);

    fn hint_for(error: &str) -> String {
        config_hint(UID, error, ErrorClass::of(error))
    }

    #[tokio::test]
    async fn the_stored_class_decides_and_not_the_text() {
        let app = crate::testing::TestApp::new();
        let uid = app.add_agent(1, &[]);
        let mut record = AgentRecord::clone(app.memory.view().fleet.agent(uid).unwrap());
        let config = std::sync::Arc::make_mut(&mut record.config);
        config.error = "a wording that only the receiving node knew".into();
        config.error_class = ErrorClass::of("exited unexpectedly");
        let desired = Desired::default();
        assert_eq!(failure_code(&record, &desired), Some(ConfigErrorCode::SeeCollectorLog));
        assert!(failure_hint(&record, &desired, &record.config.error).contains("agent.log"));
    }

    #[tokio::test]
    async fn the_stored_fault_decides_the_remedy() {
        let app = crate::testing::TestApp::new();
        let uid = app.add_agent(1, &[]);
        let mut record = AgentRecord::clone(app.memory.view().fleet.agent(uid).unwrap());
        std::sync::Arc::make_mut(&mut record.config).error_class = ErrorClass::of(&Fault::NoSpace.message("full"));
        let text = Fault::Checksum.message("damaged");
        assert_eq!(hint(ConfigCondition::Failed, &record, &Desired::default(), &text, None), remedy(Fault::NoSpace));
    }

    #[test]
    fn collector_exit_is_not_described_as_a_rejection() {
        let crashed = "Agent exited unexpectedly with exit code 1 while applying configuration";
        let hint = hint_for(crashed);
        assert!(hint.contains("agent.log") && !hint.contains("refused"), "{hint}");
        let timeout_hint = hint_for("Config apply timeout exceeded");
        assert!(timeout_hint.contains("config_apply_timeout") && !timeout_hint.contains("refused"), "{timeout_hint}");
        let health = health_hint(UID, &Health::new(false, "", "Agent process PID=7 exited unexpectedly, exit code=1."));
        assert!(health.contains("agent.log"), "{health}");
    }

    #[test]
    fn the_log_is_needed_whenever_the_hint_names_it() {
        let truncated = format!("Agent exited unexpectedly\n{CUT}");
        let with_log = "Agent exited unexpectedly\nCollector log tail:\nno";
        for error in
            ["", "no", "Agent exited unexpectedly", "Config apply timeout exceeded", with_log, truncated.as_str()]
        {
            assert_eq!(needs_collector_log(ErrorClass::of(error)), hint_for(error).contains("agent.log"), "{error}");
        }
    }

    #[test]
    fn rejected_configuration_hint_includes_the_error() {
        let hint = hint_for("yaml: line 3: mapping values are not allowed");
        assert!(hint.contains("refused this configuration: yaml: line 3"), "{hint}");
    }

    #[test]
    fn error_with_a_log_excerpt_needs_no_log_hint() {
        let crashed = "Agent exited unexpectedly\nCollector log tail:\naddress already in use";
        assert_eq!(health_hint(UID, &Health::new(false, "", crashed)), "");
        assert!(!hint_for(crashed).contains("agent.log"));
        assert_eq!(health_hint(UID, &Health::new(false, "", "exporter otlp: connection refused")), "");
    }

    #[test]
    fn truncated_error_hint_names_the_command_for_details() {
        let truncated_error = format!("Agent exited unexpectedly\n{CUT}\naddress already in use");
        assert!(
            health_hint(UID, &Health::new(false, "", truncated_error.as_str()))
                .contains(&format!("agents show {UID} --health"))
        );
        assert!(hint_for(&truncated_error).contains(&format!("timeline --agent {UID}")));
    }
}
