//! Formats a node's error response (`application/problem+json`), including where the request is invalid and a hint.

use std::fmt;

use serde::Deserialize;

use super::text::escape;

/// An error response. Missing fields have their default values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Problem {
    pub(super) title: String,
    pub(super) status: u16,
    pub(super) detail: String,
    pub(super) code: String,
    pub(super) retryable: bool,
    /// `yes`, `no` or `unknown`.
    pub(super) may_have_taken_effect: String,
    pub(super) request_id: String,
    pub(super) errors: Vec<FieldError>,
    /// Where the client got its API token, such as `AMPORA_TOKEN`. Shown in the hint for an authentication error.
    #[serde(skip)]
    pub(super) token_from: Option<String>,
}

/// An error at one location in the request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct FieldError {
    /// The JSON pointer to the invalid part of the request.
    pub(super) pointer: Option<String>,
    pub(super) line: Option<u64>,
    pub(super) column: Option<u64>,
    pub(super) detail: String,
}

impl Problem {
    /// Returns whether the request may be retried automatically. If its outcome is unknown, the idempotency key
    /// prevents the request from taking effect twice.
    pub(super) fn may_retry(&self) -> bool {
        self.retryable && self.may_have_taken_effect != "yes"
    }

    /// Returns whether the detail makes the title redundant.
    fn is_title_redundant(&self) -> bool {
        self.code.ends_with("_not_found")
            || [
                "agent_connected",
                "configuration_in_use",
                "gate_exceeded",
                "idempotency_key_reused",
                "lacks_capability",
                "last_admin_token",
                "limit_reached",
                "no_change",
                "not_reported",
                "nothing_quarantined",
                "nothing_to_revert",
                "rollout_not_staged",
                "rollout_open",
                "rollout_over",
                "rollout_paused",
                "rollout_settled",
                "rollout_started",
                "stage_empty",
                "variables_missing",
                "version_quarantined",
            ]
            .contains(&self.code.as_str())
    }

