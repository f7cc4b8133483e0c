//! Tests how agents enroll with a token, which binds their UID to that token, and how tokens expire or are revoked.

use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::labels::set_labels;
use super::*;
use crate::effect::Effect;
use crate::outcome::{EnrollmentRefusal, Rejection};
use crate::proposal::{
    CreateEnrollmentToken, CreateToken, DeleteEnrollmentToken, DeleteToken, Initialize, SweepTokens,
};
use crate::records::{EnrollmentToken, Role, Token};
use crate::state::limits::{OPS_MAX, ROWS_MAX, SWEEP_STEP};
use crate::state::{EnrollmentCheck, EnrollmentLimits};

pub(super) const LIMITS: EnrollmentLimits = EnrollmentLimits { agents: 250_000, per_token: None };

pub(super) fn labels(pairs: &[(&str, &str)]) -> Vec<(Arc<str>, Arc<str>)> {
    let pairs = pairs.iter();
    pairs.map(|(key, value)| (Arc::from(*key), Arc::from(*value))).collect()
}

pub(super) fn token(id: &str, max_uses: Option<u32>, expires_at_ms: Option<u64>) -> EnrollmentToken {
    EnrollmentToken {
        id: id.into(),
        name: "edge".into(),
        hash: [id.as_bytes()[0]; 32],
        max_uses,
        expires_at: expires_at_ms.map(DeadlineTime::from_ms),
        exchange_only: false,
        exchanges: 0,
        expires_at_wall: None,
        labels: labels(&[("env", id)]),
        created_at: WallTime::from_ms(1),
        created_by: "".into(),
    }
}

pub(super) fn enroll(n: u64, token: &str) -> SessionOp {
    SessionOp::Enroll { uid: uid(n), principal: token.into(), per_token_max: None }
}

impl Log {
    pub(super) fn add_enrollment_token(&mut self, token: EnrollmentToken) {
        let outcome = self.outcome(Proposal::CreateEnrollmentToken(CreateEnrollmentToken { token }));
        assert!(matches!(outcome, Outcome::EnrollmentToken(_)), "{outcome:?}");
    }

    pub(super) fn try_enroll(&mut self, n: u64, token: &str) -> OpOutcome {
        self.apply_batch(vec![enroll(n, token)]).remove(0)
    }

    pub(super) fn revoke(&mut self, id: &str) -> Applied {
        self.apply(Proposal::DeleteEnrollmentToken(DeleteEnrollmentToken { id: id.into() }))
    }

    pub(super) fn server_labels(&self, n: u64) -> Vec<(Arc<str>, Arc<str>)> {
        self.fleet.agent_record(uid(n)).unwrap().profile.server_labels.clone()
    }
}

pub(super) fn refused(reason: EnrollmentRefusal) -> OpOutcome {
    OpOutcome::NotEnrolled(reason)
}

#[test]
fn the_use_limit_counts_distinct_agents_and_rejects_only_new_agents() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", Some(2), None));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    assert_eq!(log.try_enroll(2, "a"), OpOutcome::Done);
    assert_eq!(log.try_enroll(3, "a"), refused(EnrollmentRefusal::Spent));
    assert_eq!(log.try_enroll(2, "a"), OpOutcome::Done);
    assert!(log.fleet.agent_record(uid(3)).is_none());
    assert_eq!(log.server_labels(1), labels(&[("env", "a")]));
    assert_eq!(log.fleet.enrolled_agent_count("a"), 2);
}

#[test]
fn an_expired_token_only_rejects_new_agents() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", None, Some(1_000)));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    log.fleet_time = FleetTime::from_ms(1_000);
    assert_eq!(log.try_enroll(2, "a"), refused(EnrollmentRefusal::Expired));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
}

#[test]
fn an_agent_is_bound_to_its_token_until_the_token_is_revoked() {
    let mut log = Log::with_node();
    for id in ["a", "b"] {
        log.add_enrollment_token(token(id, None, None));
    }
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    assert_eq!(log.try_enroll(1, "b"), refused(EnrollmentRefusal::Foreign));
    assert!(log.revoke("a").effects.contains(&Effect::TokensChanged));
    assert_eq!(log.try_enroll(1, "a"), refused(EnrollmentRefusal::Revoked));
    assert_eq!(log.try_enroll(1, "b"), OpOutcome::Done);
    assert_eq!(log.server_labels(1), labels(&[("env", "b")]));
    let again = log.outcome(Proposal::DeleteEnrollmentToken(DeleteEnrollmentToken { id: "a".into() }));
    assert_eq!(again, Outcome::Rejected(Rejection::UnknownToken("a".into())));
}

