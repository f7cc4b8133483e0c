//! Applies random logs and checks the invariants after each entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use ampora_time::FleetTime;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRng, TestRunner};

use super::generate::changes::{approvals, changes, reports, rollouts};
use super::generate::entry;
use super::model::{CheckedLog, aim};
use super::notifications::{first_keyring, settings};
use super::*;
use crate::proposal::{ByOperator, ProposerKind, PutNotification, PutRolloutRules, Tick};
use crate::records::{ConfigReport, ConfigStatus, RolloutRules, Synopsis};
use crate::rows::RowKey;

/// The number of entries for each kind of proposal. Used to detect a generator whose entries are all rejected.
type KindCounts = Mutex<BTreeMap<&'static str, usize>>;

fn kind(proposal: &Proposal) -> &'static str {
    match proposal {
        Proposal::ByOperator(ByOperator { proposal, .. }) => proposal.name(),
        _ => proposal.name(),
    }
}

/// Counts the entry in `audited` if it wrote an audit record, and in `effective` if it was neither rejected nor a
/// no-op.
fn count_kind(effective: &KindCounts, audited: &KindCounts, entry: &Entry, applied: &Applied) {
    let mut puts = applied.puts.iter();
    if puts.any(|put| matches!(put, (RowKey::Audit(_), Some(_)))) {
        let mut audited = audited.lock().unwrap();
        *audited.entry(kind(&entry.proposal)).or_default() += 1;
    }
    let changed_a_delivery = matches!(&applied.outcome, Outcome::Deliveries { taken, .. } if !taken.is_empty());
    let is_no_op = matches!(&applied.outcome, Outcome::Deliveries { .. }) && !changed_a_delivery;
    let is_no_op = is_no_op || matches!(applied.outcome, Outcome::Removed { count: 0, .. });
    if !is_no_op && !matches!(applied.outcome, Outcome::Rejected(_)) {
        *effective.lock().unwrap().entry(kind(&entry.proposal)).or_default() += 1;
    }
}

/// Returns entries that create a notification and a group of three agents with samples, and start the rollout of version 2. If
/// `has_failure` is set, that version then fails on one agent. Random logs rarely reach these states.
fn rollout_prefix(has_failure: bool) -> Vec<Entry> {
    let text: Arc<str> = "a".into();
    let register = Proposal::RegisterNode(RegisterNode {
        node: NODE,
        name: text.clone(),
        version: text.clone(),
        opamp_address: text.clone(),
        admin_address: text.clone(),
    });
    let claims = (0..3).map(|n| claim_described(n, env_update("a"))).collect();
    let rules = RolloutRules { block_after_failures: 1, confirm_timeout_ms: u64::MAX };
    let rules = Proposal::PutRolloutRules(PutRolloutRules { rules });
    let notify = PutNotification { name: text.clone(), replaces: None, settings: settings("*", None) }.into();
    let mut proposals = vec![register, batch(NODE, Epoch(1), 1, claims), rules, first_keyring(), notify];
    proposals.push(super::generate::packages::upload(0, 0));
    for n in [1, 2] {
        proposals.push(Proposal::StageBody(StageBody { hash: hash(n), part: 0, parts: 1, bytes: vec![n].into() }));
        proposals.push(Proposal::CreateVersion(CreateVersion {
            configuration: text.clone(),
            hash: hash(n),
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: text.clone(),
            after: None,
            team: None,
        }));
        proposals.push(Proposal::from(Edit::PutGroup(PutGroup {
            name: text.clone(),
            selector: Some(selector("*")),
            assign: Assign::version(text.clone(), None),
            plan_preset: Some(if n == 1 { PlanPreset::AllAtOnce } else { PlanPreset::SlowStart }),
            ..PutGroup::default()
        })));
    }
    let samples = PutGroup { name: text.clone(), samples: Some(true), ..PutGroup::default() };
    proposals.push(Edit::PutGroup(samples).into());
    if has_failure {
        let config = ConfigReport::new(hash(2).0.to_vec(), ConfigStatus::Failed, text);
        let update = AgentUpdate { config: Some(config), sent_hash: Some(hash(2)), ..AgentUpdate::default() };
        proposals.push(batch(NODE, Epoch(1), 2, vec![report(0, update)]));
    }
    proposals.into_iter().map(|proposal| stamped(FleetTime::ZERO, None, proposal)).collect()
}

/// The kinds of proposals that the generator leaves to tests of their own, and the wrapper that [`kind`] removes.
const UNCOUNTED_KINDS: [&str; 15] = [
    "ByOperator",
    "ChangeRegion",
    "DeleteEnrollmentRule",
    "DeleteTeam",
    "IssueCredential",
    "NextFeature",
    "NoteBackup",
    "NoteHistoryGap",
    "NoteSilence",
    "PutAuthority",
    "PutEnrollmentRule",
    "PutTeam",
    "ResetCredential",
    "RevokeAgents",
    "StreamLogs",
];

