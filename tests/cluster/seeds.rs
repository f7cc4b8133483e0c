//! Nodes that find each other through `cluster.seeds`. `tests/deploy` has the longer scenarios.

use std::fs::{self, File};
use std::net::TcpListener;
use std::time::Duration;

use crate::support::{Running, ampora, eventually, start};

/// Returns a free port at an address that no other test uses.
fn free_address(host: u8) -> String {
    let listener = TcpListener::bind(format!("127.0.43.{host}:0")).unwrap();
    listener.local_addr().unwrap().to_string()
}

fn flags(own_address: &str, seeds: &str) -> [String; 4] {
    [
        format!("--set=peer.listen={own_address}"),
        format!("--set=peer.advertise={own_address}"),
        format!("--set=cluster.seeds={seeds}"),
        format!("--set=cluster.secret={}", "x".repeat(32)),
    ]
}

#[test]
fn seed_nodes_without_data_form_one_cluster() {
    let addresses = [1, 2].map(free_address);
    let starting = addresses.each_ref().map(|own_address| {
        let flags = flags(own_address, &addresses.join(","));
        std::thread::spawn(move || start(&flags.each_ref().map(String::as_str)))
    });
    let nodes = starting.map(|thread| thread.join().unwrap());
    let [first, second] = nodes.each_ref().map(|node| {
        let identity = fs::read(node.data_dir().join("identity.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&identity).unwrap()
    });
    assert_eq!(first["cluster_id"], second["cluster_id"]);
    assert_eq!(second["node_id"], 2);
}

#[test]
fn an_empty_node_cannot_answer_for_another_seed() {
    let (home, own_address) = (tempfile::tempdir().unwrap(), free_address(3));
    // The second seed resolves to the first seed's address, like a stale DNS record.
    let seeds = format!("{own_address},{}", own_address.replace(':', ":0"));
    let path = home.path().join("log");
    let node = ampora(home.path())
        .args(["serve", "--set=opamp.listen=127.0.0.1:0", "--set=admin.listen=127.0.0.1:0"])
        .args(flags(&own_address, &seeds))
        .stderr(File::create(&path).unwrap())
        .spawn();
    let _node = Running(node.unwrap());
    eventually("the node waits", Duration::from_secs(120), || {
        assert!(!home.path().join("ampora-data/identity.json").is_file());
        fs::read_to_string(&path).unwrap().contains("a different node answers").then_some(())
    });
}
