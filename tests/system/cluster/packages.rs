//! Tests the files of packages on real nodes: their upload, their copies, and the turns of hosts that download them.

use std::fs;

use ampora_packaging::{Manifest, PLATFORM_ATTRIBUTE, Platform, archive};
use ampora_proto::wire::{
    AgentToServer, DownloadableFile, PackageStatus, PackageStatusEnum, PackageStatuses, PackagesAvailable,
};
use ampora_test_kit::{Agent, Node, Response, Signer, eventually, http_client, proxy, script_of_size, send};
use http::Method;
use serde_json::{Value, json};

use crate::AMPORA;

const PACKAGE: &str = "otelcol@1.0.0";
const PATH: &str = "/packages/otelcol/versions/1.0.0";

fn files_of(node: &Node) -> Vec<std::path::PathBuf> {
    fs::read_dir(node.data_dir().join("packages")).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Connects a polling agent of the group `hosts` that takes packages.
fn host(node: &Node) -> Agent {
    let mut agent = Agent::new("hosts");
    agent.labels.push((PLATFORM_ATTRIBUTE.to_owned(), Platform::of_this_program().to_string()));
    agent.capabilities |= 0x18;
    agent.poll_at(node.opamp_addr);
    agent.hello();
    agent
}

fn give_to_hosts(node: &Node) {
    node.assign("hosts", "a: 1\n");
    node.run(&["groups", "put", "hosts", "--collector", PACKAGE]);
}

fn poll(agent: &mut Agent) -> Option<PackagesAvailable> {
    agent.send_heartbeat().packages_available.filter(|offer| !offer.packages.is_empty()).map(|offer| *offer)
}

fn offered_file(agent: &mut Agent) -> DownloadableFile {
    eventually("an offer", || poll(agent)).packages[PACKAGE].file.clone().unwrap()
}

/// Downloads a file through another address than its URL has.
fn download(file: &DownloadableFile, address: std::net::SocketAddr) -> Response {
    let path = &file.download_url[file.download_url.find("/v1/").unwrap()..];
    let header = &file.headers.as_ref().unwrap().headers[0];
    send(http_client().get(format!("http://{address}{path}")).header(&header.key, &header.value))
}

#[test]
fn a_file_reaches_every_node_and_survives_the_loss_of_a_copy() {
    let (mut cluster, signer, text) = (AMPORA.cluster_of_three(&[]), Signer::new(&AMPORA), script_of_size(3_000_000));
    signer.upload_script(&cluster[2], PACKAGE, &text).succeeded();
    assert!([1, 2, 3].iter().filter(|slot| files_of(&cluster[**slot]).len() == 1).count() >= 2);
    cluster.start(4, &[&cluster[1].join_setting(1)]);
    cluster[1].until(PATH, "all nodes have the file", |it| it["files"][0]["nodes"] == json!([1, 2, 3, 4]));

    // The host connects first. An offer is made once, and `poll` would miss one in the reply to a repeated full state.
    let mut agent = host(&cluster[1]);
    give_to_hosts(&cluster[1]);
    let file = offered_file(&mut agent);
    let dir = tempfile::tempdir().unwrap();
    let proxies = [proxy::cluster::nginx(&cluster, dir.path()), proxy::cluster::haproxy(&cluster, dir.path())];
    for address in proxies.iter().map(|(_, address)| *address).chain([cluster[4].opamp_addr]) {
        assert!(download(&file, address).expect_status(200) == *text, "{address}");
    }

    let (copy, damaged) = (files_of(&cluster[3]).remove(0), text.replace("exit", "true"));
    cluster.kill(3);
    fs::write(&copy, damaged).unwrap();
    cluster.start_again(3);
    eventually("the damaged copy is replaced", || fs::read_to_string(&copy).is_ok_and(|it| it == text));

    signer.upload_script(&cluster[1], "otelcol@2.0.0", &script_of_size(100)).succeeded();
    cluster[3].until("/packages/otelcol/versions/2.0.0", "it has spread", |it| it["files"][0]["nodes"][3] == 4);
    fs::remove_file(&copy).unwrap();
    assert!(download(&file, cluster[3].opamp_addr).expect_status(200) == *text, "a node without the file passes it on");
    eventually("the lost copy is replaced", || copy.exists());
    cluster[1].run(&["admin", "packages", "delete", "otelcol@2.0.0"]);
    cluster[1].delete(PATH).expect_problem(409, "package_in_use");
    eventually("only the file in use is left", || files_of(&cluster[3]) == [copy.clone()]);
}

#[test]
fn an_upload_fails_unless_a_majority_stores_the_file() {
    let (mut cluster, signer) = (AMPORA.cluster_of_three(&[]), Signer::new(&AMPORA));
    cluster.kill(2);
    cluster.kill(3);
    let printed = signer.upload_script(&cluster[1], PACKAGE, &script_of_size(100)).failed(1);
    assert!(
        printed.contains("no majority of the nodes has stored the file") && printed.contains("node 3"),
        "{printed}"
    );
    eventually("the node keeps nothing", || files_of(&cluster[1]).is_empty());
}

#[test]
fn a_bad_upload_gets_a_clear_error_and_leaves_nothing() {
    let (node, signer, text) = (AMPORA.start(&[]), Signer::new(&AMPORA), script_of_size(100_000));
    let sign = |file: &[u8]| {
        let (content, platform) = (archive::measure(file).unwrap(), "linux-amd64".parse().unwrap());
        signer.sign(Manifest { package: PACKAGE.parse().unwrap(), platform, file: content, program: content })
    };
    let put = |signature: &str, body: &[u8]| {
        let request = node.request(Method::PUT, &format!("{PATH}/files/linux-amd64"), &Value::Null);
        send(request.header("ampora-signature", signature).body(body.to_vec()))
    };
    let (good, signature, for_arm) =
        (text.as_bytes(), sign(text.as_bytes()), [&b"\x7fELF"[..], &[0; 14], &[183, 0]].concat());
    for (signature, body, expected) in [
        (&*signature, &good[..60_000], "ended after 60000 of 100000 bytes"),
        (&signature, &[good, b"more"].concat(), "more than the 100000 bytes"),
        (&signature, text.replace("exit", "true").as_bytes(), "has the SHA-256"),
        (&signature.replacen(" 100000 ", " 100001 ", 1), good, "not made by the key"),
        (&signature.replace("1.0.0", "1.0.1"), good, "which the path does not name"),
        ("", good, "Ampora-Signature"),
        (&sign(&for_arm), &for_arm, "is for linux-arm64, not for linux-amd64"),
        (&sign(b"a text"), b"a text", "neither a program"),
    ] {
        let problem = put(signature, body).expect_problem(422, "package_invalid");
        assert!(problem["detail"].as_str().unwrap().contains(expected), "{expected}: {problem}");
        assert!(files_of(&node).is_empty() && node.get("/packages")["items"] == json!([]), "{expected}");
    }
    assert_eq!([put(&signature, good).status, put(&signature, good).status], [201, 200]);
    let other = script_of_size(100);
    put(&sign(other.as_bytes()), other.as_bytes()).expect_problem(409, "package_differs");
    assert_eq!(node.audit_of("package.put").len(), 1);
}

/// The sixth failure of `docs/adr/2026-12-30-upgrades.md`.
#[test]
fn hosts_download_in_turns_and_from_the_mirror() {
    let node = AMPORA.start(&["packages.concurrent_downloads=2", "packages.mirror_url=https://mirror.example/otel/"]);
    Signer::new(&AMPORA).upload_script(&node, PACKAGE, &script_of_size(100)).succeeded();
    let mut hosts: Vec<_> = (0..5).map(|_| host(&node)).collect();
    give_to_hosts(&node);
    let count = |state| node.metric(&format!("ampora_package_downloads{{state=\"{state}\"}}"));
    for (active, waiting) in [(2, 3), (2, 1), (1, 0)] {
        let mut turns = Vec::new();
        eventually("the next turns", || {
            turns.extend(hosts.iter_mut().enumerate().filter_map(|(index, host)| Some((index, poll(host)?))));
            turns.len() >= active && [count("active"), count("waiting")] == [active as f64, f64::from(waiting)]
        });
        assert_eq!(turns.len(), active);
        turns.sort_by_key(|(index, _)| std::cmp::Reverse(*index));
        for (index, PackagesAvailable { packages, all_packages_hash }) in turns {
            let file = packages[PACKAGE].file.as_ref().unwrap();
            assert!(
                file.download_url.starts_with("https://mirror.example/otel/otelcol_1.0.0_linux_")
                    && file.headers.is_none()
            );
            let (agent_has_hash, status) = (packages[PACKAGE].hash.clone(), PackageStatusEnum::Installed.into());
            let packages =
                [(PACKAGE.to_owned(), PackageStatus { agent_has_hash, status, ..Default::default() })].into();
            let statuses = PackageStatuses {
                packages,
                server_provided_all_packages_hash: all_packages_hash,
                ..Default::default()
            };
            hosts.remove(index).exchange(AgentToServer { package_statuses: Some(statuses), ..Default::default() });
        }
    }
}

#[test]
fn a_running_node_notices_a_damaged_file_and_warns_if_it_was_the_last_copy() {
    let node = AMPORA.start(&[]);
    let signer = Signer::new(&AMPORA);
    let text = script_of_size(1_000);
    signer.upload_script(&node, PACKAGE, &text).succeeded();
    let mut agent = host(&node);
    give_to_hosts(&node);
    let file = offered_file(&mut agent);
    fs::write(files_of(&node).remove(0), text.replace("exit", "true")).unwrap();
    download(&file, node.opamp_addr);
    let warns = |summary: &Value| summary["warnings"].to_string().contains("package_lost");
    node.until("/summary", "the warning", warns);
    signer.upload_script(&node, PACKAGE, &text).succeeded();
    node.until("/summary", "the end of the warning", |summary| !warns(summary));
}
