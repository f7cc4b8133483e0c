//! A simulated operator who uploads collectors, gives them to a group from a source, takes samples and writes policies.
//! It also plays the task that records incidents.

use std::sync::Arc;

use ampora_fleet::proposal::{
    Assign, Change, Claim, Declaration, DeletePackage, Edit, IncidentStep, NoteIncidents, PutGroup, PutPackage,
    PutPolicy, TakeSample,
};
use ampora_fleet::records::{Alert, AlertCode, Cause, Collector, Explanation, ObjectKind, PlanPreset, Policy};
use ampora_fleet::selector::Selector;
use ampora_flow::Signal;
use ampora_ids::NodeId;

use super::Operator;
use crate::invariants::{Acked, UPGRADED_GROUP};

/// Number of packages, policies and causes of incidents. It is small, so that the operator returns to each.
const NAMES: u64 = 3;

impl Operator {
    pub(super) async fn change_objects(&mut self, round: u64) {
        let number = self.rng.below(NAMES);
        match self.rng.below(8) {
            0..3 => self.upgrade(round, number).await,
            3 => drop(self.request(DeletePackage { id: package(number).into() }.into()).await),
            4 => self.put_policy(round, number).await,
            5 => self.take_sample(round).await,
            _ => self.note_incident(number).await,
        }
    }

    async fn upgrade(&mut self, round: u64, number: u64) {
        let (package, hash) = (package(number), "0".repeat(64));
        let signature = format!("ampora-package-1 {package} linux-amd64 1 {hash} 1 {hash} {hash} {hash}{hash}");
        self.request(PutPackage { signature: signature.into() }.into()).await;
        let (group, commit): (Arc<str>, Arc<str>) = (UPGRADED_GROUP.into(), round.to_string().into());
        let collector = Collector::try_from(format!("{package} linux-amd64={hash}")).ok().map(Arc::new);
        let claims = vec![(ObjectKind::Group.named(UPGRADED_GROUP), Claim::Matches)];
        let edits = vec![
            Edit::PutGroup(PutGroup {
                name: group,
                selector: Selector::parse("nobody=here").ok(),
                assign: Assign::version("edge", Some(1)),
                plan_preset: Some(PlanPreset::AllAtOnce),
                collector: Some(collector),
                samples: Some(true),
                ..PutGroup::default()
            }),
            Edit::Explain(Explanation { commit: Some(Arc::clone(&commit)), ..Explanation::default() }),
            Edit::Declare(Declaration { source: "git".into(), commit: Some(commit), claims }),
        ];
        self.change_group(Change { edits, ..Change::default() }.into()).await;
    }

    async fn put_policy(&mut self, round: u64, number: u64) {
        let name: Arc<str> = format!("policy-{number}").into();
        let message = round.to_string().into();
        let policy = Policy { name: Arc::clone(&name), expression: "true".into(), message, ..Policy::default() };
        if self.request(PutPolicy { policy }.into()).await.is_some() {
            self.clients.oracle.record_acked(Acked::Policy(name));
        }
    }

    async fn take_sample(&mut self, round: u64) {
        let (id, group) = (round.to_string().into(), UPGRADED_GROUP.into());
        let sample = TakeSample {
            id,
            group,
            signal: Signal::Logs,
            taps: Vec::new(),
            node: NodeId(1),
            wanted_records: 1,
            seconds: 1,
        };
        self.request(sample.into()).await;
    }

    /// Opens an incident, whether or not its cause has one, and sometimes closes the oldest.
    async fn note_incident(&mut self, number: u64) {
        let alert = Alert { causes: vec![Cause::Drift(number.to_string().into())], ..Alert::new(AlertCode::Drift) };
        let mut steps = vec![IncidentStep::Open(Box::new(alert))];
        let fleet = self.clients.oracle.fleet();
        let oldest = fleet.open_incidents().last().filter(|_| self.rng.chance(300));
        steps.extend(oldest.map(|incident| IncidentStep::Close(incident.id, incident.alert.since)));
        self.request_without_key(NoteIncidents { steps }.into()).await;
    }
}

fn package(number: u64) -> String {
    format!("otelcol@0.{number}.0")
}
