//! Lets an operator and a team make random series of calls under a policy, and checks the files that agents then run.
//!
//! The oracle reads only the text of these files: an address breaks the policy if it begins with `http://`.

use std::collections::BTreeSet;

use ampora_collector::composition::{Composition, Layer};
use ampora_fleet::records::AgentUpdate;
use ampora_rollouts::overlays::OverlayPlanner;
use ampora_time::timestamp::rfc3339;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// `GROUP` stands for a group, `AGENT` for an agent, and `UNTIL` for a time in an hour.
const CALLS: [(&str, &str); 33] = [
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "good"}}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "better"}}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "clear"}}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "by-label"}}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "by-variable"}, "variables": {"url": "https://c.example"}}"#),
    ("PUT /groups/GROUP", r#"{"variables": {"url": "http://variable.example"}}"#),
    ("PUT /groups/GROUP", r#"{"configuration": null}"#),
    ("PUT /groups/GROUP", r#"{"parts": []}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "harmless-part"}]}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "clear-part", "selector": "rack=7"}]}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "clear-part", "until": "UNTIL"}]}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "define"}, {"name": "enable", "selector": "rack=7"}]}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "define"}, {"name": "enable", "until": "UNTIL"}]}"#),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "define"}]}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "clear"}, "parts": [{"name": "mask", "override": true}]}"#),
    (
        "PUT /groups/GROUP",
        r#"{"configuration": {"name": "clear"}, "parts": [{"name": "mask", "override": true, "selector": "rack!=7"}]}"#,
    ),
    (
        "PUT /groups/GROUP",
        r#"{"configuration": {"name": "clear"}, "parts": [{"name": "mask", "override": true, "until": "UNTIL"}]}"#,
    ),
    ("PUT /groups/GROUP", r#"{"parts": [{"name": "mask", "override": true, "until": "UNTIL"}]}"#),
    ("PUT /groups/GROUP", r#"{"configuration": {"name": "incomplete"}}"#),
    (
        "PUT /groups/GROUP",
        r#"{"configuration": {"name": "incomplete"}, "parts": [{"name": "mask", "override": true}]}"#,
    ),
    ("PUT /groups/GROUP", r#"{"selector": "*", "priority": 5}"#),
    ("PUT /groups/GROUP", r#"{"selector": "env=none"}"#),
    ("PUT /groups/legacy", r#"{"selector": "env=legacy || rack=7", "priority": 9}"#),
    ("DELETE /groups/GROUP", "null"),
    ("POST /groups/GROUP/rollback", "null"),
    ("POST /groups/GROUP/rollback?to_revision=1", "null"),
    ("POST /groups/GROUP/retry", "null"),
    ("POST /rollouts", r#"{"group": "GROUP", "configuration": {"name": "clear"}}"#),
    ("POST /apply", r#"{"groups": {"GROUP": {"selector": "*", "configuration": {"name": "clear"}}}, "prune": true}"#),
    ("PUT /agents/AGENT/labels", r#"{"rack": "7"}"#),
    ("PUT /agents/AGENT/labels", r#"{"env": "legacy", "url": "http://label.example"}"#),
    ("DELETE /policies/tls", "null"),
    ("PUT /policies/tls", r#"{"expression": "true", "message": "Yes.", "mode": "audit"}"#),
];

#[derive(Clone, Debug)]
enum Move {
    /// A call with a token, on a group and an agent.
    Call((&'static str, &'static str), &'static str, &'static str, usize),
    /// Two hours pass, which ends temporary parts.
    Wait,
    /// The agents confirm what they are offered.
    Confirm,
    /// The rollouts end.
    Complete,
}

fn moves() -> impl Strategy<Value = Move> {
    let callers =
        select(&[("operator", "prod"), ("operator", "prod"), ("operator", "legacy"), ("pay-admin", "pay")][..]);
    prop_oneof![
        10 => (select(&CALLS[..]), callers, 0..3_usize).prop_map(|(call, (token, group), agent)| Move::Call(call, token, group, agent)),
        1 => Just(Move::Wait),
        3 => Just(Move::Confirm),
        2 => Just(Move::Complete),
    ]
}

/// Returns the addresses without TLS to which an agent sends with the files that it should run, and lets it confirm them.
async fn clear_addresses(app: &TestApp, uid: InstanceUid, confirms: bool) -> BTreeSet<&'static str> {
    let fleet = app.memory.view().fleet;
    let agent = fleet.agent(uid).unwrap();
    let Some(reference) = fleet.desired(agent).version else { return BTreeSet::new() };
    let mut layers = Vec::new();
    for layer in Layer::of_agent(fleet.revision_spec(reference.id).unwrap(), agent) {
        let files = ampora_changes::versions::read_files(&app.api, layer.source.template).await.unwrap();
        layers.push((layer, files));
    }
    let files = Composition::new(&layers).unwrap().fill(|_, key| agent.label(key).flatten()).unwrap();
    let text: String = files.iter().map(|it| String::from_utf8_lossy(&it.body)).collect();
    if confirms {
        let hash = agent.hash_of(&reference);
        app.report(uid, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
        app.report_config(uid, &hash.to_string(), ConfigStatus::Applied, "");
    }
    let known = ["http://a.", "http://more", "http://variable", "http://label", "http://defined"];
    known.into_iter().filter(|address| text.contains(address)).collect()
}

async fn play(moves: &[Move]) -> Result<(), TestCaseError> {
    let site = Site::guarded().await;
    site.add_team().await;
    let (app, of_team) = (&site.app, site.app.add_agent(3, &[("env", "pay")]));
    site.call("admin", &format!("PUT /agents/{of_team}/labels"), json!({"ampora.team": "pay"})).await.ok(200);
    site.call("pay-admin", "PUT /groups/pay", json!({"selector": "*", "plan": "all-at-once"})).await.ok(201);
    for (name, text) in [
        ("by-label", &*sending_to("${ampora:label.url:-https://a.example}")),
        ("define", "exporters: {otlphttp/defined: {endpoint: 'http://defined.example'}}\n"),
        ("enable", "service: {pipelines: {logs: {exporters: [otlphttp/defined]}}}\n"),
        ("mask", "{receivers: {nop: {}}, exporters: {otlphttp: {endpoint: 'https://masked.example'}}}\n"),
        ("incomplete", &sending_to("http://a.example").replace("[otlp]", "[otlp, nop]")),
    ] {
        app.upload_version(name, text).await;
    }
    let agents = [site.agents[0], site.agents[1], of_team];
    // This agent was in `legacy` before there was a policy.
    let exempt = agents[1];
    for step in moves {
        match *step {
            Move::Call((line, body), token, group, agent) => {
                let until = rfc3339(app.memory.now().wall_time + 3_600_000);
                let fill = |it: &str| it.replace("GROUP", group).replace("AGENT", &agents[agent].to_string());
                site.call(token, &fill(line), serde_json::from_str(&fill(body).replace("UNTIL", &until)).unwrap())
                    .await;
            }
            Move::Wait => app.advance_wall_time(7_200_000),
            Move::Confirm => {}
            Move::Complete => {
                let fleet = app.memory.view().fleet;
                let open = fleet.groups(None).filter(|group| fleet.open_rollout(&group.name).is_some());
                open.for_each(|group| app.take_step(&group.name, Step::End));
            }
        }
        app.plan_rollouts();
        app.plan_overlays(&mut OverlayPlanner::default());
        for (index, uid) in agents.into_iter().enumerate() {
            let mut found = clear_addresses(app, uid, !matches!(step, Move::Call(..))).await;
            found.retain(|address| *address != "http://a." || uid != exempt);
            prop_assert!(found.is_empty(), "agent {index} sends to {found:?} after {step:?}");
        }
    }
    Ok(())
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, max_shrink_iters: 300, ..ProptestConfig::default() })]

        #[test]
        fn no_series_of_calls_makes_an_agent_newly_break_a_policy(moves in prop::collection::vec(moves(), 10..40)) {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(play(&moves))?;
        }
    }
}
