//! Tests that the slow work of one team delays no other, and that a slow change still meets new policies.

use ampora_base::tasks::{Requester, heavy};
use tokio::sync::oneshot;

use super::*;

/// Starts a heavy job that lasts until the result is dropped.
async fn occupy(requester: Requester) -> oneshot::Sender<()> {
    let (started, has_started) = oneshot::channel();
    let (release, released) = oneshot::channel::<()>();
    let job = heavy(move || (started.send(()), released.blocking_recv()));
    tokio::select! {
        _ = requester.scope(job) => panic!("the job ended early"),
        _ = has_started => release,
    }
}

#[tokio::test]
async fn the_heavy_work_of_a_team_delays_only_its_own_reads_and_dry_runs() {
    let site = Site::guarded().await;
    site.call("admin", "PUT /teams/busy", json!({})).await.ok(201);
    site.add_person("busy-admin", Role::Admin, Some("busy"));
    let release = occupy(Requester::Team("busy".into())).await;
    let mut dry_run = Box::pin(site.call("busy-admin", "PUT /policies/own?dry_run=true", verified_tls("audit")));
    let others = Box::pin(async {
        site.call("busy-admin", "PUT /groups/busy", json!({"selector": "*"})).await.ok(201);
        site.call("operator", "PUT /groups/prod?dry_run=true", runs("better")).await.ok(200);
        site.app.set_group("prod", runs("better")).await;
    });
    tokio::select! {
        _ = &mut dry_run => panic!("the team ran two jobs at once"),
        () = others => drop(release),
    }
    dry_run.await.ok(200);
}

#[tokio::test]
async fn others_make_changes_while_that_of_a_team_is_planned_and_it_takes_them_into_account() {
    for (token, line, body, status) in [
        ("pay-admin", "PUT /policies/tls", verified_tls("deny"), 201),
        ("admin", "PUT /policies/tls", verified_tls("deny"), 422),
        ("slow-admin", "PUT /policies/tls", verified_tls("deny"), 422),
        ("pay-admin", "PUT /groups/slow", json!({"selector": "*"}), 409),
    ] {
        let site = Site::new().await;
        site.add_team().await;
        site.call("admin", "PUT /teams/slow", json!({})).await.ok(201);
        site.add_person("slow-admin", Role::Admin, Some("slow"));
        let release = occupy(Requester::Changes(Some("slow".into()))).await;
        let group = json!({"selector": "*", "configuration": {"name": "clear"}});
        let mut slow = Box::pin(site.call("slow-admin", "PUT /groups/slow", group.clone()));
        let others = Box::pin(async {
            site.call("pay-operator", "PUT /groups/pay", group).await.ok(201);
            site.call(token, line, body).await.ok(201);
        });
        tokio::select! {
            biased;
            _ = &mut slow => panic!("the change was not held up"),
            () = others => drop(release),
        }
        assert_eq!(slow.await.status, status, "{token}: {line}");
    }
}

#[tokio::test]
async fn a_change_affects_the_teams_that_can_use_its_objects() {
    let site = Site::new().await;
    site.add_team().await;
    site.call("admin", "PUT /teams/web", json!({})).await.ok(201);
    let files = json!({"files": [{"body": sending_to("https://c.example")}]});
    for (token, line, body, expected) in [
        ("pay-admin", "PUT /groups/pay", json!({"selector": "*"}), &[Some("pay")][..]),
        ("pay-admin", "PUT /secrets/key", json!({"value": "first value"}), &[Some("pay")]),
        ("pay-admin", "PUT /policies/own", verified_tls("audit"), &[Some("pay")]),
        ("admin", "PUT /groups/prod", json!({"priority": 1}), &[None]),
        ("admin", "PUT /groups/prod", json!({"admitted_teams": ["web"]}), &[None, Some("web")]),
        ("admin", "PUT /groups/prod", json!({"admitted_teams": []}), &[None, Some("web")]),
        ("admin", "POST /configurations/good/versions", files, &[None]),
        ("admin", "PUT /policies/tls", verified_tls("audit"), &[None, Some("pay"), Some("web")]),
    ] {
        let as_seen_by_web = || site.app.memory.view().fleet.narrowed(&"web".into());
        let before = as_seen_by_web();
        assert!(site.call(token, line, body).await.status.is_success(), "{line}");
        let affected = as_seen_by_web().teams_affected_since(&before);
        assert_eq!(Vec::from_iter(affected.iter().map(Option::as_deref)), expected, "{line}");
    }
}

#[tokio::test]
async fn a_suspension_stops_a_change_that_is_being_planned() {
    let site = Site::new().await;
    site.call("admin", "PUT /teams/late", json!({})).await.ok(201);
    site.add_person("late-admin", Role::Admin, Some("late"));
    let directory =
        |name| json!({"source": "git", "groups": {"late": {"selector": "*", "configuration": {"name": name}}}});
    site.call("late-admin", "POST /apply", directory("good")).await.ok(200);
    let release = occupy(Requester::Changes(Some("late".into()))).await;
    let mut apply = Box::pin(site.call("late-admin", "POST /apply", directory("better")));
    tokio::select! {
        biased;
        _ = &mut apply => panic!("the change was not held up"),
        _ = site.call("late-admin", "POST /sources/git/suspend", Value::Null) => drop(release),
    }
    apply.await.problem(409, "source_suspended");
}
