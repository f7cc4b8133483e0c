//! Role bindings: the rules that give a role to people and programs that an OIDC issuer has authenticated.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Person, Role};

/// The name of a claim, and one of its values.
pub type Claim = (Arc<str>, Arc<str>);

/// Gives a role to everyone who has certain claims at an issuer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleBinding {
    pub name: Arc<str>,
    /// The URL of the issuer, exactly as in the claim `iss`.
    pub issuer: Arc<str>,
    /// With a value, the binding applies only to bearer JWTs for this audience. Without one, it applies only to people
    /// who sign in.
    pub audience: Option<Arc<str>>,
    /// The claims that a caller must all have, sorted.
    pub claims: Vec<Claim>,
    pub role: Role,
    /// The team to which the role is confined; `None` for the whole cluster.
    pub team: Option<Arc<str>>,
}

impl RoleBinding {
    /// Returns `true` if the binding matches a person who has signed in.
    pub fn admits(&self, person: &Person) -> bool {
        self.audience.is_none()
            && self.issuer == person.issuer
            && self.claims.iter().all(|claim| person.claims.binary_search(claim).is_ok())
    }
}
