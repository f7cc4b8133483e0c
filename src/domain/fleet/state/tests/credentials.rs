//! Tests the credentials of single agents: their issue, replacement and revocation, rules, and authorities.

use ampora_ids::KeyId;
use ampora_time::{DeadlineTime, FleetTime, WallTime};
use proptest::prelude::*;

use super::enrollment::{LIMITS, labels, refused, token};
use super::labels::set_labels;
use super::model::{CheckedLog, aim};
use super::notifications::first_keyring;
use super::*;
use crate::outcome::EnrollmentRefusal::{
    AgentRevoked, CredentialInvalid, ExchangeOnly, Expired, Foreign, OtherAgent, Spent,
};
use crate::outcome::{EnrollmentRefusal, Rejection};
use crate::proposal::{
    CreateEnrollmentToken, DeleteEnrollmentRule, DeleteEnrollmentToken, DeleteTeam, EnrollmentGrant, ForgetAgent,
    IssueCredential, PutAuthority, PutEnrollmentRule, PutKeyring, PutTeam, ResetCredential, RevokeAgents,
};
use crate::records::{
    AgentIdentity, Attestation, CredentialSource, EnrollmentRule, EnrollmentToken, FORGET_AFTER_LABEL, Principal,
    Proof, ReleaseReason, RuleGrant, Sealed, TEAM_LABEL,
};
use crate::state::EnrollmentCheck;

fn secret(n: u8) -> Proof {
    Proof::Secret([n; 32])
}

fn exchange(agent: u64, proof: u8, token: &str) -> IssueCredential {
    let grant = Some(EnrollmentGrant::Token(token.into()));
    IssueCredential { agent: uid(agent), proof: secret(proof), certificate: None, grant, presented: None }
}

fn rotation(agent: u64, from: u8, to: u8) -> IssueCredential {
    IssueCredential { grant: None, presented: Some(secret(from)), ..exchange(agent, to, "") }
}

fn holder(agent: u64, proof: u8) -> Principal {
    let source = CredentialSource::Token("a".into());
    Principal::Agent(Arc::new(AgentIdentity { agent: uid(agent), source, proof: secret(proof), grant: None }))
}

fn put_rule(env: &str) -> Proposal {
    let attestation = Attestation::Certificate { authorities: Vec::new(), pattern: "{host}".into() };
    let labels = labels(&[("env", env)]);
    PutEnrollmentRule {
        rule: EnrollmentRule { name: "r".into(), attestation, labels, created_index: 0, resource_version: 0 },
    }
    .into()
}

fn grant(fleet: &Fleet) -> RuleGrant {
    let (resource_version, labels) =
        fleet.enrollment_rule("r").map(|it| (it.resource_version, it.labels.clone())).unwrap_or_default();
    RuleGrant { rule: "r".into(), resource_version, labels }
}

fn certified(fleet: &Fleet, agent: u64) -> Principal {
    let (source, grant) = (CredentialSource::Rule("r".into()), Some(grant(fleet).into()));
    Principal::Agent(Arc::new(AgentIdentity { agent: uid(agent), source, proof: Proof::ForeignCertificate, grant }))
}

impl Log {
    fn with_enrollment_token(token: EnrollmentToken) -> Self {
        let mut log = Self::with_node();
        log.add_enrollment_token(token);
        log
    }

    fn accept(&mut self, proposal: impl Into<Proposal>) {
        self.outcome(proposal.into()).check().unwrap();
    }

    fn refusal(&mut self, issue: IssueCredential) -> EnrollmentRefusal {
        let foreseen = issue.is_needed(&self.fleet, self.fleet.trusted_deadline_time(self.fleet_time)).unwrap_err();
        assert_eq!(self.outcome(issue.into()), Outcome::Rejected(Rejection::NotEnrolled(foreseen)));
        foreseen
    }

    fn connect_as(&mut self, agent: u64, principal: Principal) -> OpOutcome {
        self.apply_batch(vec![SessionOp::Enroll { uid: uid(agent), principal, per_token_max: None }]).remove(0)
    }

    fn uses_of(&self, token: &str) -> u32 {
        self.fleet.used_count(self.fleet.enrollment_token(token).unwrap())
    }
}

