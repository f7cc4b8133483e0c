//! The groups of the soak, and the operator who changes them.

use std::time::Duration;

use ampora_api_types::rollouts::{Gate, RESUME_ROLLOUT, ROLL_BACK_ROLLOUT, RolloutState, SHOW_ROLLOUT};
use ampora_test_kit::{Node, Signer, Stopwatch};

use super::run;
use super::templates::{LOG_FILES, LOSSY_START, OTLP, REAL, SCRAPING, Template};
use crate::interop::packages::upload_wrapper;

/// The templates of the groups. The first group has the real supervisors.
pub(super) const TEMPLATES: [&Template; 5] = [&REAL, &OTLP, &SCRAPING, &LOG_FILES, &OTLP];

pub(super) struct Group {
    pub(super) name: String,
    number: usize,
    changes: usize,
    faults: usize,
    good: Revision,
    open: Option<Change>,
    fault_ended: Option<Stopwatch>,
}

/// A version of a group's configuration, and the package of its collector.
#[derive(Clone, Default)]
struct Revision {
    version: u32,
    package: Option<String>,
}

/// A rollout that has not ended.
struct Change {
    id: String,
    revision: Revision,
    fault: Option<&'static str>,
    /// The gate that has stopped it first.
    gate: Option<Gate>,
}

impl Group {
    /// Creates a group, and gives it its first revision.
    pub(super) fn deploy(node: &Node, number: usize) -> Self {
        let name = format!("group-{number}");
        let (version, _) = node.create_version(&name, &TEMPLATES[number].yaml.replace("BATCH", "999"));
        let selector = if number == 0 { "!site".to_owned() } else { format!("site={name}") };
        let observed = if number == 0 { "flow,volume,samples" } else { "flow" };
        let options = format!("--selector {selector} --config {name} --observe {observed}");
        run(node, &format!("groups put {name} {options} --plan all-at-once --allow-missing"));
        let good = Revision { version, package: None };
        Self { name, number, changes: 0, faults: number, good, open: None, fault_ended: None }
    }

    pub(super) fn is_changing(&self) -> bool {
        self.open.is_some()
    }

    /// Returns `true` if the group has a faulty revision, or has had one within this time.
    pub(super) fn was_faulty(&self, time: Duration) -> bool {
        self.open.as_ref().is_some_and(|it| it.fault.is_some())
            || self.fault_ended.is_some_and(|it| it.elapsed() < time)
    }

    /// Starts the next change. Every second one loses data. For the real supervisors, two of four are upgrades.
    pub(super) fn change(&mut self, node: &Node, signer: &Signer) {
        let (name, is_faulty) = (&self.name, (self.changes + self.number) % 2 == 1);
        let (mut revision, mut fault) = (self.good.clone(), None);
        if self.number == 0 && self.changes % 4 < 2 {
            let package = format!("otelcol@0.164.{}", self.changes);
            upload_wrapper(signer, node, &package, if is_faulty { LOSSY_START } else { "" });
            (revision.package, fault) = (Some(package), is_faulty.then_some("a collector that loses logs"));
        } else {
            let Template { yaml, faults } = TEMPLATES[self.number];
            let mut yaml = yaml.replace("BATCH", &(1000 + self.changes).to_string());
            if is_faulty {
                let [what, good, bad] = faults[self.faults % faults.len()];
                assert!(yaml.contains(good), "{what}");
                (yaml, fault, self.faults) = (yaml.replace(good, bad), Some(what), self.faults + 1);
            }
            revision.version = node.create_version(name, &yaml).0;
        }
        let collector: String = revision.package.iter().map(|package| format!(" --collector {package}")).collect();
        let (version, plan) = (revision.version, if self.number == 0 { "50,100" } else { "10,100" });
        run(node, &format!("groups put {name} --config {name}@{version}{collector} --plan {plan} --allow-missing"));
        self.open = Some(Change { id: node.group(name).rollout.unwrap(), revision, fault, gate: None });
        self.changes += 1;
    }

    /// Decides on a paused rollout as an operator would. Once the rollout has ended, returns the result and whether it
    /// is allowed.
    pub(super) fn attend(&mut self, node: &Node) -> Option<(&'static str, bool)> {
        let change = self.open.as_mut()?;
        let rollout = node.call(&SHOW_ROLLOUT.at([&change.id]));
        change.gate = change.gate.take().or_else(|| rollout.gate.clone());
        // The rollout may have moved on since it was read. A lasting refusal leaves it open, which fails the test.
        match change.fault {
            _ if rollout.state != RolloutState::Paused => {}
            Some(_) => drop(node.outcome(&ROLL_BACK_ROLLOUT.at([&change.id]))),
            None => drop(node.outcome(&RESUME_ROLLOUT.at([&change.id]))),
        }
        rollout.ended_at.as_ref()?;
        let Change { id, revision, fault, gate } = self.open.take()?;
        if fault.is_some() {
            self.fault_ended = Some(Stopwatch::now());
        } else if rollout.state == RolloutState::Succeeded {
            self.good = revision;
        }
        let is_stopped = gate == Some(Gate::Data) && rollout.stages[1].opened_at.is_none();
        let result = match fault {
            Some(_) if is_stopped => ("faults stopped in the first stage", true),
            Some(_) => ("faults that the data gate did not stop", false),
            None if rollout.state != RolloutState::Succeeded => ("good revisions rolled back", false),
            None if gate.is_some() => ("good revisions completed after a pause", true),
            None => ("good revisions completed", true),
        };
        let (what, text) = (fault.unwrap_or("a good revision"), rollout.data.as_ref().map_or("", |data| &data.text));
        eprintln!("rollout {id} in {}, {what}: {}, gate {gate:?}. {text}", self.name, rollout.state);
        Some(result)
    }
}
