//! Generates edits of policies and sources.

use super::*;
use crate::proposal::{Claim, Declaration, DeletePolicy, DeleteSource, NoteSourceAttempt, PutPolicy, SuspendSource};
use crate::records::{AttemptReport, ObjectKind, Policy};

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    prop_oneof![
        (text(), text()).prop_map(|(name, message)| {
            PutPolicy { policy: Policy { name, expression: "true".into(), message, ..Policy::default() } }.into()
        }),
        text().prop_map(|name| DeletePolicy { name }.into()),
        declaration().prop_map(Proposal::from),
        text().prop_map(|name| DeleteSource { name, team: None }.into()),
        (text(), option::of(text())).prop_map(|(name, error)| {
            NoteSourceAttempt { name, report: AttemptReport { error, ..AttemptReport::default() } }.into()
        }),
        (text(), any::<bool>())
            .prop_map(|(name, is_suspended)| SuspendSource { name, team: None, is_suspended }.into()),
    ]
}

pub(super) fn declaration() -> impl Strategy<Value = Edit> {
    let kind = prop::sample::select(vec![ObjectKind::Configuration, ObjectKind::Group, ObjectKind::Policy]);
    let claim = prop::sample::select(vec![Claim::Matches, Claim::Matches, Claim::Differs, Claim::Unlisted]);
    let claims = vec((kind, text(), claim).prop_map(|(kind, name, claim)| (kind.named(name), claim)), 0..4);
    (text(), option::of(text()), claims)
        .prop_map(|(source, commit, claims)| Edit::Declare(Declaration { source, commit, claims }))
}
