//! `/role-bindings`: the rules that give roles to people who sign in, and to bearers of JWTs.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;
use crate::tokens::Role;

endpoints! {
    /// List role bindings by name
    LIST_ROLE_BINDINGS = GET "/api/v1/role-bindings" query(PageQuery) -> RoleBindingList;
    /// Show a role binding
    SHOW_ROLE_BINDING = GET "/api/v1/role-bindings/{name}" -> RoleBinding;
    /// Create or replace a role binding
    PUT_ROLE_BINDING = PUT "/api/v1/role-bindings/{name}" body(NewRoleBinding) -> RoleBinding;
    /// Delete a role binding
    DELETE_ROLE_BINDING = DELETE "/api/v1/role-bindings/{name}";
}

/// A request to create or replace a role binding.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRoleBinding {
    /// Makes the binding apply to bearer JWTs that have this value in `aud`, instead of to people who sign in.
    pub audience: Option<Arc<str>>,
    /// From 1 to 8 claims, which a caller must all have. A claim matches if it equals the value, or is a list that
    /// contains it. Dots lead to nested claims, as in `realm_access.roles`. Numbers and flags are written as text.
    pub claims: BTreeMap<Arc<str>, Arc<str>>,
    /// The URL of the issuer, exactly as in the claim `iss`. The default is `oidc.issuer`.
    pub issuer: Option<Arc<str>>,
    pub role: Role,
    /// The team to which the role is confined. Without one, it applies to the whole cluster.
    pub team: Option<Arc<str>>,
}

page!(RoleBindingList of RoleBinding: "A page of role bindings, by name.");

/// Gives a role to everyone who has certain claims at an issuer.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RoleBinding {
    /// The audience of the bearer JWTs that the binding accepts; null if it is for people who sign in.
    pub audience: Option<Arc<str>>,
    pub claims: BTreeMap<Arc<str>, Arc<str>>,
    pub issuer: Arc<str>,
    pub name: Arc<str>,
    pub role: Role,
    /// The team to which the role is confined. Without one, it applies to the whole cluster.
    pub team: Option<Arc<str>>,
}
