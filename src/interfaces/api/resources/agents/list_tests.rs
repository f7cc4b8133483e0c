//! Tests of the agent index, through filters, sorting, counts, suggestions and the summary.

use std::sync::Arc;

use ampora_fleet::proposal::{LeaveNode, NoteSilence, Proposal, SilenceNote};
use ampora_fleet::records::{AgentUpdate, ConfigStatus, DescriptionFields, Health, ReleaseReason};
use ampora_ids::{Epoch, InstanceUid, NodeId};
use ampora_index::index::AgentIndex;
use http::Method;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::TestApp;
use crate::testing::live::{encoded, number_of};

fn uid(number: u128) -> InstanceUid {
    InstanceUid::from_u128(number)
}

/// Creates six agents and assigns `edge@1` to the first four. Agent 1 has applied it, 2 failed to apply it, 3 is
/// unhealthy, 4 is disconnected, 5 is stale, and 6 has a label named `state`.
async fn app_with_agents() -> TestApp {
    let app = TestApp::new();
    for (number, env) in (1..).zip(["prod", "prod", "prod", "prod", "pro"]) {
        app.add_agent(number, &[("env", env)]);
    }
    app.add_agent(6, &[("state", "texas")]);
    let version = app.upload_version("edge", "a: 1\n").await;
    let group = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once"});
    app.set_group("prod", group).await;
    let hash = version["hash"].as_str().unwrap();
    app.report_config(uid(1), hash, ConfigStatus::Applied, "");
    app.report_health(uid(1), "");
    app.report_config(uid(2), hash, ConfigStatus::Failed, "unknown exporter");
    app.advance_wall_time(1);
    app.report_health(uid(3), "disk full");
    app.release(uid(4), ReleaseReason::Goodbye);
    app.report_silence(uid(5), false);
    app
}

#[tokio::test]
async fn filters_select_by_reserved_keys_and_labels() {
    let app = app_with_agents().await;
    let rollout = app.memory.view().fleet.rollouts(None).next().unwrap().id;
    let cases: [(&str, &[u128]); 17] = [
        ("", &[1, 2, 3, 4, 5, 6]),
        ("state=connected", &[1, 2, 3, 6]),
        ("state!=connected", &[4, 5]),
        ("state in (healthy, stale)", &[1, 5]),
        ("state=unknown, env=prod", &[2]),
        ("reported.state=texas || config_reason=offline", &[4, 6]),
        ("config_reason notin (unmanaged, current)", &[2, 3, 4]),
        ("!group", &[5, 6]),
        ("group=prod, configuration=edge, configuration=edge@1", &[1, 2, 3, 4]),
        ("configuration=edge@2", &[]),
        ("configuration!=edge", &[5, 6]),
        (&format!("rollout={rollout}"), &[1, 2, 3, 4]),
        ("error", &[2, 3]),
        ("error=~*exporter", &[2]),
        ("text=ST-3", &[3]),
        ("text in (0005, nothing)", &[5]),
        ("text!=host-1, text=otel", &[2, 3, 4, 5, 6]),
    ];
    for (filter, expected) in cases {
        assert_eq!(app.filter_agents(filter).await, expected, "{filter}");
    }
    assert_eq!(app.list_agents("selector=state%3Dtexas").await, [6]);
    assert_eq!(app.list_agents(&format!("uids={},{},{}", uid(4), uid(9), uid(2))).await, [2, 4]);
}

#[tokio::test]
async fn a_search_finds_rare_agents_in_the_order_of_their_uids() {
    let app = TestApp::new();
    // Slots are given in the order of arrival.
    for number in (1..=200).rev() {
        app.add_agent(number, &[]);
    }
    let index = app.api.index().await.unwrap();
    let first = |after: Option<u128>, limit| {
        let [plain, selected] = [None, Some(ampora_fleet::selector::Selector::everyone())].map(|selector| {
            let found = index
                .first(selector.as_ref(), after.map(uid), limit, |it| [3, 120, 150, 180].map(uid).contains(&it.uid()));
            Vec::from_iter(found.iter().map(|agent| agent.uid()))
        });
        assert_eq!(plain, selected);
        plain
    };
    assert_eq!(first(None, 3), [3, 120, 150].map(uid));
    assert_eq!(first(Some(120), 1), [uid(150)]);
    assert_eq!(first(Some(3), 4), [120, 150, 180].map(uid));
}

