//! `/policies`: rules that warn about a change of a group, or refuse it.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// List policies by name, with the groups that break them
    LIST_POLICIES = GET "/api/v1/policies" query(PolicyListQuery) -> PolicyList;
    /// Get a policy, with the groups that break it
    SHOW_POLICY = GET "/api/v1/policies/{name}" -> Policy;
    /// Create or replace a policy, and try it on every group
    PUT_POLICY = PUT "/api/v1/policies/{name}" query(PutPolicyQuery) body(NewPolicy) -> Policy;
    /// Delete a policy
    DELETE_POLICY = DELETE "/api/v1/policies/{name}";
    /// List the policies that come with Ampora
    SHOW_POLICY_LIBRARY = GET "/api/v1/policy-library" -> PolicyLibrary;
}

closed_enum! {
    /// The consequence of breaking a policy.
    PolicyMode {
        /// The change is refused, unless the group has the violation already.
        Deny = "deny",
        /// The change has a warning, which the audit records.
        Warn = "warn",
        /// The audit records the violation.
        Audit = "audit",
    }
}

/// The query of `GET /policies`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PolicyListQuery {
    /// Tries the policies on this group only, and leaves out those of other teams.
    #[param(example = "prod")]
    pub group: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The query of `PUT /policies/{name}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PutPolicyQuery {
    /// Tries the policy without saving it.
    pub dry_run: Option<bool>,
}

/// A request to create or replace a policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPolicy {
    /// The condition that must be true, in CEL. It sees `group`, `config`, `components` and `change`.
    #[schema(max_length = 4096)]
    pub expression: Arc<str>,
    /// The text for whoever breaks the policy.
    #[schema(min_length = 1, max_length = 512)]
    pub message: Arc<str>,
    pub mode: PolicyMode,
    /// The condition that selects the groups, in CEL. It sees `group`. Defaults to all groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 4096)]
    pub groups: Option<Arc<str>>,
    /// The team to whose groups the policy applies. Defaults to the caller's, and cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

page!(PolicyList of Policy: "A page of policies, sorted by name.");

/// A policy.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Policy {
    pub name: Arc<str>,
    pub expression: Arc<str>,
    pub message: Arc<str>,
    pub mode: PolicyMode,
    pub groups: Option<Arc<str>>,
    pub team: Option<Arc<str>>,
    /// The groups that break the policy now, each once.
    pub violations: Vec<Violation>,
}

/// A group that breaks a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Violation {
    /// The name of the policy.
    pub name: Arc<str>,
    pub mode: PolicyMode,
    pub group: Arc<str>,
    /// The message of the policy.
    pub message: Arc<str>,
    /// Whether the change is refused because of this violation. A violation that the group already had refuses nothing.
    pub denies: bool,
    /// The configuration or part that breaks the policy, as `NAME@VERSION`. Null if no line is to blame.
    pub source: Option<Arc<str>>,
    /// The file in it, which is empty for a file without a name.
    pub file: Option<Arc<str>>,
    /// The line in that file, starting at 1.
    pub line: Option<usize>,
    /// The reason why the expression could not be evaluated, which counts as a violation.
    pub error: Option<String>,
}

impl Violation {
    /// Returns the message, followed by the error if there is one.
    pub fn reason(&self) -> String {
        let error = self.error.as_ref().map(|error| format!(" (the policy cannot be evaluated: {error})"));
        format!("{}{}", self.message, error.unwrap_or_default())
    }

    /// Returns the place, such as `line 7 of logs.yaml in edge@3`.
    pub fn place(&self) -> Option<String> {
        let file = self.file.as_ref().filter(|file| !file.is_empty()).map(|file| format!(" of {file}"));
        Some(format!("line {}{} in {}", self.line?, file.unwrap_or_default(), self.source.as_ref()?))
    }
}

/// Writes the group, the policy, the place and the reason.
impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.place().map(|place| format!(" on {place}")).unwrap_or_default();
        write!(f, "{} breaks the policy {}{place}: {}", self.group, self.name, self.reason())
    }
}

/// The policies that come with Ampora.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PolicyLibrary {
    pub items: Vec<LibraryPolicy>,
}

/// A policy that comes with Ampora. It takes effect once it is saved like any other.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LibraryPolicy {
    pub name: Arc<str>,
    /// The rule in a few words.
    pub summary: String,
    /// If set, the expression has `$ALLOWED` in place of a list of texts, which this describes.
    pub allowed: Option<String>,
    pub expression: String,
    pub message: Arc<str>,
    /// The proposed mode.
    pub mode: PolicyMode,
}

impl LibraryPolicy {
    /// Returns the request that saves the policy with this list in place of `$ALLOWED`.
    pub fn with_allowed(&self, allowed: &[String]) -> NewPolicy {
        let expression = self.expression.trim_end().replace("$ALLOWED", &serde_json::json!(allowed).to_string());
        NewPolicy {
            expression: expression.into(),
            message: Arc::clone(&self.message),
            mode: self.mode,
            groups: None,
            team: None,
        }
    }
}
