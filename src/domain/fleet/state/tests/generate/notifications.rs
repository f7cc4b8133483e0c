//! Generates edits of notifications, and the proposals of their task.

use super::*;
use crate::proposal::{DeleteNotification, DropNotices, IncidentStep, NoteAttempt, NoteIncidents, PutNotification};
use crate::records::{Alert, AlertCode, Cause};
use crate::state::tests::notifications::settings;

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    let kinds = prop::sample::select(vec!["*", "rollout.*", "data_loss", "incident.*"]);
    prop_oneof![
        (text(), option::of(number()), kinds, option::of(text())).prop_map(|(name, replaces, kinds, group)| {
            PutNotification { name, replaces, settings: settings(kinds, group.as_deref()) }.into()
        }),
        text().prop_map(|name| DeleteNotification { name }.into()),
        (text(), number(), number(), option::of(text())).prop_map(|(notification, resource_version, seq, error)| {
            NoteAttempt { notification, resource_version, seq, error }.into()
        }),
        vec(number(), 0..4).prop_map(|notices| DropNotices { notices }.into()),
        vec(incident_step(), 0..4).prop_map(|steps| NoteIncidents { steps }.into()),
    ]
}

fn alert() -> impl Strategy<Value = Box<Alert>> {
    let code = prop::sample::select(vec![AlertCode::DataLoss, AlertCode::RolloutPaused, AlertCode::Unhealthy]);
    let causes = vec(text().prop_map(Cause::LossTo), 0..2);
    let groups = prop::collection::btree_set(text(), 0..3);
    (code, causes, groups).prop_map(|(code, causes, groups)| {
        Box::new(Alert { causes, groups: Vec::from_iter(groups), ..Alert::new(code) })
    })
}

fn incident_step() -> impl Strategy<Value = IncidentStep> {
    prop_oneof![
        alert().prop_map(IncidentStep::Open),
        (number(), alert()).prop_map(|(id, alert)| IncidentStep::Continue(id, alert)),
        (number(), number()).prop_map(|(id, until)| IncidentStep::Close(id, ampora_time::WallTime::from_ms(until))),
    ]
}
