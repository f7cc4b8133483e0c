//! Tests who sees and decides the requests of teams.

use super::*;

/// Returns a site whose first agent belongs to the team `pay`, and to its protected group `pay`.
async fn site() -> Site {
    let site = Site::new("none").await;
    for (team, people) in [("pay", &["pia", "paul"][..]), ("web", &["wim"])] {
        site.call("admin", &format!("PUT /teams/{team}"), json!({})).await.ok(201);
        people.iter().for_each(|name| site.add_person(name, name, Role::Operator, Some(team)));
    }
    site.call("admin", &format!("PUT /agents/{}/labels", site.agents[0]), json!({"ampora.team": "pay"})).await.ok(200);
    site.call("pia", "PUT /groups/pay", json!({"selector": "*", "pace": "all-at-once", "approval": "always"}))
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
    let from_outside = site.request("PUT /groups/pay", version(2)).await;
    site.answer("paul", "approve", &from_outside).await.ok(200);
    assert_eq!(site.desired(), "edge@2");

    let groups = json!({"pay": {"selector": "*"}, "dev": {"selector": "env=dev"}});
    let wider = site.request("POST /apply", json!({"groups": groups})).await;
    site.answer("paul", "approve", &wider).await.problem(404, "change_request_not_found");
    // The group of another team can take none of these agents.
    site.call("wim", "PUT /groups/web", json!({"selector": "*", "priority": 9})).await.ok(201);
    site.request("PUT /groups/all", json!({"selector": "*", "priority": 9, "teams": ["*"]})).await;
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