#[tokio::test]
async fn invalid_queries_and_reserved_keys_in_groups_are_refused() {
    let app = app_with_agents().await;
    let renamed =
        ["config_reason=no_capability", "config_reason=ended_part", "config_reason=drifted", "flow=no_telemetry"];
    for filter in
        ["state!=helthy", "config_reason=none", "a=", "text in (a,b,c,d,e,f,g,h,i)"].into_iter().chain(renamed)
    {
        app.get(&format!("/agents?filter={}", encoded(filter))).await.problem(422, "invalid_selector");
    }
    for query in ["?sort=-", "?fields=all", "?uids=1", "/counts?by=a,b,c,d,e,f,g,h,i"] {
        app.get(&format!("/agents{query}")).await.problem(400, "invalid_parameter");
    }
    let put = app.write(Method::PUT, "/groups/sick").json(&json!({"selector": "a || !(state=healthy)"}));
    put.send().await.problem(422, "reserved_key");
    app.set_group("south", json!({"selector": "reported.state=texas"})).await;
    assert_eq!(app.filter_agents("group=south").await, [6]);
}

#[tokio::test]
async fn the_key_config_is_refused_with_the_name_of_the_right_key() {
    let app = app_with_agents().await;
    for (query, status, code) in [
        ("?filter=config%3Dfailed", 422, "invalid_selector"),
        ("?sort=-config", 400, "invalid_parameter"),
        ("/counts?by=state,config", 400, "invalid_parameter"),
    ] {
        let problem = app.get(&format!("/agents{query}")).await.problem(status, code);
        assert!(problem.to_string().contains("`config_reason`"), "{problem}");
    }
    app.add_agent(7, &[("config", "failed")]);
    assert_eq!(app.filter_agents("reported.config=failed").await, [7]);
}

#[tokio::test]
async fn an_agent_leads_to_those_with_the_same_error_and_another_pid() {
    let app = TestApp::new();
    for (number, error) in [(1, "PID=7 exited"), (2, "PID=81 exited"), (3, "disk full")] {
        app.report_health(app.add_agent(number, &[]), error);
    }
    let agent = app.get(&format!("/agents/{}", uid(1))).await.ok(200);
    assert_eq!(app.filter_agents(agent["error_filter"].as_str().unwrap()).await, [1, 2]);
}

#[tokio::test]
async fn agents_with_equal_values_are_sorted_by_name() {
    let app = TestApp::new();
    for (number, env) in [(9, "prod"), (10, "prod"), (11, "pro")] {
        app.add_agent(number, &[("env", env)]);
    }
    for (sort, expected) in [("state", [10, 11, 9]), ("zone", [10, 11, 9]), ("env", [11, 10, 9]), ("-env", [10, 9, 11])]
    {
        assert_eq!(app.list_agents(&format!("sort={sort}")).await, expected, "{sort}");
    }
}

#[tokio::test]
async fn small_pages_have_the_order_of_one_large_page_even_if_names_begin_alike() {
    let (app, mut rng) = (app_with_agents().await, StdRng::seed_from_u64(1));
    // A scan rules agents out only after its first batch.
    for number in 7..150 {
        let mut name = "a".repeat(rng.random_range(1..18));
        name.extend((0..rng.random_range(0..3)).map(|_| ['\0', 'b', 'é'][rng.random_range(0..3)]));
        let description =
            Some(Arc::new(DescriptionFields { name: name.into(), ..DescriptionFields::default() }.pack()));
        app.report(app.add_agent(number, &[]), AgentUpdate { description, ..AgentUpdate::default() });
        app.report_health(uid(number), if rng.random() { "" } else { "disk full" });
    }
    for sort in ["name", "-name", "state", "-state", "config_reason", "-config_reason"] {
        let whole = app.get(&format!("/agents?fields=row&limit=200&sort={sort}")).await.ok(200);
        let expected: Vec<_> = whole["items"].as_array().unwrap().iter().map(number_of).collect();
        assert_eq!((expected.len(), app.list_agents(&format!("sort={sort}")).await), (149, expected), "{sort}");
    }
}

