//! Builds changes, and makes them as the API does.

use std::sync::Arc;

use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Assign, Change, Edit, PutGroup, Rendered, RolloutCommand, Start};
use ampora_fleet::records::{PlanPreset, Stage, StageScope, StagedPlan, Variables};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;

use super::agent::Files;
use super::world::World;
use crate::impact::{Arrivals, Impact};

/// The edit of a group, while it is built.
#[derive(Clone, Debug)]
pub(super) struct Put(pub(super) PutGroup);

pub(super) fn put(group: &str) -> Put {
    Put(PutGroup { name: group.into(), ..PutGroup::default() })
}

impl Put {
    pub(super) fn selector(self, text: &str) -> Self {
        Self(PutGroup { selector: Some(Selector::parse(text).unwrap()), ..self.0 })
    }

    pub(super) fn priority(self, priority: i32) -> Self {
        Self(PutGroup { priority: Some(priority), ..self.0 })
    }

    pub(super) fn plan_preset(self, plan_preset: PlanPreset) -> Self {
        Self(PutGroup { plan_preset: Some(plan_preset), ..self.0 })
    }

    pub(super) fn standing_plan(self, plan: StagedPlan) -> Self {
        Self(PutGroup { plan: Some(Some(Arc::new(plan))), ..self.0 })
    }

    pub(super) fn version(self, version: u8) -> Self {
        Self(PutGroup { assign: assign(version), ..self.0 })
    }

    pub(super) fn unassigned(self) -> Self {
        Self(PutGroup { assign: Assign::Nothing, ..self.0 })
    }

    pub(super) fn flow(self) -> Self {
        Self(PutGroup { flow: Some(true), ..self.0 })
    }

    /// Sets the variable `gateway`, which the odd versions use.
    pub(super) fn gateway(self, value: u8) -> Self {
        Self(PutGroup { variables: Some([("gateway".into(), value.to_string().into())].into()), ..self.0 })
    }

    /// Asks for a rollout, with this plan or that of the group.
    pub(super) fn start(self, plan: impl Into<Option<StagedPlan>>) -> Self {
        Self(PutGroup { start: Some(Start { plan: plan.into().map(Arc::new) }), ..self.0 })
    }
}

impl From<Put> for Edit {
    fn from(put: Put) -> Self {
        Self::PutGroup(put.0)
    }
}

fn assign(version: u8) -> Assign {
    Assign::version(format!("v{version}"), None)
}

pub(super) fn delete(group: &str) -> Edit {
    Edit::DeleteGroup { name: group.into(), resource_version: None }
}

pub(super) fn roll_back(group: &str, to: Option<u8>) -> Edit {
    Edit::RollBackGroup { name: group.into(), resource_version: None, to: to.map(assign) }
}

pub(super) fn retry(group: &str) -> Edit {
    Edit::RetryGroup { name: group.into(), resource_version: None }
}

pub(super) fn plan(stages: impl Into<Vec<Stage>>) -> StagedPlan {
    StagedPlan { stages: stages.into(), ..StagedPlan::default() }
}

/// Returns a stage for the agents with the label `canary=yes`.
pub(super) fn canaries(soak_seconds: u32) -> Stage {
    Stage { scope: StageScope::Selector(Selector::parse("canary=yes").unwrap()), ..percent(100, soak_seconds) }
}

pub(super) fn percent(percent: u32, soak_seconds: u32) -> Stage {
    Stage { name: None, scope: StageScope::Percent(percent), soak_seconds, is_manual: false }
}

impl World {
    /// Renders the edits, finds the agents that they move, commits the change, and makes the offers that follow at once.
    pub(super) fn change(&mut self, mut change: Change) -> Result<Impact, Rejection> {
        let before = self.fleet.clone();
        change.edits.iter_mut().for_each(|edit| render(&before, edit));
        let mut edited = before.clone();
        edited.apply(self.index + 1, &self.entry(change.clone())).outcome.check()?;
        let mut arrivals = Arrivals::default();
        before.agents(None).for_each(|agent| arrivals.add(&before, &edited, agent));
        change.edits.extend(arrivals.into_edits());
        self.commit(change.clone()).check()?;
        let mut impact = Impact::default();
        self.fleet.agents(None).for_each(|agent| impact.add(&before, &self.fleet, agent));
        self.referee.overtake(&self.agents);
        self.referee.changed(self.now, &before, &self.fleet, &change, &impact);
        self.exchange();
        self.referee.change_took_effect();
        Ok(impact)
    }

    pub(super) fn try_edit(&mut self, edit: impl Into<Edit>) -> Result<Impact, Rejection> {
        self.change(edit.into().into())
    }

    #[track_caller]
    pub(super) fn edit(&mut self, edit: impl Into<Edit>) -> Impact {
        self.try_edit(edit).unwrap()
    }

    /// Makes several edits in one change.
    #[track_caller]
    pub(super) fn apply(&mut self, edits: impl Into<Vec<Edit>>) -> Impact {
        self.change(Change { edits: edits.into(), ..Change::default() }).unwrap()
    }

    /// Makes an edit, and runs until its rollout has ended.
    #[track_caller]
    pub(super) fn settle(&mut self, edit: impl Into<Edit>) {
        self.edit(edit);
        self.finish();
    }

    /// Steers the latest rollout of a group.
    pub(super) fn steer(&mut self, group: &str, command: RolloutCommand) -> Result<Impact, Rejection> {
        self.try_edit(Edit::Steer { rollout: self.rollout(group).id, command })
    }
}

fn render(fleet: &Fleet, edit: &mut Edit) {
    if let Edit::PutGroup(put) = edit {
        let assigned = fleet.group(&put.name).and_then(|group| group.assigned.as_ref());
        if let Some(assigned) = assigned.filter(|_| put.assign == Assign::Keep && put.variables.is_some()) {
            put.assign = Assign::version(Arc::clone(&assigned.configuration), None);
        }
        render_version(&mut put.assign, put.variables.as_ref().unwrap_or(fleet.variables(&put.name)));
    } else if let Edit::RollBackGroup { name, to: Some(to), .. } = edit {
        render_version(to, fleet.variables(name));
    }
}

fn render_version(assign: &mut Assign, variables: &Variables) {
    if let (Assign::Version { configuration, rendered, .. }, Some(gateway)) = (assign, variables.get("gateway")) {
        let template = Files { version: configuration[1..].parse().unwrap(), gateway: 0 };
        let hash = Files { gateway: gateway.parse().unwrap(), ..template }.hash();
        *rendered = (template.version % 2 == 1)
            .then(|| Box::new(Rendered::with_variables(template.hash(), variables.clone(), hash)));
    }
}
