//! Turns a request for secrets into one change: the encrypted values, and one new revision for each group that uses any
//! of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets as rest;
use ampora_collector::secrets::flaw_of_value;
use ampora_fleet::proposal::{Declaration, Edit, PutSecret};
use ampora_fleet::records::{Group, RevisionSpecRef, SecretValue};
use ampora_fleet::state::Fleet;
use ampora_raft::View;
use ampora_secrets::{DecryptedSecrets, Vault};
use futures_util::future::BoxFuture;

use crate::groups::normalize_addresses;
use crate::names::validate_name;
use crate::{ChangeContext, ChangeError, Planned, RequestedChange};

/// The maximum number of secrets in one request.
const SECRETS_MAX: usize = 100;

/// A valid request to create or change secrets.
#[derive(Debug)]
pub struct SecretRequest {
    secrets: Vec<NamedSecret>,
    query: ChangeQuery,
    /// The source of the request, if `apply` makes it.
    pub source: Option<Arc<str>>,
    /// Whether `apply` makes the request. Its directory may still contain values that a person or a gate has rejected,
    /// which are then withheld.
    pub is_from_apply: bool,
    /// The groups that get no revision from this request. `apply` gives them the values together with their new files.
    pub left_out: BTreeSet<Arc<str>>,
}

/// The request for one secret.
#[derive(Debug)]
struct NamedSecret {
    name: Arc<str>,
    body: rest::PutSecret,
    /// The place of `body` in the request.
    pointer: String,
}

impl SecretRequest {
    /// Validates a request for one secret.
    ///
    /// # Errors
    /// Fails if the value or a host is not valid. The error does not quote the value.
    pub fn one(name: Arc<str>, body: rest::PutSecret, query: ChangeQuery) -> Result<Self, ChangeError> {
        Ok(Self::of(vec![NamedSecret::new(name, body, String::new())?], query))
    }

    fn of(secrets: Vec<NamedSecret>, query: ChangeQuery) -> Self {
        Self { secrets, query, source: None, is_from_apply: false, left_out: BTreeSet::new() }
    }

    /// Validates a request for several secrets.
    ///
    /// # Errors
    /// Fails like [`Self::one`], or if a name or the number of secrets is not valid.
    pub fn several(body: rest::PutSecrets, query: ChangeQuery) -> Result<Self, ChangeError> {
        if !(1..=SECRETS_MAX).contains(&body.secrets.len()) {
            return Err(ChangeError::invalid("/secrets", format!("a request can change 1 to {SECRETS_MAX} secrets")));
        }
        let secrets = body.secrets.into_iter().map(|(key, body)| {
            let name = body.team.as_ref().and_then(|team| key.strip_prefix(&format!("{team}/"))).unwrap_or(&key);
            NamedSecret::new(validate_name(name, "/secrets")?, body, format!("/secrets/{}", key.replace('/', "~1")))
        });
        Ok(Self::of(secrets.collect::<Result<_, _>>()?, query))
    }

    /// Iterates over the team, if the request names it, and the name of each secret.
    pub fn names(&self) -> impl Iterator<Item = (Option<&Arc<str>>, &Arc<str>)> {
        self.secrets.iter().map(|secret| (secret.body.team.as_ref(), &secret.name))
    }

