//! Samples in a cluster behind the shipped proxies, temporary taps, and the whole job of cutting a pipeline's volume.

use std::time::Duration;

use ampora_api_types::replays::LIST_SAVINGS;
use ampora_api_types::samples::{LIST_RECORDS, SHOW_GROUP_SAMPLES};
use ampora_api_types::volume::SHOW_VOLUME;
use ampora_test_kit::{Signal, Stopwatch, TIMEOUT, eventually, within};

use super::shop;
use super::taps::{LAYOUT, PIPELINES, assert_harmless, holds, open, run, take, tapped_site};
use crate::interop::clients::CollectorVersion;
use crate::interop::data_gate::site::{GROUP, Layout, Route, Site};
use crate::interop::data_gate::traffic::{MESSAGE, Pattern};

#[test]
fn samples_pass_nginx_and_survive_the_loss_of_a_quorum() {
    behind(Route::Nginx);
}

#[test]
fn samples_pass_haproxy_and_survive_the_loss_of_a_quorum() {
    behind(Route::Haproxy);
}

fn behind(route: Route) {
    let mut site = tapped_site(Layout { route, collectors: 2, ..LAYOUT }, PIPELINES, "flow,samples");
    // The proxy spreads the batches, so most reach another node than the one that keeps them.
    let sample = take(&site.cluster[2], "--records 600");
    assert_eq!((sample.records, sample.agents.len()), (600, 2));
    for slot in 1..=3 {
        assert_eq!(site.cluster[slot].call(&LIST_RECORDS.at([&sample.id])).total, 600);
        assert!(!holds(site.cluster[slot].home(), MESSAGE));
    }
    assert!(!holds(site.dir.path(), MESSAGE), "the proxy has written a record");
    open(&site.cluster[1]);
    assert_harmless(&mut site, |site, wait_for_a_try| {
        be_slow(site, wait_for_a_try);
        site.cluster.kill(2);
        site.cluster.kill(3);
        (0..4).for_each(|_| wait_for_a_try(site));
        site.cluster.kill(1);
        wait_for_a_try(site);
    });
}

/// Lets the first node run for only a moment after each request of the applications.
fn be_slow(site: &Site, wait_for_a_try: fn(&Site)) {
    std::thread::scope(|scope| {
        let tries = scope.spawn(|| (0..2).for_each(|_| wait_for_a_try(site)));
        while !tries.is_finished() {
            let accepted = site.traffic.accepted();
            site.cluster[1].process.signal(Signal::STOP);
            eventually("the collectors take further records", || site.traffic.accepted() >= accepted + 400);
            site.cluster[1].process.signal(Signal::CONT);
            ampora_test_kit::pause();
        }
    });
}

#[test]
fn a_collector_without_failover_gets_a_temporary_tap_that_is_harmless_too() {
    let mut site = Site::start(Layout { collector: CollectorVersion::Starters, ..LAYOUT }, &[]);
    let attributes = "attributes: {actions: [{key: digit, action: delete}]}";
    let detecting = PIPELINES.replace(attributes, "resource_detection: {detectors: [system]}, batch: ");
    let hash = site.deploy(&detecting.replace("[attributes]", "[resource_detection, batch]"));
    site.until_running(&hash);
    let (node, plain) = (site.node(), site.supervisors[0].collector_file());
    run(node, &format!("groups put {GROUP} --observe flow,samples"));
    let samples = node.call(&SHOW_GROUP_SAMPLES.at([GROUP]));
    assert!(
        samples.no_taps.unwrap().contains("`failover`") && samples.no_replay.unwrap().contains("`replay.collectors`")
    );
    let question = node.try_run(&["samples", "take", GROUP]).printed();
    assert!(question.contains("restarts now and at the end") && question.contains("--yes"), "{question}");

    let offers = site.supervisors[0].offers();
    let records = node.call(&LIST_RECORDS.at([&take(node, "--records 300 --yes").id]));
    assert_eq!((records.total, &*records.items[0].fields["resource.os.type"]), (300, "linux"));
    eventually("the tap is gone", || site.supervisors[0].collector_file() == plain);
    site.until_running(&hash);
    assert_eq!(site.supervisors[0].offers(), offers + 2);

    let id = open(node);
    node.until(&format!("/samples/{id}"), "the tap is installed", |it| it["agents"][0]["installed"] == true);
    assert_harmless(&mut site, |site, wait_for_a_try| {
        be_slow(site, wait_for_a_try);
        site.node().process.signal(Signal::STOP);
        (0..3).for_each(|_| wait_for_a_try(site));
        site.cluster.kill(1);
        wait_for_a_try(site);
    });
}

