//! `/people`: the people who have signed in at the identity provider.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;
use crate::tokens::Role;

endpoints! {
    /// List the people who have signed in, by ID
    LIST_PEOPLE = GET "/api/v1/people" query(PageQuery) -> PersonList;
    /// Remove a person and end all their sessions
    DELETE_PERSON = DELETE "/api/v1/people/{id}";
}

page!(PersonList of Person: "A page of people, by ID.");

/// A person who has signed in at the identity provider.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Person {
    /// The claims of the last sign-in that a role binding asked for, each as `name=value`.
    pub claims: Vec<String>,
    pub id: Arc<str>,
    pub issuer: Arc<str>,
    /// The name at the first sign-in, in lower case. It is unique.
    pub name: Arc<str>,
    /// The role that the bindings give now; null if they give none.
    pub role: Option<Role>,
    /// The number of browsers and command lines that are signed in.
    pub sessions: usize,
    /// The time of the last sign-in.
    pub signed_in_at: String,
    /// The team to which the role is confined.
    pub team: Option<Arc<str>>,
}