#[tokio::test]
async fn sorted_pages_list_each_agent_once() {
    let app = app_with_agents().await;
    assert_eq!(app.list_agents("sort=-last_change").await[0], 3);
    let description = DescriptionFields {
        name: "z".repeat(250).into(),
        agent_version: "0.99.0".into(),
        ..DescriptionFields::default()
    }
    .pack();
    app.report(uid(6), AgentUpdate { description: Some(Arc::new(description)), ..AgentUpdate::default() });
    for (sort, expected) in [
        ("-uid", [6, 5, 4, 3, 2, 1]),
        ("-name", [6, 5, 4, 3, 2, 1]),
        ("state", [3, 5, 4, 2, 6, 1]),
        ("config_reason", [2, 3, 4, 1, 5, 6]),
        ("env", [5, 1, 2, 3, 4, 6]),
        ("-env", [1, 2, 3, 4, 5, 6]),
        ("agent_version", [6, 1, 2, 3, 4, 5]),
    ] {
        assert_eq!(app.list_agents(&format!("sort={sort}")).await, expected, "{sort}");
    }
    let first = app.get("/agents?sort=-name&limit=1").await.ok(200);
    let token = first["continue"].as_str().unwrap();
    app.get(&format!("/agents?sort=-name&continue={token}")).await.ok(200);
    app.get(&format!("/agents?sort=name&continue={token}")).await.problem(400, "continue_invalid");
}

#[tokio::test]
async fn rows_have_the_requested_labels_and_the_failing_component() {
    let app = TestApp::new();
    let agent = app.add_agent(1, &[("env", "prod"), ("zone", "a")]);
    let exporters = json!({"exporter:debug": {"healthy": true}, "exporter:otlp/tempo": {"healthy": false}});
    let tree = json!({"components": {"pipeline:traces": {"healthy": false, "components": exporters}}});
    let body = Some(app.store_json(tree));
    let health = Health { body, ..Health::new(false, "", "") };
    app.report(agent, AgentUpdate { health: Some(health), ..AgentUpdate::default() });
    let page = app.get("/agents?fields=row&labels=env,region").await.ok(200);
    assert_eq!(page["items"][0]["labels"], json!({"env": "prod"}));
    assert_eq!(page["items"][0]["health"]["component"], "exporter otlp/tempo in traces");
}

#[tokio::test]
async fn a_row_summarizes_only_a_crash_with_a_log() {
    for (error, expected) in [
        ("Agent exited unexpectedly\nCollector log tail:\nno route", json!("no route (Agent exited unexpectedly)")),
        ("refused:\nno route", Value::Null),
    ] {
        let app = TestApp::new();
        let agent = app.add_agent(1, &[]);
        app.report_health(agent, error);
        let page = app.get("/agents?fields=row").await.ok(200);
        assert_eq!(page["items"][0]["health"]["last_error"], error);
        assert_eq!(page["items"][0]["error_summary"], expected);
    }
}

#[tokio::test]
async fn facets_ignore_their_own_condition_and_rare_values_are_summed() {
    let app = app_with_agents().await;
    let path = format!("/agents/counts?by=state,env&filter={}", encoded("env=prod, state in (healthy, stale)"));
    let plain = app.get(&path).await.ok(200);
    assert_eq!(plain["by"], json!({"state": {"healthy": 1}, "env": {"prod": 1}}));
    let facets = app.get(&format!("{path}&facets=true")).await.ok(200);
    let states = json!({"healthy": 1, "unknown": 1, "unhealthy": 1, "left": 1});
    assert_eq!(facets["by"], json!({"state": states, "env": {"prod": 1, "pro": 1}}));
    assert_eq!(facets["total"], 1);
    for number in 10..70 {
        app.add_agent(number, &[("env", &number.to_string())]);
    }
    // `env` now has 62 values. The 12 that are not among the 50 most frequent have one agent each.
    let many = &app.get("/agents/counts?by=env").await.ok(200)["by"]["env"];
    assert_eq!((&many["prod"], &many["others"]), (&json!(4), &json!(12)));
}

