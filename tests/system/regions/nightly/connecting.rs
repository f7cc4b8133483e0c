//! Tests connecting clusters with `regions invite` and `regions add`, including invalid tokens, name clashes, and
//! disconnecting.

use ampora_api_types::client::CallError;
use ampora_api_types::problem::Code;
use ampora_api_types::regions::{INVITE_REGION, InvitationState, LIST_INVITATIONS, NewInvitation, Region};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_test_kit::Cluster;
use ampora_test_kit::requests::{invitation, list_agents};

use crate::AMPORA;
use crate::regions::{add_region, assert_prints, assert_refused, invite, try_read};

fn add(cluster: &Cluster, name: &str, token: &str) -> Result<Region, CallError> {
    cluster[1].outcome(&add_region(name, token))
}

#[test]
fn an_invitation_is_single_use_and_either_cluster_can_disconnect() {
    let (eu, us, ap) = (
        AMPORA.cluster_of_one(&["cluster.name=eu"]),
        AMPORA.cluster_of_one(&[]),
        AMPORA.cluster_of_one(&["cluster.name=ap"]),
    );
    let expiring = invite(&eu, &NewInvitation { ttl_seconds: Some(1), ..invitation("ap") });
    let replaced = invite(&eu, &invitation("us"));
    let token = eu[1].run(&["cluster", "regions", "invite", "us", "-o", "name"]);
    check_mistakes_are_refused([&eu, &us, &ap], &token, &replaced);

    // None of these attempts has spent the token.
    std::fs::write(us.home_of(1).join("eu.token"), &token).unwrap();
    assert_prints(&us, "cluster regions add eu --token-file eu.token", "region eu added");
    assert_prints(&us, "cluster regions list", "eu    reachable");
    assert_eq!(us[1].read(&SHOW_SUMMARY.call()).cluster.name.as_deref(), Some("us"));
    assert_refused(add(&ap, "eu", &token), Code::InvitationRefused, "already been used");
    assert_refused(add(&us, "again", &token), Code::RegionNameClash, "eu is already connected");
    assert_refused(
        eu[1].try_call(&INVITE_REGION.call().body(&invitation("us"))),
        Code::RegionNameClash,
        "us is already connected",
    );
    assert_refused(try_read(&eu, &list_agents().in_region("us")), Code::RegionNotFound, "us");
    eu[1].call_until(&LIST_INVITATIONS.call(), "the expiry", |list| {
        list.items.iter().map(|item| &item.state).eq(&[InvitationState::Expired, InvitationState::Accepted])
    });
    assert_refused(add(&ap, "eu", &expiring), Code::InvitationRefused, "expired");

    assert_eq!(eu[1].run(&["cluster", "regions", "remove", "us"]), "invitation us removed\n");
    assert_eq!(Vec::from_iter(eu[1].read(&LIST_INVITATIONS.call()).items.iter().map(|item| &*item.name)), ["ap"]);
    assert_eq!(&*us[1].read(&list_agents().in_region("eu")).incomplete.unwrap()[0].region, "eu");
    assert_eq!(us[1].run(&["cluster", "regions", "remove", "eu"]), "region eu removed\n");
    assert_refused(try_read(&us, &list_agents().in_region("eu")), Code::RegionNotFound, "eu");
}

fn check_mistakes_are_refused([eu, us, ap]: [&Cluster; 3], token: &str, replaced: &str) {
    let join_token = eu[1].join_token(1);
    assert_refused(add(us, "eu", &join_token), Code::ValidationFailed, "begins with `ampr_`");
    assert_refused(add(us, "eu", &token[..60]), Code::ValidationFailed, "damaged");
    assert_refused(add(us, "eu", replaced), Code::InvitationRefused, "removed or replaced");
    assert_refused(add(eu, "self", token), Code::InvitationRefused, "from this cluster");
    assert_refused(add(us, "europe", token), Code::RegionNameClash, "is from eu");
    assert_refused(add(ap, "eu", token), Code::RegionNameClash, "for us, not for ap");
    assert_refused(add(ap, "ap", token), Code::RegionNameClash, "both be named ap");
    assert_refused(add(us, "all", token), Code::ValidationFailed, "reserved");
    let disguised = add_region("eu", &join_token.replace("ampj_", "ampr_"));
    assert_refused(us[1].try_call(&disguised), Code::RegionUnreachable, "eu: ");
}