    /// Plans the request like [`ChangeContext::plan`].
    ///
    /// # Errors
    /// Fails if the node lacks the secrets key, if a needed value is omitted, or if a group cannot use a secret as it
    /// would be.
    pub fn plan<'a>(
        &'a self,
        context: &'a ChangeContext<'a>,
        view: &'a View,
    ) -> BoxFuture<'a, Result<Planned, ChangeError>> {
        Box::pin(async move {
            if view.fleet.keyring().key.is_some() {
                let mut planned = context.plan(view, self.to_change(context, &view.fleet)?).await?;
                if let Some(draft) = &mut planned.draft {
                    draft.secret = self.digest(&context.secrets, &view.fleet)?;
                }
                return Ok(planned);
            }
            // Only a dry run gets here. It must not create the cluster's key, so it uses a throwaway key.
            let vault = Vault::default();
            let keyring = vault.new_keyring(&view.fleet).map_err(ChangeError::check_failed)?;
            let (view, _) = context.apply_to_copy(view, &keyring.into())?;
            let context = ChangeContext { secrets: vault.contents(&view.fleet), ..context.clone() };
            context.plan(&view, self.to_change(&context, &view.fleet)?).await
        })
    }

    /// Returns a keyed digest of all values; `None` if the request has none.
    fn digest(&self, contents: &DecryptedSecrets, fleet: &Fleet) -> Result<Option<[u8; 32]>, ChangeError> {
        let values: Vec<_> =
            self.secrets.iter().map(|secret| secret.body.value.as_deref().unwrap_or_default().as_bytes()).collect();
        // The byte 0xff never occurs in UTF-8, so it separates the values unambiguously.
        let joined = values.iter().any(|value| !value.is_empty()).then(|| values.join(&0xff));
        Ok(joined.map(|joined| contents.digest(fleet.keyring(), &joined)).transpose()?)
    }

    /// Returns a sentence for each value that is withheld, because a person has replaced or revoked it.
    pub fn held_values(&self, context: &ChangeContext<'_>, fleet: &Fleet) -> Vec<String> {
        let describe = |secret: &NamedSecret| {
            let fate = if secret.rejected_value(context, fleet)?.is_revoked { "revoked" } else { "replaced by hand" };
            let team = secret.body.team.as_ref().map(|team| format!(" (team {team})")).unwrap_or_default();
            Some(format!(
                "secret {}{team}, whose value was {fate}; put a new one in its file, or store it with `ampora secrets put`",
                secret.name
            ))
        };
        self.secrets.iter().filter_map(describe).collect()
    }

    fn to_change(&self, context: &ChangeContext<'_>, fleet: &Fleet) -> Result<RequestedChange, ChangeError> {
        let is_held = |secret: &NamedSecret| self.is_from_apply && secret.rejected_value(context, fleet).is_some();
        let allowed = self.secrets.iter().filter(|secret| !is_held(secret));
        let puts = allowed.map(|secret| secret.to_put(context, fleet)).collect::<Result<Vec<_>, _>>()?;
        let renewals =
            if self.is_from_apply { self.renewals_of_apply(fleet, &puts) } else { self.renewals_by_hand(fleet, &puts) };
        let declared =
            self.source.clone().map(|source| Edit::Declare(Declaration { source, ..Declaration::default() }));
        let edits = puts.into_iter().map(Edit::PutSecret).chain(renewals).chain(declared);
        let mut request = RequestedChange::new(edits.collect(), &self.query)?;
        request.change.is_from_apply = self.is_from_apply;
        Ok(request)
    }

    /// Returns the edits that put each value into the files that groups run, unless it was rejected there.
    fn renewals_of_apply(&self, fleet: &Fleet, puts: &[PutSecret]) -> Vec<Edit> {
        let mut renewals = Vec::new();
        for put in puts {
            let stored = fleet.secret(put.team.as_ref(), &put.name);
            for group in fleet.groups_using(put.team.as_ref(), &put.name) {
                let Some(running) = fleet.target_spec(group).filter(|spec| spec.uses_secret(&put.name)) else {
                    continue;
                };
                let is_behind = stored.is_some_and(|stored| {
                    running.secret(&put.name) != Some(stored.value) && fleet.hold_on_secret(group, stored).is_none()
                });
                if (put.value.is_some() || put.revokes_old || is_behind) && !self.left_out.contains(&group.name) {
                    renewals.push(Edit::RenewSecret { group: Arc::clone(&group.name), secret: Arc::clone(&put.name) });
                }
            }
        }
        renewals
    }

    /// Returns the edits that give each group all the values that a person has stored together. `puts` has one edit for
    /// each secret of the request.
    fn renewals_by_hand(&self, fleet: &Fleet, puts: &[PutSecret]) -> Vec<Edit> {
        // For each group, its secrets that are given a value or revoked, and whether one of them needs a new revision.
        let mut users = BTreeMap::<_, (&Group, Vec<_>, bool)>::new();
        let given =
            self.secrets.iter().zip(puts).filter(|(secret, put)| secret.body.value.is_some() || put.revokes_old);
        for put in given.map(|(_, put)| put) {
            for group in fleet.groups_using(put.team.as_ref(), &put.name) {
                // Even an unchanged value needs a new revision in a group that a rollback has left with a revoked
                // value.
                let used = fleet.target_spec(group).and_then(|spec| spec.secret(&put.name));
                let (_, names, is_due) = users.entry(&group.name).or_insert((group, Vec::new(), false));
                *is_due |= put.value.is_some() || put.revokes_old || used.is_some_and(|id| !fleet.may_offer_value(id));
                names.push(&put.name);
            }
        }
        let mut renewals = Vec::new();
        for (group, names, is_due) in users.into_values() {
            if is_due || names.len() > 1 && !has_tried_together(fleet, group, &names) {
                let renewal = |secret| Edit::RenewSecret { group: Arc::clone(&group.name), secret: Arc::clone(secret) };
                renewals.extend(names.into_iter().map(renewal));
            }
        }
        renewals
    }
}

