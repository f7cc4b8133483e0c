//! Tests of the turns in which a gateway's tokens are matched with its agents.

use super::*;

/// Sends a message, which has a description if it is the agent's first, and returns its token or `"refused"`.
fn send(admissions: &mut Admissions, uid: u128, sequence: u64, bound_token: Option<&str>) -> String {
    let message = ForwardedMessage {
        uid: InstanceUid::from_u128(uid),
        sequence,
        has_description: sequence == 0,
        bound_token: bound_token.map(Arc::from),
    };
    admissions.token_for(message, 0).as_deref().unwrap_or("refused").to_owned()
}

/// Sends requests, each with the first letter of its ID as its token. Returns the IDs that are admitted at once.
fn request<'a>(admissions: &mut Admissions, ids: &[&'a str]) -> Vec<&'a str> {
    ids.iter().copied().filter(|id| admissions.request(id, id[..1].into()) == Some(Decision::Admit)).collect()
}

fn decided(admissions: &mut Admissions, expected: Decision) -> Vec<String> {
    let decided = std::iter::from_fn(|| admissions.take_decided());
    decided.inspect(|(id, decision)| assert_eq!(*decision, expected, "{id}")).map(|(id, _)| id).collect()
}

#[test]
fn tokens_take_turns_in_the_order_of_their_oldest_requests() {
    let admissions = &mut Admissions::new();
    assert_eq!(request(admissions, &["a1", "a2", "b1", "a3", "b2"]), ["a1", "a2"]);
    assert_eq!(send(admissions, 1, 0, None), "a");
    assert_eq!(send(admissions, 1, 1, None), "a");
    assert!(!admissions.has_decided(), "the second agent of `a` is still expected");
    assert_eq!(send(admissions, 2, 0, None), "a");
    assert_eq!(decided(admissions, Decision::Admit), ["b1", "b2"]);
    assert_eq!(send(admissions, 2, 1, None), "a", "the agent's enrollment may still be pending");
    assert_eq!([3, 4].map(|uid| send(admissions, uid, 0, None)), ["b", "b"]);
    assert_eq!(decided(admissions, Decision::Admit), ["a3"]);
    assert_eq!(send(admissions, 1, 0, Some("a")), "a", "a restart");
    assert_eq!(request(admissions, &["c1"]), ["c1"]);
}

#[test]
fn an_enrolled_agent_is_served_only_after_its_own_token_was_admitted() {
    let admissions = &mut Admissions::new();
    request(admissions, &["a1", "b1"]);
    assert_eq!(send(admissions, 1, 7, Some("b")), "refused");
    assert_eq!(send(admissions, 2, 0, None), "a");
    assert_eq!(send(admissions, 1, 8, Some("b")), "b");
}

#[test]
fn an_agent_that_missed_its_turn_does_not_take_a_later_one() {
    let admissions = &mut Admissions::new();
    request(admissions, &["a1", "b1"]);
    (0..TURN_TICKS).for_each(|_| admissions.tick());
    assert_eq!(decided(admissions, Decision::Admit), ["b1"]);
    assert_eq!(send(admissions, 2, 0, None), "b");
    assert_eq!(send(admissions, 1, 0, None), "refused");
    request(admissions, &["c1"]);
    assert_eq!(send(admissions, 1, 1, None), "refused");
    assert_eq!(send(admissions, 3, 0, None), "c");
}

#[test]
fn a_replacement_uid_keeps_the_token_and_takes_no_turn() {
    let admissions = &mut Admissions::new();
    request(admissions, &["a1", "b1"]);
    assert_eq!(send(admissions, 1, 0, None), "a");
    admissions.served_as(InstanceUid::from_u128(2));
    assert_eq!(send(admissions, 2, 1, None), "a");
    assert_eq!(request(admissions, &["c1"]), [""; 0]);
}

#[test]
fn waiting_requests_and_remembered_agents_are_limited() {
    let admissions = &mut Admissions::new();
    request(admissions, &["a1", "b1", "c1", "d1"]);
    (0..2 * TURN_TICKS).for_each(|_| admissions.tick());
    assert_eq!(decided(admissions, Decision::Admit), ["b1", "c1"]);
    (2 * TURN_TICKS..WAIT_TICKS).for_each(|_| admissions.tick());
    assert_eq!(decided(admissions, Decision::RetryLater), ["d1"]);
    assert!((0..UNANSWERED_MAX).all(|_| admissions.request("e1", "e".into()).is_none()));
    assert_eq!(admissions.request("e1", "e".into()), Some(Decision::RetryLater));
    for uid in 0..2 * UNATTACHED_MAX {
        send(admissions, uid as u128, 0, None);
    }
    assert_eq!(admissions.agents.len(), UNATTACHED_MAX);
}
