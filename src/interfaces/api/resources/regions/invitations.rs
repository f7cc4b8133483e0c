//! `/regions/invitations`: creates, lists and revokes invitations, which allow other clusters to call this cluster.

use std::sync::Arc;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::regions::{
    self as rest, CreatedInvitation, INVITE_REGION, InvitationList, InvitationState, LIST_INVITATIONS, NewInvitation,
    REMOVE_INVITATION,
};
use ampora_changes::names::parse_group_selector;
use ampora_fleet::proposal::RegionStep;
use ampora_fleet::records::{Grant, Invitation};
use ampora_regions::wire::{grant_name, named_grant};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::{check_name, region_proposal};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};
use crate::resources::cluster::join::{generate_token, token_ttl_ms};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_INVITATIONS, ADMIN, list).returns(200, "At most 16 invitations"),
        Route::write(INVITE_REGION, ADMIN, create)
            .description("Opens the peer listener, and replaces an invitation of the same name that was not accepted.")
            .example(json!({"name": "us-1", "grant": "read"}))
            .returns(201, "The token, which is shown only once")
            .errors(&[Code::InvalidSelector, Code::PeerListenerClosed, Code::RegionNameClash, Code::ReservedKey]),
        Route::write(REMOVE_INVITATION, ADMIN, revoke)
            .description("Its requests and streams end at once. Its rollouts continue if they have made offers.")
            .returns(204, "The invitation was removed")
            .errors(&[Code::RegionNotFound]),
    ]
}

async fn create(State(api): State<Api>, write: WriteRequest) -> Result<(StatusCode, Json<CreatedInvitation>), Problem> {
    let form: NewInvitation = write.json()?;
    let name = form.grant.unwrap_or(rest::Grant::Read);
    let grant = named_grant(&name).ok_or_else(|| {
        Problem::at(
            Code::ValidationFailed,
            "/grant",
            format_args!("unknown variant `{name}`, expected `read` or `rollouts`"),
        )
    })?;
    check_name(&form.name)?;
    if let Some(selector) = &form.selector {
        parse_group_selector(selector, "/selector")?;
    }
    if grant == Grant::Read && (form.selector.is_some() || form.max_affected.is_some()) {
        let detail = "selector and max_affected limit only rollouts, so they need the grant `rollouts`";
        return Err(Problem::at(Code::ValidationFailed, "/grant", detail));
    }
    let ttl_ms = token_ttl_ms(form.ttl_seconds)?;
    api.backend.open_peer_listener().await?;
    let view = api.backend.view();
    let now = api.backend.now();
    let token = generate_token(&api, &view);
    let hash = token.derive_holder_key().map_err(|error| Problem::new(Code::Internal, error))?.key_hash();
    let step = RegionStep::Invite(Invitation {
        hash,
        expires_at: now.deadline_time(&view.fleet) + ttl_ms,
        grant,
        selector: form.selector.map(Arc::from),
        max_affected: form.max_affected,
        roster: None,
        rollouts: [].into(),
    });
    let own_name = api.cluster_name(&view.fleet);
    write.propose(&api, region_proposal(&form.name, own_name.clone(), step)).await?;
    // On a retry, the stored invitation is the original one. Only its hash is stored, so no token can be returned.
    let fleet = api.backend.view().fleet;
    let stored = fleet.regions().invitations.get(&*form.name);
    let token_text = stored.filter(|stored| stored.hash == hash).map(|_| token.encode_invitation());
    let remaining_ms = stored.map_or(0, |stored| stored.expires_at.ms_since(now.deadline_time(&fleet)));
    let name_argument = own_name.as_deref().unwrap_or("NAME");
    let body = CreatedInvitation {
        // `printf` is a shell builtin, so the token appears in no process's arguments.
        command: token_text
            .as_ref()
            .map(|text| format!("printf %s {text} | ampora cluster regions add {name_argument} --token-file -")),
        cluster_name: own_name,
        token: token_text,
        addresses: token.addresses,
        expires_at: rfc3339(now.wall_time + remaining_ms),
    };
    Ok((StatusCode::CREATED, Json(body)))
}

async fn list(State(api): State<Api>, _: QueryParams<NoQuery>) -> Json<InvitationList> {
    let view = api.backend.view();
    let now = api.deadline_time();
    let items = view.fleet.regions().invitations.iter().map(|(name, invitation)| rest::Invitation {
        name: Arc::clone(name),
        state: match invitation.roster {
            Some(_) => InvitationState::Accepted,
            None if invitation.expires_at <= now => InvitationState::Expired,
            None => InvitationState::Pending,
        },
        grant: grant_name(invitation.grant),
        selector: invitation.selector.clone(),
        max_affected: invitation.max_affected,
        nodes: invitation.roster.as_ref().map_or(0, |roster| roster.keys.len()),
    });
    Json(InvitationList { items: items.collect(), applied_index: view.applied_index })
}

async fn revoke(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, region_proposal(&name, None, RegionStep::Revoke)).await?;
    Ok(StatusCode::NO_CONTENT)
}
