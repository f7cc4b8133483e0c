//! The credential of an agent: shows, revokes and resets it.

use ampora_api_types::agents::{AgentCredential, CredentialKind, CredentialState, RESET_CREDENTIAL, REVOKE_AGENT};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{ResetCredential, RevokeAgents};
use ampora_fleet::records::{CredentialSource, Proof};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;

use super::parse_uid;
use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{OPERATOR, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(REVOKE_AGENT, OPERATOR, revoke)
            .description(
                "Every node ends the agent's connections, and refuses its uid from then on, even after the agent is \
                 forgotten. The collector keeps running what it has. A token that the agent shares with others still \
                 opens other uids.",
            )
            .returns(200, "The revoked credential")
            .errors(&[Code::AgentNotFound, Code::AgentsOpen, Code::InvalidParameter]),
        Route::write(RESET_CREDENTIAL, OPERATOR, reset)
            .description(
                "The agent's secret or key stops working, and a revocation ends. The host can then enroll under the \
                 same uid. A shared token or a foreign certificate works again at once.",
            )
            .returns(204, "The agent has no credential")
            .errors(&[Code::AgentNotFound, Code::InvalidParameter]),
    ]
}

async fn revoke(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<AgentCredential>, Problem> {
    let uid = parse_uid(&uid)?;
    require_authentication(&api)?;
    write.propose(&api, RevokeAgents { agents: vec![uid] }).await?;
    let revoked = describe(&api.backend.view().fleet, uid, api.backend.now().wall_time);
    Ok(Json(revoked.ok_or(Rejection::UnknownAgent(uid))?))
}

async fn reset(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, ResetCredential { agent: parse_uid(&uid)? }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses a revocation that would keep no agent out.
pub(crate) fn require_authentication(api: &Api) -> Result<(), Problem> {
    let detail = "opamp.auth is open, so every agent can connect: set it to token first";
    if api.settings.agents_enroll { Ok(()) } else { Err(Problem::new(Code::AgentsOpen, detail)) }
}

/// Returns the credential of an agent at the time `now`, or else the token that it shares.
pub(super) fn describe(fleet: &Fleet, uid: InstanceUid, now: WallTime) -> Option<AgentCredential> {
    let Some(credential) = fleet.credential(uid) else {
        return fleet.live_enrollment(uid).map(|enrollment| AgentCredential {
            kind: CredentialKind::Token,
            state: CredentialState::Valid,
            issued_at: rfc3339(enrollment.enrolled_at),
            expires_at: None,
            revoked_at: None,
            enrollment_token: enrollment.token.clone(),
            enrollment_rule: None,
        });
    };
    let state = if credential.revoked_at.is_some() {
        CredentialState::Revoked
    } else if !fleet.has_rule_and_team(credential) {
        CredentialState::Ended
    } else if credential.expires_at.is_some_and(|at| at <= now) {
        CredentialState::Expired
    } else if credential.previous.is_some() {
        CredentialState::Pending
    } else {
        CredentialState::Valid
    };
    Some(AgentCredential {
        kind: match credential.proof {
            Proof::Token(_) | Proof::Absent => CredentialKind::Token,
            Proof::Secret(_) => CredentialKind::Secret,
            Proof::Key(_) => CredentialKind::Certificate,
            Proof::ForeignCertificate => CredentialKind::ForeignCertificate,
        },
        state,
        issued_at: rfc3339(credential.issued_at),
        expires_at: credential.expires_at.map(rfc3339),
        revoked_at: credential.revoked_at.map(rfc3339),
        enrollment_token: credential.source.token().cloned(),
        enrollment_rule: match &credential.source {
            CredentialSource::Rule(name) => fleet.enrollment_rule(name).map(|rule| rule.name.clone()),
            CredentialSource::Token(_) | CredentialSource::Unknown => None,
        },
    })
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::{EnrollmentGrant, IssueCredential};
    use http::Method;
    use serde_json::json;

    use super::*;
    use crate::http::settings::Settings;
    use crate::testing::TestApp;

    #[tokio::test]
    async fn an_agent_shows_its_credential_until_that_is_reset() {
        let app = TestApp::with(Settings { agents_enroll: true, ..Settings::default() });
        let uid = app.add_agent(1, &[]);
        let path = format!("/agents/{uid}");
        let shown = async || {
            let credential = app.get(&path).await.ok(200)["credential"].clone();
            json!([credential["kind"], credential["state"]])
        };
        app.enroll(uid, &[]);
        assert_eq!(shown().await, json!(["token", "valid"]));
        let grant = Some(EnrollmentGrant::Token("edge".into()));
        app.apply(
            IssueCredential { agent: uid, proof: Proof::Secret([1; 32]), certificate: None, grant, presented: None }
                .into(),
        );
        assert_eq!(shown().await, json!(["secret", "pending"]));

        for _ in 0..2 {
            assert_eq!(app.write(Method::POST, &format!("{path}/revoke")).send().await.ok(200)["state"], "revoked");
        }
        assert_eq!(app.write(Method::DELETE, &format!("{path}/credential")).send().await.status, 204);
        assert_eq!(shown().await, json!([null, null]));
    }

    #[tokio::test]
    async fn nothing_is_revoked_while_agents_do_not_authenticate() {
        let app = TestApp::new();
        let path = format!("/agents/{}/revoke", app.add_agent(1, &[]));
        app.write(Method::POST, &path).send().await.problem(409, "agents_open");
    }
}
