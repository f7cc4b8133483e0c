//! Rolls versions out to the two canaries of a site, and waits for the gates.

use std::thread;
use std::time::Duration;

use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::rollout_plans::{NewRollout, NewStage, StagePromotion};
use ampora_api_types::rollouts::{ROLL_BACK_ROLLOUT, Rollout, RolloutState, SHOW_ROLLOUT, START_ROLLOUT, StageState};
use ampora_test_kit::requests::{stage, version};
use ampora_test_kit::{Stopwatch, within};

use crate::interop::data_gate::site::{GROUP, Site};

/// The time within which the gate must have decided.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(300);

/// The time limit for a rollback. A loss that is inferred from rates shows after three minutes, and its end after two.
/// Both happen twice before the revision is blocked.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(1_200);

/// A site whose collectors return to a good version after each rollout.
pub(super) struct Trials {
    pub(super) site: Site,
    good_hash: String,
}

impl Trials {
    pub(super) fn new(site: Site, good: &str) -> Self {
        Self { good_hash: site.deploy(good), site }
    }

    /// Waits until all collectors run the good version and have a past with it.
    pub(super) fn until_settled(&self) {
        self.site.until_running(&self.good_hash);
        thread::sleep(2 * self.site.layout.interval + Duration::from_secs(10));
    }

    /// Starts the rollout of a version, whose first stage waits for an operator once it has passed. Returns its ID.
    pub(super) fn start_rollout(&self, yaml: &str, adjust: impl FnOnce(&mut NewRollout)) -> String {
        self.until_settled();
        self.start_at_once(yaml, adjust)
    }

    /// Like [`Self::start_rollout`], whatever the state of the collectors is.
    pub(super) fn start_at_once(&self, yaml: &str, adjust: impl FnOnce(&mut NewRollout)) -> String {
        let node = self.site.node();
        node.create_version("edge", yaml);
        let selector = Some("canary=true".to_owned());
        let canaries = NewStage { selector, promotion: Some(StagePromotion::Manual), ..NewStage::default() };
        let mut plan = NewRollout {
            replaces: node.group(GROUP).rollout,
            stages: Some(vec![canaries, stage(100)]),
            ..NewRollout::new(GROUP.to_owned(), version("edge", None))
        };
        adjust(&mut plan);
        node.call(&START_ROLLOUT.call().body(&plan)).id
    }

    /// Waits for a state of a rollout, or until a gate has stopped it.
    pub(super) fn until(&self, id: &str, what: &str, condition: impl Fn(&Rollout) -> bool) -> Rollout {
        within(VERDICT_TIMEOUT).every(Duration::from_millis(500)).until(what, || {
            let rollout = self.site.node().rollout(id);
            if rollout.gate.is_some() || condition(&rollout) { Ok(rollout) } else { Err(format!("{rollout:#?}")) }
        })
    }

    /// Waits until a gate has reverted an agent or stopped the rollout, or its first stage has passed.
    pub(super) fn until_decided(&self, id: &str, name: &str) -> Rollout {
        let began = Stopwatch::now();
        let has_passed = |rollout: &Rollout| rollout.stages[0].state == StageState::Waiting;
        let rollout = self.until(id, name, |rollout| rollout.counts.failed > 0 || has_passed(rollout));
        let (interval, text) = (self.site.layout.interval, rollout.data.as_ref().map_or("", |data| &data.text));
        eprintln!("{name}, with exports every {interval:?}: decided after {} s: {text}", began.elapsed().as_secs());
        rollout
    }

    pub(super) fn until_rolled_back(&self, id: &str) -> Rollout {
        within(ROLLBACK_TIMEOUT).every(Duration::from_millis(500)).until("the canaries have returned", || {
            let rollout = self.site.node().call(&SHOW_ROLLOUT.at([id]));
            if rollout.state == RolloutState::RolledBack { Ok(rollout) } else { Err(format!("{rollout:#?}")) }
        })
    }

    pub(super) fn roll_back(&self, id: &str) {
        self.site.node().call(&ROLL_BACK_ROLLOUT.at([id]));
        self.until_rolled_back(id);
    }

    /// Asserts that the first stage passes with one of these verdicts and without a revert, and returns the canaries to
    /// the good version.
    pub(super) fn assert_passes(&self, id: &str, name: &str, verdicts: &[DataVerdict]) {
        let rollout = self.until_decided(id, name);
        let is_expected = rollout.data.as_ref().is_some_and(|data| verdicts.contains(&data.verdict));
        assert!(rollout.gate.is_none() && rollout.counts.failed == 0 && is_expected, "{name}: {rollout:#?}");
        let reverts = self.site.node().audit_of("rollout.agents_reverted");
        assert!(reverts.iter().all(|record| record.after["rollout"] != id), "{name}: {reverts:#?}");
        self.roll_back(id);
    }
}
