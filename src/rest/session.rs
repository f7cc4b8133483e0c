//! `/session`: browser sessions and login links.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::tokens::Role;

endpoints! {
    /// The current user
    SHOW_SESSION = GET "/api/v1/session" -> Session;
    /// Sign a browser in
    SIGN_IN = POST "/api/v1/session" body(SignIn) -> Session;
    /// Sign a browser out
    SIGN_OUT = DELETE "/api/v1/session";
    /// Create a login link
    CREATE_LOGIN_LINK = POST "/api/v1/session/links" -> LoginLink;
}

named_enum! {
    /// How a request was authenticated.
    Authentication {
        Token = "token",
        Cookie = "cookie",
        Proxy = "proxy",
    }
}

/// An API token, or the code of a login link.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub enum SignIn {
    Token(String),
    Code(String),
}

/// The current user.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// When the browser session ends; null for other callers.
    pub expires_at: Option<String>,
    /// The name of the token, or the user name that an authenticating proxy sent.
    pub name: Arc<str>,
    /// Whether the session began while the cluster had no quorum. Such a session has the role `viewer` and works only
    /// on this node.
    pub read_only: bool,
    pub role: Role,
    pub via: Authentication,
    /// The team to which the caller is confined. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}

/// A link that signs one browser in.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LoginLink {
    pub expires_at: String,
    /// The login code is in the URL fragment, so that it appears in no access log.
    pub url: String,
}
