//! Generates edits of notifications, and the proposals of their duty.

use super::*;
use crate::proposal::{
    DeleteNotification, DropNotices, IncidentStep, NoteAttempt, NoteIncidents, NoteLosses, PutNotification,
};
use crate::records::{Alert, GroupLoss};
use crate::state::tests::notifications::settings;

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    let kinds = prop::sample::select(vec!["*", "rollout.*", "data_loss"]);
    let loss = (0..2_u32, vec(text(), 0..2)).prop_map(|(agents, to)| GroupLoss {
        agents,
        destinations: to.into_iter().collect(),
        ..GroupLoss::default()
    });
    prop_oneof![
        (text(), option::of(number()), kinds, option::of(text())).prop_map(|(name, replaces, kinds, group)| {
            PutNotification { name, replaces, settings: settings(kinds, group.as_deref()) }.into()
        }),
        text().prop_map(|name| DeleteNotification { name }.into()),
        (text(), number(), number(), option::of(text())).prop_map(|(notification, revision, seq, error)| {
            NoteAttempt { notification, revision, seq, error }.into()
        }),
        vec(number(), 0..4).prop_map(|notices| DropNotices { notices }.into()),
        vec((text(), option::of(loss)), 0..3).prop_map(|groups| NoteLosses { groups }.into()),
        vec(incident_step(), 0..4).prop_map(|steps| NoteIncidents { steps }.into()),
    ]
}

fn incident_step() -> impl Strategy<Value = IncidentStep> {
    let alert = || {
        (vec(text(), 0..2), vec(text(), 0..2))
            .prop_map(|(causes, groups)| Box::new(Alert { causes, groups, ..Alert::default() }))
    };
    prop_oneof![
        alert().prop_map(IncidentStep::Open),
        (number(), alert()).prop_map(|(id, alert)| IncidentStep::Continue(id, alert)),
        (number(), number()).prop_map(|(id, until)| IncidentStep::Close(id, ampora_time::WallTime::from_ms(until))),
    ]
}
