//! Derives from an agent's record which configuration version it runs.

use ampora_proto::capabilities::agent;
use ampora_raft::ids::ConfigHash;
use ampora_raft::records::{AgentRecord, ConfigStatus, VersionRef};

/// Returns the hash of the configuration that the agent reports as applied. If the agent lacks the capability to report
/// it, returns the last hash that was sent to the agent.
pub fn running_hash(record: &AgentRecord) -> Option<ConfigHash> {
    let config = &record.config;
    if !reports_status(record) {
        return config.sent_hash;
    }
    let reported = config.reported_hash.as_deref();
    let reported = reported.filter(|_| config.status == ConfigStatus::Applied);
    let hash = reported.and_then(|hash| hash.try_into().ok().map(ConfigHash));
    // A supervisor reports APPLIED even while its collector crashes with that configuration.
    hash.filter(|hash| config.failed_hash != Some(*hash))
}

/// Returns whether the agent runs the configuration with this hash.
pub fn is_confirmed(record: &AgentRecord, hash: ConfigHash) -> bool {
    running_hash(record) == Some(hash)
}

/// Returns whether the agent accepts remote configuration.
pub fn accepts_config(record: &AgentRecord) -> bool {
    record.capabilities & agent::ACCEPTS_REMOTE_CONFIG != 0
}

/// Returns whether the agent reports the status of its configuration.
pub fn reports_status(record: &AgentRecord) -> bool {
    record.capabilities & agent::REPORTS_REMOTE_CONFIG != 0
}

/// Returns whether a member takes part in a rollout of `version`: it accepts configuration and can run that version.
pub fn takes_part(record: &AgentRecord, version: &VersionRef) -> bool {
    accepts_config(record) && record.can_run(version)
}
