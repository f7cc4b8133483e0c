//! People who sign in at the identity provider, and the role bindings that give roles to them and to bearers of JWTs.

pub(crate) mod delete_person;
pub(crate) mod delete_role_binding;
pub(crate) mod put_role_binding;
pub(crate) mod sign_in_person;

use std::cmp::Reverse;
use std::sync::Arc;

use crate::records::{Person, RoleBinding};
use crate::state::Fleet;

impl Fleet {
    /// Returns the role binding with this name.
    pub fn role_binding(&self, name: &str) -> Option<&Arc<RoleBinding>> {
        self.role_bindings.get(name)
    }

    /// Iterates over the role bindings, sorted by name and starting after the name `after`.
    pub fn role_bindings(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<RoleBinding>> {
        self.role_bindings.after(after.map(Arc::from))
    }

    /// Returns the person with this id.
    pub fn person(&self, id: &str) -> Option<&Arc<Person>> {
        self.people.get(id)
    }

    /// Iterates over the people, sorted by id and starting after the id `after`.
    pub fn people(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Person>> {
        self.people.after(after.map(Arc::from))
    }

    /// Returns the binding that gives a person a role and a team until the person chooses another team, or `None` if
    /// the person has no access.
    pub fn binding_of(&self, person: &Person) -> Option<&Arc<RoleBinding>> {
        self.strongest_binding(|binding| binding.admits(person))
    }

    /// Returns the one binding that counts among those that match: that with the highest role, then one without a team,
    /// then the first by name. The role of one binding is never joined with the team of another.
    pub fn strongest_binding(&self, matches: impl Fn(&RoleBinding) -> bool) -> Option<&Arc<RoleBinding>> {
        let matching = self.role_bindings.values().filter(|binding| matches(binding));
        matching.min_by_key(|binding| (Reverse(binding.role), binding.team.is_some()))
    }
}
