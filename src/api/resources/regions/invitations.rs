//! `/regions/invitations`: creates, lists and revokes invitations, which allow other clusters to call this cluster.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::proposal::RegionStep;
use ampora_raft::records::{Grant, Invitation};
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{check_name, region_proposal, require_done};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::resources::agents::filter::parse_group_selector;
use crate::resources::cluster::NoQuery;
use crate::resources::cluster::join::{generate_token, token_ttl_ms};

/// A request to invite another cluster.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewInvitation {
    /// The name of the other cluster.
    name: String,
    /// `read` (the default) or `rollouts`.
    #[schema(value_type = Option<String>, pattern = "^(read|rollouts)$")]
    grant: Option<Grant>,
    /// Allows rollouts only in groups whose members all match this selector. It does not restrict reads.
    #[schema(format = "ampora-selector", max_length = 1024)]
    selector: Option<String>,
    /// Allows rollouts only in groups of at most this many agents, connected or not.
    max_affected: Option<u32>,
    /// The time in which the token must be used, in seconds. Defaults to one hour.
    #[schema(minimum = 1, maximum = 2_592_000)]
    ttl_seconds: Option<u64>,
}

/// A new invitation.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CreatedInvitation {
    /// The single-use invitation token. Null when the request is replayed.
    token: Option<String>,
    /// A shell command that accepts the invitation in the other cluster. Null when the request is replayed.
    command: Option<String>,
    /// The peer addresses to which the other cluster will connect.
    addresses: Vec<Arc<str>>,
    expires_at: String,
}

/// All invitations, by name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct InvitationList {
    items: Vec<InvitationBody>,
    applied_index: u64,
}

/// The permission for another cluster to call this cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Invitation)]
struct InvitationBody {
    name: Arc<str>,
    /// `pending`, `expired` or `accepted`.
    state: &'static str,
    /// `read` or `rollouts`.
    grant: &'static str,
    selector: Option<Arc<str>>,
    max_affected: Option<u32>,
    /// The number of nodes in the invited cluster whose keys are known.
    nodes: usize,
}

/// `POST /regions/invitations`.
pub(crate) async fn create(
    State(api): State<Api>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<CreatedInvitation>), Problem> {
    let form: NewInvitation = write.json()?;
    check_name(&form.name)?;
    let grant = form.grant.unwrap_or_default();
    if let Some(selector) = &form.selector {
        parse_group_selector(selector, "/selector")?;
    }
    if grant == Grant::Read && (form.selector.is_some() || form.max_affected.is_some()) {
        let detail = "selector and max_affected limit only rollouts, so they need the grant `rollouts`";
        return Err(Problem::at(Code::ValidationFailed, "/grant", detail));
    }
    let ttl_ms = token_ttl_ms(form.ttl_seconds)?;
    api.backend.open_peer_listener().await?;
    let (view, now) = (api.backend.view(), api.backend.now());
    let token = generate_token(&api, &view);
    let hash = token.key().map_err(|error| Problem::new(Code::Internal, error))?.key_hash();
    let step = RegionStep::Invite(Invitation {
        hash,
        expires_ms: view.fleet.deadline_ms(now.fleet_ms) + ttl_ms,
        grant,
        selector: form.selector.map(Arc::from),
        max_affected: form.max_affected,
        roster: None,
        rollouts: [].into(),
    });
    let own_name = api.cluster_name(&view.fleet);
    require_done(write.propose(&api, region_proposal(&form.name, own_name.clone(), step)).await?)?;
    // On a replay, the stored invitation is the original one. Only its hash is stored, so no token can be returned.
    let fleet = api.backend.view().fleet;
    let stored = fleet.regions().invitations.get(&*form.name);
    let token_text = stored.filter(|stored| stored.hash == hash).map(|_| token.encode_invitation());
    let remaining_ms = stored.map_or(0, |stored| stored.expires_ms.saturating_sub(fleet.deadline_ms(now.fleet_ms)));
    let own_name = own_name.as_deref().unwrap_or("NAME");
    let body = CreatedInvitation {
        // `printf` is a shell builtin, so the token appears in no process's arguments.
        command: token_text
            .as_ref()
            .map(|text| format!("printf %s {text} | ampora regions add {own_name} --token-file -")),
        token: token_text,
        addresses: token.addresses,
        expires_at: rfc3339(now.wall_ms + remaining_ms),
    };
    Ok((StatusCode::CREATED, Json(body)))
}

/// `GET /regions/invitations`.
pub(crate) async fn list(State(api): State<Api>, _: QueryParams<NoQuery>) -> Json<InvitationList> {
    let view = api.backend.view();
    let now_ms = view.fleet.deadline_ms(api.backend.now().fleet_ms);
    let items = view.fleet.regions().invitations.iter().map(|(name, invitation)| InvitationBody {
        name: Arc::clone(name),
        state: match invitation.roster {
            Some(_) => "accepted",
            None if invitation.expires_ms <= now_ms => "expired",
            None => "pending",
        },
        grant: invitation.grant.as_str(),
        selector: invitation.selector.clone(),
        max_affected: invitation.max_affected,
        nodes: invitation.roster.as_ref().map_or(0, |roster| roster.keys.len()),
    });
    Json(InvitationList { items: items.collect(), applied_index: view.applied_index })
}

/// `DELETE /regions/invitations/{name}`.
pub(crate) async fn revoke(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    require_done(write.propose(&api, region_proposal(&name, None, RegionStep::Revoke)).await?)?;
    Ok(StatusCode::NO_CONTENT)
}
