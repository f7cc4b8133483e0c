//! Authenticates other clusters, and lists the routes that they may call. All other routes are denied.

use std::sync::Arc;

use ampora_raft::records::{Grant, Invitation, Role};
use axum::extract::{FromRequestParts, Request};
use http::request::Parts;
use http::{HeaderMap, Method};

use crate::api::Api;
use crate::api::auth::{Caller, Credential};
use crate::api::problem::{Code, Problem};
use crate::cluster::peer::KeyHash;
use crate::regions::error::printable;
use crate::regions::wire::{OPERATOR_HEADER, REGION_HEADER};

/// The maximum length of an operator's name. With the name of the cluster, it fits into an audit record.
const OPERATOR_BYTES_MAX: usize = 128;
/// Stands before the name of a cluster in place of the id of a token.
const TOKEN_PREFIX: &str = "region:";

/// The way in which a route crosses regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    /// A list whose pages are merged.
    List,
    /// Counts that are added up.
    Counts,
    /// A summary that is added up.
    Summary,
    /// A stream whose events are interleaved.
    Events,
    /// An agent, which can be searched in all regions.
    Agent,
    /// An object of one named region.
    Object,
    /// A command for a rollout of one named region.
    Steer,
}

impl Sharing {
    /// Returns `None` for a route that stays within its cluster.
    pub(super) fn of(method: &Method, path: &str) -> Option<Self> {
        Some(match (method.as_str(), path.strip_prefix("/api/v1")?) {
            ("GET", "/agents" | "/groups" | "/rollouts") => Self::List,
            ("GET", "/agents/counts") => Self::Counts,
            ("GET", "/summary") => Self::Summary,
            ("GET", "/events") => Self::Events,
            ("GET", "/agents/{uid}") => Self::Agent,
            (
                "GET",
                "/agents/suggestions"
                | "/agents/{uid}/components"
                | "/agents/{uid}/effective-config"
                | "/agents/{uid}/health"
                | "/groups/{name}"
                | "/rollouts/{id}",
            ) => Self::Object,
            (
                "POST",
                "/rollouts/{id}/advance"
                | "/rollouts/{id}/cancel"
                | "/rollouts/{id}/pause"
                | "/rollouts/{id}/resume"
                | "/rollouts/{id}/rollback",
            ) => Self::Steer,
            _ => return None,
        })
    }

    /// Returns `true` if the route takes `region=*`.
    pub(super) fn is_merged(self) -> bool {
        !matches!(self, Self::Object | Self::Steer)
    }
}

/// The key that the connection of a request has proven. Only the peer listener sets this extension.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct RegionKey(pub(super) KeyHash);

/// An authenticated cluster and its invitation.
#[derive(Debug)]
pub(in crate::api) struct Invited {
    pub(in crate::api) name: Arc<str>,
    pub(in crate::api) invitation: Invitation,
}

impl Invited {
    /// Looks the caller up by its name. Keys are public, so another cluster could list them as its own.
    pub(super) fn of(
        api: &Api,
        headers: &HeaderMap,
        key: Option<&RegionKey>,
    ) -> Result<Self, Problem> {
        let name = headers
            .get(REGION_HEADER)
            .and_then(|name| name.to_str().ok())
            .unwrap_or_default();
        match (
            api.backend.view().fleet.regions().invitations.get(name),
            key,
        ) {
            (Some(invitation), Some(key)) if invitation.has_node(&key.0) => Ok(Self {
                name: name.into(),
                invitation: invitation.clone(),
            }),
            _ => Err(Problem::new(
                Code::Unauthenticated,
                "the key does not belong to an invited cluster",
            )),
        }
    }
}

impl FromRequestParts<Api> for Invited {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        Self::of(api, &parts.headers, parts.extensions.get())
    }
}

/// Authenticates a request from another cluster. It reads as a viewer, so that secrets stay in this cluster.
pub(in crate::api) fn identify<B>(
    api: &Api,
    request: &http::Request<B>,
) -> Result<Caller, Problem> {
    let Invited { name, invitation } =
        Invited::of(api, request.headers(), request.extensions().get())?;
    let is_change = !request.method().is_safe();
    if is_change && invitation.grant == Grant::Read {
        return Err(read_only(&name));
    }
    let operator = operator(request.headers());
    Ok(Caller {
        role: if is_change && operator.is_some() {
            Role::Operator
        } else {
            Role::Viewer
        },
        actor: actor(operator, &name),
        token: format!("{TOKEN_PREFIX}{name}").into(),
        credential: Credential::Region,
    })
}

/// Returns the name of the caller if it is another cluster.
pub(in crate::api) fn calling_cluster(caller: &Caller) -> Option<Arc<str>> {
    let name = caller.token.strip_prefix(TOKEN_PREFIX)?;
    (caller.credential == Credential::Region).then(|| name.into())
}

pub(super) fn operator(headers: &HeaderMap) -> Option<String> {
    let (name, _) = url::form_urlencoded::parse(headers.get(OPERATOR_HEADER)?.as_bytes()).next()?;
    Some(printable(
        &name[..name.floor_char_boundary(OPERATOR_BYTES_MAX)],
    ))
}

/// Returns the name of another cluster's operator in logs and audit records.
pub(super) fn actor(operator: Option<String>, cluster: &str) -> Arc<str> {
    format!("{}@{cluster}", operator.unwrap_or_default()).into()
}

pub(super) fn read_only(cluster: &str) -> Problem {
    Problem::new(
        Code::RegionReadOnly,
        format_args!("the invitation of {cluster} has the grant `read`, which allows no changes"),
    )
}

/// Answers a request for a route that does not cross regions.
pub(super) async fn deny(api: axum::extract::State<Api>, request: Request) -> Problem {
    let denied = || {
        Problem::new(
            Code::RegionForbidden,
            "this call is not available to other clusters",
        )
    };
    identify(&api, &request).err().unwrap_or_else(denied)
}
