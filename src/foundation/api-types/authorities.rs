//! `/authorities`: the certificate authorities that sign the certificates of agents.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// List the trusted authorities, newest first
    LIST_AUTHORITIES = GET "/api/v1/authorities" -> AuthorityList;
    /// Switch to a new or an imported authority
    CREATE_AUTHORITY = POST "/api/v1/authorities" body(NewAuthority) -> AuthorityList;
}

named_enum! {
    /// The role of an authority. The newest one is `signing`, or `key_missing` if the answering node cannot read
    /// its key. Earlier ones are `retired`: their certificates stay valid.
    AuthorityState {
        Signing = "signing",
        KeyMissing = "key_missing",
        Retired = "retired",
    }
}

/// A request for another authority. Without both fields, the cluster generates one.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAuthority {
    /// The certificate of the authority to import, in PEM. It may be an intermediate one.
    pub certificate: Option<String>,
    /// Its private key, in PEM. No call returns it.
    pub key: Option<String>,
}

/// All trusted authorities. The cluster creates the first one for the first certificate.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AuthorityList {
    pub items: Vec<Authority>,
}

/// A certificate authority.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Authority {
    pub number: u64,
    pub state: AuthorityState,
    pub subject: String,
    /// The SHA-256 of the certificate, in hexadecimal.
    pub fingerprint: String,
    /// The certificate, in PEM.
    pub certificate: String,
    pub imported: bool,
    pub created_at: String,
    pub expires_at: String,
}
