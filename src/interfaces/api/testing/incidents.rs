//! A node at the highest feature level whose incidents are recorded while its clocks advance.

use ampora_fleet::proposal::{NoteIncidents, SetFeatureLevel, Step};
use ampora_fleet::records::ConfigStatus;
use ampora_fleet::state::FEATURE_LEVEL;
use ampora_ids::InstanceUid;
use ampora_index::incidents::{Alerts, Recorder, Watches};
use ampora_index::index::AgentIndex;
use ampora_index::state::StateContext;
use serde_json::{Value, json};

use super::{Now, TestApp};
use crate::http::backend::Backend;

/// The time between two looks for alerts, in seconds.
const PERIOD: u64 = 10;

/// A node with the group `prod`, whose ten agents run `edge@1`. The first three have the label `rack=a`.
pub(crate) struct Watched {
    pub(crate) app: TestApp,
    pub(crate) agents: Vec<InstanceUid>,
    /// The number of steps that have gone into the log.
    pub(crate) steps: usize,
    pub(crate) watches: Watches,
    pub(crate) recorder: Recorder,
}

impl Watched {
    pub(crate) async fn new() -> Self {
        let app = TestApp::new();
        app.apply(SetFeatureLevel { level: FEATURE_LEVEL }.into());
        let add = |number| app.add_agent(number, &[("env", "prod"), ("rack", if number <= 3 { "a" } else { "b" })]);
        let agents = (1..=10).map(add).collect();
        app.upload_version("edge", "a: 1\n").await;
        let edge = json!({"name": "edge"});
        let group = json!({"selector": "env=prod", "pace": "all-at-once", "telemetry": "on", "configuration": edge});
        app.set_group("prod", group).await;
        let watched = Self { app, agents, steps: 0, watches: Watches::default(), recorder: Recorder::default() };
        watched.settle();
        watched
    }

    /// Lets the agents confirm what they are offered, which ends the rollout.
    pub(crate) fn settle(&self) {
        self.app.answer_offers(&self.agents, ConfigStatus::Applied, "");
        self.app.take_step("prod", Step::End);
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds / PERIOD {
            self.app.advance_fleet_time(PERIOD * 1000);
            self.app.advance_wall_time(PERIOD * 1000);
            let (view, board, Now { fleet_time, wall_time, .. }) =
                (self.app.memory.view(), self.app.memory.flow(), self.app.memory.now());
            let context = StateContext { fleet_time, wall_time, ..StateContext::default() };
            let index = AgentIndex::default().advance(&view.fleet, view.applied_index, context, &board.standings);
            let alerts = Alerts::find(&index, &board, &mut self.watches, context);
            let steps = self.recorder.plan(&view.fleet, &alerts, fleet_time, wall_time);
            self.steps += steps.len();
            if !steps.is_empty() {
                self.app.apply(NoteIncidents { steps }.into()).check().unwrap();
            }
        }
    }

    /// Returns one field of each item of a list.
    pub(crate) async fn column(&self, path: &str, field: &str) -> Vec<Value> {
        let list = self.app.get(path).await.ok(200);
        list["items"].as_array().unwrap().iter().map(|item| item[field].clone()).collect()
    }
}
