//! Resources. A resource groups routes, and says what the OpenAPI document needs to know about all of them.

use serde_json::{Value, json};

use super::route::Route;

/// A part of the API.
pub(crate) struct Resource {
    /// The tag under which the routes are listed.
    pub(crate) tag: &'static str,
    /// The description of the tag.
    pub(crate) text: &'static str,
    /// The functions that declare the routes which a caller with a team may use, one function for each module.
    pub(crate) routes_open_to_teams: &'static [fn() -> Vec<Route>],
    /// The functions that declare the routes which refuse a caller with a team.
    pub(crate) routes_denied_to_teams: &'static [fn() -> Vec<Route>],
    /// The parameters in the paths of the routes.
    pub(crate) parameters: &'static [PathParameter],
}

impl Resource {
    pub(crate) fn all_routes(&self) -> impl Iterator<Item = Route> + use<> {
        let for_teams = self.routes_open_to_teams.iter().flat_map(|routes| routes());
        let for_teams = for_teams.map(|route| Route { is_open_to_teams: true, ..route });
        for_teams.chain(self.routes_denied_to_teams.iter().flat_map(|routes| routes()))
    }
}

/// The description of a parameter in a path.
pub(crate) struct PathParameter {
    /// The end of the path up to the parameter, such as `{id}`. If `{id}` is ambiguous, it is `members/{id}`.
    pub(crate) path_suffix: &'static str,
    pub(crate) text: &'static str,
    pub(crate) example: &'static str,
    pub(crate) schema: fn() -> Value,
}

impl PathParameter {
    /// The name that an operator has given to an object.
    pub(crate) const NAME: Self = Self {
        path_suffix: "{name}",
        text: "A name: 1 to 63 characters of `a-z`, `0-9`, `.`, `_` and `-`, beginning with a letter or digit.",
        example: "edge",
        schema: || json!({"type": "string", "pattern": "^[a-z0-9][a-z0-9._-]{0,62}$"}),
    };

    /// The ID of a token of any kind.
    pub(crate) const TOKEN_ID: Self =
        Self::opaque("tokens/{id}", "The ID of a token, which is unrelated to its secret.", "0123456789abcdef");

    /// Describes a parameter that is any text but the empty one.
    pub(crate) const fn opaque(path_suffix: &'static str, text: &'static str, example: &'static str) -> Self {
        Self { path_suffix, text, example, schema: || json!({"type": "string", "minLength": 1}) }
    }

    /// Describes a parameter that is a decimal number.
    pub(crate) const fn number(path_suffix: &'static str, text: &'static str, example: &'static str) -> Self {
        Self { path_suffix, text, example, schema: || json!({"type": "string", "pattern": "^[0-9]{1,19}$"}) }
    }
}
