//! Formats a node's error response (`application/problem+json`), including where the request is invalid and a hint.

use std::fmt;

use ampora_api_types::problem::{Code, ProblemBody, ProblemDetail};

use super::connect::TokenSource;
use super::text::escape;

/// A node's refusal of a request.
#[derive(Debug)]
pub struct Refusal {
    pub(super) problem: Box<ProblemBody>,
    /// Where the client got its API token, such as `AMPORA_TOKEN`. Shown in the hint for an authentication error.
    pub(super) token_from: Option<TokenSource>,
}

impl Refusal {
    /// Returns the text without the request id, which differs each time that a request is repeated.
    pub(super) fn text_without_request_id(&self) -> String {
        let problem = Box::new(ProblemBody { request_id: String::new(), ..ProblemBody::clone(&self.problem) });
        Self { problem, token_from: None }.to_string()
    }

    /// Returns whether the detail makes the title redundant.
    fn is_title_redundant(&self) -> bool {
        self.problem.code.ends_with("_not_found")
            || !self.problem.title.is_empty() && self.problem.detail.starts_with(&self.problem.title)
            || [
                Code::AgentConnected,
                Code::CommentRequired,
                Code::ConfigurationInUse,
                Code::GateExceeded,
                Code::IdempotencyKeyReused,
                Code::LacksCapability,
                Code::LastAdminToken,
                Code::LimitReached,
                Code::NameTaken,
                Code::NoChange,
                Code::NotReported,
                Code::NothingBlocked,
                Code::NothingToRollBack,
                Code::OwnChange,
                Code::PolicyDenied,
                Code::RevisionBlocked,
                Code::RolloutOpen,
                Code::RolloutOver,
                Code::RolloutPaused,
                Code::RolloutSettled,
                Code::SecretHost,
                Code::SecretInUse,
                Code::SecretMissing,
                Code::SecretRevoked,
                Code::SecretsKeyFile,
                Code::SecretsKeyMissing,
                Code::SourceConflict,
                Code::StageEmpty,
                Code::VariablesMissing,
            ]
            .iter()
            .any(|code| self.problem.is(*code))
    }

