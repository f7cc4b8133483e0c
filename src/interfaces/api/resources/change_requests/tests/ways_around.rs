//! Tries to alter the agents of a group without its approval.

use ampora_fleet::outcome::{EnrollmentRefusal, OpOutcome};
use ampora_fleet::proposal::{EnrollmentGrant, IssueCredential, PutEnrollmentRule, SessionOp, Step};
use ampora_fleet::records::{
    AgentIdentity, Attestation, CredentialSource, EnrollmentRule, Gate, Principal, Proof, ReleaseReason, RuleGrant,
};
use ampora_time::DeadlineTime;
use ampora_time::timestamp::rfc3339;

use super::*;

/// The settings under which a way must be closed.
const BOTH: [&str; 2] = ["always", "destinations"];

fn rival(selector: &str, priority: i32) -> Value {
    json!({"selector": selector, "priority": priority, "configuration": {"name": "edge", "version": 3}})
}

#[tokio::test]
async fn every_request_that_assigns_files_is_held() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        let mut apply = declared(&sending_to("b.example"), "");
        apply["groups"]["prod"]["approval"] = json!(approval);
        for (line, body) in [
            ("PUT /groups/prod", version(3)),
            ("PUT /groups/prod?skip_plan=outage", version(3)),
            (
                "POST /rollouts",
                json!({"group": "prod", "configuration": {"name": "edge"}, "stages": [{"percent": 100}]}),
            ),
            ("POST /configurations/edge/rollout", json!({})),
            ("POST /groups/prod/rollback?to_version=3", Value::Null),
            ("POST /apply", apply),
        ] {
            assert_eq!(site.request(line, body).await["state"], "open");
        }
    }
}

#[tokio::test]
async fn no_group_takes_present_or_future_members() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        for (name, body) in [
            ("thief", rival("env=prod", 1)),
            // The name wins the tie.
            ("a-thief", rival("env=prod", 0)),
            // No agent matches yet.
            ("thief", rival("env=prod, name notin (host-1, host-2)", 1)),
            ("thief", rival("zone=b", 1)),
            ("thief", json!({"selector": "*", "priority": 1, "approval": "always"})),
        ] {
            assert_eq!(causes(&site.request(&format!("PUT /groups/{name}"), body).await), ["members"]);
        }
        for (name, body) in
            [("dev", rival("env in (dev, lab)", 9)), ("other", rival("env!=prod", 9)), ("rest", rival("*", 0))]
        {
            site.make(&format!("PUT /groups/{name}"), body).await;
        }
        site.request("PUT /groups/rest", json!({"priority": 1})).await;
        site.request("PUT /groups/dev", json!({"selector": "env in (dev, prod)"})).await;
        site.request("PUT /groups/prod", json!({"priority": -1})).await;
        site.request("PUT /groups/prod", json!({"selector": "env=none"})).await;
    }
}

#[tokio::test]
async fn no_agents_are_let_in_to_get_the_files_of_the_group() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        site.approved("PUT /groups/lab", rival("lab=yes", 1)).await;
        site.app.add_agent(3, &[("env", "prod"), ("lab", "yes")]);
        assert_eq!(causes(&site.request("DELETE /groups/lab", Value::Null).await), ["members"]);
        let outsider = site.app.add_agent(4, &[]);
        site.request(&format!("PUT /agents/{outsider}/labels"), json!({"env": "prod"})).await;
    }
}

#[tokio::test]
async fn the_group_is_neither_deleted_nor_renamed_nor_opened() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        let group =
            json!({"selector": "env=prod", "configuration": {"name": "edge", "version": 2}, "plan": "all-at-once"});
        let files = json!({"edge": {"files": [{"body": sending_to("logs.example.net")}]}});
        for (line, body) in [
            ("DELETE /groups/prod", Value::Null),
            ("PUT /groups/prod", json!({"approval": "none"})),
            ("POST /apply", json!({"groups": {"prod": group}})),
            ("POST /apply", json!({"groups": {"prod-2": group}, "configurations": files, "prune": true})),
        ] {
            let request = site.request(line, body).await;
            assert!(causes(&request).contains(&"weakening"), "{request}");
            assert_eq!(request["consequences"][0]["kind"], "protection");
        }
    }
    let site = Site::new("destinations").await;
    site.make("PUT /groups/prod", json!({"approval": "always"})).await;
    site.request("PUT /groups/prod", json!({"approval": "destinations"})).await;
}

#[tokio::test]
async fn labels_neither_move_a_member_nor_alter_its_files() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        let (uid, labels) = (site.agents[0], format!("PUT /agents/{}/labels", site.agents[0]));
        assert_eq!(causes(&site.request(&labels, json!({"env": "dev"})).await), ["members"]);
        site.make(&labels, json!({"rack": "7"})).await;

        site.app.upload_version("edge", &sending_to("${ampora:label.sink:-a.example}")).await;
        site.approved("PUT /groups/prod", version(4)).await;
        site.settle();
        assert_eq!(causes(&site.request(&labels, json!({"sink": "b.example"})).await), ["labels"]);
        // The label would take effect with the next rollback, which needs no approval.
        site.approved("PUT /groups/prod", version(2)).await;
        site.settle();
        site.approved(&labels, json!({"sink": "b.example"})).await;

        site.request(&format!("DELETE /agents/{uid}/labels"), Value::Null).await;
        site.app.release(uid, ReleaseReason::Goodbye);
        site.make(&format!("DELETE /agents/{uid}"), Value::Null).await;
        site.app.add_agent(1, &[("env", "prod")]);
        assert_eq!(site.app.memory.view().fleet.agent(uid).unwrap().label("sink"), Some(Some("b.example")));
    }
}

