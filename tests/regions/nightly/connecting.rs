//! Tests connecting clusters with `regions invite` and `regions add`, including invalid tokens, name clashes, and
//! disconnecting.

use crate::regions::*;

#[test]
fn an_invitation_is_single_use_and_either_cluster_can_disconnect() {
    let (eu, us, ap) = (
        AMPORA.cluster_of_one(&["cluster.name=eu"]),
        AMPORA.cluster_of_one(&[]),
        AMPORA.cluster_of_one(&["cluster.name=ap"]),
    );
    let expiring = invite(&eu, &json!({"name": "ap", "ttl_seconds": 1}));
    let replaced = invite(&eu, &json!({"name": "us"}));
    let token = eu[1].run(&["regions", "invite", "us", "-o", "name"]);
    check_mistakes_are_refused([&eu, &us, &ap], &token, &replaced);

    // None of these attempts has spent the token.
    std::fs::write(us.home_of(1).join("eu.token"), &token).unwrap();
    assert_prints(&us, "regions add eu --token-file eu.token", "region eu added");
    assert_prints(&us, "regions list", "eu    reachable");
    assert_eq!(us[1].get("/summary")["cluster"]["name"], "us");
    assert_refused(add(&ap, "eu", &token), "invitation_refused", "already been used");
    assert_refused(add(&us, "again", &token), "region_name_clash", "eu is already connected");
    assert_refused(
        eu[1].post("/regions/invitations", &json!({"name": "us"})),
        "region_name_clash",
        "us is already connected",
    );
    assert_refused(get(&eu, "/agents?region=us"), "region_not_found", "us");
    eu[1].until("/regions/invitations", "the expiry", |list| column(list, "/state") == ["expired", "accepted"]);
    assert_refused(add(&ap, "eu", &expiring), "invitation_refused", "expired");

    assert_eq!(eu[1].run(&["regions", "remove", "us"]), "invitation us removed\n");
    assert_eq!(column(&eu[1].get("/regions/invitations"), "/name"), ["ap"]);
    assert_eq!(us[1].get("/agents?region=eu")["incomplete"][0]["region"], "eu");
    assert_eq!(us[1].run(&["regions", "remove", "eu"]), "region eu removed\n");
    assert_refused(get(&us, "/agents?region=eu"), "region_not_found", "eu");
}

fn check_mistakes_are_refused([eu, us, ap]: [&Cluster; 3], token: &str, replaced: &str) {
    let join_token = eu[1].join_token(1);
    assert_refused(add(us, "eu", &join_token), "validation_failed", "begins with `ampr_`");
    assert_refused(add(us, "eu", &token[..60]), "validation_failed", "damaged");
    assert_refused(add(us, "eu", replaced), "invitation_refused", "removed or replaced");
    assert_refused(add(eu, "self", token), "invitation_refused", "from this cluster");
    assert_refused(add(us, "europe", token), "region_name_clash", "is from eu");
    assert_refused(add(ap, "eu", token), "region_name_clash", "for us, not for ap");
    assert_refused(add(ap, "ap", token), "region_name_clash", "both be named ap");
    assert_refused(add(us, "all", token), "validation_failed", "reserved");
    let disguised = json!({"name": "eu", "token": join_token.replace("ampj_", "ampr_")});
    assert_refused(us[1].post("/regions", &disguised), "region_unreachable", "eu: ");
}