/// The kinds of system proposals that can leave an audit record. Every kind that operators propose must leave one.
const AUDITED_SYSTEM_KINDS: &[&str] = &[
    "RedeemJoinToken",
    // Events of the fleet: a rollout moved on, a temporary part ended, or a node failed or returned.
    "MoveOverlays",
    "MoveRollouts",
    "Tick",
    "RegisterNode",
];

/// Random logs of all kinds contain few changes, so this test draws only those, with steps of rollouts and reports.
#[test]
fn any_order_of_changes_preserves_the_invariants() {
    let by_operator = prop_oneof![2 => changes(), 1 => approvals()].prop_map(|change| change.by_operator("".into()));
    let logs = prop::collection::vec(prop_oneof![4 => by_operator, 2 => rollouts(), 1 => reports()], 1..50);
    let config = Config { cases: 60, failure_persistence: None, ..Config::default() };
    let rng = TestRng::deterministic_rng(config.rng_algorithm);
    let result = TestRunner::new_with_rng(config, rng).run(&logs, |proposals| {
        let mut checked = CheckedLog::default();
        let random = proposals.into_iter().map(|proposal| stamped(FleetTime::ZERO, None, proposal));
        for mut entry in rollout_prefix(true).into_iter().chain(random) {
            aim(&mut entry, &checked.fleet);
            checked.apply(&entry);
        }
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
}

proptest! {
    #![proptest_config(Config { cases: 40, failure_persistence: None, ..Config::default() })]

    /// A copy of the fleet does not change when further entries are applied to the original.
    #[test]
    fn a_clone_ignores_new_entries(entries in prop::collection::vec(entry(), 1..60), copy_at in 0..60_usize) {
        let mut log = Log::default();
        let mut copy = None;
        for (position, mut entry) in entries.into_iter().enumerate() {
            aim(&mut entry, &log.fleet);
            log.apply_entry(entry);
            if position == copy_at {
                copy = Some((log.fleet.clone(), format!("{:?}", log.fleet)));
            }
        }
        if let Some((copy, text_when_copied)) = copy {
            prop_assert_eq!(format!("{copy:?}"), text_when_copied);
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn any_log_preserves_the_invariants() {
        let (effective, audited) = (KindCounts::default(), KindCounts::default());
        let must_be_audited = Mutex::new(BTreeSet::from_iter(AUDITED_SYSTEM_KINDS.iter().copied()));
        let config = Config { cases: 450, failure_persistence: None, ..Config::default() };
        // Nine entries in ten are adjusted by `aim` to refer to existing objects. Otherwise most would be rejected.
        let logs = prop::collection::vec((entry(), prop::bool::weighted(0.9)), 1..120);
        // The seed is fixed, because other random logs may lack a kind of proposal by chance.
        let rng = TestRng::deterministic_rng(config.rng_algorithm);
        let result = TestRunner::new_with_rng(config, rng).run(&logs, |entries| {
            let mut checked = CheckedLog::default();
            // Three logs in four start with a rollout. In one of these three, the rollout has already failed.
            if entries.len() % 4 != 0 {
                for entry in rollout_prefix(entries.len() % 4 == 1) {
                    let applied = checked.apply(&entry);
                    count_kind(&KindCounts::default(), &audited, &entry, &applied);
                }
            }
            for (mut entry, uses_existing_objects) in entries {
                if uses_existing_objects {
                    aim(&mut entry, &checked.fleet);
                }
                let applied = checked.apply(&entry);
                count_kind(&effective, &audited, &entry, &applied);
                let proposal = entry.proposal.inner();
                if proposal.proposer() == ProposerKind::Operator {
                    must_be_audited.lock().unwrap().insert(proposal.name());
                }
            }
            Ok(())
        });
        if let Err(error) = result {
            panic!("{error}");
        }
        // Random logs rarely let a node fail and return.
        let (mut checked, register) = (CheckedLog::default(), rollout_prefix(false).swap_remove(0).proposal);
        let tick = Proposal::from(Tick { ttl_ms: 10, renewals: Vec::new() });
        for (ms, proposal) in [(0, register.clone()), (0, tick.clone()), (60_000, tick), (60_000, register)] {
            let entry = stamped(FleetTime::from_ms(ms), None, proposal);
            count_kind(&effective, &audited, &entry, &checked.apply(&entry));
        }
        let effective = effective.into_inner().unwrap();
        let missing: BTreeSet<_> =
            Proposal::NAMES.iter().copied().filter(|name| !effective.contains_key(name)).collect();
        assert_eq!(missing, UNCOUNTED_KINDS.into(), "kinds that never took effect");
        assert!(effective.values().all(|count| *count >= 5), "{effective:?}");
        let audited = audited.into_inner().unwrap();
        let kinds: BTreeSet<_> = audited.keys().copied().collect();
        assert_eq!(kinds, must_be_audited.into_inner().unwrap(), "kinds that left a record: {audited:?}");
    }
}