#[tokio::test]
async fn an_enrollment_token_does_not_relabel_a_member() {
    let site = Site::new("destinations").await;
    let enroll = async |labels: Value| {
        let token = site
            .call("mara", "POST /enrollment-tokens", json!({"name": "t", "labels": labels, "ttl_seconds": 60}))
            .await
            .ok(201);
        site.app.batch(SessionOp::Enroll {
            uid: site.agents[0],
            principal: Principal::Token(id(&token).into()),
            per_token_max: None,
        })
    };
    assert_eq!(enroll(json!({"env": "dev"})).await, OpOutcome::NotEnrolled(EnrollmentRefusal::NeedsApproval));
    assert_eq!(enroll(json!({"env": "prod"})).await, OpOutcome::Done);
}

#[tokio::test]
async fn a_new_credential_does_not_relabel_a_member() {
    let site = Site::new("destinations").await;
    for (env, expected) in [("dev", Err(EnrollmentRefusal::NeedsApproval)), ("prod", Ok(true))] {
        let token = json!({"name": "t", "labels": {"env": env}, "ttl_seconds": 60});
        let token = site.call("mara", "POST /enrollment-tokens", token).await.ok(201);
        let (agent, grant) = (site.agents[0], Some(EnrollmentGrant::Token(id(&token).into())));
        let issue = IssueCredential { agent, proof: Proof::Secret([1; 32]), certificate: None, grant, presented: None };
        assert_eq!(issue.is_needed(&site.app.memory.view().fleet, DeadlineTime::ZERO), expected);
    }
}

#[tokio::test]
async fn an_edited_rule_neither_relabels_a_member_nor_locks_it_out() {
    let site = Site::new("destinations").await;
    let (agent, attestation) = (site.agents[0], Attestation::Certificate { authorities: vec![], pattern: "*".into() });
    for env in ["prod", "dev"] {
        let (name, labels) = ("r".into(), vec![("env".into(), env.into())]);
        let rule =
            EnrollmentRule { name, attestation: attestation.clone(), labels, created_index: 0, resource_version: 0 };
        site.app.apply(PutEnrollmentRule { rule }.into());
        let rule = site.app.memory.view().fleet.enrollment_rule("r").cloned().unwrap();
        let grant =
            RuleGrant { rule: rule.name.clone(), resource_version: rule.resource_version, labels: rule.labels.clone() };
        let (source, proof) = (CredentialSource::Rule(rule.name.clone()), Proof::ForeignCertificate);
        let principal = Principal::Agent(AgentIdentity { agent, source, proof, grant: Some(grant.into()) }.into());
        assert_eq!(site.app.batch(SessionOp::Enroll { uid: agent, principal, per_token_max: None }), OpOutcome::Done);
        assert_eq!(site.app.memory.view().fleet.token_labels(agent), [("env".into(), "prod".into())]);
    }
}

#[tokio::test]
async fn a_shared_or_temporary_part_is_held() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        let part = |host| {
            format!(
                "exporters: {{otlp: {{endpoint: '{host}:4317'}}}}\nservice: {{pipelines: {{logs: {{exporters: [otlp]}}}}}}\n"
            )
        };
        site.app.upload_version("shared", &part("a.example")).await;
        site.approved("PUT /groups/prod", json!({"parts": [{"name": "shared"}]})).await;
        site.app.upload_version("shared", &part("b.example")).await;
        let request = site.request("POST /configurations/shared/rollout", json!({})).await;
        assert_eq!(request["effect"]["destinations"]["added"], json!(["b.example:4317"]));

        let parts = |minutes: u64| {
            let until = rfc3339(site.app.memory.now().wall_time + minutes * 60_000);
            json!({"parts": [{"name": "shared", "version": 1}, {"name": "shared", "override": true, "until": until}]})
        };
        site.approved("PUT /groups/prod", parts(30)).await;
        let lasting = json!({"parts": [{"name": "shared", "version": 1}, {"name": "shared", "override": true}]});
        site.request("PUT /groups/prod", lasting).await;
        site.request("PUT /groups/prod", parts(60)).await;
        site.make("PUT /groups/prod", parts(10)).await;
        site.make("PUT /groups/prod", json!({"parts": [{"name": "shared", "version": 1}]})).await;
    }
}

