//! Tests that lists, counts and events are merged across regions, using three clusters that are connected in a ring.

use crate::cluster::events::Events;
use crate::regions::*;

/// Reads all pages, two items at a time. Returns a field of each item with its region.
fn read_pages(cluster: &Cluster, path: &str, pointer: &str) -> Vec<String> {
    let (mut items, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = get(cluster, &format!("{path}&limit=2{cursor}")).body;
        items.extend(
            column(&page, pointer)
                .iter()
                .zip(column(&page, "/region"))
                .map(|(value, region)| format!("{value}@{region}")),
        );
        let Some(token) = page["continue"].as_str() else {
            return items;
        };
        assert!(items.len() < 20, "{items:?}");
        cursor = format!("&continue={token}");
    }
}

#[test]
fn a_cluster_merges_its_regions_and_reports_unreachable_ones() {
    let (mut eu, us, ap) = (
        AMPORA.cluster_of_one(&[&format!("peer.listen=127.0.0.1:{}", ampora_test_kit::free_port())]),
        AMPORA.cluster_of_one(&[]),
        AMPORA.cluster_of_one(&[]),
    );
    connect(&eu, "eu", &us, &json!({"name": "us"}));
    connect(&us, "us", &ap, &json!({"name": "ap"}));
    connect(&ap, "ap", &eu, &json!({"name": "eu"}));
    let connected = [agents(&eu, &["a", "ab", "c"]), agents(&us, &["aa", "b"]), agents(&ap, &["z"])];
    for cluster in [&us, &eu] {
        cluster[1].put_group("idle");
        cluster[1].assign("edge", "a: 1");
    }
    eu[1].change(Method::PUT, "/groups/idle", &json!({"variables": {"password": "hunter2"}}));
    let sees_secret = [&eu, &us].map(|from| get(from, "/groups/idle?region=eu").body.to_string().contains("hunter2"));
    assert_eq!(sees_secret, [true, false]);
    check_lists_are_merged(&us);
    let uid = connected[0][0].uid;
    assert_eq!(get(&us, &format!("/agents/{uid}?region=*"))["region"], "eu");
    assert_eq!(get(&us, &format!("/agents/{uid}/effective-config?region=eu"))["redacted"], true);
    assert_refused(get(&us, &format!("/agents/{uid}/effective-config?region=eu&raw=true")), "forbidden", "eu: ");
    assert_refused(get(&ap, &format!("/agents/{uid}?region=*")), "agent_not_found", "no region");
    assert_prints(&us, "agents list --region all", &format!("eu       {uid}"));
    assert_prints(&us, "status --region eu", "3 total");
    assert_prints(&us, "groups delete idle --region eu", "not a parameter of this call");
    check_events_are_merged_and_resumed(&eu, &us);

    check_outage_is_reported(&mut eu, &us);
}

fn check_outage_is_reported(eu: &mut Cluster, us: &Cluster) {
    let mut events = Events::open(&us[1], &us[1].token, "group.*&region=*", "");
    eu.kill(1);
    let groups = us[1].get("/groups?region=*");
    assert_eq!(column(&groups, "/region"), ["us"; 3]);
    assert_eq!(groups["incomplete"][0]["region"], "eu");
    assert!(us[1].try_run(&["groups", "list", "--region", "eu"]).failed(1).contains("eu has been unreachable since"));
    events.skip_to("\"state\":\"unreachable\"");
    assert_eq!(us[1].get("/summary?region=*")["incomplete"][0]["since"], us[1].get("/regions")["items"][0]["since"]);
    eu.start_again(1);
    events.skip_to("\"state\":\"reachable\"");
    eventually("the metric", || us[1].metric("ampora_region_reachable{region=\"eu\"}") == 1.0);
}

fn check_lists_are_merged(us: &Cluster) {
    let mut sorted = ["a@eu", "aa@us", "ab@eu", "b@us", "c@eu"];
    assert_eq!(read_pages(us, "/agents?region=*&sort=conf", "/labels/conf"), sorted);
    sorted.reverse();
    assert_eq!(read_pages(us, "/agents?region=*&sort=-conf&fields=row&labels=conf", "/labels/conf"), sorted);
    assert_eq!(read_pages(us, "/agents?region=us&sort=conf", "/labels/conf"), ["aa@us", "b@us"]);
    assert_eq!(read_pages(us, "/groups?region=*", "/name"), ["edge@eu", "edge@us", "idle@eu", "idle@us"]);
    assert_eq!(read_pages(us, "/rollouts?region=*", "/group"), ["edge@eu", "edge@us"]);
    assert_eq!(get(us, "/agents/counts?region=*&by=name")["total"], 5);
    assert_eq!(get(us, "/summary?region=*")["agents"]["total"], 5);
    let first = get(us, "/agents?region=*&limit=1").body;
    assert_eq!(first["total"], 5);
    let other = format!("/agents?region=eu&continue={}", first["continue"].as_str().unwrap());
    assert_refused(get(us, &other), "continue_invalid", "other filters");
    assert_refused(get(us, "/agents?region=eu&filter=("), "invalid_selector", "eu: ");
}

fn check_events_are_merged_and_resumed(eu: &Cluster, us: &Cluster) {
    let open = |last_id: &str| Events::open(&us[1], &us[1].token, "group.*&region=*", last_id);
    // An event ID holds one position for each region, sorted by name. Find the first ID that has both.
    let mut events = open("");
    let line = std::iter::repeat_with(|| events.skip_to("id: eu~")).find(|line| line.contains("~us~"));
    let last_id = line.unwrap().replace("id: ", "");
    drop(events);
    eu[1].put_group("missed");
    us[1].put_group("missed");
    open(&last_id).expect(&["eu", "us"].map(|region| ("group.changed", json!({"name": "missed", "region": region}))));
}