#[test]
fn each_exchange_takes_one_use_and_a_repetition_none() {
    let mut log =
        Log::with_enrollment_token(EnrollmentToken { exchange_only: true, ..token("a", Some(2), Some(1_000)) });
    assert_eq!(log.try_enroll(1, "a"), refused(ExchangeOnly));
    for agent in [1, 1, 2] {
        log.accept(exchange(agent, 7, "a"));
    }
    assert_eq!(exchange(1, 7, "a").is_needed(&log.fleet, DeadlineTime::from_ms(0)), Ok(false));
    assert_eq!(log.refusal(exchange(3, 7, "a")), Spent);
    log.accept(RevokeAgents { agents: vec![uid(2)] });
    log.accept(ResetCredential { agent: uid(2) });
    assert_eq!(log.uses_of("a"), 2, "no use comes back");
    log.fleet_time = FleetTime::from_ms(1_000);
    assert_eq!(log.refusal(exchange(3, 7, "a")), Expired);
}

#[test]
fn a_credential_opens_only_its_uid_and_nothing_else_does() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.accept(exchange(1, 7, "a"));
    assert_eq!(log.connect_as(2, holder(1, 7)), refused(OtherAgent));
    assert_eq!(log.connect_as(1, holder(1, 8)), refused(CredentialInvalid));
    assert_eq!(log.try_enroll(1, "a"), refused(Foreign));
    assert_eq!(log.refusal(exchange(1, 8, "a")), Foreign);
    assert_eq!(log.refusal(rotation(1, 9, 8)), CredentialInvalid);
    assert_eq!(log.connect_as(1, holder(1, 7)), OpOutcome::Done);
    assert_eq!(log.fleet.present_agent_count("a"), 1);
}

#[test]
fn a_credential_outlives_its_token_and_its_record() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.accept(exchange(1, 7, "a"));
    log.connect_as(1, holder(1, 7));
    log.revoke("a");
    log.accept(ForgetAgent { agent: uid(1), fence: None });
    assert_eq!(log.connect_as(1, holder(1, 7)), OpOutcome::Done);
    assert_eq!(log.server_labels(1), labels(&[("env", "a")]));
    assert_eq!(log.fleet.token_labels(uid(1)), labels(&[("env", "a")]));
}

#[test]
fn the_previous_proof_works_until_the_new_one_is_used() {
    let mut log = Log::with_enrollment_token(token("a", Some(1), None));
    log.try_enroll(1, "a");
    log.accept(exchange(1, 7, "a"));
    assert_eq!((log.try_enroll(1, "a"), log.uses_of("a")), (OpOutcome::Done, 1));
    log.connect_as(1, holder(1, 7));
    assert_eq!(log.try_enroll(1, "a"), refused(Foreign));

    // The host loses the first replacement, and asks for another.
    log.accept(rotation(1, 7, 8));
    log.accept(rotation(1, 7, 9));
    let opens = |log: &Log| [7, 8, 9].map(|proof| log.fleet.is_valid_proof(uid(1), &secret(proof)));
    assert_eq!(opens(&log), [true, false, true]);
    log.connect_as(1, holder(1, 9));
    assert_eq!(opens(&log), [false, false, true]);
}

#[test]
fn another_token_takes_over_an_agent_only_with_its_present_proof() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.add_enrollment_token(token("b", None, None));
    log.try_enroll(1, "a");
    assert_eq!(log.refusal(exchange(1, 7, "b")), Foreign);
    log.accept(IssueCredential { presented: Some(Proof::Token("a".into())), ..exchange(1, 7, "b") });
    assert_eq!(log.server_labels(1), labels(&[("env", "b")]));
    assert_eq!([log.uses_of("a"), log.uses_of("b")], [1, 1]);
}

#[test]
fn a_revoked_uid_stays_closed_until_its_credential_is_reset() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.accept(exchange(1, 7, "a"));
    log.try_enroll(2, "a");
    log.accept(RevokeAgents { agents: vec![uid(1), uid(2)] });
    log.accept(ForgetAgent { agent: uid(2), fence: None });
    assert_eq!(log.connect_as(1, holder(1, 7)), refused(AgentRevoked));
    assert_eq!(log.try_enroll(2, "a"), refused(AgentRevoked));
    assert_eq!(log.refusal(exchange(1, 7, "a")), AgentRevoked);

    for agent in [uid(1), uid(2)] {
        log.accept(ResetCredential { agent });
    }
    assert_eq!(log.connect_as(1, holder(1, 7)), refused(CredentialInvalid));
    assert_eq!(log.try_enroll(2, "a"), OpOutcome::Done);
    log.accept(exchange(1, 8, "a"));
}

