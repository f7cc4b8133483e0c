//! Computes the state of an agent's collector, as a pure function of the fleet.

use std::sync::Arc;

use ampora_api_types::packages::{AgentCollector, CollectorState};
use ampora_fleet::records::{AgentRecord, ClassifiedError, CollectorFile, Gate, PackageState, RevisionSpecRef};
use ampora_fleet::state::{Desired, Reason};
use ampora_packaging::Fault;

const CANNOT_INSTALL_REMEDY: &str = "only `ampora-supervisor` with a trusted key takes a collector: run \
    `ampora-supervisor enroll --trust FILE --install` on the host, or upgrade it by other means";

/// Describes the collector of an agent.
pub fn agent_collector(agent: &AgentRecord, desired: &Desired) -> AgentCollector {
    // Show a blocked revision only for agents on which it has failed. The others are no longer meant to get it.
    let is_blocked = desired.reason == Some(Reason::RevisionBlocked) && failure(agent, desired.assigned()).is_none();
    let spec = if is_blocked { desired.version.as_ref() } else { desired.assigned() };
    let collector = spec.and_then(RevisionSpecRef::collector);
    let mut described = AgentCollector {
        desired: collector.map(|collector| collector.package.to_string()),
        running: agent.description.agent_version().into(),
        state: CollectorState::Unmanaged,
        percent: None,
        error: None,
        message: Arc::default(),
        remedy: String::new(),
    };
    let Some((spec, collector)) = spec.zip(collector) else { return described };
    let Some(platform) = agent.package_platform() else {
        return AgentCollector { remedy: CANNOT_INSTALL_REMEDY.to_owned(), ..described };
    };
    let no_file = || (Fault::NoFile, format!("{} has no file for {platform}", collector.package));
    match agent.package_in(spec).ok_or_else(no_file).and_then(|file| progress(agent, desired, spec, file)) {
        Ok((state, percent)) => {
            described.state = state;
            described.percent = percent;
        }
        Err((fault, message)) => {
            described.state = CollectorState::Failed;
            described.error = Some(fault.to_string());
            described.message = ampora_redact::text(&message).into();
            described.remedy = remedy(fault).to_owned();
        }
    }
    described
}

fn progress(
    agent: &AgentRecord,
    desired: &Desired,
    spec: &RevisionSpecRef,
    file: &CollectorFile,
) -> Result<(CollectorState, Option<u8>), (Fault, String)> {
    let describe = |error: ClassifiedError<'_>, default_fault: Fault| {
        (error.class.fault().unwrap_or(default_fault), error.detail().to_owned())
    };
    let offered = desired.version.as_ref().filter(|spec| agent.package_in(spec) == Some(file));
    match (agent.package_state(file), failure(agent, Some(spec))) {
        (Some(PackageState::Failed { error, error_class }), _) => {
            Err(describe(ClassifiedError { text: error, class: *error_class }, Fault::Download))
        }
        _ if offered.is_some_and(|spec| agent.runs(spec)) => Ok((CollectorState::Running, None)),
        (_, Some(error)) => Err(describe(error, Fault::Exited)),
        (Some(PackageState::Stored), _) if offered.is_some() => Ok((CollectorState::Starting, None)),
        (Some(PackageState::Stored), _) => Ok((CollectorState::Stored, None)),
        (Some(PackageState::Downloading(percent)), _) if agent.session.is_some() => {
            Ok((CollectorState::Downloading, Some(*percent)))
        }
        (Some(PackageState::Downloading(_)) | None, None) => Ok((CollectorState::Waiting, None)),
    }
}

/// Returns the error with which a revision has failed on the agent. A revert is none, because the collector did run.
fn failure<'a>(agent: &'a AgentRecord, spec: Option<&RevisionSpecRef>) -> Option<ClassifiedError<'a>> {
    let attempt = agent.attempt().filter(|attempt| spec.is_some_and(|spec| spec.id == attempt.spec))?;
    Some(attempt.failure.as_ref().filter(|failure| failure.gate != Gate::Data)?.error())
}

/// Says what an operator can do about an error.
pub fn remedy(fault: Fault) -> &'static str {
    match fault {
        Fault::NoFile => {
            "upload a file for this platform with `ampora admin packages put`, then repeat `ampora groups put --collector`"
        }
        Fault::NoSpace => "free space in the supervisor's storage directory; the download is repeated by itself",
        Fault::Download => {
            "check that the host reaches /v1/packages/ at the agents' address, or the mirror, and that \
             `ampora admin packages list` calls no file lost; the download is repeated by itself"
        }
        Fault::Checksum => {
            "a node replaces a damaged copy from another node, and the download is repeated by itself; if the error stays, \
             check `ampora admin packages list`, the mirror, and the host's proxy and disk"
        }
        Fault::Untrusted => {
            "upload the file again with a key that the host trusts, or change the host's keys or minimum with \
             `ampora-supervisor enroll`"
        }
        Fault::NotExecutable => {
            "check that the program suits the host, and that neither `noexec` nor SELinux guards the storage directory"
        }
        Fault::Refused => "change the configuration together with the collector, in one `ampora groups put`",
        Fault::Exited => "read the error, then assign another collector or configuration",
        Fault::RollbackFailed => {
            "no collector runs on the host: assign a revision that can read the state which the new collector has left, \
             or remove that state"
        }
    }
}
