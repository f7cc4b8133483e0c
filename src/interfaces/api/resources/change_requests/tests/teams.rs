//! Tests who sees and decides the requests of teams.

use ampora_fleet::state::limits::TEAM_REQUESTS_MAX;

use super::*;

/// Returns a site whose first agent belongs to the team `pay`, and to its protected group `pay`.
async fn site() -> Site {
    let site = Site::new("none").await;
    for (team, people) in [("pay", &["pia", "paul"][..]), ("web", &["wim"])] {
        site.call("admin", &format!("PUT /teams/{team}"), json!({})).await.ok(201);
        people.iter().for_each(|name| site.add_person(name, name, Role::Operator, Some(team)));
    }
    site.call("admin", &format!("PUT /agents/{}/labels", site.agents[0]), json!({"ampora.team": "pay"})).await.ok(200);
    site.call("pia", "PUT /groups/pay", json!({"selector": "*", "plan": "all-at-once", "approval": "always"}))
        .await
        .ok(201);
    site
}

#[tokio::test]
async fn a_team_decides_the_requests_that_stay_inside_it() {
    let site = site().await;
    let own = site.call("pia", "PUT /groups/pay", version(1)).await.ok(202);
    site.answer("wim", "approve", &own).await.problem(404, "change_request_not_found");
    site.answer("paul", "approve", &own).await.ok(200);
    let named = json!({"configuration": {"name": "edge", "version": 2}, "team": "pay"});
    let from_outside = site.request("PUT /groups/pay", named).await;
    site.answer("paul", "approve", &from_outside).await.ok(200);
    assert_eq!(site.desired(), "edge@2");

    let groups = json!({"pay": {"selector": "*", "team": "pay"}, "dev": {"selector": "env=dev"}});
    let wider = site.request("POST /apply", json!({"groups": groups})).await;
    site.answer("paul", "approve", &wider).await.problem(404, "change_request_not_found");
    // The group of another team can take none of these agents.
    site.call("wim", "PUT /groups/web", json!({"selector": "*", "priority": 9})).await.ok(201);
    site.request("PUT /groups/all", json!({"selector": "*", "priority": 9, "admitted_teams": ["*"]})).await;
}

#[tokio::test]
async fn only_an_administrator_approves_that_an_agent_changes_its_team() {
    let site = site().await;
    site.add_person("ada", "ada", Role::Admin, None);
    let labels = format!("PUT /agents/{}/labels", site.agents[0]);
    let request = site.call("admin", &labels, json!({"ampora.team": "web"})).await.ok(202);
    site.answer("jonas", "approve", &request).await.problem(403, "forbidden");
    site.answer("ada", "approve", &request).await.ok(200);
}

#[tokio::test]
async fn the_administrator_of_a_team_names_no_other_owner() {
    let site = site().await;
    site.add_person("ada", "ada", Role::Admin, Some("pay"));
    let token = |owner| json!({"name": "second", "role": "operator", "owner": owner});
    site.call("ada", "POST /tokens", token("ciso")).await.problem(403, "forbidden");
    site.call("ada", "POST /tokens", token("ada")).await.ok(201);
}

#[tokio::test]
async fn a_team_is_told_its_share_of_a_wider_request_or_skipped_approval() {
    let site = site().await;
    site.add_person("ada", "ada", Role::Admin, Some("pay"));
    site.answer("paul", "approve", &site.call("pia", "PUT /groups/pay", version(1)).await.ok(202)).await.ok(200);
    site.make("PUT /groups/prod", json!({"approval": "always"})).await;
    for token in ["ada", "admin"] {
        let receiver = json!({"url": "https://chat.example", "kinds": ["change_request.*"]});
        site.call(token, &format!("PUT /notifications/{token}"), receiver).await.ok(201);
    }
    let request = site.request("POST /configurations/edge/rollout?comment=for+prod", json!({})).await;
    assert_eq!(request["team"], Value::Null);
    site.call("admin", "POST /configurations/edge/rollout?skip_approval=outage", json!({})).await.ok(200);

    let fleet = site.app.memory.view().fleet;
    let [share, whole] = ["ada", "admin"].map(|name| Vec::from_iter(fleet.backlog(fleet.notification(name).unwrap())));
    for notices in [&share, &whole] {
        let kinds: Vec<_> = notices.iter().map(|notice| notice.kind.as_str()).collect();
        assert_eq!(kinds, ["change_request.opened", "change_request.skip_approval", "change_request.outdated"]);
    }
    let mut told = format!("{share:?}");
    for action in ["change_request.open", "change.skip_approval"] {
        let records = site.call("ada", &format!("GET /audit?action={action}"), Value::Null).await.ok(200);
        assert!(["mara", "admin"].contains(&records["items"][0]["actor"].as_str().unwrap()), "{records}");
        told += &records["items"][0].to_string();
    }
    assert!(!told.contains("prod") && !told.contains(request["title"].as_str().unwrap()), "{told}");
}

#[tokio::test]
async fn a_team_skips_the_approval_of_its_own_groups_only() {
    let site = site().await;
    site.add_person("ada", "ada", Role::Admin, Some("pay"));
    let base = json!({"selector": "*", "priority": -1, "admitted_teams": ["pay"], "approval": "always"});
    site.make("PUT /groups/base", base).await;
    site.call("ada", "PUT /groups/pay?skip_approval=outage", version(1)).await.ok(200);
    // The agent would enter `base`.
    site.call("ada", "DELETE /groups/pay?skip_approval=outage", Value::Null).await.problem(403, "forbidden");
}

#[tokio::test]
async fn a_team_does_not_approve_that_its_agents_leave_the_group_of_another_owner() {
    let site = site().await;
    let deleted = site.call("admin", "DELETE /groups/pay?skip_approval=test", Value::Null).await;
    assert_eq!(deleted.status, 204);
    site.make(
        "PUT /groups/base",
        json!({"selector": "*", "priority": -1, "admitted_teams": ["pay"], "approval": "always"}),
    )
    .await;
    let request = site.call("pia", "PUT /groups/pay", json!({"selector": "*"})).await.ok(202);
    site.answer("paul", "approve", &request).await.problem(403, "forbidden");
    let seen = site.call("paul", &format!("GET /change-requests/{}", id(&request)), Value::Null).await.ok(200);
    assert!(seen["cannot_approve"].as_str().unwrap().contains("without a team"), "{seen}");
    site.answer("jonas", "approve", &request).await.ok(200);
}

#[tokio::test]
async fn only_a_group_that_can_compete_for_its_agents_outdates_a_request() {
    let site = site().await;
    site.make("PUT /groups/prod", json!({"approval": "always"})).await;
    let request = site.request("PUT /groups/prod", json!({"selector": "env in (prod, live)"})).await;
    site.call("wim", "PUT /groups/web", json!({"selector": "*"})).await.ok(201);
    site.make("PUT /groups/dev", json!({"selector": "env=dev"})).await;
    assert_eq!(site.state(&request).await, "open");
    site.make("PUT /groups/live", json!({"selector": "env=live", "priority": 1})).await;
    assert_eq!(site.state(&request).await, "outdated");
}

#[tokio::test]
async fn one_team_cannot_use_up_the_open_requests() {
    let site = site().await;
    let put =
        async |token, priority| site.call(token, "PUT /groups/pay", json!({"priority": priority, "team": "pay"})).await;
    for priority in 1..=TEAM_REQUESTS_MAX {
        put("pia", priority).await.ok(202);
    }
    put("paul", 100).await.problem(409, "limit_reached");
    put("mara", 100).await.ok(202);
}