#[test]
fn an_agent_that_has_lost_its_token_has_no_account() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.try_enroll(1, "a");
    log.accept(ResetCredential { agent: uid(1) });
    assert_eq!(log.fleet.enrollment(uid(1)).unwrap().token, None);
    assert_eq!(log.fleet.enrolled_agent_count(""), 0);
    assert!(log.fleet.was_admitted(uid(1)));

    log.accept(RevokeAgents { agents: vec![uid(1)] });
    assert_eq!(log.fleet.credential(uid(1)).unwrap().source, CredentialSource::Unknown);
    assert_eq!(log.fleet.account_of(uid(1)), None);
    assert_eq!(log.try_enroll(1, "a"), refused(AgentRevoked));
}

#[test]
fn a_reset_frees_a_uid_from_its_shared_token() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.add_enrollment_token(token("b", None, None));
    log.try_enroll(1, "a");
    log.accept(ResetCredential { agent: uid(1) });
    log.accept(exchange(1, 7, "b"));
    assert_eq!((log.server_labels(1), log.uses_of("a")), (labels(&[("env", "b")]), 1));
}

#[test]
fn a_forgotten_agent_does_not_change_its_team() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.accept(PutTeam { name: "pay".into(), description: None });
    log.add_enrollment_token(EnrollmentToken { labels: labels(&[(TEAM_LABEL, "pay")]), ..token("b", None, None) });
    log.accept(exchange(1, 7, "a"));
    log.connect_as(1, holder(1, 7));
    log.accept(ForgetAgent { agent: uid(1), fence: None });
    assert_eq!(log.refusal(IssueCredential { presented: Some(secret(7)), ..exchange(1, 8, "b") }), Foreign);
}

#[test]
fn the_account_with_the_most_unused_credentials_makes_room() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.add_enrollment_token(token("b", None, None));
    for (agent, token) in [(1, "a"), (3, "b"), (2, "b")] {
        log.accept(exchange(agent, 7, token));
    }
    assert_eq!(log.fleet.credential_to_evict(), Some(uid(3)));
}

#[test]
fn a_rule_that_changes_makes_its_agents_authenticate_again() {
    let mut log = Log::with_node();
    log.accept(put_rule("old"));
    let before = certified(&log.fleet, 1);
    assert_eq!(log.connect_as(1, before.clone()), OpOutcome::Done);
    log.accept(put_rule("old"));
    assert_eq!(log.fleet.check_principal(uid(1), &before, DeadlineTime::from_ms(0), LIMITS), EnrollmentCheck::Enrolled);
    log.accept(put_rule("new"));
    assert_eq!(log.fleet.check_still_valid(&before), Err(CredentialInvalid));
    assert_eq!(log.connect_as(1, certified(&log.fleet, 1)), OpOutcome::Done);
    assert_eq!(log.server_labels(1), labels(&[("env", "new")]));
}

#[test]
fn a_later_rule_or_team_of_the_same_name_revives_no_credential() {
    let mut log = Log::with_node();
    let put_team = PutTeam { name: "pay".into(), description: None };
    log.accept(put_team.clone());
    log.add_enrollment_token(EnrollmentToken { labels: labels(&[(TEAM_LABEL, "pay")]), ..token("a", None, None) });
    log.accept(exchange(1, 7, "a"));
    log.accept(put_rule("x"));
    log.accept(IssueCredential { grant: Some(EnrollmentGrant::Rule(grant(&log.fleet))), ..exchange(2, 7, "") });
    let opens = |log: &Log| [1, 2].map(|agent| log.fleet.is_valid_proof(uid(agent), &secret(7)));
    assert_eq!(opens(&log), [true, true]);

    log.revoke("a");
    log.accept(DeleteTeam { name: "pay".into() });
    log.accept(DeleteEnrollmentRule { name: "r".into(), is_pruned: false });
    log.accept(put_team);
    log.accept(put_rule("x"));
    assert_eq!(opens(&log), [false, false]);
}