#[tokio::test]
async fn a_new_value_of_a_secret_is_held_and_never_shown() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        site.make("PUT /secrets/key", json!({"value": "first value"})).await;
        let text = sending_to("a.example").replace("a.example'", "a.example', headers: {key: '${ampora:secret.key}'}");
        site.app.upload_version("edge", &text).await;
        let request = site.request("PUT /groups/prod", version(4)).await;
        assert!(causes(&request).contains(&"secret"), "{request}");
        // The approver has not seen this value come.
        site.make("PUT /secrets/key", json!({"value": "second value"})).await;
        assert_eq!(site.state(&request).await, "outdated");
        site.approved("PUT /groups/prod", version(4)).await;

        let request = site.request("PUT /secrets/key", json!({"value": "third value"})).await;
        assert_eq!(request["title"], "Agents of prod will get a new value of the secret key");
        assert_eq!(site.request("PUT /secrets/key", json!({"value": "third value"})).await["id"], request["id"]);
        assert_ne!(site.request("PUT /secrets/key", json!({"value": "other value"})).await["id"], request["id"]);
        assert!(!format!("{:?}", site.app.memory.view().fleet).contains("third value"));
        site.answer("jonas", "approve", &request).await.ok(200);
        site.make("PUT /secrets/key", json!({"value": "third value"})).await;
    }
}

#[tokio::test]
async fn further_hosts_of_a_secret_are_held() {
    for approval in BOTH {
        let site = Site::new(approval).await;
        let with = |hosts: &[&str]| json!({"value": "first value", "hosts": hosts});
        site.make("PUT /secrets/key", with(&["a.example"])).await;
        site.make("PUT /secrets/key", with(&["a.example", "b.example"])).await;
        let text = sending_to("a.example").replace("a.example'", "a.example', headers: {key: '${ampora:secret.key}'}");
        site.app.upload_version("edge", &text).await;
        site.approved("PUT /groups/prod", version(4)).await;
        site.settle();
        site.make("PUT /secrets/key", with(&["a.example"])).await;
        let request = site.request("PUT /secrets/key", with(&["a.example", "c.example"])).await;
        assert_eq!(request["title"], "The secret key may go to further hosts");

        // Going back to the revision with the secret needs no approval.
        site.approved("PUT /groups/prod", version(3)).await;
        site.settle();
        site.approved("PUT /secrets/key", with(&[])).await;
        assert_eq!(site.app.get("/secrets/key").await.ok(200)["hosts"], json!([]));
    }
}

#[tokio::test]
async fn pausing_and_going_back_one_revision_are_free_but_retrying_is_not() {
    let site = Site::new("always").await;
    site.make("POST /groups/prod/rollback?to_version=1", Value::Null).await;
    site.settle();
    assert_eq!(site.desired(), "edge@1");
    site.request("POST /groups/prod/rollback?to_version=2", Value::Null).await;
    site.request("POST /groups/prod/retry", Value::Null).await;

    let slowly = json!({"configuration": {"name": "edge", "version": 3}, "plan": "slow-start"});
    for object in ["rollout", "group"] {
        site.approved("PUT /groups/prod", slowly.clone()).await;
        site.app.open_to_all("prod", 2);
        let rollout = site.app.memory.view().fleet.open_rollout("prod").unwrap().id;
        for line in [format!("POST /rollouts/{rollout}/pause"), format!("POST /rollouts/{rollout}/resume")] {
            site.make(&line, Value::Null).await;
        }
        site.make("POST /rollouts/pause", Value::Null).await;
        site.request(&format!("PUT /groups/prod?replaces={rollout}"), json!({"priority": 0})).await;
        let path = if object == "group" { "groups/prod".to_owned() } else { format!("rollouts/{rollout}") };
        site.make(&format!("POST /{path}/rollback"), Value::Null).await;
        assert_eq!(site.desired(), "edge@1");
    }

    site.approved("PUT /groups/prod", slowly).await;
    site.app.open_to_all("prod", 2);
    site.app.answer_offers(&site.agents, ConfigStatus::Failed, "no");
    site.app.take_step("prod", Step::Stop { gate: Gate::Failed, agents: 2 });
    let request = site.request("POST /groups/prod/retry", Value::Null).await;
    assert_eq!(
        request["edits"][0]["details"],
        json!(["edge@3 is no longer blocked", "withdrawn revision allowed again"])
    );
}

#[tokio::test]
async fn the_files_of_a_group_without_members_are_shown() {
    let site = Site::new("none").await;
    let group =
        json!({"selector": "env=new", "approval": "destinations", "configuration": {"name": "edge", "version": 2}});
    site.make("PUT /groups/new", group).await;
    let request = site.request("PUT /groups/new", version(3)).await;
    assert_eq!(request["title"], "Agents will send logs to a new host: logs.example.net:443");
    assert!(request["effect"]["diffs"][0]["text"].as_str().unwrap().contains("logs.example.net"));
}

#[tokio::test]
async fn labels_do_not_add_agents_to_an_open_request() {
    let site = Site::new("always").await;
    site.request("PUT /groups/lab", rival("app=lab", 20)).await;
    site.request(&format!("PUT /agents/{}/labels", site.agents[0]), json!({"app": "lab"})).await;
}
