//! Tells the log of this node about versions that were taken back: one warning each, from the node that has the duty.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;

use crate::view::redact;

/// What the duty finds when it begins may have happened while no node had it; what is older was told.
const UNTOLD_MS: u64 = 60_000;

/// The quarantines that were told. It is as large as what groups keep in quarantine.
#[derive(Debug, Default)]
pub struct Notices {
    told: Option<BTreeSet<(Arc<str>, ConfigHash, u64)>>,
}

impl Notices {
    /// Warns of each quarantine that is new.
    pub fn look(&mut self, fleet: &Fleet, wall_ms: u64) {
        let before = self.told.take();
        let mut told = BTreeSet::new();
        for rollout in fleet.rollouts() {
            for held in &rollout.quarantined {
                let key = (rollout.group.clone(), held.version.hash, held.since_ms);
                let is_new = match &before {
                    Some(before) => !before.contains(&key),
                    None => held.since_ms.saturating_add(UNTOLD_MS) > wall_ms,
                };
                told.insert(key);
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
        self.told = Some(told);
    }
}