#[test]
fn enrollment_respects_the_agent_limits_of_the_cluster_and_the_token() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", None, None));
    let enroll_limited = |n| SessionOp::Enroll { uid: uid(n), principal: "a".into(), per_token_max: Some(1) };
    assert_eq!(log.apply_batch(vec![enroll_limited(1)]), [OpOutcome::Done]);
    let second = log.apply_batch(vec![enroll_limited(2), enroll_limited(1)]);
    assert_eq!(second, [refused(EnrollmentRefusal::TokenLimit), OpOutcome::Done]);
    let one_agent = EnrollmentLimits { agents: 1, per_token: None };
    let check = |n| log.fleet.check_enrollment(uid(n), "a", DeadlineTime::from_ms(0), one_agent);
    assert_eq!(check(1), EnrollmentCheck::Enrolled);
    assert_eq!(check(2), EnrollmentCheck::Refused(EnrollmentRefusal::AgentLimit));
}

#[test]
fn a_removed_agent_keeps_its_enrollment_and_its_uid() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", Some(1), None));
    log.add_enrollment_token(token("b", None, None));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    assert_eq!(log.try_enroll(2, "b"), OpOutcome::Done);
    let entry = stamped(FleetTime::ZERO, None, Proposal::SweepTokens(SweepTokens { limit: 1 }));
    let mut cx = crate::state::context::Context::new(99, FleetTime::ZERO, DeadlineTime::from_ms(0), &entry);
    for n in [1, 2] {
        log.fleet.remove_agent(&mut cx, uid(n));
    }
    assert_eq!(log.fleet.enrolled_agent_count("a"), 1);
    assert_eq!(log.fleet.enrolled_agent_count("b"), 1);
    assert_eq!(log.try_enroll(1, "b"), refused(EnrollmentRefusal::Foreign));
    log.add_enrollment_token(token("c", None, None));
    assert_eq!(log.try_enroll(2, "c"), refused(EnrollmentRefusal::Foreign));
    let enroll_limited = |n| SessionOp::Enroll { uid: uid(n), principal: "b".into(), per_token_max: Some(1) };
    let outcomes = log.apply_batch(vec![enroll_limited(4), enroll_limited(5), enroll_limited(2)]);
    let full = refused(EnrollmentRefusal::TokenLimit);
    assert_eq!(
        outcomes,
        [OpOutcome::Done, full, refused(EnrollmentRefusal::TokenLimit)],
        "removed agents do not count"
    );
    assert_eq!(log.try_enroll(3, "a"), refused(EnrollmentRefusal::Spent));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    assert_eq!(log.server_labels(1), labels(&[("env", "a")]));
}

#[test]
fn a_change_of_uid_moves_the_enrollment() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", Some(1), None));
    log.apply_batch(vec![enroll(1, "a"), claim(1, None)]);
    let rename = SessionOp::Rename { from: uid(1), to: uid(2) };
    assert_eq!(log.apply_batch(vec![rename]), [OpOutcome::Done]);
    let check = |n| log.fleet.check_enrollment(uid(n), "a", DeadlineTime::from_ms(0), LIMITS);
    assert_eq!(check(2), EnrollmentCheck::Enrolled);
    assert_eq!(check(1), EnrollmentCheck::Refused(EnrollmentRefusal::Spent));
}

