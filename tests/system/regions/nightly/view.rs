//! Tests that lists, counts and events are merged across regions, using three clusters that are connected in a ring.

use std::sync::Arc;

use ampora_api_types::agents::{
    AgentListQuery, AgentRowList, BodyQuery, COUNT_AGENTS, CountsQuery, FullAgentList, SHOW_AGENT,
    SHOW_EFFECTIVE_CONFIG,
};
use ampora_api_types::endpoint::Call;
use ampora_api_types::groups::{LIST_GROUPS, PutGroup, SHOW_GROUP};
use ampora_api_types::problem::Code;
use ampora_api_types::regions::LIST_REGIONS;
use ampora_api_types::rollouts::LIST_ROLLOUTS;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_test_kit::requests::{invitation, list_agents, list_rows, put_group};
use ampora_test_kit::{Cluster, eventually};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::AMPORA;
use crate::cluster::events::Events;
use crate::regions::{agents, assert_prints, assert_refused, connect, read, try_read};

/// Reads all pages, two items at a time. Returns what `describe` says about their items.
fn read_pages<R: DeserializeOwned + Send, Q>(
    cluster: &Cluster,
    call: Call<R, Q>,
    describe: impl Fn(R) -> Vec<String>,
) -> Vec<String> {
    let (mut items, mut next) = (Vec::new(), Some(call.limit(2)));
    while let Some(call) = next {
        assert!(items.len() < 20, "{items:?}");
        let reply = try_read(cluster, &call).unwrap();
        next = reply.continue_token().map(|token| call.after(token));
        items.extend(describe(reply.body));
    }
    items
}

/// Returns `NAME@REGION`.
fn at(name: &str, region: &Option<Arc<str>>) -> String {
    format!("{name}@{}", region.as_deref().unwrap())
}

#[test]
fn a_cluster_merges_its_regions_and_reports_unreachable_ones() {
    let (mut eu, us, ap) = (
        AMPORA.cluster_of_one(&[&format!("peer.listen=127.0.0.1:{}", ampora_test_kit::free_port())]),
        AMPORA.cluster_of_one(&[]),
        AMPORA.cluster_of_one(&[]),
    );
    connect(&eu, "eu", &us, &invitation("us"));
    connect(&us, "us", &ap, &invitation("ap"));
    connect(&ap, "ap", &eu, &invitation("eu"));
    let connected = [agents(&eu, &["a", "ab", "c"]), agents(&us, &["aa", "b"]), agents(&ap, &["z"])];
    for cluster in [&us, &eu] {
        cluster[1].put_group("idle");
        cluster[1].assign("edge", "a: 1");
    }
    let variables = Some([("password".into(), "hunter2".into())].into());
    eu[1].call(&put_group("idle", &PutGroup { variables, ..PutGroup::default() }));
    let show = SHOW_GROUP.at(["idle"]).in_region("eu");
    let sees_secret = [&eu, &us].map(|from| try_read(from, &show).unwrap().json.to_string().contains("hunter2"));
    assert_eq!(sees_secret, [true, false]);
    check_lists_are_merged(&us);
    let uid = connected[0][0].uid.to_string();
    let (show, effective) = (SHOW_AGENT.at([&uid]).in_region("*"), SHOW_EFFECTIVE_CONFIG.at([&uid]).in_region("eu"));
    assert_eq!(read(&us, &show).region.as_deref(), Some("eu"));
    assert!(read(&us, &effective).redacted);
    assert_refused(try_read(&us, &effective.query(&BodyQuery { raw: Some(true) })), Code::Forbidden, "eu: ");
    assert_refused(try_read(&ap, &show), Code::AgentNotFound, "no region");
    assert_prints(&us, "agents list --region all", &format!("eu       {uid}"));
    assert_prints(&us, "status --region eu", "3 total");
    assert_prints(&us, "groups delete idle --region eu", "not a parameter of this call");
    check_events_are_merged_and_resumed(&eu, &us);

    check_outage_is_reported(&mut eu, &us);
}

