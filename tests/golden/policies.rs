//! Golden samples of policies and sources.

use ampora_fleet::proposal::{Change, Claim, Declaration, DeletePolicy, DeleteSource, Edit, Proposal, PutPolicy};
use ampora_fleet::records::{ApplySource, Listing, ObjectKind, Policy, PolicyMode};
use ampora_fleet::rows::Row;
use ampora_time::WallTime;

fn policies() -> [Policy; 3] {
    [PolicyMode::Deny, PolicyMode::Warn, PolicyMode::Audit].map(|mode| Policy {
        name: "tls".into(),
        team: Some("pay".into()),
        expression: "true".into(),
        message: "why".into(),
        mode,
        groups: Some("false".into()),
    })
}

pub(super) fn proposals() -> Vec<Proposal> {
    let claims = [Claim::Matches, Claim::Differs, Claim::Unlisted].map(|claim| (ObjectKind::Group.named("a"), claim));
    let declaration = Declaration { source: "git".into(), commit: Some("4f2a91c".into()), claims: claims.into() };
    let edits = vec![Edit::Declare(declaration), Edit::NoteViolations(vec![("a".into(), "tls".into())])];
    let others = [
        DeletePolicy { name: "tls".into() }.into(),
        DeleteSource { name: "git".into(), team: Some("pay".into()) }.into(),
        Change { edits, ..Change::default() }.into(),
    ];
    policies().into_iter().map(|policy| PutPolicy { policy }.into()).chain(others).collect()
}

pub(super) fn rows() -> [Row; 2] {
    use ObjectKind::{Configuration, EnrollmentRule, Group, Notification, Policy, RoleBinding, Team};
    let listed =
        [Configuration, Group, Policy, Team, RoleBinding, EnrollmentRule].map(|it| (it, Listing::Listed([7; 16])));
    let objects = listed.into_iter().chain([(Notification, Listing::Unlisted)]);
    let source = ApplySource {
        name: "git".into(),
        team: Some("pay".into()),
        commit: Some("4f2a91c".into()),
        applied_at: WallTime::from_ms(4),
        applied_by: "ci".into(),
        last_attempt: None,
        suspension: None,
        teams: [(Group.named("a"), "pay".into())].into(),
        objects: objects.map(|(kind, listing)| (kind.named("a"), listing)).collect(),
    };
    [Row::Policy(policies()[0].clone().into()), Row::Source(source.into())]
}
