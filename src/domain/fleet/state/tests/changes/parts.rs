//! Tests the rollout histories of agents whose files are made from parts.

use super::*;
use crate::proposal::{MoveOverlays, Rendered};
use crate::records::{LayerSource, Part, TemporaryPart, Variables};
use crate::state::tests::restore::restored;

/// Returns a version of `edge` as a part.
fn part(version: u8, members: &str) -> Part {
    let source = LayerSource::fixed(hash(version), hash(version));
    let selector = Some(selector(members));
    Part { configuration: "edge".into(), version: version.into(), source, selector, overrides: false }
}

impl Log {
    /// Assigns version 1 with one part, all at once.
    fn assign_part(&mut self, part: Part) {
        let rendered = Rendered { parts: vec![part], ..Rendered::with_variables(hash(1), Variables::new(), hash(1)) };
        let assign =
            Assign::Version { configuration: "edge".into(), version: Some(1), rendered: Some(rendered.into()) };
        self.put(PutGroup { assign, plan_preset: Some(PlanPreset::AllAtOnce), ..put(1) }).unwrap();
    }

    fn desired_hash(&self, n: u64) -> Option<ConfigHash> {
        self.fleet.desired(self.agent(n)).version.map(|spec| self.agent(n).hash_of(&spec))
    }

    /// Sends an agent its own files, which it applies. Returns its report.
    fn apply_own_files(&mut self, n: u64) -> ConfigReport {
        let hash = self.desired_hash(n).unwrap();
        let report = ConfigReport::new(hash.0.to_vec(), ConfigStatus::Applied, "");
        self.update(n, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
        self.update(n, AgentUpdate { config: Some(report.clone()), ..AgentUpdate::default() });
        report
    }
}

#[test]
fn files_stay_proven_through_a_revision_that_changes_nothing_for_the_agent() {
    let mut log = Log::settled();
    let earlier = log.fleet.given_offer(log.agent(3));
    log.assign_part(part(2, "env=canary"));
    assert_eq!(log.desired_hash(3), Some(hash(1)));
    assert!(log.step(Step::End));
    log.assign_part(part(2, "*"));
    log.update(3, AgentUpdate { sent_hash: log.desired_hash(3), ..AgentUpdate::default() });
    let is_proven = |offer| log.fleet.is_offer_of_rollback_target(log.agent(3), offer);
    assert_eq!([earlier, log.fleet.given_offer(log.agent(3))].map(is_proven), [true, false]);
}

#[test]
fn a_restore_recognizes_the_files_of_each_agent_whether_or_not_its_temporary_part_has_ended() {
    let mut log = Log::settled();
    log.assign_part(part(2, "env=canary"));
    let without_temporary = [1, 2].map(|n| log.apply_own_files(n));
    assert!(log.step(Step::End));
    let temporary = TemporaryPart { part: part(3, "*"), variables: Variables::new(), until: WallTime::MAX };
    log.put(PutGroup { assign: Assign::Keep, temporary: Some(vec![temporary.into()]), ..put(1) }).unwrap();
    log.outcome(MoveOverlays { ended: Vec::new(), agents: vec![uid(1), uid(2)] }.into());
    let with_temporary = [1, 2].map(|n| log.apply_own_files(n));
    assert_ne!(with_temporary, without_temporary);

    (log.fleet, log.index) = (restored(&log.fleet).0, 900);
    log.register(NODE);
    for (n, config) in [(1, &with_temporary[0]), (2, &without_temporary[1])] {
        let state = AgentUpdate { config: Some(config.clone()), ..env_update("canary") };
        log.apply_batch(vec![claim_described(n, state.clone()), report(n, state)]);
        assert_eq!(log.desired_hash(n).map(|hash| hash.0.to_vec()).as_ref(), Some(&config.hash), "agent {n}");
    }
}
