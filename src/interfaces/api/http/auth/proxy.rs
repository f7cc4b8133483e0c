//! Sign-in by a proxy: a trusted proxy authenticates the user, and sends the user's name and role in headers.

use ampora_fleet::records::{PersonName, Role};

use super::{Caller, Credential, named_role, unauthenticated};
use crate::Api;
use crate::http::browser::{Ingress, single_header};
use crate::http::problem::Problem;

const USER_HEADER: &str = "x-forwarded-user";
const ROLE_HEADER: &str = "x-forwarded-role";
const USER_BYTES_MAX: usize = 128;

/// Returns the user that a trusted proxy names, or `None` if the headers are absent or must be ignored.
///
/// # Errors
/// 401 if a header is invalid or repeated. A repeated header could contain a value forged by the client.
pub(super) fn proxy_user<B>(api: &Api, request: &http::Request<B>) -> Result<Option<Caller>, Problem> {
    if !api.settings.proxy_auth || !has_user_header(request) {
        return Ok(None);
    }
    let headers = request.headers();
    let is_valid = |user: &&str| (1..=USER_BYTES_MAX).contains(&user.len()) && !user.contains(char::is_control);
    let user = single_header(headers, USER_HEADER)
        .filter(is_valid)
        .ok_or_else(|| unauthenticated(&format!("X-Forwarded-User must be one name of 1 to {USER_BYTES_MAX} bytes")))?;
    let role = if headers.contains_key(ROLE_HEADER) {
        named_role(&single_header(headers, ROLE_HEADER).unwrap_or_default().into())
            .ok_or_else(|| unauthenticated("X-Forwarded-Role must be viewer, operator or admin"))?
    } else {
        Role::Viewer
    };
    Ok(Some(Caller {
        actor: user.into(),
        person: PersonName::parse(user),
        responsible_person: PersonName::parse(user),
        jwt_person_names: Vec::new(),
        token_id: format!("proxy-{}", hex::encode(&ampora_base::access::secrets::hash(user)[..8])).into(),
        role,
        team: None,
        credential: Credential::Proxy,
    }))
}

/// Returns whether a request comes from a trusted proxy and names a user.
pub(super) fn has_user_header<B>(request: &http::Request<B>) -> bool {
    Ingress::of(request.extensions()).is_trusted_proxy && request.headers().contains_key(USER_HEADER)
}
