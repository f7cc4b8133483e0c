//! `ampora agents simulate` against nodes that admit or refuse its agents.

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_test_kit::Signal;

use super::assert_contains;
use crate::AMPORA;

#[test]
fn simulated_agents_enroll_with_a_token_and_fail_without_one() {
    let node = AMPORA.start(&["opamp.auth=token"]);
    let without_token = node.simulate_agents("--count 1");
    node.wait_for_log("it sends no enrollment token");
    let new_token = NewEnrollmentToken { name: "trial".to_owned(), ..NewEnrollmentToken::default() };
    let token = node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&new_token)).token.unwrap();
    let _enrolled = node.simulate_agents(&format!("--count 2 --enrollment-token {token}"));
    node.until_agents("both agents have enrolled", |agents| agents.len() == 2);

    without_token.signal(Signal::INT);
    assert_eq!(without_token.wait_for_exit().code(), Some(1));
    assert_contains(&without_token.log(), &["\"last_refusal_status\": 401", "--enrollment-token"]);
}