/// Returns `true` if the assigned, a blocked or the withdrawn revision of a group has the current values of all these
/// secrets. Values that have failed one by one may well work together.
fn has_tried_together(fleet: &Fleet, group: &Group, names: &[&Arc<str>]) -> bool {
    let has_all = |spec: &RevisionSpecRef| {
        let mut used = names.iter().filter(|name| spec.uses_secret(name)).peekable();
        used.peek().is_some()
            && used.all(|name| spec.secret(name) == fleet.secret(group.team.as_ref(), name).map(|secret| secret.value))
    };
    let blocked_specs = fleet.blocked_revisions(&group.name).iter().map(|blocked| &blocked.spec);
    let withdrawn = group.withdrawn.and_then(|id| fleet.revision_spec(id)).map(|spec| &spec.reference);
    group.assigned.iter().chain(blocked_specs).chain(withdrawn).any(has_all)
}

impl NamedSecret {
    fn new(name: Arc<str>, mut body: rest::PutSecret, pointer: String) -> Result<Self, ChangeError> {
        body.hosts = body.hosts.map(|hosts| normalize_addresses(hosts, &format!("{pointer}/hosts"))).transpose()?;
        match body.value.as_deref().and_then(flaw_of_value) {
            Some(flaw) => Err(ChangeError::invalid(format!("{pointer}/value"), flaw)),
            None => Ok(Self { name, body, pointer }),
        }
    }

    /// Returns the earlier value that equals the requested one, if a person has replaced or revoked it and it has not been
    /// stored again. In a viewer's dry run it returns `None`, so that it confirms no guess.
    fn rejected_value<'a>(&self, context: &ChangeContext<'_>, fleet: &'a Fleet) -> Option<&'a Arc<SecretValue>> {
        let requested = self.body.value.as_deref()?;
        let team = self.body.team.as_ref().or(fleet.scope());
        let values = fleet.secret_values().filter(|value| !context.hides_secrets && value.is_of(team, &self.name));
        let same = values.filter(|value| context.secrets.open(value).as_deref() == Some(requested));
        same.max_by_key(|value| value.version).filter(|value| value.is_revoked || value.is_replaced_by_hand)
    }

    /// Returns the edit, which has a value only if that is new.
    fn to_put(&self, context: &ChangeContext<'_>, fleet: &Fleet) -> Result<PutSecret, ChangeError> {
        let Self { name, body: rest::PutSecret { value, hosts, revoke_old, team }, pointer } = self;
        let team = team.as_ref().or(fleet.scope());
        let stored = fleet.secret(team, name).and_then(|secret| fleet.secret_value(secret.value));
        if value.is_none() && stored.is_none_or(|stored| hosts.as_ref().is_some_and(|new| stored.is_narrower_than(new)))
        {
            let detail = "a new secret needs a value, and so does a further host";
            return Err(ChangeError::invalid(format!("{pointer}/value"), detail));
        }
        // A viewer's dry run must not confirm a guess.
        let current = if context.hides_secrets { None } else { stored.and_then(|stored| context.secrets.open(stored)) };
        let new = value.as_deref().filter(|value| current.as_deref() != Some(value));
        Ok(PutSecret {
            name: Arc::clone(name),
            team: team.cloned(),
            value: new.map(|value| context.secrets.seal(fleet.keyring(), name, value)).transpose()?,
            hosts: hosts.clone(),
            revokes_old: *revoke_old,
        })
    }
}
