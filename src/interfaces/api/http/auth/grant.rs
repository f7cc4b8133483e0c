//! Authenticates other clusters.

use std::sync::Arc;

use ampora_api_types::between_regions::{OPERATOR_HEADER, REGION_HEADER};
use ampora_cluster::peer::KeyHash;
use ampora_fleet::records::{Grant, Invitation, Role};
use ampora_regions::error::printable;
use ampora_text::truncate_bytes;
use axum::extract::FromRequestParts;
use http::HeaderMap;
use http::request::Parts;

use crate::Api;
use crate::http::auth::{Caller, Credential};
use crate::http::problem::{Code, Problem};

/// The maximum length of an operator's name. Together with the cluster name, it must fit into an audit record.
const OPERATOR_BYTES_MAX: usize = 128;
/// Other clusters authenticate without an API token. This prefix and the cluster's name take the place of a token ID.
const TOKEN_PREFIX: &str = "region:";

/// The key with which the calling node authenticated its connection. Only the peer listener sets this extension.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegionKey(pub(crate) KeyHash);

/// An authenticated cluster and its invitation.
#[derive(Debug)]
pub(crate) struct InvitedCluster {
    pub(crate) name: Arc<str>,
    pub(crate) invitation: Invitation,
}

impl InvitedCluster {
    /// Looks up the calling cluster by its name, then checks its key.
    ///
    /// The key alone does not identify a cluster: keys are public, so another cluster could list them as its own.
    pub(crate) fn of(api: &Api, headers: &HeaderMap, key: Option<&RegionKey>) -> Result<Self, Problem> {
        let name = headers.get(REGION_HEADER).and_then(|name| name.to_str().ok()).unwrap_or_default();
        match (api.backend.view().fleet.regions().invitations.get(name), key) {
            (Some(invitation), Some(key)) if invitation.has_node(&key.0) => {
                Ok(Self { name: name.into(), invitation: invitation.clone() })
            }
            _ => Err(Problem::new(Code::Unauthenticated, "the key does not belong to an invited cluster")),
        }
    }
}

impl FromRequestParts<Api> for InvitedCluster {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        Self::of(api, &parts.headers, parts.extensions.get())
    }
}

/// Authenticates a request from another cluster. Read requests get the viewer role, which cannot see secrets.
pub(crate) fn identify<B>(api: &Api, request: &http::Request<B>) -> Result<Caller, Problem> {
    let InvitedCluster { name, invitation } = InvitedCluster::of(api, request.headers(), request.extensions().get())?;
    let is_change = !request.method().is_safe();
    if is_change && invitation.grant == Grant::Read {
        return Err(read_only_error(&name));
    }
    let operator = operator_name(request.headers());
    Ok(Caller {
        role: if is_change && operator.is_some() { Role::Operator } else { Role::Viewer },
        actor: actor_name(operator, &name),
        person: None,
        responsible_person: None,
        jwt_person_names: Vec::new(),
        token_id: format!("{TOKEN_PREFIX}{name}").into(),
        team: None,
        credential: Credential::Region,
    })
}

/// Returns the name of the caller if it is another cluster.
pub(crate) fn calling_cluster(caller: &Caller) -> Option<Arc<str>> {
    let name = caller.token_id.strip_prefix(TOKEN_PREFIX)?;
    (caller.credential == Credential::Region).then(|| name.into())
}

/// Returns the name of the operator for whom another cluster makes a request.
pub(crate) fn operator_name(headers: &HeaderMap) -> Option<String> {
    let (name, _) = url::form_urlencoded::parse(headers.get(OPERATOR_HEADER)?.as_bytes()).next()?;
    Some(printable(truncate_bytes(&name, OPERATOR_BYTES_MAX)))
}

/// Returns the name under which another cluster's operator appears in logs and audit records.
pub(crate) fn actor_name(operator: Option<String>, cluster: &str) -> Arc<str> {
    format!("{}@{cluster}", operator.unwrap_or_default()).into()
}

/// Returns the error for a change requested by a cluster whose invitation allows only reads.
pub(crate) fn read_only_error(cluster: &str) -> Problem {
    Problem::new(
        Code::RegionReadOnly,
        format_args!("the invitation of {cluster} has the grant `read`, which allows no changes"),
    )
}