#[tokio::test]
async fn versions_are_compared_in_filters_groups_and_suggestions() {
    let app = TestApp::new();
    for (number, version) in (1..).zip(["0.99.0", "v0.149.0", "0.164.0", "0.164.0", "latest"]) {
        let description =
            DescriptionFields { name: "a".into(), agent_version: version.into(), ..DescriptionFields::default() }
                .pack();
        let update = AgentUpdate { description: Some(Arc::new(description)), ..AgentUpdate::default() };
        app.report(app.add_agent(number, &[]), update);
    }
    app.set_group("new", json!({"selector": "agent_version>=0.160"})).await;
    for (filter, expected) in [("agent_version<0.160", [1, 2]), ("group=new", [3, 4])] {
        assert_eq!(app.list_agents(&format!("filter={}", encoded(filter))).await, expected, "{filter}");
    }
    for filter in ["agent_version<latest", "state<1", "text>1"] {
        app.get(&format!("/agents?filter={}", encoded(filter))).await.problem(422, "invalid_selector");
    }
    let bound = |sign, value, count| json!({"key": "agent_version", "operator": sign, "value": value, "count": count});
    for (text, expected) in [
        ("agent_version<", json!([bound("<", "0.164.0", 2), bound("<", "v0.149.0", 1)])),
        ("agent_version >= 0.14", json!([bound(">=", "v0.149.0", 3)])),
        ("rollout<", json!([])),
    ] {
        let path = format!("/agents/suggestions?text={}", encoded(text));
        assert_eq!(app.get(&path).await.ok(200)["items"], expected, "{text}");
    }
}

#[tokio::test]
async fn keys_with_unique_values_are_suggested_only_when_typed() {
    let app = TestApp::new();
    for number in 1..=6 {
        let env = if number < 5 { "prod" } else { "preview" };
        app.add_agent(number, &[("env", env), ("pod", &format!("pr-{number}"))]);
    }
    let value = |key, value, count| json!({"key": key, "value": value, "count": count});
    for (query, expected) in [
        ("text=PR", json!([value("env", "prod", 4), value("env", "preview", 2)])),
        ("text=po", json!([{"key": "pod", "values": 6}])),
        ("text=pod%3D3", json!([value("pod", "pr-3", 1)])),
        ("text=env%3D&filter=name%3Dhost-6", json!([value("env", "preview", 1)])),
    ] {
        assert_eq!(app.get(&format!("/agents/suggestions?{query}")).await.ok(200)["items"], expected, "{query}");
    }
}

#[tokio::test]
async fn summary_groups_similar_errors_with_a_filter_for_their_agents() {
    let app = app_with_agents().await;
    app.record_incidents();
    let stale = app.get("/summary").await.ok(200)["incidents"][2].take();
    assert_eq!((&stale["code"], &stale["agents"]), (&json!("agents_stale"), &json!(1)));
    // These agents take the place of the stale one.
    for number in 7..10 {
        let error = format!("dial \"10.0.0.{number}:4317\":\n{} bad token after {number}s", "é ".repeat(90));
        app.report_health(app.add_agent(number, &[]), &error);
    }
    app.record_incidents();
    let summary = app.get("/summary").await.ok(200);
    let agents =
        json!({"total": 9, "healthy": 1, "unhealthy": 4, "unknown": 2, "stale": 1, "disconnected": 0, "left": 1});
    assert_eq!(summary["agents"], agents);
    assert_eq!(summary["config_reasons"]["unmanaged"], 5);
    let mut found = Vec::new();
    for incident in summary["incidents"].as_array().unwrap() {
        let agents = app.filter_agents(incident["filter"].as_str().unwrap()).await;
        assert_eq!(incident["agents"], agents.len());
        found.push(json!([incident["code"], agents, incident["groups"]]));
    }
    // The newest comes first, and bad health takes longer to open an incident than a failure does.
    let expected =
        json!([["unhealthy", [7, 8, 9], []], ["unhealthy", [3], ["prod"]], ["config_failed", [2], ["prod"]]]);
    assert_eq!(Value::from(found), expected);
}

