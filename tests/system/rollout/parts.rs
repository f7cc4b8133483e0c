//! Tests the files that a node renders from parts and labels.

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::groups::{Part, PutGroup};
use ampora_test_kit::{Agent, Node, requests, runs_desired};

use crate::AMPORA;

fn connect(node: &Node, labels: &[(&str, &str)]) -> Agent {
    let mut agent = Agent::new("edge");
    agent.labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    agent.connect(node.opamp_addr);
    agent.hello();
    agent
}

/// Waits until the agent's latest offer has this text, and applies it.
fn apply(node: &Node, agent: &mut Agent, text: &str) {
    agent.wait_until(text, |agent| {
        let mut files =
            agent.offers.last().and_then(|it| it.config.as_ref()).into_iter().flat_map(|it| it.config_map.values());
        files.any(|file| file.body == text)
    });
    agent.apply();
    node.until_agent(agent.uid, "the agent runs its files", runs_desired);
}

#[test]
fn each_agent_gets_its_own_parts_and_values_or_keeps_what_it_runs() {
    let node = AMPORA.start(&["rollout.confirm_timeout_seconds=600"]);
    node.assign("edge", "a: ${ampora:unset:-1}\n");
    let [mut plain, mut zoned] = [&[][..], &[("zone", "x: ${env:Y}")]].map(|labels| connect(&node, labels));
    for agent in [&mut plain, &mut zoned] {
        apply(&node, agent, "a: 1\n");
    }
    node.create_version("zone", "b: ${ampora:label.zone}\n");
    node.create_version("rack", "b: rack\n");
    let part = |name: &str| Part { name: name.to_owned(), selector: Some(name.to_owned()), ..Part::default() };
    node.call(&requests::put_group(
        "edge",
        &PutGroup { parts: Some(vec![part("zone"), part("rack")]), ..PutGroup::default() },
    ));
    apply(&node, &mut zoned, "a: 1\nb: \"x: $${env:Y}\"\n");

    // No member had both parts when they were checked.
    zoned.labels.push(("rack".to_owned(), "7".to_owned()));
    zoned.report_label("edge");
    let held =
        node.until_agent(zoned.uid, "the conflict", |it| it.config.reason == ConfigCondition::CannotRender.into());
    assert_eq!(&*held.config.error, "b has one value on line 1 in zone@1 and another on line 1 in rack@1");
    zoned.labels = vec![("zone".to_owned(), "8".to_owned())];
    zoned.report_label("edge");
    apply(&node, &mut zoned, "a: 1\nb: 8\n");
    zoned.wait_for_offers(3);
    plain.wait_for_offers(1);
}