#[test]
fn collector_0_166_has_flow_volume_and_replays_and_refuses_what_the_check_names() {
    let site = tapped_site(Layout { collector: CollectorVersion::V0166, ..LAYOUT }, PIPELINES, "volume,samples");
    let node = site.node();
    site.until_flowing();
    assert!(run(node, &format!("samples replay {}", take(node, "--records 60").id)).contains("changes 60 of the 60"));
    node.within(3 * TIMEOUT).call_until(&SHOW_VOLUME.call(), "the bytes are known", |volume| {
        volume.items.iter().any(|row| row.bytes_per_second.is_some())
    });
    for (place, setting) in [("otlp_http: {", "max_idle_conns: 5"), ("{http: {", "idle_timeout: 1m")] {
        let files = serde_json::json!({"files": [{"body": PIPELINES.replace(place, &format!("{place}{setting}, "))}]});
        let finding = &node.post("/configurations/edge/versions", &files).expect_status(201)["findings"][0];
        assert_eq!([&finding["rule"], &finding["severity"]], ["removed_setting", "error"]);
        let printed = node.try_run(&["groups", "put", GROUP, "--config", "edge", "--dry-run"]).printed();
        assert!(printed.contains("collector 0.166.0 refuses"), "{printed}");
    }
}

/// Returns the bytes that the backend gets in a second, measured until it has got three further megabytes.
fn backend_rate(site: &Site) -> f64 {
    let (bytes, stopwatch) = (site.traffic.bytes(), Stopwatch::now());
    within(5 * TIMEOUT).until("the backend has got enough", || site.traffic.bytes() > bytes + 3_000_000);
    (site.traffic.bytes() - bytes) as f64 / stopwatch.elapsed().as_secs_f64()
}

#[test]
fn the_saving_on_a_revision_is_within_a_tenth_of_what_the_backend_counts() {
    let yaml = PIPELINES.replace("encoding: json, ", "");
    let site = tapped_site(Layout { collectors: 2, ..LAYOUT }, &yaml, "volume,samples");
    site.traffic.set_pattern(Pattern::Nothing);
    site.ports.iter().for_each(|port| site.traffic.send_logs(*port, shop::logs(0)));
    let (node, before) = (site.node(), backend_rate(&site));
    let is_near = |figure: f64, real: f64| (figure / real - 1.0).abs() < 0.1;
    // The first minutes of the window still have the earlier traffic.
    let volume =
        node.within(Duration::from_secs(420)).call_until(&SHOW_VOLUME.call(), "the rates are known", |volume| {
            volume.items.len() == 2 && is_near(volume.items.iter().filter_map(|row| row.bytes_per_second).sum(), before)
        });
    assert!(volume.items[0].service.as_deref() == Some("search") && volume.items[0].share > 0.55, "{volume:?}");

    let id = take(node, "--records 400").id;
    let saving = node.call(&LIST_SAVINGS.at([&id])).items.remove(0);
    assert!(
        saving.errors_dropped == 0 && 10 * saving.counts.bytes_after < 7 * saving.counts.bytes_before,
        "{saving:?}"
    );
    node.create_version("quiet", &saving.part);
    let drop = saving.expected_drop.unwrap().logs.unwrap();
    let change = format!("groups put {GROUP} --part quiet --expect-drop logs={drop}");
    let effect = run(node, &format!("{change} --dry-run"));
    assert!(effect.contains("(none of the 40 errors)"), "{effect}");
    run(node, &change);
    let revisions = format!("/groups/{GROUP}/revisions");
    let noted = node.until_within(5 * TIMEOUT, &revisions, "the revision has its volume", |revisions| {
        revisions["items"][0]["volume"]["after"]["bytes_per_second"].is_number()
    });
    let (noted, after) = (&noted["items"][0]["volume"], backend_rate(&site));
    let [old, new] = ["before", "after"].map(|side| noted[side]["bytes_per_second"].as_f64().unwrap());
    eprintln!("the backend counted {before:.0} and {after:.0} bytes a second, and the revision has {noted}");
    assert!(is_near(old, before) && is_near(new, after) && is_near(old - new, before - after));
    assert!(run(node, &format!("rollouts history {GROUP}")).contains(noted["summary"].as_str().unwrap()));
}
