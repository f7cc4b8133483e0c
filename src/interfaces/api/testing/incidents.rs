//! Records incidents in tests, where no background task does.

use ampora_fleet::proposal::{IncidentStep, NoteIncidents, Step};
use ampora_fleet::records::{Alert, AlertCode, Cause, ConfigStatus};
use ampora_ids::InstanceUid;
use ampora_index::incidents::{Alerts, Recorder, SilenceWatches};
use ampora_index::index::AgentIndex;
use ampora_index::state::StateContext;
use serde_json::{Value, json};

use super::TestApp;
use crate::http::backend::Backend;

/// The time between two looks for alerts, in seconds.
const PERIOD: u64 = 10;

/// The time in which every alert about agents, rollouts or losses fires, and its incident can close, in seconds.
const SETTLING_TIME: u64 = 180;

impl TestApp {
    /// Opens and closes the incidents that would open and close if nothing changed for some minutes. The clocks stay.
    pub(crate) fn record_incidents(&self) {
        let mut watches = SilenceWatches::default();
        let mut recorder = Recorder::default();
        for round in 1..=SETTLING_TIME / PERIOD {
            self.record_once(&mut watches, &mut recorder, round * PERIOD * 1000);
        }
    }

    /// Opens an incident about data that a group loses, or the agents without one.
    pub(crate) fn open_loss(&self, team: Option<&str>, group: Option<&str>) {
        let alert = Alert {
            is_error: true,
            team: team.map(Into::into),
            causes: vec![Cause::LossWithin(group.map(Into::into))],
            groups: group.into_iter().map(Into::into).collect(),
            title: "Agents lose data".into(),
            since: self.memory.now().wall_time,
            ..Alert::new(AlertCode::DataLoss)
        };
        self.apply(NoteIncidents { steps: vec![IncidentStep::Open(Box::new(alert))] }.into());
    }

    /// Looks for alerts as if the clocks were `ahead_ms` further, and records the steps. Returns their number.
    fn record_once(&self, watches: &mut SilenceWatches, recorder: &mut Recorder, ahead_ms: u64) -> usize {
        let view = self.memory.view();
        let cluster_flow = self.memory.flow();
        let now = self.memory.now();
        let fleet_time = now.fleet_time + ahead_ms;
        let wall_time = now.wall_time + ahead_ms;
        let context = StateContext { fleet_time, wall_time, ..StateContext::default() };
        let index = AgentIndex::default().advance(&view.fleet, view.applied_index, context, &cluster_flow.statuses);
        let alerts = Alerts::find(&index, &cluster_flow, watches, context);
        let steps = recorder.plan(&view.fleet, &alerts, fleet_time, wall_time);
        let count = steps.len();
        for batch in NoteIncidents::batches(steps) {
            self.apply(batch.into());
        }
        count
    }
}

/// A node whose incidents are recorded while its clocks advance. The ten agents of its group `prod` run `edge@1`, and the
/// first three have the label `rack=a`.
pub(crate) struct Watched {
    pub(crate) app: TestApp,
    pub(crate) agents: Vec<InstanceUid>,
    /// The number of steps that have gone into the log.
    pub(crate) steps: usize,
    pub(crate) watches: SilenceWatches,
    pub(crate) recorder: Recorder,
}

impl Watched {
    pub(crate) async fn new() -> Self {
        let app = TestApp::new();
        let add = |number| app.add_agent(number, &[("env", "prod"), ("rack", if number <= 3 { "a" } else { "b" })]);
        let agents = (1..=10).map(add).collect();
        app.upload_version("edge", "a: 1\n").await;
        let edge = json!({"name": "edge"});
        let group = json!({"selector": "env=prod", "plan": "all-at-once", "flow": "on", "configuration": edge});
        app.set_group("prod", group).await;
        let watched = Self { app, agents, steps: 0, watches: SilenceWatches::default(), recorder: Recorder::default() };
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
            self.steps += self.app.record_once(&mut self.watches, &mut self.recorder, 0);
        }
    }

    /// Returns one field of each item of a list.
    pub(crate) async fn column(&self, path: &str, field: &str) -> Vec<Value> {
        let list = self.app.get(path).await.ok(200);
        list["items"].as_array().unwrap().iter().map(|item| item[field].clone()).collect()
    }
}