    fn hint(&self) -> Option<String> {
        let advice = match self.code.as_str() {
            "unauthenticated" => {
                let from = self.token_from.as_deref().unwrap_or("the command line");
                return Some(format!("the token from {from} is not known to this node, or has expired"));
            }
            "forbidden" => "use a token of a higher role",
            "agent_connected" => "stop the agent first: only a disconnected agent can be forgotten",
            "agent_not_found" => "`ampora agents list` shows all agents",
            "configuration_not_found" => "`ampora configs list` shows all configurations",
            "version_not_found" => "`ampora configs versions NAME` shows all versions",
            "variables_missing" => "set them with `ampora groups put GROUP --var NAME=VALUE`",
            "components_missing" => "use --allow-missing to assign it anyway",
            "configuration_in_use" => "assign something else first: `ampora groups put GROUP --config NAME`",
            "rollout_open" => "wait for it, roll it back, or end it with --replaces ID",
            "version_quarantined" => "`ampora groups revert GROUP`, then `ampora groups lift GROUP` release it",
            "region_not_found" | "region_unreachable" => "`ampora regions list` shows all regions",
            "region_read_only" => "the other cluster must invite this one with `--grant rollouts`",
            "rollout_not_found" => "`ampora rollouts list` shows all rollouts",
            "group_not_found" => "`ampora groups list` shows all groups",
            "dispatch_not_found" => "`ampora dispatch list` shows the dispatches of the last days",
            "token_not_found" => "`ampora tokens list` and `ampora enrollment list` show all tokens",
            "last_admin_token" => "`ampora tokens create NAME --role admin` creates another one",
            "empty_configuration" => "use --allow-empty to run collectors without pipelines",
            "invalid_selector" => "a selector looks like 'env in (prod,staging), !legacy', or '*' for every agent",
            "too_many_affected" => "--dry-run shows which agents would change; --max-affected allows more",
            "lacks_capability" => "`ampora agents show AGENT` lists the capabilities of the agent",
            "not_leader" | "unavailable" | "overloaded" | "node_stopping" => {
                "try again later; `ampora status` shows what is wrong"
            }
            "internal" => "search the node's log for the request id",
            _ if self.may_have_taken_effect == "unknown" || self.may_have_taken_effect == "yes" => {
                "it may have taken effect: check before you retry"
            }
            _ if self.retryable => "try again later",
            _ => return None,
        };
        Some(advice.to_owned())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = if self.title.is_empty() { "the node rejected the request" } else { &self.title };
        if self.detail.is_empty() {
            f.write_str(&escape(title))?;
        } else if self.is_title_redundant() {
            f.write_str(&escape(&self.detail))?;
        } else {
            write!(f, "{}: {}", escape(title), escape(&self.detail))?;
        }
        for error in &self.errors {
            let location = error.to_string();
            if location.is_empty() && error.detail == self.detail {
                continue;
            }
            write!(f, "\n  at {location}")?;
            if error.detail != self.detail && !error.detail.is_empty() {
                write!(f, ": {}", escape(&error.detail))?;
            }
        }
        write!(f, "\ncode: {} (HTTP {}", escape(&self.code), self.status)?;
        if !self.request_id.is_empty() {
            write!(f, ", request {}", escape(&self.request_id))?;
        }
        f.write_str(")")?;
        match self.hint() {
            Some(hint) => write!(f, "\nhint: {hint}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.pointer.as_deref().map(|pointer| escape(pointer).into_owned()),
            self.line.map(|line| format!("line {line}")),
            self.column.map(|column| format!("column {column}")),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        f.write_str(&parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problem(body: serde_json::Value) -> Problem {
        serde_json::from_value(body).unwrap()
    }

    #[test]
    fn locations_code_and_hint_follow_the_message() {
        let text = problem(json!({
            "title": "the selector is not valid", "status": 422, "detail": "a value is missing",
            "code": "invalid_selector", "request_id": "r1",
            "errors": [
                {"pointer": "/query/selector", "line": 1, "column": 5, "detail": "a value is missing"},
                {"pointer": null, "line": 2, "column": null, "detail": "other"},
            ],
        }))
        .to_string();
        assert_eq!(
            text,
            "the selector is not valid: a value is missing\n\
             \u{20} at /query/selector, line 1, column 5\n\
             \u{20} at line 2: other\n\
             code: invalid_selector (HTTP 422, request r1)\n\
             hint: a selector looks like 'env in (prod,staging), !legacy', or '*' for every agent"
        );
    }

    #[test]
    fn redundant_title_is_omitted() {
        let text = problem(json!({
            "title": "there is no version to revert to", "detail": "group g has nothing to go back to",
            "code": "nothing_to_revert", "status": 409,
        }))
        .to_string();
        assert_eq!(text, "group g has nothing to go back to\ncode: nothing_to_revert (HTTP 409)");
    }

    #[test]
    fn unknown_code_gets_a_generic_hint() {
        let problem_with = |retryable, effect| {
            problem(json!({
                "title": "t", "code": "later", "status": 500,
                "retryable": retryable, "may_have_taken_effect": effect,
            }))
        };
        assert!(problem_with(true, "no").to_string().ends_with("hint: try again later"));
        assert!(problem_with(false, "unknown").to_string().ends_with("check before you retry"));
        assert_eq!(problem_with(false, "no").to_string(), "t\ncode: later (HTTP 500)");
        assert!(problem_with(true, "no").may_retry() && problem_with(true, "unknown").may_retry());
        assert!(!problem_with(true, "yes").may_retry() && !problem_with(false, "no").may_retry());
    }

    #[test]
    fn rejected_token_is_identified_by_its_source() {
        let mut problem = problem(json!({"title": "a valid token is needed", "code": "unauthenticated"}));
        problem.token_from = Some("AMPORA_TOKEN".to_owned());
        assert!(problem.to_string().contains("the token from AMPORA_TOKEN is not known"));
    }

    #[test]
    fn control_characters_are_escaped() {
        let text = problem(json!({"title": "t", "detail": "\u{1b}[2J", "code": "c"})).to_string();
        assert!(!text.contains('\u{1b}'), "{text:?}");
    }
}
