//! Samples of people and role bindings.

use ampora_fleet::proposal::{DeletePerson, DeleteRoleBinding, Proposal, PutRoleBinding, SignInPerson};
use ampora_fleet::records::{BrowserSession, Person, PersonName, Role, RoleBinding};
use ampora_time::{DeadlineTime, WallTime};

pub(crate) fn binding() -> RoleBinding {
    RoleBinding {
        name: "ci".into(),
        issuer: "https://id.example".into(),
        audience: Some("ampora".into()),
        claims: vec![("groups".into(), "ops".into())],
        role: Role::Operator,
        team: Some("pay".into()),
    }
}

pub(crate) fn person() -> Person {
    let RoleBinding { issuer, claims, .. } = binding();
    let name = PersonName::parse("ada").expect("the name is valid");
    Person { id: Person::id_of(&issuer, "1"), name, issuer, claims, signed_in_at: WallTime::from_ms(7) }
}

pub(crate) fn proposals() -> [Proposal; 4] {
    let session = BrowserSession { hash: [1; 32], expires_at: DeadlineTime::from_ms(2), parent: None };
    [
        PutRoleBinding { binding: binding() }.into(),
        DeleteRoleBinding { name: "ci".into(), is_pruned: false }.into(),
        SignInPerson { person: person(), session: Some(session) }.into(),
        DeletePerson { id: "id".into() }.into(),
    ]
}