#[test]
fn a_replaced_authority_loses_its_key_and_stays_while_a_certificate_needs_it() {
    let mut log = Log::with_enrollment_token(token("a", None, None));
    log.accept(first_keyring());
    let (data_key, wrapped) = log.fleet.keyring().data_keys[0].clone();
    let (key, expires_at) = (Sealed { key: data_key, ..wrapped.clone() }, WallTime::from_ms(1 << 50));
    let put =
        |replaces| PutAuthority { replaces, certificate: vec![1], key: key.clone(), is_imported: false, expires_at };
    log.accept(put(None));
    assert_eq!(log.outcome(put(None).into()), Outcome::Rejected(Rejection::ChangeOutdated));
    log.accept(IssueCredential { certificate: Some((1, expires_at)), ..exchange(1, 7, "a") });
    log.accept(put(Some(1)));
    log.accept(put(Some(2)));
    let trusted: Vec<_> = log.fleet.authorities().map(|it| (it.number, it.key.is_some())).collect();
    assert_eq!(trusted, [(3, true), (1, false)]);

    let data_keys = vec![(data_key, wrapped.clone()), (KeyId([99; 16]), wrapped)];
    log.accept(PutKeyring { replaces: log.fleet.keyring().key, key: KeyId([98; 16]), data_keys });
    assert!(!log.fleet.keyring().has_lost(&key), "a new secrets key keeps the key of the authority");
}