#[tokio::test]
async fn silence_reports_from_an_earlier_session_are_ignored() {
    let app = app_with_agents().await;
    let old = app.report_silence(uid(5), true);
    assert_eq!(app.filter_agents("state=disconnected").await, [4, 5]);
    app.release(uid(5), ReleaseReason::Lost);
    app.add_agent(5, &[]);
    assert_eq!(app.filter_agents("state!=connected").await, [4]);
    let new = app.report_silence(uid(5), false);
    for (note, stale_count) in
        [(SilenceNote::Silent(old), 1), (SilenceNote::Ended(old.fence), 1), (SilenceNote::Ended(new.fence), 0)]
    {
        app.apply(Proposal::NoteSilence(NoteSilence { notes: vec![(uid(5), note)] }));
        assert_eq!(app.filter_agents("state=stale").await.len(), stale_count, "{note:?}");
    }
}

#[tokio::test]
async fn agents_of_a_stopped_node_are_stale_during_the_grace_period() {
    let app = app_with_agents().await;
    app.release(uid(1), ReleaseReason::Drained);
    assert_eq!(app.filter_agents("state=stale").await, [1, 5]);
    app.advance_fleet_time(10_000);
    app.apply(Proposal::LeaveNode(LeaveNode { node: NodeId(1), epoch: Epoch(1) }));
    for (ms, stale_count) in [(0, 5), (29_000, 5), (1_000, 4), (10_000, 0)] {
        app.advance_fleet_time(ms);
        assert_eq!(app.filter_agents("state=stale").await.len(), stale_count, "{ms}");
    }
}

/// Makes one random change. Some of the requests are refused.
async fn make_random_change(app: &TestApp, rng: &mut StdRng) {
    let fleet = app.memory.view().fleet;
    let (number, choice) = (rng.random_range(1..12), rng.random_range(0..3_usize));
    let (agent, env) = (uid(number), ["a", "b", "token=c"][choice]);
    let (group, agent_path) = (format!("/groups/g{}", number % 3), format!("/agents/{agent}"));
    let is_connected = fleet.agent(agent).is_some_and(|record| record.session.is_some());
    let request = match (rng.random_range(0..10), is_connected) {
        (0 | 1, _) => app.write(Method::PUT, &group).json(&json!({
            "selector": (["env=a", "env!=a", "*"][choice]), "priority": rng.random_range(0..2), "max_affected": 99,
            "configuration": {"name": "edge", "version": rng.random_range(1..3)},
            "plan": (["slow-start", "all-at-once"][rng.random_range(0..2)]),
        })),
        (2, false) => app.write(Method::DELETE, &group),
        (2 | 3, _) => {
            let id = fleet.open_rollouts().next().map_or(0, |open| open.id.0);
            app.write(Method::POST, &format!("/rollouts/{id}/{}", ["pause", "resume", "rollback"][choice]))
        }
        (4, _) => app.write(Method::PUT, &format!("{agent_path}/labels")).json(&json!({"env": env})),
        (5, false) => app.write(Method::DELETE, &agent_path),
        (9, true) if choice == 0 => return app.plan_rollouts(),
        (_, false) => return app.report_health(app.add_agent(number, &[("env", env)]), ""),
        (5, true) => return app.release(agent, [ReleaseReason::Lost, ReleaseReason::Drained][choice % 2]),
        (6, true) => return app.report_health(agent, ["", "lost 1", "password=2"][choice]),
        (7, true) => {
            app.report_silence(agent, choice == 0);
            return app.advance_fleet_time(20_000);
        }
        (_, true) => {
            let hash = fleet.configuration("edge").unwrap().versions[choice % 2].hash.to_string();
            let status = [ConfigStatus::Applied, ConfigStatus::Failed][rng.random_range(0..2)];
            return app.report_config(agent, &hash, status, "no");
        }
    };
    request.send().await;
}

