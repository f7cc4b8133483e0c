//! Logs one warning for each quarantined version, on the node that runs the rollout duty.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;

use crate::view::redact;

/// When the duty starts, older quarantines are assumed to have been logged by the previous holder.
const RECENT_MS: u64 = 60_000;

/// The quarantines already logged. Bounded by the quarantines in the fleet.
#[derive(Debug, Default)]
pub struct QuarantineLogger {
    logged: Option<BTreeSet<(Arc<str>, ConfigHash, u64)>>,
}

impl QuarantineLogger {
    /// Warns of each quarantine that is new.
    pub fn log_new(&mut self, fleet: &Fleet, wall_ms: u64) {
        let before = self.logged.take();
        let mut logged = BTreeSet::new();
        for rollout in fleet.rollouts() {
            for held in &rollout.quarantined {
                let key = (rollout.group.clone(), held.version.hash, held.since_ms);
                let is_new = match &before {
                    Some(before) => !before.contains(&key),
                    None => held.since_ms.saturating_add(RECENT_MS) > wall_ms,
                };
                logged.insert(key);
                if is_new {
                    tracing::warn!(
                        group = &*rollout.group,
                        version = %format_args!("{}@{}", held.version.configuration, held.version.version),
                        reason = &*redact::text(&held.reason),
                        "a configuration is quarantined: too many agents of the group failed with it"
                    );
                }
            }
        }
        self.logged = Some(logged);
    }
}