    fn hint(&self) -> Option<String> {
        let advice = match self.problem.known_code() {
            Some(Code::Unauthenticated) => {
                let from = self.token_from.as_ref()?;
                let advice = if from.is_context { "; `ampora login` signs in again" } else { "" };
                return Some(format!("the token from {} is not known to this node, or has expired{advice}", from.name));
            }
            Some(Code::Forbidden) => "use a token of a higher role, or one without a team",
            Some(Code::PersonRequired) => {
                "`ampora login URL` signs you in, and an administrator can create a token with --owner PERSON"
            }
            Some(Code::AgentConnected) => "stop the agent first: only a disconnected agent can be forgotten",
            Some(Code::AgentNotFound) => "`ampora agents list` shows all agents",
            Some(Code::ConfigurationNotFound) => "`ampora configs list` shows all configurations",
            Some(Code::VersionNotFound) => "`ampora configs versions NAME` shows all versions",
            Some(Code::PartsConflict) => "a part overrides with `ampora groups put GROUP --part NAME+override`",
            Some(Code::VariablesMissing) => "set them with `ampora groups put GROUP --var NAME=VALUE`",
            Some(Code::NotificationNotFound) => "`ampora admin notifications list` shows all notifications",
            Some(Code::CommentRequired) => "add --comment TEXT",
            Some(Code::PolicyDenied) => "`ampora admin policies show NAME` shows a policy",
            Some(Code::PolicyNotFound) => "`ampora admin policies list` shows all policies",
            Some(Code::SourceConflict | Code::SourceNotFound) => "`ampora admin sources list` shows all sources",
            Some(Code::SecretMissing) => "`ampora secrets put NAME` stores a secret",
            Some(Code::SecretNotFound) => "`ampora secrets list` shows all secrets",
            Some(Code::SecretHost) => "`ampora secrets show NAME` shows the hosts of a secret",
            Some(Code::SecretRevoked) => "use `ampora rollouts rollback GROUP --to-version VERSION`",
            Some(Code::SecretsKeyMissing) => "write the key to the node's key file; it reads the file every second",
            Some(Code::ComponentsMissing) => "use --allow-missing to assign it anyway",
            Some(Code::ConfigurationInUse) => "assign something else first: `ampora groups put GROUP --config NAME`",
            Some(Code::RolloutOpen) => {
                "wait for it, roll it back, or end it with --replaces ID, which undoes none of its changes"
            }
            Some(Code::NothingToRollBack) => "`ampora rollouts history GROUP` lists the revisions for --to-revision N",
            Some(Code::RevisionBlocked) => {
                "`ampora rollouts retry GROUP` unblocks the revision, and offers it again if it is still assigned"
            }
            Some(Code::RegionNotFound | Code::RegionUnreachable) => "`ampora cluster regions list` shows all regions",
            Some(Code::RegionReadOnly) => "the other cluster must invite this one with `--grant rollouts`",
            Some(Code::ChangeRequestNotFound) => "`ampora rollouts list --requests --all` shows all change requests",
            Some(Code::ApprovalRequired) => "`ampora agents label AGENT KEY-` requests the removal of a label",
            Some(Code::RolloutNotFound) => "`ampora rollouts list` shows all rollouts",
            Some(Code::GroupNotFound) => "`ampora groups list` shows all groups",
            Some(Code::DispatchNotFound) => "`ampora timeline --kind agent` shows restarts, pushes and messages",
            Some(Code::TokenNotFound) => {
                "`ampora admin tokens list` and `ampora admin enrollment list` show all tokens"
            }
            Some(Code::LastAdminToken) => "`ampora admin tokens create NAME --role admin` creates another one",
            Some(Code::EmptyConfiguration) => "use --allow-empty to run collectors without pipelines",
            Some(Code::InvalidSelector) => {
                "a selector looks like 'env in (prod,staging), !legacy', or '*' for every agent"
            }
            Some(Code::TooManyAffected) => {
                "--dry-run without --max-affected shows the effect; a higher limit allows it"
            }
            Some(Code::LacksCapability) => "`ampora agents show AGENT` lists the capabilities of the agent",
            Some(Code::NotLeader | Code::Unavailable | Code::Overloaded | Code::NodeStopping) => {
                "try again later; `ampora status` shows what is wrong"
            }
            Some(Code::Internal) => "search the node's log for the request id",
            _ if self.problem.may_have_taken_effect == "unknown" || self.problem.may_have_taken_effect == "yes" => {
                "it may have taken effect: check before you retry"
            }
            _ if self.problem.retryable => "try again later",
            _ => return None,
        };
        Some(advice.to_owned())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = if self.problem.title.is_empty() { "the node rejected the request" } else { &self.problem.title };
        if self.problem.detail.is_empty() {
            f.write_str(&escape(title))?;
        } else if self.is_title_redundant() {
            f.write_str(&escape(&self.problem.detail))?;
        } else {
            write!(f, "{}: {}", escape(title), escape(&self.problem.detail))?;
        }
        self.problem
            .policies
            .iter()
            .skip(1)
            .try_for_each(|violation| write!(f, "\n{}", escape(&violation.to_string())))?;
        if self.problem.policies.is_empty() {
            for error in &self.problem.errors {
                let location = location(error);
                if location.is_empty() && error.detail == self.problem.detail {
                    continue;
                }
                write!(f, "\n  at {location}")?;
                if error.detail != self.problem.detail && !error.detail.is_empty() {
                    write!(f, ": {}", escape(&error.detail))?;
                }
            }
        }
        write!(f, "\ncode: {} (HTTP {}", escape(&self.problem.code), self.problem.status)?;
        if !self.problem.request_id.is_empty() {
            write!(f, ", request {}", escape(&self.problem.request_id))?;
        }
        f.write_str(")")?;
        match self.hint() {
            Some(hint) => write!(f, "\nhint: {hint}"),
            None => Ok(()),
        }
    }
}

fn location(error: &ProblemDetail) -> String {
    let parts = [
        error.pointer.as_deref().map(|pointer| escape(pointer).into_owned()),
        error.line.map(|line| format!("line {line}")),
        error.column.map(|column| format!("column {column}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problem(body: serde_json::Value) -> Refusal {
        Refusal { problem: serde_json::from_value(body).unwrap(), token_from: None }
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
            "title": "nothing is blocked", "detail": "group g has no blocked revision",
            "code": "nothing_blocked", "status": 409,
        }))
        .to_string();
        assert_eq!(text, "group g has no blocked revision\ncode: nothing_blocked (HTTP 409)");
        for code in ["name_taken", "own_change"] {
            let text = problem(json!({"title": "title", "detail": "detail", "code": code})).to_string();
            assert!(text.starts_with("detail\n"), "{text}");
        }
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
    }

    #[test]
    fn rejected_token_is_identified_by_its_source() {
        let mut problem = problem(json!({"title": "a valid token is needed", "code": "unauthenticated"}));
        problem.token_from = Some(TokenSource::named("AMPORA_TOKEN"));
        assert!(problem.to_string().contains("the token from AMPORA_TOKEN is not known"));
        problem.token_from = Some(TokenSource { name: "the context prod".to_owned(), is_context: true });
        assert!(problem.to_string().ends_with("`ampora login` signs in again"));
    }

    #[test]
    fn repeated_refusals_differ_only_in_their_request_ids() {
        let text = |id: &str| problem(json!({"title": "t", "code": "c", "request_id": id})).text_without_request_id();
        assert_eq!(text("1"), text("2"));
    }

    #[test]
    fn control_characters_are_escaped() {
        let text = problem(json!({"title": "t", "detail": "\u{1b}[2J", "code": "c"})).to_string();
        assert!(!text.contains('\u{1b}'), "{text:?}");
    }
}
