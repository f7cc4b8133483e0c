//! Runs an Ampora node in its own network namespace.

use std::fs;
use std::path::Path;

use ampora_test_kit::{Node, Program};
use anyhow::Context;

use crate::lab;

/// Starts a node with its home below `parent_dir`, and waits until it is ready.
pub(crate) async fn start(parent_dir: &Path, slot: u64, join: Option<&str>) -> anyhow::Result<Node> {
    let home = parent_dir.join(slot.to_string());
    fs::create_dir_all(&home)?;
    let address = lab::address(slot);
    let mut settings = vec![
        format!("opamp.listen={address}:4320"),
        "opamp.auth=open".to_owned(),
        format!("admin.listen={address}:4321"),
        "admin.insecure=true".to_owned(),
        format!("peer.listen={address}:4322"),
        format!("node.name=node-{slot}"),
    ];
    settings.extend(join.map(|token| format!("cluster.join={token}")));
    let program = Program::new(std::env::current_exe()?.with_file_name("ampora"));
    // `setsid` keeps Ctrl-C from reaching the node and starting its shutdown.
    let program = program.under(&["setsid", "ip", "netns", "exec", &lab::namespace(slot)]);
    let starting = program.spawn(&home, &Vec::from_iter(settings.iter().map(String::as_str)));
    tokio::task::spawn_blocking(|| starting.ready()).await.with_context(|| format!("cannot start node {slot}"))
}

/// Returns the number of bytes that a node has caused to be written to disk.
pub(crate) fn bytes_written(node: &Node) -> anyhow::Result<u64> {
    let text = fs::read_to_string(format!("/proc/{}/io", node.process.pid()))?;
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(line.context("`write_bytes` is missing")?.parse()?)
}
