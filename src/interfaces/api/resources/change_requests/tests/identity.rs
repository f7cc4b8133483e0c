//! Tests that labels, teams and protection last as long as an agent's identity.

use ampora_fleet::outcome::{EnrollmentRefusal, OpOutcome};
use ampora_fleet::proposal::SessionOp;
use ampora_fleet::records::{Principal, ReleaseReason};

use super::*;

impl Site {
    /// Creates an enrollment token as `mara`, and returns its id.
    pub(super) async fn enrollment_token(&self, labels: Value) -> String {
        let token = json!({"name": "t", "labels": labels, "ttl_seconds": 86_400});
        id(&self.call("mara", "POST /enrollment-tokens", token).await.ok(201)).to_owned()
    }

    /// Connects under a uid with a token, reports `labels`, and stays connected. Returns the outcome of the enrollment.
    pub(super) fn connect(&self, uid: InstanceUid, token: &str, labels: &[(&str, &str)]) -> OpOutcome {
        let enrolled =
            self.app.batch(SessionOp::Enroll { uid, principal: Principal::from(token), per_token_max: None });
        if enrolled == OpOutcome::Done {
            self.app.add_agent(uid.as_u128(), labels);
        }
        enrolled
    }

    /// Lets retention remove a disconnected agent.
    pub(super) fn expire(&self, uid: InstanceUid) {
        self.app.apply(Retention::ForgetAgents { agents: vec![uid], after_ms: 0, bare_after_ms: 0 }.into());
    }

    fn group_of(&self, uid: InstanceUid) -> Option<String> {
        let fleet = self.app.memory.view().fleet;
        fleet.group_of(fleet.agent(uid)?).map(|group| group.name.to_string())
    }
}

const REAL: [(&str, &str); 2] = [("env", "prod"), ("zone", "a")];

#[tokio::test]
async fn a_stand_in_does_not_take_labels_for_a_protected_agent() {
    // The stand-in leaves the group, or stays in it where the label is harmless.
    for (forgets, reported) in [(true, ("env", "dev")), (false, ("env", "dev")), (false, ("env", "prod"))] {
        let site = Site::new("always").await;
        site.approved("PUT /groups/canary", json!({"selector": "canary=yes, zone=a", "priority": 5})).await;
        let (uid, own, other) =
            (site.agents[0], site.enrollment_token(json!({})).await, site.enrollment_token(json!({})).await);
        site.connect(uid, &own, &REAL);
        site.app.release(uid, ReleaseReason::Goodbye);
        site.make(&format!("POST /agents/{uid}/revoke"), Value::Null).await;
        if forgets {
            site.make(&format!("DELETE /agents/{uid}"), Value::Null).await;
        }
        // The first call ends the revocation, and the second the enrollment.
        for _ in 0..2 {
            site.call("mara", &format!("DELETE /agents/{uid}/credential"), Value::Null).await;
        }
        assert_eq!(site.connect(uid, &other, &[reported]), OpOutcome::Done);
        let labels = format!("PUT /agents/{uid}/labels");
        assert_eq!(causes(&site.request(&labels, json!({"canary": "yes"})).await), ["members"]);
        site.make(&labels, json!({"canary": "no", "rack": "7"})).await;
        site.make(&format!("DELETE /agents/{uid}/credential"), Value::Null).await;
        site.connect(uid, &own, &REAL);
        assert_eq!(site.group_of(uid).as_deref(), Some("prod"));

        // An agent that was never protected is judged by what it reports.
        let outsider = site.app.add_agent(3, &[("env", "dev"), ("zone", "a")]);
        site.make(&format!("PUT /agents/{outsider}/labels"), json!({"canary": "yes"})).await;
    }
}

#[tokio::test]
async fn a_host_that_was_off_for_long_returns_with_its_team_and_labels() {
    let site = Site::new("none").await;
    site.call("admin", "PUT /teams/pay", json!({})).await.ok(201);
    let (uid, token) = (site.agents[0], site.enrollment_token(json!({"fleet": "hosts"})).await);
    site.connect(uid, &token, &[]);
    site.call("admin", &format!("PUT /agents/{uid}/labels"), json!({"ampora.team": "pay", "role": "db"})).await.ok(200);
    site.make("PUT /groups/db", json!({"selector": "role=db", "team": "pay", "approval": "always"})).await;
    let before = site.app.memory.view().fleet.agent(uid).cloned().unwrap();
    site.app.release(uid, ReleaseReason::Goodbye);
    site.expire(uid);
    site.app.get(&format!("/agents/{uid}")).await.problem(404, "agent_not_found");
    site.connect(uid, &token, &[]);
    let after = site.app.memory.view().fleet.agent(uid).cloned().unwrap();
    assert_eq!(after.profile.server_labels, before.profile.server_labels);
    assert_eq!(after.rollout_history.team_since, before.rollout_history.team_since);
    assert_eq!(site.group_of(uid).as_deref(), Some("db"));
}

#[tokio::test]
async fn another_token_does_not_relabel_a_forgotten_agent() {
    let site = Site::new("always").await;
    site.call("admin", "PUT /teams/web", json!({})).await.ok(201);
    let uid = site.agents[0];
    site.app.release(uid, ReleaseReason::Goodbye);
    site.expire(uid);
    for (labels, outcome) in [
        (json!({"env": "dev"}), OpOutcome::NotEnrolled(EnrollmentRefusal::NeedsApproval)),
        (json!({"ampora.team": "web"}), OpOutcome::NotEnrolled(EnrollmentRefusal::Foreign)),
        (json!({"env": "prod", "rack": "7"}), OpOutcome::Done),
    ] {
        assert_eq!(site.connect(uid, &site.enrollment_token(labels).await, &REAL), outcome);
    }
}

#[tokio::test]
async fn an_unprotected_pod_with_only_the_labels_of_its_token_leaves_no_labels_behind() {
    let site = Site::new("always").await;
    let (uid, token) = (InstanceUid::from_u128(3), site.enrollment_token(json!({"env": "dev"})).await);
    site.connect(uid, &token, &[]);
    site.app.release(uid, ReleaseReason::Goodbye);
    site.expire(uid);
    assert_eq!(site.app.memory.view().fleet.forgotten_agents().count(), 0);
}

#[tokio::test]
async fn forgetting_an_agent_does_not_take_its_approved_labels() {
    let site = Site::new("always").await;
    let uid = site.app.add_agent(3, &[]);
    site.approved(&format!("PUT /agents/{uid}/labels"), json!({"env": "prod"})).await;
    site.app.release(uid, ReleaseReason::Goodbye);
    site.make(&format!("DELETE /agents/{uid}"), Value::Null).await;
    site.app.add_agent(3, &[]);
    assert_eq!(site.group_of(uid).as_deref(), Some("prod"));
}
