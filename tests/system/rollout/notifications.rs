//! Tests the messages about a version that fails on its agents.

use ampora_api_types::groups::PlanPreset;
use ampora_simulate::Profile;

use super::fleet::{BAD_CONFIG, Fleet};
use crate::notifications::receiver::{ALLOW_RECEIVERS, Receiver};

#[test]
fn a_blocked_revision_is_announced_with_its_reason_and_a_link() {
    let settings = [ALLOW_RECEIVERS, "admin.public_url=https://ampora.example"];
    let (fleet, receiver) = (Fleet::start_configured(20, Profile::Refusing, &settings), Receiver::start());
    receiver.subscribe(&fleet.node, "chat", &["rollout.rolling_back", "rollout.rolled_back"]);
    fleet.create_version(BAD_CONFIG);
    fleet.assign(Some(PlanPreset::SlowStart));
    fleet.until("the blocked revision", |group| group.blocked.is_some());
    let (messages, group) = (receiver.until_messages(2), fleet.group());
    assert_eq!(messages[0]["text"], "all revision 2: edge@1 → edge@2. The rollout is being rolled back.");
    assert_eq!(messages[0]["reason"], *group.blocked.unwrap().reason);
    let id = messages[0]["data"]["rollout"].as_str().unwrap();
    assert_eq!(fleet.node.rollout(id).reason.as_deref(), messages[0]["reason"].as_str());
    assert_eq!(messages[0]["link"], format!("https://ampora.example/rollouts/{id}"));
    assert_eq!(messages[1]["type"], "rollout.rolled_back");
}
