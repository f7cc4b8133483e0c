//! A *holder* is the API token or the person to which a session belongs.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::access::secrets;
use ampora_fleet::records::{Person, Role, RoleBinding, Token};
use ampora_time::DeadlineTime;

use super::{Caller, Credential};
use crate::Api;

/// An API token that has not expired, or a person who has a role.
pub(crate) struct Holder {
    /// The identity and the current role.
    pub(crate) caller: Caller,
    /// The time at which the token expires.
    pub(crate) expires_at: Option<DeadlineTime>,
    /// The hash of the token's secret, which tells a token from one that has replaced it under the same ID.
    pub(super) token_hash: Option<[u8; 32]>,
}

impl Holder {
    /// Returns the token with this secret.
    pub(crate) fn with_secret(api: &Api, secret: &str) -> Option<Self> {
        let fleet = api.unfiltered().backend.view().fleet;
        let hash = secrets::hash(secret);
        Self::of_token(api, fleet.token(&hash).filter(|token| secrets::equal(&token.hash, &hash))?)
    }

    /// Returns the token or the person with this ID.
    pub(crate) fn with_id(api: &Api, id: &str) -> Option<Self> {
        let fleet = api.unfiltered().backend.view().fleet;
        match fleet.person(id) {
            Some(person) => Some(Self::of_person(person, fleet.binding_of(person)?)),
            None => Self::of_token(api, fleet.token_with_id(id)?),
        }
    }

    /// Returns the person with this ID in a team, or in the whole cluster, if a binding gives the person a role there.
    pub(crate) fn in_team(api: &Api, id: &str, team: Option<&str>) -> Option<Self> {
        let fleet = api.unfiltered().backend.view().fleet;
        let person = fleet.person(id)?;
        Some(Self::of_person(
            person,
            fleet.strongest_binding(|binding| binding.team.as_deref() == team && binding.admits(person))?,
        ))
    }

    /// Returns the highest role that the person with this ID has in each team, and in the whole cluster.
    pub(crate) fn roles(api: &Api, id: &str) -> BTreeMap<Option<Arc<str>>, Role> {
        let fleet = api.unfiltered().backend.view().fleet;
        let mut roles = BTreeMap::new();
        let Some(person) = fleet.person(id) else { return roles };
        for binding in fleet.role_bindings(None).filter(|binding| binding.admits(person)) {
            let role = roles.entry(binding.team.clone()).or_insert(binding.role);
            *role = binding.role.max(*role);
        }
        roles
    }

    pub(crate) fn of_person(person: &Person, binding: &RoleBinding) -> Self {
        let caller = Caller {
            actor: Arc::clone(person.name.text()),
            person: Some(person.name.clone()),
            responsible_person: Some(person.name.clone()),
            jwt_person_names: Vec::new(),
            token_id: Arc::clone(&person.id),
            role: binding.role,
            team: binding.team.clone(),
            credential: Credential::Token,
        };
        Self { caller, expires_at: None, token_hash: None }
    }

    fn of_token(api: &Api, token: &Token) -> Option<Self> {
        let caller = Caller {
            actor: Arc::clone(token.owner.as_ref().map_or(&token.name, |owner| owner.text())),
            person: token.owner.clone(),
            responsible_person: token.owner.as_ref().or(token.creator.as_ref()).cloned(),
            jwt_person_names: Vec::new(),
            token_id: Arc::clone(&token.id),
            role: token.role,
            team: token.team.clone(),
            credential: Credential::Token,
        };
        let now = api.deadline_time();
        let holder = Self { caller, expires_at: token.expires_at, token_hash: Some(token.hash) };
        token.expires_at.is_none_or(|at| now < at).then_some(holder)
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.caller.token_id
    }
}