#[test]
fn a_revoked_token_is_invalid_immediately_and_removed_in_steps() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", None, None));
    for step in 0..4_u64 {
        let ops = (0..OPS_MAX as u64 / 2).map(|n| enroll(step * 1_000 + n, "a"));
        let outcomes = log.apply_batch(ops.collect());
        assert!(outcomes.iter().all(|outcome| *outcome == OpOutcome::Done));
    }
    let revoked = log.revoke("a");
    assert!(revoked.dirty.len() <= ROWS_MAX, "{}", revoked.dirty.len());
    let check = log.fleet.check_enrollment(uid(3_001), "a", DeadlineTime::from_ms(0), LIMITS);
    assert_eq!(check, EnrollmentCheck::Refused(EnrollmentRefusal::Revoked));
    let mut sweeps = 0;
    while log.fleet.has_tokens_to_sweep(FleetTime::from_ms(0)) {
        let swept = log.apply(Proposal::SweepTokens(SweepTokens { limit: u16::MAX }));
        assert!((1..=2 * SWEEP_STEP + 1).contains(&swept.dirty.len()));
        sweeps += 1;
    }
    assert!((2..10).contains(&sweeps), "{sweeps}");
    assert_eq!(log.fleet.enrolled_agent_count("a"), 0);
}

#[test]
fn revoking_a_token_removes_its_agents_unless_labeled_or_configured() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", None, None));
    let claims = (1..=3).map(|n| claim(n, None));
    log.apply_batch((1..=3).map(|n| enroll(n, "a")).chain(claims).collect());
    log.apply_batch((1..=3).map(|n| report(n, env_update("dev"))).collect());
    let labels = [("env", "a"), ("team", "core")];
    log.outcome(Edit::SetLabels(SetLabels { agent: uid(2), labels: self::labels(&labels) }).into());
    let update = AgentUpdate { sent_hash: Some(hash(1)), ..AgentUpdate::default() };
    log.apply_batch(vec![report(3, update)]);
    let session = log.fleet.agent(uid(1)).and_then(|agent| agent.session);
    let session = session.unwrap();
    let revoked = log.revoke("a");
    let moved = Effect::SessionMoved { uid: uid(1), from: session.node, fence: session.fence };
    assert!(revoked.effects.contains(&moved), "{:?}", revoked.effects);
    let remaining: Vec<_> = log.fleet.agents(None).map(|agent| agent.uid).collect();
    assert_eq!(remaining, [uid(2), uid(3)]);
}

fn create_api_token(id: &str, role: Role, expires_at_ms: Option<u64>) -> Proposal {
    Proposal::CreateToken(CreateToken {
        token: Token {
            id: id.into(),
            name: id.into(),
            role,
            hash: [id.as_bytes()[0]; 32],
            created_at: WallTime::from_ms(5),
            expires_at: expires_at_ms.map(DeadlineTime::from_ms),
            expires_at_wall: None,
            created_by: None,
            team: None,
            owner: None,
            creator: None,
        },
    })
}

#[test]
fn the_last_admin_token_is_kept_and_expired_tokens_are_removed() {
    let mut log = Log::default();
    for (id, role, expires) in [("a", Role::Admin, None), ("b", Role::Admin, Some(100)), ("v", Role::Viewer, Some(50))]
    {
        let outcome = log.outcome(create_api_token(id, role, expires));
        assert!(matches!(outcome, Outcome::Token(_)), "{outcome:?}");
    }
    let duplicate = log.outcome(create_api_token("a", Role::Viewer, None));
    assert_eq!(duplicate, Outcome::Rejected(Rejection::TokenExists("a".into())));
    let delete = |id: &str| Proposal::DeleteToken(DeleteToken { id: id.into() });
    let deletion = log.outcome(delete("a"));
    assert_eq!(deletion, Outcome::Rejected(Rejection::LastAdminToken), "token b expires soon");
    log.fleet_time = FleetTime::from_ms(100);
    let deletion = log.outcome(delete("a"));
    assert_eq!(deletion, Outcome::Rejected(Rejection::LastAdminToken));
    assert_eq!(log.fleet.token_with_id("v").unwrap().created_by.as_deref(), Some("somebody"));
    assert!(log.fleet.has_tokens_to_sweep(FleetTime::from_ms(100)));
    log.outcome(Proposal::SweepTokens(SweepTokens { limit: 100 }));
    let remaining: Vec<_> = log.fleet.tokens().map(|token| &*token.id).collect();
    assert_eq!(remaining, ["a"]);
    assert!(log.fleet.token_with_id("v").is_none() && log.fleet.token(&[b'v'; 32]).is_none());
    log.outcome(create_api_token("c", Role::Admin, None));
    assert_eq!(log.outcome(delete("a")), Outcome::Done);
    assert!(log.fleet.token(&[b'a'; 32]).is_none());
}

