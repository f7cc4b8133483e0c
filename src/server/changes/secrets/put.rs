//! Turns a request for secrets into one change: the encrypted values, and one new revision for each group that uses any
//! of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets as rest;
use ampora_fleet::proposal::{Declaration, Edit, PutSecret};
use ampora_fleet::records::{Group, RevisionSpecRef};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SECRET_BYTES_MAX;
use ampora_raft::View;
use ampora_redact::REPLACEMENT;
use ampora_secrets::{DecryptedSecrets, Vault};
use futures_util::future::BoxFuture;

use crate::groups::normalize_addresses;
use crate::names::validate_name;
use crate::{ChangeContext, ChangeError, Planned, RequestedChange};

/// The size of the shortest value. A shorter one cannot be told from ordinary text in the reports of agents.
const VALUE_BYTES_MIN: usize = 8;

/// The maximum number of secrets in one request.
const SECRETS_MAX: usize = 100;

/// A valid request to create or change secrets.
#[derive(Debug)]
pub struct SecretRequest {
    secrets: Vec<NamedSecret>,
    query: ChangeQuery,
    /// The source of the request, if `apply` makes it.
    pub source: Option<Arc<str>>,
    /// Whether a value that was revoked is refused. The directory that `apply` reads may still contain such a value.
    pub refuses_revoked: bool,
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
        Self { secrets, query, source: None, refuses_revoked: false, left_out: BTreeSet::new() }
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

    fn to_change(&self, context: &ChangeContext<'_>, fleet: &Fleet) -> Result<RequestedChange, ChangeError> {
        if let Some(secret) =
            self.secrets.iter().find(|secret| self.refuses_revoked && secret.is_revoked(context, fleet))
        {
            let detail = format!("this value of the secret {} was revoked: put the new one in its place", secret.name);
            return Err(ChangeError::invalid(format!("{}/value", secret.pointer), detail));
        }
        let puts = self.secrets.iter().map(|secret| secret.to_put(context, fleet)).collect::<Result<Vec<_>, _>>()?;
        // For each group, its secrets that are given a value or revoked, and whether one of them needs a new revision.
        let mut users = BTreeMap::<_, (&Group, Vec<_>, bool)>::new();
        let given =
            self.secrets.iter().zip(&puts).filter(|(secret, put)| secret.body.value.is_some() || put.revokes_old);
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
        for (group, names, is_due) in users.into_values().filter(|(group, ..)| !self.left_out.contains(&group.name)) {
            if is_due || names.len() > 1 && !has_tried_together(fleet, group, &names) {
                let renewal = |secret| Edit::RenewSecret { group: Arc::clone(&group.name), secret: Arc::clone(secret) };
                renewals.extend(names.into_iter().map(renewal));
            }
        }
        let declared =
            self.source.clone().map(|source| Edit::Declare(Declaration { source, ..Declaration::default() }));
        let edits = puts.iter().cloned().map(Edit::PutSecret).chain(renewals).chain(declared);
        RequestedChange::new(edits.collect(), &self.query)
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
        let detail = match body.value.as_deref() {
            Some(value) if !(VALUE_BYTES_MIN..=SECRET_BYTES_MAX).contains(&value.len()) => {
                format!("a value must have {VALUE_BYTES_MIN} to {SECRET_BYTES_MAX} bytes")
            }
            Some(value) if value.starts_with(['\t', '\n']) => "a value cannot start with a tab or a line break".into(),
            Some(REPLACEMENT) => format!("the value is the redaction marker {REPLACEMENT}"),
            Some(_) | None => return Ok(Self { name, body, pointer }),
        };
        Err(ChangeError::invalid(format!("{pointer}/value"), detail))
    }

    /// Returns `true` if the value is a revoked one, and has not been stored again. In a viewer's dry run it returns
    /// `false`, so that it confirms no guess.
    fn is_revoked(&self, context: &ChangeContext<'_>, fleet: &Fleet) -> bool {
        let team = self.body.team.as_ref().or(fleet.scope());
        let values = fleet.secret_values().filter(|value| !context.hides_secrets && value.is_of(team, &self.name));
        let same = values.filter(|value| context.secrets.open(value).as_deref() == self.body.value.as_deref());
        same.max_by_key(|value| value.version).is_some_and(|value| value.is_revoked)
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