#[tokio::test]
async fn an_updated_index_equals_a_rebuilt_one() {
    let app = app_with_agents().await;
    app.upload_version("edge", "a: 2\n").await;
    let mut rng = StdRng::seed_from_u64(16);
    for step in 0..400 {
        for _ in 0..rng.random_range(1..4) {
            make_random_change(&app, &mut rng).await;
        }
        let updated = app.api.index().await.unwrap();
        let rebuilt =
            AgentIndex::default().advance(&updated.fleet, 0, app.api.state_context(), &app.api.backend.flow().statuses);
        let [a, b] = [&*updated, &rebuilt].map(|index| {
            let counts = (index.count_members("g1"), index.count_owned(NodeId(1)));
            (
                index.first(None, None, usize::MAX, |_| true),
                ampora_api_types::agents::ConfigState::ALL
                    .iter()
                    .map(|it| index.count_config_state(*it))
                    .collect::<Vec<_>>(),
                counts,
            )
        });
        assert_eq!(a, b, "step {step}");
        // A snapshot puts the same agents into other slots.
        let installed = ampora_fleet::state::Fleet::load(updated.fleet.rows()).unwrap();
        let moved = updated.advance(&installed, 0, app.api.state_context(), &app.api.backend.flow().statuses);
        assert_eq!(
            (moved.first(None, None, usize::MAX, |_| true), moved.total()),
            (a.0, updated.total()),
            "step {step}"
        );
        assert_eq!(ampora_index::events::AgentChange::between(&updated, &moved).len(), 0, "step {step}");
    }
    let precomputed = app.get("/agents/counts?by=state,config_reason").await.ok(200);
    assert_eq!(precomputed, app.get("/agents/counts?by=state,config_reason&filter=name").await.ok(200));
}

/// Two fleets that differ only in their secrets give a viewer the same responses, including continuation tokens.
#[tokio::test]
async fn no_response_to_a_viewer_depends_on_a_secret() {
    let mut paths = vec!["/summary".to_owned(), "/agents?fields=row&labels=db.password,url".to_owned()];
    paths.extend(["/incidents", "/timeline"].map(str::to_owned));
    for guess in ["url=~*:aaa*", "url=\"http://u:aaaa1111@h/\"", "url!=\"http://u:aaaa1111@h/\"", "error=~*aaa*"] {
        for prefix in ["/agents?filter", "/agents?selector", "/agents/counts?filter"] {
            paths.push(format!("{prefix}={}", encoded(guess)));
        }
    }
    for key in ["db.password", "reported.db.password", "url", "error"] {
        paths.push(format!("/agents?limit=1&sort={key}"));
        paths.push(format!("/agents/counts?by={key}"));
        paths.push(format!("/agents/suggestions?text={key}%3Daaa"));
    }
    paths.push("/agents/suggestions?text=aaa".to_owned());
    let apps = [["aaaa1111", "bbbb2222"], ["dddd4444", "cccc3333"]].map(|secrets| {
        let app = TestApp::new();
        for (number, secret) in (1..).zip(secrets) {
            let agent = app.add_agent(number, &[("db.password", secret), ("url", &format!("http://u:{secret}@h/"))]);
            app.report_health(agent, &format!("refused: password={secret}"));
        }
        app.record_incidents();
        app
    });
    for path in paths {
        let (a, b) = (apps[0].get(&path).await, apps[1].get(&path).await);
        assert_eq!(a.status, 200, "{path}: {a:?}");
        assert_eq!(a.json(), b.json(), "{path}");
    }
    let guess = "/agents/counts?filter=db.password%3Daaaa1111";
    apps[0].get(guess).await.problem(403, "forbidden");
    assert_eq!(apps[0].write(Method::GET, guess).send().await.ok(200)["total"], 1);
}
