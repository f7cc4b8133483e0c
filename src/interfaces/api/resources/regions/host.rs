//! Answers the calls that only other clusters make.
//!
//! A *roster* lists the keys and addresses of a cluster's nodes.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::between_regions::{
    ACCEPT_INVITATION, Acceptance, Contact, EXCHANGE_ROSTERS, GIVE_UP_INVITATION, IMPORT_ROLLOUT, WireRoster,
};
use ampora_base::tasks::Tasks;
use ampora_fleet::proposal::{ChangeRegion, Origin, Proposal, RegionStep};
use ampora_fleet::records::{Grant, Roster};
use ampora_regions::wire::{self, MESSAGE_BYTES_MAX};
use axum::extract::{Request, State};
use axum::{Extension, Json};
use http::StatusCode;
use http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::sleep;

use super::{check_name, contact, region_proposal};
use crate::Api;
use crate::http::auth::Access;
use crate::http::auth::grant::{self, InvitedCluster, RegionKey};
use crate::http::extract::{self, ClientAddr, RequestId};
use crate::http::problem::{Code, Problem};
use crate::http::route::{OPERATOR, Route};
use crate::resources::rollouts;
use crate::resources::summary::summarize;

/// The time limit for receiving a request body when a caller accepts an invitation or sends its roster.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum interval at which this node writes an invited cluster's roster to the Raft log.
const ROSTER_WRITE_INTERVAL: Duration = Duration::from_secs(2);

/// Held while the roster of an invited cluster is written to the log.
#[derive(Clone, Default)]
pub(crate) struct RosterWriteLock(Arc<tokio::sync::Mutex<()>>);

/// Returns the routes that only the peer listener serves. The open ones need no role, because their handlers check the
/// caller's key.
pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::new(ACCEPT_INVITATION, Access::Open, accept),
        Route::new(EXCHANGE_ROSTERS, Access::Open, exchange_rosters),
        Route::new(GIVE_UP_INVITATION, Access::Open, leave),
        Route::write(IMPORT_ROLLOUT, OPERATOR, rollouts::import),
    ]
}

/// Accepts the invitation whose token the caller holds.
async fn accept(
    State(api): State<Api>,
    Extension(RegionKey(key)): Extension<RegionKey>,
    request: Request,
) -> Result<Json<Contact>, Problem> {
    let (parts, acceptance) = read_message::<Acceptance>(request).await?;
    check_name(&acceptance.region)?;
    let view = api.backend.view();
    let found = view.fleet.regions().invitations.iter().find(|(_, stored)| stored.hash == key);
    let (name, invitation) =
        found.ok_or_else(|| Problem::new(Code::Unauthenticated, "the key is not that of an invitation"))?;
    let own_name = api.cluster_name(&view.fleet).unwrap_or_else(|| Arc::clone(&acceptance.region));
    let proposal = region_proposal(
        name,
        Some(Arc::clone(&own_name)),
        RegionStep::Accept(key, validate_roster(&acceptance.roster)?),
    );
    // Apply the proposal to a copy first, so that a used or expired token causes no write to the Raft log.
    api.change_context(origin(&parts, name)).apply_to_copy(&view, &proposal.clone().into())?;
    if own_name != acceptance.region {
        return Err(Problem::new(
            Code::RegionNameClash,
            format_args!("the invitation is from {own_name}: add it under that name"),
        ));
    }
    if let Some(other) = acceptance.invited.filter(|invited| invited != name) {
        return Err(Problem::new(Code::RegionNameClash, format_args!("the invitation is for {name}, not for {other}")));
    }
    // An invitation that has a roster is already accepted.
    if invitation.roster.is_none() {
        propose(&api, &parts, name, proposal).await?;
    }
    contact_response(&api, Arc::clone(name), invitation.grant).await
}

/// Records the caller's roster, and answers with this cluster's roster.
async fn exchange_rosters(
    State(api): State<Api>,
    InvitedCluster { name, invitation }: InvitedCluster,
    Extension(RosterWriteLock(write_lock)): Extension<RosterWriteLock>,
    request: Request,
) -> Result<Json<Contact>, Problem> {
    let roster = validate_roster(&read_message(request).await?.1)?;
    if invitation.roster.as_ref().is_some_and(|stored| stored.lineage != roster.lineage) {
        // A recovered cluster keeps its trusted key but gets a new lineage. A roster of another lineage never replaces
        // the stored one, so reject the caller instead of letting its roster become outdated.
        return Err(Problem::new(Code::Unauthenticated, "the cluster was restored and needs a new invitation"));
    }
    if invitation.roster.is_some_and(|stored| roster.supersedes(&stored)) {
        // The task outlives the request, so that a caller cannot bypass `ROSTER_WRITE_INTERVAL` by disconnecting.
        let api = api.clone();
        let name = Arc::clone(&name);
        Tasks::new().spawn(async move {
            if let Ok(_guard) = write_lock.try_lock() {
                contact::record_roster(&api, &name, RegionStep::UpdateInvited(roster)).await;
                sleep(ROSTER_WRITE_INTERVAL).await;
            }
        });
    }
    contact_response(&api, name, invitation.grant).await
}

/// Revokes the caller's invitation at the caller's own request.
async fn leave(
    State(api): State<Api>,
    InvitedCluster { name, .. }: InvitedCluster,
    parts: Parts,
) -> Result<StatusCode, Problem> {
    propose(&api, &parts, &name, region_proposal(&name, None, RegionStep::Revoke)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn read_message<T: DeserializeOwned>(request: Request) -> Result<(Parts, T), Problem> {
    let (parts, body) = request.into_parts();
    let body = extract::read_body(&parts.headers, body, MESSAGE_BYTES_MAX, MESSAGE_TIMEOUT).await?;
    let message = extract::json(&parts.headers, &body)?;
    Ok((parts, message))
}

fn validate_roster(roster: &WireRoster) -> Result<Roster, Problem> {
    wire::parse_roster(roster)
        .ok_or_else(|| Problem::new(Code::ValidationFailed, "the keys or addresses are malformed or too many"))
}

fn origin(parts: &Parts, cluster: &str) -> Origin {
    Origin {
        actor: grant::actor_name(grant::operator_name(&parts.headers), cluster),
        request_id: parts.extensions.get().map(|RequestId(id)| Arc::clone(id)).unwrap_or_default(),
        idempotency: None,
        team: None,
        trace: None,
    }
}

/// Proposes a change on behalf of the invited `cluster`, with an audit record.
async fn propose(api: &Api, parts: &Parts, cluster: &str, change: ChangeRegion) -> Result<(), Problem> {
    let client_address = parts.extensions.get().map(|ClientAddr(address)| address.to_string());
    let audited = Proposal::from(change).by_operator(client_address.unwrap_or_default().into());
    Ok(api.backend.submit(origin(parts, cluster), audited).await?.outcome.check()?)
}

/// Builds the answer to the cluster called `invited`: its grant, and this cluster's roster and summary.
async fn contact_response(api: &Api, invited: Arc<str>, grant: Grant) -> Result<Json<Contact>, Problem> {
    let summary = summarize(api, &*api.index().await?, &api.backend.status());
    Ok(Json(Contact {
        invited,
        grant: wire::grant_name(grant),
        roster: contact::own_roster(api),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        summary: serde_json::from_value(json!(summary)).map_err(|error| Problem::new(Code::Internal, error))?,
    }))
}