/// Returns the proposal of the kind with this number.
fn drawn(fleet: &Fleet, (kind, agent, proof, other): (u8, u64, u8, u8)) -> Proposal {
    let id = ["a", "b"][usize::from(other % 2)];
    let connect = |principal| {
        batch(NODE, Epoch(1), 1, vec![SessionOp::Enroll { uid: uid(agent), principal, per_token_max: Some(2) }])
    };
    match kind {
        0 => CreateEnrollmentToken { token: token(id, Some(3), None) }.into(),
        1 => DeleteEnrollmentToken { id: id.into() }.into(),
        2 | 3 => exchange(agent, proof, id).into(),
        4 => rotation(agent, other, proof).into(),
        5 => IssueCredential { grant: Some(EnrollmentGrant::Rule(grant(fleet))), ..exchange(agent, proof, id) }.into(),
        6 => connect(id.into()),
        7 => connect(holder(agent, proof)),
        8 => connect(certified(fleet, agent)),
        9 => put_rule(id),
        10 => DeleteEnrollmentRule { name: "r".into(), is_pruned: false }.into(),
        11 => RevokeAgents { agents: vec![uid(agent)] }.into(),
        12 => ResetCredential { agent: uid(agent) }.into(),
        _ => ForgetAgent { agent: uid(agent), fence: None }.into(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_order_preserves_the_invariants(draws in prop::collection::vec((0..14_u8, 0..3_u64, 0..3_u8, 0..3_u8), 1..60)) {
        let text: Arc<str> = "a".into();
        let [name, version, opamp_address, admin_address] = [(); 4].map(|()| text.clone());
        let mut checked = CheckedLog::default();
        let register = RegisterNode { node: NODE, name, version, opamp_address, admin_address };
        checked.apply(&stamped(FleetTime::ZERO, None, register.into()));
        for draw in draws {
            let mut entry = stamped(FleetTime::ZERO, None, drawn(&checked.fleet, draw));
            aim(&mut entry, &checked.fleet);
            checked.apply(&entry);
            for credential in checked.fleet.credentials().filter(|it| it.revoked_at.is_none()) {
                prop_assert!(checked.fleet.enrollment(credential.agent).is_none());
            }
        }
    }
}

#[test]
fn a_team_with_many_tokens_displaces_only_its_own_unused_credentials_and_enrollments() {
    let mut log = Log::default();
    log.accept(crate::proposal::Initialize { lineage: 5, ..Default::default() });
    log.register(NODE);
    for (team, tokens) in [("quiet", &["a"][..]), ("hostile", &["b", "c", "d"])] {
        log.accept(PutTeam { name: team.into(), description: None });
        for id in tokens {
            log.add_enrollment_token(EnrollmentToken {
                labels: labels(&[(TEAM_LABEL, team)]),
                ..token(id, None, None)
            });
        }
    }
    for (agent, token) in (1..).zip(["a", "a", "b", "c", "d"]) {
        log.accept(exchange(agent, 7, token));
        log.try_enroll(agent + 10, token);
        log.accept(ForgetAgent { agent: uid(agent + 10), fence: None });
    }
    let displaced = [log.fleet.credential_to_evict(), log.fleet.evictable_enrollment()];
    assert_eq!(displaced, [5, 15].map(|n| Some(uid(n))));
}

/// Creates a fleet with the tokens `a` and `limited` and the rule `r` for the claim `identity`, which all forget their
/// agents after a minute.
fn with_short_lived_agents(identity: &str) -> Log {
    let labels = labels(&[(FORGET_AFTER_LABEL, "60")]);
    let mut log = Log::with_enrollment_token(EnrollmentToken { labels: labels.clone(), ..token("a", None, None) });
    log.add_enrollment_token(EnrollmentToken { labels: labels.clone(), ..token("limited", Some(9), None) });
    let (issuer, audience, identity) = ("i".into(), "a".into(), identity.into());
    let attestation = Attestation::Jwt { issuer, audience, claims: Vec::new(), identity, keys: None };
    log.accept(PutEnrollmentRule {
        rule: EnrollmentRule { name: "r".into(), attestation, labels, created_index: 0, resource_version: 0 },
    });
    log
}

impl Log {
    fn come_and_go(&mut self, agent: u64, principal: Option<Principal>, reason: ReleaseReason) {
        principal.into_iter().for_each(|principal| assert_eq!(self.connect_as(agent, principal), OpOutcome::Done));
        let fence = self.add_agent(agent, "prod");
        self.apply_batch(vec![SessionOp::Release { uid: uid(agent), fence, reason, last_sequence: None }]);
    }

    /// Lets time pass under a general retention of a day, and returns the agents that remain.
    fn agents_after(&mut self, ms: u64) -> Vec<u64> {
        self.fleet_time += ms;
        let (agents, day_ms) = ((1..10).map(uid).collect(), 86_400_000);
        self.accept(Retention::ForgetAgents { agents, after_ms: day_ms, bare_after_ms: day_ms });
        (1..10).filter(|n| self.fleet.agent_record(uid(*n)).is_some()).collect()
    }
}

#[test]
fn a_token_or_rule_forgets_its_agents_early_and_locks_none_of_them_out() {
    let mut log = with_short_lived_agents("kubernetes.io.pod.name");
    log.accept(exchange(3, 7, "a"));
    let [of_rule, lost, revoked] = [4, 5, 6].map(|agent| certified(&log.fleet, agent));
    for (agent, principal) in (1..).zip(["a".into(), "limited".into(), holder(3, 7), of_rule]) {
        log.come_and_go(agent, Some(principal), ReleaseReason::Goodbye);
    }
    log.come_and_go(5, Some(lost), ReleaseReason::Lost);
    log.come_and_go(6, Some(revoked), ReleaseReason::Goodbye);
    log.accept(RevokeAgents { agents: vec![uid(6)] });
    log.come_and_go(7, None, ReleaseReason::Goodbye);
    assert_eq!(log.agents_after(59_000).len(), 7);
    assert_eq!(log.agents_after(1_000), [7]);
    let keeping_a_row = Vec::from_iter((1..10).filter(|n| log.fleet.account_of(uid(*n)).is_some()));
    assert_eq!(keeping_a_row, [2, 3, 5, 6]);
}

#[test]
fn nobody_takes_the_uid_of_a_forgotten_node_or_of_an_agent_with_labels_from_people() {
    let mut log = with_short_lived_agents("kubernetes.io.node.name");
    let node = certified(&log.fleet, 2);
    log.come_and_go(1, Some("a".into()), ReleaseReason::Goodbye);
    log.come_and_go(2, Some(node.clone()), ReleaseReason::Goodbye);
    log.accept(set_labels(1, &[("tier", "prod")]));
    assert!(log.agents_after(60_000).is_empty());
    for (agent, owner) in [(1, "a".into()), (2, node)] {
        assert_eq!(log.try_enroll(agent, "limited"), refused(Foreign));
        assert_eq!(log.connect_as(agent, owner), OpOutcome::Done);
    }
}

#[test]
fn an_open_rollout_keeps_the_agents_that_its_gates_count() {
    let mut log = with_short_lived_agents("kubernetes.io.pod.name");
    log.come_and_go(1, Some("a".into()), ReleaseReason::Goodbye);
    log.fleet_time += 60_001;
    log.come_and_go(4, Some("a".into()), ReleaseReason::Goodbye);
    log.fleet_time += 1;
    log.add_agent(3, "prod");
    let version = log.add_version("edge", 1);
    log.put_group("prod", 0, "env=prod", Assign::version("edge", Some(version)));
    log.come_and_go(2, Some("a".into()), ReleaseReason::Goodbye);
    assert_eq!(log.agents_after(600_000), [2, 3, 4]);
    log.accept(delete_group("prod"));
    assert_eq!(log.agents_after(0), [3]);
}
