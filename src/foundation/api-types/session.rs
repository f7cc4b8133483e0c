//! `/session`: the sessions of browsers and command lines, and the ways to start them.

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
    /// Choose one of a person's teams
    CHOOSE_TEAM = PUT "/api/v1/session/team" body(TeamChoice) -> ChosenTeam;
    /// Create a login link
    CREATE_LOGIN_LINK = POST "/api/v1/session/links" -> LoginLink;
    /// The identity provider
    SHOW_PROVIDER = GET "/api/v1/session/provider" -> Provider;
    /// Begin a sign-in at the identity provider
    BEGIN_SIGN_IN = POST "/api/v1/session/provider" body(NewAttempt) -> Attempt;
    /// Create a code that signs a command line in
    CREATE_LOGIN_CODE = POST "/api/v1/session/codes" body(NewLoginCode) -> LoginCode;
    /// Sign a command line in
    REDEEM_LOGIN_CODE = POST "/api/v1/session/tokens" body(Redemption) -> SessionToken;
}

named_enum! {
    /// How a request was authenticated.
    Authentication {
        Token = "token",
        Cookie = "cookie",
        /// A trusted proxy has named the user, or another region has made the call.
        Proxy = "proxy",
        Jwt = "jwt",
    }
}

/// An API token, the code of a login link, or the answer of the identity provider.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub enum SignIn {
    Token(String),
    Code(String),
    Provider(ProviderAnswer),
}

/// The current user.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// When the session ends; null for other callers.
    pub expires_at: Option<String>,
    /// The actor in audit records: the person, or else the name of the token or the subject of the JWT.
    pub name: Arc<str>,
    /// The person as whom the caller counts; null for a program.
    pub person: Option<Arc<str>>,
    /// Whether the session began while the cluster had no quorum. Such a session has the role `viewer` and works only
    /// on this node.
    pub read_only: bool,
    pub role: Role,
    pub via: Authentication,
    /// The team to which the caller is confined. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
    /// The teams among which a person can choose. Omitted unless there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub choices: Vec<TeamRole>,
}

/// The role of a person in a team.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TeamRole {
    pub role: Role,
    /// Null for the whole cluster.
    pub team: Option<Arc<str>>,
}

/// A request to continue a session in another team.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TeamChoice {
    /// Null for the whole cluster.
    pub team: Option<Arc<str>>,
}

/// A session in its new team.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ChosenTeam {
    pub session: Session,
    /// The new secret for the header `Authorization: Bearer`; null for a browser.
    pub token: Option<String>,
}

/// A link that signs one browser in.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LoginLink {
    pub expires_at: String,
    /// The login code is in the URL fragment, so that it appears in no access log.
    pub url: String,
}

/// The identity provider at which people sign in. Both fields are null if there is none.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Provider {
    pub issuer: Option<String>,
    /// The address of the dashboard at which a sign-in must begin, because the provider sends the browser back there.
    pub public_url: Option<String>,
}

/// A request to begin a sign-in at the identity provider.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAttempt {
    /// The page to show afterwards. Only a path of the dashboard is accepted.
    pub return_to: String,
}

/// A sign-in that has begun. No node stores it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Attempt {
    /// The secret that the browser keeps until it returns. The state, the nonce and the PKCE verifier derive from it.
    pub secret: String,
    /// The provider's page.
    pub url: String,
}

/// The parameters with which the provider has sent the browser back, and the secret of the attempt.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderAnswer {
    pub code: Option<String>,
    pub error: Option<String>,
    pub secret: String,
    pub state: String,
}

/// A request for a code that signs a command line in.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLoginCode {
    /// SHA-256 of the command line's verifier, in hexadecimal.
    #[schema(pattern = "^[0-9a-fA-F]{64}$")]
    pub challenge: String,
}

/// A code that works once, and only together with its verifier.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LoginCode {
    pub code: String,
    pub expires_at: String,
}

/// A login code with its verifier.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Redemption {
    pub code: String,
    pub verifier: String,
}

/// The session of a command line.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SessionToken {
    pub session: Session,
    /// The secret for the header `Authorization: Bearer`.
    pub token: String,
}
