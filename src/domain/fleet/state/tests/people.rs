//! Tests of people and role bindings, and a generator of their proposals.

use ampora_time::DeadlineTime;
use proptest::prelude::*;

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{DeletePerson, DeleteRoleBinding, PutRoleBinding, PutTeam, SignInPerson};
use crate::records::{BrowserSession, Claim, Person, PersonName, Role, RoleBinding};

const ISSUER: &str = "https://id.example";

fn groups(names: &[&str]) -> Vec<Claim> {
    names.iter().map(|name| ("groups".into(), (*name).into())).collect()
}

fn binding(name: &str, wanted: &[&str], role: Role) -> RoleBinding {
    RoleBinding { name: name.into(), issuer: ISSUER.into(), audience: None, claims: groups(wanted), role, team: None }
}

fn person(issuer: &str, subject: &str, name: &str) -> Person {
    Person {
        id: Person::id_of(issuer, subject),
        name: PersonName::parse(name).unwrap(),
        issuer: issuer.into(),
        claims: groups(&["dev", "ops"]),
        signed_in_at: WallTime::ZERO,
    }
}

fn sign_in(person: Person) -> Proposal {
    let session = BrowserSession { hash: [1; 32], expires_at: DeadlineTime::from_ms(u64::MAX), parent: None };
    SignInPerson { person, session: Some(session) }.into()
}

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    prop_oneof![
        ("[ab]", "[ab]")
            .prop_map(|(name, group)| PutRoleBinding { binding: binding(&name, &[&group], Role::Viewer) }.into()),
        "[ab]".prop_map(|name| DeleteRoleBinding { name: name.into(), is_pruned: false }.into()),
        ("[ij]", "[st]", "[mn]").prop_map(|(issuer, subject, name)| sign_in(person(&issuer, &subject, &name))),
        ("[ij]", "[st]").prop_map(|(issuer, subject)| DeletePerson { id: Person::id_of(&issuer, &subject) }.into()),
    ]
}

#[test]
fn a_person_has_the_highest_role_of_the_bindings_that_match_entirely() {
    let (mut log, ada) = (Log::default(), person(ISSUER, "1", "ada"));
    let mut role_with = |binding| {
        assert_eq!(log.outcome(PutRoleBinding { binding }.into()), Outcome::Done);
        log.fleet.binding_of(&ada).map(|binding| binding.role)
    };
    assert_eq!(role_with(binding("a", &["ops", "root"], Role::Admin)), None);
    assert_eq!(role_with(RoleBinding { issuer: "other".into(), ..binding("b", &["ops"], Role::Admin) }), None);
    assert_eq!(role_with(RoleBinding { audience: Some("ci".into()), ..binding("c", &["ops"], Role::Admin) }), None);
    assert_eq!(role_with(binding("d", &["dev", "ops"], Role::Operator)), Some(Role::Operator));
    assert_eq!(role_with(binding("e", &["dev"], Role::Viewer)), Some(Role::Operator));
    assert_eq!(role_with(binding("d", &["root"], Role::Operator)), Some(Role::Viewer));
}

#[test]
fn the_role_and_the_team_come_from_one_binding() {
    let (mut log, ada) = (Log::default(), person(ISSUER, "1", "ada"));
    log.outcome(PutTeam { name: "pay".into(), description: None }.into()).check().unwrap();
    let mut rights_with = |name, role, team: Option<&str>| {
        let binding = RoleBinding { team: team.map(Arc::from), ..binding(name, &["ops"], role) };
        log.outcome(PutRoleBinding { binding }.into()).check()?;
        Ok(log.fleet.binding_of(&ada).map(|binding| (binding.role, binding.team.is_some())))
    };
    assert_eq!(rights_with("a", Role::Admin, Some("absent")), Err(Rejection::UnknownTeam("absent".into())));
    assert_eq!(rights_with("a", Role::Operator, Some("pay")), Ok(Some((Role::Operator, true))));
    assert_eq!(rights_with("b", Role::Viewer, None), Ok(Some((Role::Operator, true))));
    assert_eq!(rights_with("b", Role::Operator, None), Ok(Some((Role::Operator, false))));
}

#[test]
fn a_name_stays_with_its_account_until_the_person_is_removed() {
    let (mut log, id) = (Log::default(), Person::id_of(ISSUER, "1"));
    assert_eq!(id.len(), 39);
    log.apply(sign_in(person(ISSUER, "1", "Ada")));
    log.apply(sign_in(person(ISSUER, "1", "grace")));
    assert_eq!(log.fleet.person(&id).unwrap().name.to_string(), "ada");
    let impostor = sign_in(person(ISSUER, "2", " ADA"));
    assert_eq!(log.outcome(impostor.clone()), Outcome::Rejected(Rejection::PersonNameTaken("ada".into())));
    log.apply(DeletePerson { id: id.clone() }.into());
    assert!(log.fleet.browser_sessions(&id).is_none());
    assert_eq!(log.outcome(impostor), Outcome::Done);
}

#[test]
fn a_person_keeps_the_name_at_a_new_provider() {
    let mut log = Log::default();
    log.apply(sign_in(person("https://old.example", "1", "ada")));
    log.apply(sign_in(person(ISSUER, "1", "ada")));
    assert_eq!(log.fleet.people(None).map(|person| &*person.issuer).collect::<Vec<_>>(), [ISSUER]);
    assert!(log.fleet.browser_sessions(&Person::id_of("https://old.example", "1")).is_none());
}
