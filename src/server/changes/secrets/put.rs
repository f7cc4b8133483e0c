//! Turns a request for a secret into one change: the encrypted value, and a new release for each group that uses it.

use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets as rest;
use ampora_fleet::proposal::{Edit, PutSecret};
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SECRET_BYTES_MAX;
use ampora_raft::View;
use ampora_redact::REPLACEMENT;
use ampora_secrets::Vault;
use futures_util::future::BoxFuture;

use crate::groups::normalize_addresses;
use crate::{ChangeContext, ChangeError, Planned, RequestedChange};

/// The size of the shortest value. A shorter one cannot be told from ordinary text in the reports of agents.
const VALUE_BYTES_MIN: usize = 8;

/// A valid request to create or change a secret.
#[derive(Debug)]
pub struct SecretRequest {
    name: Arc<str>,
    body: rest::PutSecret,
    query: ChangeQuery,
}

impl SecretRequest {
    /// Validates a request.
    ///
    /// # Errors
    /// Fails if the value or a host is not valid. The error does not quote the value.
    pub fn new(name: Arc<str>, mut body: rest::PutSecret, query: ChangeQuery) -> Result<Self, ChangeError> {
        body.hosts = body.hosts.map(|hosts| normalize_addresses(hosts, "/hosts")).transpose()?;
        let detail = match body.value.as_deref() {
            Some(value) if !(VALUE_BYTES_MIN..=SECRET_BYTES_MAX).contains(&value.len()) => {
                format!("a value must have {VALUE_BYTES_MIN} to {SECRET_BYTES_MAX} bytes")
            }
            Some(value) if value.starts_with(['\t', '\n']) => "a value cannot start with a tab or a line break".into(),
            Some(REPLACEMENT) => format!("the value is the redaction marker {REPLACEMENT}"),
            Some(_) | None => return Ok(Self { name, body, query }),
        };
        Err(ChangeError::invalid("/value", detail))
    }

    /// Plans the request like [`ChangeContext::plan`].
    ///
    /// # Errors
    /// Fails if the node lacks the secrets key, if a needed value is omitted, or if a group cannot use the secret as it
    /// would be.
    pub fn plan<'a>(
        &'a self,
        context: &'a ChangeContext<'a>,
        view: &'a View,
        vault: &'a Vault,
    ) -> BoxFuture<'a, Result<Planned, ChangeError>> {
        Box::pin(async move {
            if view.fleet.keyring().key.is_some() {
                let mut planned = context.plan(view, self.to_change(context, &view.fleet, vault)?).await?;
                if let Some((draft, value)) = planned.draft.as_mut().zip(self.body.value.as_deref()) {
                    draft.secret = Some(vault.contents(&view.fleet).digest(view.fleet.keyring(), value.as_bytes())?);
                }
                return Ok(planned);
            }
            // Only a dry run gets here. It must not create the cluster's key, so it takes one of its own.
            let vault = Vault::default();
            let keyring = vault.new_keyring(&view.fleet).map_err(ChangeError::unchecked)?;
            let (view, _) = context.apply_to_copy(view, &keyring.into())?;
            context.plan(&view, self.to_change(context, &view.fleet, &vault)?).await
        })
    }

    fn to_change(
        &self,
        context: &ChangeContext<'_>,
        fleet: &Fleet,
        vault: &Vault,
    ) -> Result<RequestedChange, ChangeError> {
        let (name, rest::PutSecret { value, hosts, revoke_old, team }) = (&self.name, &self.body);
        let team = team.as_ref().or(fleet.scope());
        let (stored, contents) =
            (fleet.secret(team, name).and_then(|it| fleet.secret_value(it.value)), vault.contents(fleet));
        if value.is_none() && stored.is_none_or(|stored| hosts.as_ref().is_some_and(|new| stored.is_narrower_than(new)))
        {
            return Err(ChangeError::invalid("/value", "a new secret needs a value, and so does a further host"));
        }
        // A viewer's dry run must not confirm a guess.
        let current = stored.filter(|_| !context.hides_secrets).and_then(|stored| contents.value(stored.id));
        let new = value.as_deref().filter(|value| current.is_none_or(|current| **current != **value));
        // The same value still reaches a group that a rollback has left with a revoked one.
        let is_stuck = |group: &Group| {
            let used = fleet.target_release(group).and_then(|release| release.secret(name));
            value.is_some() && used.is_some_and(|id| !fleet.may_offer_value(id))
        };
        let users = fleet.groups_using(team, name).filter(|group| new.is_some() || *revoke_old || is_stuck(group));
        let value = new.map(|value| contents.seal(fleet.keyring(), name, value)).transpose()?;
        let renewals =
            users.map(|group| Edit::RenewSecret { group: Arc::clone(&group.name), secret: Arc::clone(name) });
        let renewals: Vec<_> = renewals.collect();
        let put = PutSecret {
            name: Arc::clone(name),
            team: team.cloned(),
            value,
            hosts: hosts.clone(),
            revokes_old: *revoke_old,
        };
        RequestedChange::new(std::iter::once(Edit::PutSecret(put)).chain(renewals).collect(), &self.query)
    }
}
