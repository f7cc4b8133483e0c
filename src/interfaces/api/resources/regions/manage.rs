//! `/regions`: adds, lists and removes regions, which are the other Ampora clusters that this cluster may call.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::between_regions::{ACCEPT_INVITATION, Acceptance, Contact, GIVE_UP_INVITATION};
use ampora_api_types::paging::NoQuery;
use ampora_api_types::regions::{self as rest, ADD_REGION, LIST_REGIONS, NewRegion, REMOVE_REGION, RegionList};
use ampora_base::config::check_cluster_name;
use ampora_cluster::token::DecodedJoinToken;
use ampora_fleet::proposal::RegionStep;
use ampora_fleet::records::{Grant, Region, Roster};
use ampora_regions::wire::{self, MESSAGE_BYTES_MAX};
use ampora_regions::{CallError, Link};
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::export::with_operator_headers;
use super::remote::{self, READ_TIMEOUT};
use super::{check_name, contact, region_proposal};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route, VIEWER};

/// The time limit for accepting an invitation, which includes the time that the other cluster needs to write to its
/// Raft log.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_REGIONS, VIEWER, list).returns(200, "At most 16 regions"),
        Route::write(ADD_REGION, ADMIN, add)
            .description(
                "Connects to an address in the token. A cluster without a name takes the one in the invitation.",
            )
            .example(json!({"name": "eu-1", "token": "ampr_…"}))
            .returns(201, "The region")
            .errors(&[
                Code::InvitationRefused,
                Code::LevelRefused,
                Code::RegionNameClash,
                Code::RegionNotFound,
                Code::RegionUnreachable,
            ]),
        Route::write(REMOVE_REGION, ADMIN, remove)
            .description("If the region is reachable, it also removes its invitation.")
            .returns(204, "The region was removed")
            .errors(&[Code::RegionNotFound]),
    ]
}

async fn list(State(api): State<Api>, _: QueryParams<NoQuery>) -> Json<RegionList> {
    let view = api.backend.view();
    Json(RegionList {
        cluster: api.cluster_name(&view.fleet),
        items: api.remotes().iter().map(|remote| remote.body()).collect(),
        applied_index: view.applied_index,
    })
}

async fn add(State(api): State<Api>, write: WriteRequest) -> Result<(StatusCode, Json<rest::Region>), Problem> {
    let NewRegion { name, token } = write.json()?;
    check_name(&name)?;
    let token = DecodedJoinToken::decode_invitation(&token)
        .map_err(|why| Problem::at(Code::ValidationFailed, "/token", why))?;
    let key = token.derive_holder_key().map_err(|error| Problem::new(Code::Internal, error))?;
    let roster = Roster { lineage: token.cluster, index: 0, keys: token.keys, addresses: token.addresses };
    // The token works only once, so run all local checks before using it.
    api.backend.read_barrier().await?;
    let view = api.backend.view();
    if write.earlier_outcome(&view.fleet)?.is_none() {
        let own_name = api.cluster_name(&view.fleet);
        let add_region =
            |own_name, grant, roster| region_proposal(&name, own_name, RegionStep::Add(Region { grant, roster }));
        api.change_context(write.step_origin())
            .apply_to_copy(&view, &add_region(own_name.clone(), Grant::Read, roster.clone()).into())?;
        let link = Link::new(Arc::clone(&name), Arc::new(key), roster);
        let refused = |error| acceptance_error(&name, &error);
        let contact = accept(&api, &write, &link, own_name).await.map_err(refused)?;
        let (grant, roster) = wire::parse_contact(&contact, token.cluster).map_err(refused)?;
        write.propose(&api, add_region(Some(Arc::clone(&contact.invited)), grant, roster)).await?;
        api.remote(&name)?.record_contact(api.backend.now().wall_time, Ok(contact));
    }
    Ok((StatusCode::CREATED, Json(api.remote(&name)?.body())))
}

/// Accepts the invitation in the other cluster. Returns that cluster's response.
async fn accept(
    api: &Api,
    write: &WriteRequest,
    link: &Link,
    own_name: Option<Arc<str>>,
) -> Result<Contact, CallError> {
    let acceptance = Acceptance { region: Arc::clone(&link.name), invited: own_name, roster: contact::own_roster(api) };
    // The name is in the body instead, because this cluster may not have one yet.
    let no_name = "";
    let request = remote::request(no_name, &ACCEPT_INVITATION.call().body(&acceptance).request)?;
    let answer = link.call(with_operator_headers(request, write), ACCEPT_TIMEOUT, MESSAGE_BYTES_MAX).await?;
    let contact: Contact = wire::parse(answer.body())?;
    check_cluster_name(&contact.invited).map_err(CallError::invalid)?;
    if acceptance.invited.is_some_and(|own_name| own_name != contact.invited) {
        return Err(CallError::invalid("it gives this cluster another name"));
    }
    Ok(contact)
}

fn acceptance_error(region: &str, error: &CallError) -> Problem {
    if *error == CallError::KeyRefused {
        return Problem::new(
            Code::InvitationRefused,
            format_args!("{region} does not know this invitation: it was removed or replaced"),
        );
    }
    remote::refusal_problem(region, error)
        .unwrap_or_else(|| Problem::new(Code::RegionUnreachable, format_args!("{region}: {error}")))
}

/// Also asks the region, if it is reachable, to revoke its invitation for this cluster.
async fn remove(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let remote = api.remote(&name);
    write.propose(&api, region_proposal(&name, None, RegionStep::Remove)).await?;
    // Notify the region only if it is no longer listed here. If this request is a retry, the region may have been
    // added again since the original request.
    if let (Ok(remote), Err(_)) = (remote, api.remote(&name)) {
        let notify_region = async {
            remote.check_reachable()?;
            let request = remote.request(&GIVE_UP_INVITATION.call().request)?;
            remote.link.call(with_operator_headers(request, &write), READ_TIMEOUT, MESSAGE_BYTES_MAX).await
        };
        if let Err(error) = notify_region.await {
            tracing::warn!(region = name, "a removed region may still have an invitation for this cluster: {error}");
        }
    }
    Ok(StatusCode::NO_CONTENT)
}
