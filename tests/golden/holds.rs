//! Golden samples of what `ampora apply` withholds, of the status of sources, and of hosts that an upgrade leaves behind.

use std::sync::Arc;

use ampora_fleet::proposal::{
    Change, DeleteEnrollmentRule, DeleteRoleBinding, IncidentStep, NoteIncidents, NoteSourceAttempt, Proposal,
    SuspendSource,
};
use ampora_fleet::records::{
    Alert, AlertCode, AttemptReport, Cause, DeletedGrants, LeftBehind, ObjectKind, RejectedInput, Renewal,
    SourceAttempt, Suspension,
};
use ampora_fleet::rows::Row;
use ampora_ids::{InstanceUid, RevisionSpecId};
use ampora_time::{FleetTime, WallTime};

use super::rows::rollouts::spec_with_parts;
use super::secrets::VALUE;

fn report() -> AttemptReport {
    let withheld = vec!["group a".into()];
    AttemptReport { commit: Some("4f2a91c".into()), error: Some("no".into()), withheld, interval_seconds: Some(300) }
}

/// Returns every kind of input. The digests of the files are computed, so that their algorithm is guarded too.
fn rejected_inputs() -> Vec<RejectedInput> {
    let mut inputs = RejectedInput::between(&spec_with_parts(), None);
    inputs.push(RejectedInput::Collector(Some("otelcol@0.164.0".into())));
    inputs.push(RejectedInput::Value { id: VALUE, only_with: Some([7; 16]) });
    inputs.push(RejectedInput::Measurements { flow: true, volume: false });
    inputs
}

pub(super) fn proposals() -> Vec<Proposal> {
    let open =
        |code| IncidentStep::Open(Box::new(Alert { causes: vec![Cause::Source("git".into())], ..Alert::new(code) }));
    vec![
        NoteSourceAttempt { name: "git".into(), report: report() }.into(),
        SuspendSource { name: "git".into(), team: Some("pay".into()), is_suspended: true }.into(),
        Change { is_from_apply: true, ..Change::default() }.into(),
        DeleteRoleBinding { name: "ci".into(), is_pruned: true }.into(),
        DeleteEnrollmentRule { name: "pods".into(), is_pruned: true }.into(),
        NoteIncidents { steps: [AlertCode::SourceFailing, AlertCode::SourceStale].map(open).into() }.into(),
    ]
}

/// Returns one copy of each kind of row in `others` that has such fields, with those fields set.
pub(super) fn rows(others: &[Row]) -> Vec<Row> {
    let mut rows = Vec::from_iter(others.iter().cloned().filter_map(with_fields_set));
    rows.sort_by_key(|row| row.kind().name);
    rows.dedup_by_key(|row| row.kind().name);
    rows.push(Row::DeletedGrants(Arc::new(DeletedGrants { objects: vec![ObjectKind::RoleBinding.named("ci")] })));
    rows
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other rows have no such field")]
fn with_fields_set(mut row: Row) -> Option<Row> {
    match &mut row {
        Row::Group(group) => Arc::make_mut(group).rejected_inputs = rejected_inputs(),
        Row::BlockedRevisions(blocked) => Arc::make_mut(blocked).revisions[0].rejected_inputs = rejected_inputs(),
        Row::SecretValue(value) => Arc::make_mut(value).is_replaced_by_hand = true,
        Row::Source(source) => {
            let source = Arc::make_mut(source);
            let [awaited_since, outcome_since] = [6, 7].map(FleetTime::from_ms);
            let at = WallTime::from_ms(5);
            source.last_attempt = Some(SourceAttempt { report: report(), at, awaited_since, outcome_since });
            source.suspension = Some(Suspension { by: "ada".into(), since: WallTime::from_ms(8) });
        }
        Row::Rollout(rollout) => {
            let left_behind = LeftBehind { agents: 300, examples: vec![InstanceUid::from_u128(1)] };
            Arc::make_mut(rollout).progress.left_behind = Some(Box::new(left_behind));
        }
        Row::Agent(agent) => {
            let overlay = Arc::make_mut(&mut Arc::make_mut(agent).rollout_history).overlay.as_mut()?;
            let renewal = Renewal { spec: RevisionSpecId([4; 16]), values: [("key".into(), VALUE)].into() };
            Arc::make_mut(overlay).renewal = Some(renewal);
        }
        _ => return None,
    }
    Some(row)
}