#[test]
fn labels_of_a_token_take_precedence_if_not_all_fit() {
    let mut log = Log::with_node();
    for id in ["a", "b"] {
        log.add_enrollment_token(EnrollmentToken {
            labels: labels(&[(&format!("{id}-{}", "k".repeat(40)), &"v".repeat(128))]),
            ..token(id, None, None)
        });
    }
    let large = EnrollmentToken { labels: labels(&[("k", &"v".repeat(129))]), ..token("c", None, None) };
    let refused = log.outcome(Proposal::CreateEnrollmentToken(CreateEnrollmentToken { token: large }));
    assert!(matches!(refused, Outcome::Rejected(Rejection::TooLarge(_))));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    // These operator labels take 390 of the 512 bytes allowed, which leaves no room for the label of token `b`.
    let mut record = (**log.fleet.agent_record(uid(1)).unwrap()).clone();
    let operator_labels = (0..3).map(|n| (Arc::from(format!("o{n}")), Arc::from("x".repeat(128))));
    Arc::make_mut(&mut record.profile).server_labels = operator_labels.collect();
    let entry = stamped(FleetTime::ZERO, None, Proposal::SweepTokens(SweepTokens { limit: 1 }));
    let mut cx = crate::state::context::Context::new(99, FleetTime::ZERO, DeadlineTime::from_ms(0), &entry);
    log.fleet.put_agent(&mut cx, record);
    log.revoke("a");
    assert_eq!(log.try_enroll(1, "b"), OpOutcome::Done);
    assert_eq!(log.server_labels(1).len(), 1);
}

#[test]
fn operators_cannot_remove_the_labels_of_a_token() {
    let mut log = Log::with_node();
    log.add_enrollment_token(token("a", None, None));
    assert_eq!(log.try_enroll(1, "a"), OpOutcome::Done);
    log.apply_batch(vec![claim_described(1, env_update("dev"))]);
    let token_label = ("env", "a");
    for (operator_labels, kept) in [
        (&[("team", "core")][..], &[token_label, ("team", "core")][..]),
        (&[("env", "b")], &[token_label]),
        (&[], &[token_label]),
    ] {
        log.outcome(set_labels(1, operator_labels)).check().unwrap();
        assert_eq!(log.server_labels(1), labels(kept));
    }
    // Once the token is revoked, an operator can remove its labels.
    let proposal = set_labels(1, &[("team", "core")]);
    log.outcome(proposal).check().unwrap();
    log.revoke("a");
    log.outcome(set_labels(1, &[])).check().unwrap();
    assert_eq!(log.server_labels(1), []);
}

/// If the labels were kept, any agent with the new token could take over the uid and inherit them.
#[test]
fn enrolling_with_a_new_token_removes_the_labels_of_the_revoked_token() {
    let mut log = Log::with_node();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    let zone = labels(&[("zone", "secret")]);
    let first_token = EnrollmentToken { labels: zone, ..token("a", None, None) };
    log.add_enrollment_token(first_token);
    log.add_enrollment_token(token("b", None, None));
    log.apply_batch(vec![enroll(1, "a"), claim(1, None)]);
    log.apply_batch(vec![report(1, env_update("dev"))]);
    let proposal = set_labels(1, &[("team", "core")]);
    log.outcome(proposal).check().unwrap();
    log.revoke("a");
    assert!(!log.fleet.has_tokens_to_sweep(FleetTime::from_ms(0)), "nothing is left to do");
    let before = labels(&[("team", "core"), ("zone", "secret")]);
    assert_eq!(log.server_labels(1), before, "revoking keeps the labels");
    assert_eq!(log.fleet.token_labels(uid(1)), []);
    let rename = SessionOp::Rename { from: uid(1), to: uid(2) };
    assert_eq!(log.apply_batch(vec![rename]), [OpOutcome::Done]);
    assert_eq!(log.try_enroll(2, "b"), OpOutcome::Done);
    let after = labels(&[("env", "b"), ("team", "core")]);
    assert_eq!(log.server_labels(2), after);
    assert_eq!(log.fleet.token_labels(uid(2)), labels(&[("env", "b")]));
}