fn check_outage_is_reported(eu: &mut Cluster, us: &Cluster) {
    let mut events = Events::open(&us[1], &us[1].token, "group.*&region=*", "");
    eu.kill(1);
    let groups = us[1].read(&LIST_GROUPS.call().in_region("*"));
    assert_eq!(Vec::from_iter(groups.items.iter().map(|group| group.region.as_deref())), [Some("us"); 3]);
    assert_eq!(&*groups.incomplete.unwrap()[0].region, "eu");
    assert!(us[1].try_run(&["groups", "list", "--region", "eu"]).failed(1).contains("eu has been unreachable since"));
    events.skip_to("\"state\":\"unreachable\"");
    let missing = us[1].read(&SHOW_SUMMARY.call().in_region("*")).incomplete.unwrap();
    assert_eq!(missing[0].since, us[1].read(&LIST_REGIONS.call()).items[0].since);
    eu.start_again(1);
    events.skip_to("\"state\":\"reachable\"");
    eventually("the metric", || us[1].metric("ampora_region_reachable{region=\"eu\"}") == 1.0);
}

fn check_lists_are_merged(us: &Cluster) {
    let sorted_by = |sort: &str| AgentListQuery { sort: Some(sort.to_owned()), ..AgentListQuery::default() };
    let of_agents =
        |page: FullAgentList| page.items.iter().map(|agent| at(&agent.labels["conf"], &agent.region)).collect();
    let of_rows = |page: AgentRowList| page.items.iter().map(|row| at(&row.labels["conf"], &row.region)).collect();
    let ascending = list_agents().query(&sorted_by("conf"));
    let descending = list_rows().query(&AgentListQuery { labels: Some("conf".to_owned()), ..sorted_by("-conf") });
    let mut sorted = ["a@eu", "aa@us", "ab@eu", "b@us", "c@eu"];
    assert_eq!(read_pages(us, ascending.clone().in_region("*"), of_agents), sorted);
    sorted.reverse();
    assert_eq!(read_pages(us, descending.in_region("*"), of_rows), sorted);
    assert_eq!(read_pages(us, ascending.in_region("us"), of_agents), ["aa@us", "b@us"]);
    let groups = read_pages(us, LIST_GROUPS.call().in_region("*"), |page| {
        page.items.iter().map(|group| at(&group.name, &group.region)).collect()
    });
    assert_eq!(groups, ["edge@eu", "edge@us", "idle@eu", "idle@us"]);
    let rollouts = read_pages(us, LIST_ROLLOUTS.call().in_region("*"), |page| {
        page.items.iter().map(|rollout| at(&rollout.group, &rollout.region)).collect()
    });
    assert_eq!(rollouts, ["edge@eu", "edge@us"]);

    let by_name = CountsQuery { by: Some("name".to_owned()), ..CountsQuery::default() };
    assert_eq!(read(us, &COUNT_AGENTS.call().query(&by_name).in_region("*")).total, 5);
    assert_eq!(read(us, &SHOW_SUMMARY.call().in_region("*")).agents.total, 5);
    let first = read(us, &list_rows().in_region("*").limit(1));
    assert_eq!(first.total, Some(5));
    let other = list_rows().in_region("eu").after(&first.r#continue.unwrap());
    assert_refused(try_read(us, &other), Code::ContinueInvalid, "other filters");
    let by_version = |filter: &str| {
        let query = AgentListQuery { filter: Some(filter.to_owned()), ..AgentListQuery::default() };
        read(us, &list_agents().query(&query).in_region("*")).items.len()
    };
    assert_eq!((by_version("agent_version>=1000"), by_version("!(agent_version>=1000)")), (0, 5));
    let invalid = AgentListQuery { filter: Some("(".to_owned()), ..AgentListQuery::default() };
    assert_refused(try_read(us, &list_agents().query(&invalid).in_region("eu")), Code::InvalidSelector, "eu: ");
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
